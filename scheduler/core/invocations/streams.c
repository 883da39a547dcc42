#include "scheduler/core/invocations/streams.h"

#include "common/namespace_hash.h"
#include "common/runner/http_head.h"
#include "common/runner/upload.h"
#include "proto/item_credit.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/calls.h"
#include "scheduler/core/invocations/connections.h"
#include "scheduler/core/invocations/former_calls.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/releases/release_tokens.h"

#include <string.h>

#define GAP_TEXT "the stream broke off: an item was lost, or sent without credit"

static struct id128 invocation_of(const struct message *m)
{
    return m->type == MESSAGE_ITEMS ? m->items.invocation : m->credit.invocation;
}

static bool route_find(const struct core *c, struct id128 invocation, struct stream_route *out)
{
    struct attempt *a = attempt_find(c, invocation);
    if (a == nullptr) {
        return former_calls_route(c, invocation, out) && stream_takes_items(out->stream);
    }
    if (!stream_takes_items(&a->stream) || a->instance == nullptr || a->held != HELD_NOT ||
        a->routed != ROUTED_NOT) {
        return false;
    }
    *out = (struct stream_route){.stream = &a->stream,
                                 .call = a,
                                 .attempt = a->attempt,
                                 .caller = a->peer,
                                 .request = a->request,
                                 .agent = a->instance->node->peer,
                                 .function = a->function->name};
    return true;
}

uint64_t streams_caller(const struct core *c, const struct message *m)
{
    struct stream_route r;
    return route_find(c, invocation_of(m), &r) ? r.caller : 0;
}

/* Cancels the handler, and answers the caller. */
static void stream_break(struct core *c, struct core_time now, struct id128 invocation,
                         const char *why)
{
    struct attempt *a = attempt_find(c, invocation);
    if (a == nullptr) {
        former_calls_abort(c, invocation, why);
        return;
    }
    attempt_abandon(c, a, "the stream broke off");
    calls_fail(c, now, a, STATUS_UNKNOWN, why);
}

void streams_head_note(struct core *c, struct core_time now, struct attempt *a, bool lasts)
{
    instance_health_note_head(c, now, a);
    if (a->stream.http_status < 500) {
        outages_note_success(now, a->function);
    }
    connection_head_note(c, now, a, lasts);
}

/* A call of a former leader names no instance and no side. */
static void head_note(struct core *c, struct core_time now, const struct stream_route *r,
                      struct items *items)
{
    struct attempt *a = r->call;
    r->stream->http_status = http_head_status(items->items[0].data);
    if (a != nullptr) {
        a->head_only = items->items_count == 1 && http_head_is_alone(items->items[0].data);
        streams_head_note(c, now, a, http_head_lasts(items->items[0].data));
        items->instance = a->ran_on;
        items->release_token = release_token_next(a);
    }
}

static void output_pass(struct core *c, struct core_time now, const struct stream_route *r,
                        const struct items *items)
{
    if (!items_take(&r->stream->output, items)) {
        stream_break(c, now, items->invocation, GAP_TEXT);
        return;
    }
    struct message m = {.type = MESSAGE_ITEMS, .request = r->request, .items = *items};
    m.items.instance = (struct id128){};
    m.items.release_token = 0;
    if (items->offset == 0 && r->stream->kind == ITEM_KIND_HTTP) {
        head_note(c, now, r, &m.items);
    } else if (r->call != nullptr) {
        instance_health_note_body(c, now, r->call);
    }
    m.items.function = r->function; /* The server queues outputs by namespace. */
    c->stats.stream_items += items->items_count;
    c->env.send(c->env.data, r->caller, &m);
}

static void input_pass(struct core *c, struct core_time now, const struct stream_route *r,
                       const struct items *items)
{
    struct stream_state *s = r->stream;
    if ((s->kind != ITEM_KIND_HTTP && !s->body_asked) || !stream_is_committed(s) ||
        !items_take(&s->input, items)) {
        stream_break(c, now, items->invocation,
                     "the stream broke off: input was unexpected, lost, or sent without credit");
        return;
    }
    if (s->body_asked && items->items_count > 0 &&
        items->items[items->items_count - 1].kind == ITEM_KIND_END) {
        s->body_us = now.mono_us;
    }
    struct message m = {.type = MESSAGE_ITEMS, .items = *items};
    m.items.attempt = r->attempt;
    m.items.function = r->function;
    c->stats.stream_items += items->items_count;
    c->env.send(c->env.data, r->agent, &m);
}

static void credit_pass(struct core *c, struct core_time now, const struct stream_route *r,
                        bool of_agent, const struct credit *k)
{
    struct item_flow *flow = of_agent ? &r->stream->input : &r->stream->output;
    const bool asks = of_agent && r->stream->body_follows && !r->stream->body_asked &&
                      upload_is_asked(flow, k->until);
    r->stream->body_asked |= asks;
    if (asks || item_credit_relay(flow, k->until)) {
        const uint32_t extra =
            item_credit_extra(flow, of_agent ? &r->stream->input_window : &r->stream->output_window,
                              (struct window_request){.budget = &c->windows,
                                                      .space = namespace_hash(r->function),
                                                      .extra_max = k->extra,
                                                      .now_ms = now.mono_us / 1000});
        const struct message m = {.type = MESSAGE_CREDIT,
                                  .request = of_agent ? r->request : 0,
                                  .credit = {.invocation = k->invocation,
                                             .attempt = r->attempt,
                                             .until = item_flow_until(flow),
                                             .extra = extra}};
        c->env.send(c->env.data, of_agent ? r->caller : r->agent, &m);
    }
}

void streams_receive(struct core *c, struct core_time now, uint64_t peer, const struct message *m)
{
    struct stream_route r;
    if (!route_find(c, invocation_of(m), &r)) {
        return; /* It was on its way when the call ended. */
    }
    const uint32_t attempt = m->type == MESSAGE_ITEMS ? m->items.attempt : m->credit.attempt;
    const bool of_agent = peer == r.agent && attempt == r.attempt;
    if (!of_agent && peer != r.caller) {
        c->stats.messages_refused++;
    } else if (m->type == MESSAGE_CREDIT) {
        credit_pass(c, now, &r, of_agent, &m->credit);
    } else if (of_agent) {
        output_pass(c, now, &r, &m->items);
    } else {
        input_pass(c, now, &r, &m->items);
    }
}

void streams_conclude(struct core *c, const struct stream_state *s, const char *function,
                      struct call_reply *reply)
{
    if (reply->code == STATUS_OK && reply->offset != s->output.offset) {
        reply->code = STATUS_UNKNOWN;
        reply->message = GAP_TEXT;
        reply->output = bytes_of(nullptr, 0);
    }
    reply->offset = s->output.offset;
    if (!stream_is_committed(s)) {
        return;
    }
    reply->function = function; /* It must wait in the same queue as the items. */
    if (reply->code == STATUS_NOT_LEADER || attempt_refused((enum status_code)reply->code)) {
        reply->code = STATUS_UNKNOWN;
        reply->leader = "";
    }
    c->stats.streams_broken += reply->code == STATUS_UNKNOWN;
}
