/* The items of calls, between runners and schedulers (common/runner/item_kind.h).
 *
 * A stream begins with its first item, and stays on the connection that takes that item: normally
 * the one that the call came over, also if that scheduler no longer leads. Items that the
 * connection cannot take now wait here, and the call's result waits behind them. The credit bounds
 * them, and the budget for windows bounds the credit. A stream that may have lost an item or a
 * credit is given up, as a canceled call is.
 *
 * The stream of an upload (common/runner/upload.h) may also begin with the runner's first credit.
 *
 * A scheduler's work is per message. So small items that follow each other quickly also wait, and
 * share a message: a stream then costs a scheduler no more than plain calls in its slot can. */
#include "agent/core/core_internal.h"

#include "common/namespace_hash.h"
#include "common/runner/http_head.h"
#include "common/runner/upload.h"
#include "proto/item_credit.h"
#include "proto/routed.h"

#include <string.h>

enum {
    BATCH_MS = 5,
    BURST_ITEMS = 16, /* of a stream in BATCH_MS, that go out at once whatever their size */
    BATCH_BYTES = ITEM_WINDOW_BYTES / 4, /* never wait, so that the credit keeps coming */
    MESSAGE_ITEMS_MAX = BATCH_BYTES / ITEM_OVERHEAD_BYTES,
    MESSAGE_BYTES_MAX = 2 * ITEM_DATA_MAX,
};

/* The data lies behind it. */
struct unsent_item {
    struct stream_item item;
    struct unsent_item *prev, *next;
};

struct core_stream {
    struct core_attempt_key key;
    struct core_attempt *attempt; /* NULL once a held result owns the stream */
    uint64_t term;                /* of the call; 0: not known */
    uint64_t peer;                /* 0: the next leader, or the gateway that resumes the call */
    bool routed;
    struct name function;
    struct item_flow output, input;
    struct stream_window output_window, input_window;
    bool body_asked;
    uint64_t credit_owed; /* the runner's, while there is no gateway to pass it to; 0: none */
    uint64_t sent;        /* the offset of the first unsent item */
    uint64_t burst_items, burst_end_us;
    struct unsent_item *unsent;
    struct core_stream *prev, *next; /* of those with unsent items */
};

static void unsent_drop_first(struct agent_core *c, struct core_stream *s)
{
    struct unsent_item *u = s->unsent;
    s->sent += item_cost(u->item.data.size);
    DL_DELETE(s->unsent, u);
    mem_free(u);
    if (s->unsent == nullptr) {
        DL_DELETE(c->streams_waiting, s);
    }
}

static void unsent_drop(struct agent_core *c, struct core_stream *s)
{
    while (s->unsent != nullptr) {
        unsent_drop_first(c, s);
    }
}

static bool unsent_add(struct agent_core *c, struct core_stream *s, const struct stream_item *item)
{
    struct unsent_item *u = mem_alloc(sizeof *u + item->data.size);
    if (u == nullptr) {
        return false;
    }
    u->item = *item;
    u->item.data = bytes_of(u + 1, item->data.size);
    if (item->data.size > 0) {
        memcpy(u + 1, item->data.data, item->data.size);
    }
    if (s->unsent == nullptr) {
        DL_APPEND(c->streams_waiting, s);
    }
    DL_APPEND(s->unsent, u);
    return true;
}

static bool items_send(struct agent_core *c, const struct core_stream *s, struct stream_item *items,
                       size_t count)
{
    const struct message m = {.type = MESSAGE_ITEMS,
                              .items = {.invocation = s->key.invocation,
                                        .attempt = (uint32_t)s->key.attempt,
                                        .offset = s->sent,
                                        .items = items,
                                        .items_count = count}};
    return s->peer != 0 && core_send_for(c, s->peer, s->function.text, &m);
}

/* False: the connection takes no more now. */
static bool unsent_send(struct agent_core *c, struct core_stream *s)
{
    while (s->unsent != nullptr) {
        struct stream_item items[MESSAGE_ITEMS_MAX];
        size_t count = 0, bytes = 0;
        for (const struct unsent_item *u = s->unsent;
             u != nullptr && count < MESSAGE_ITEMS_MAX &&
             bytes + u->item.data.size <= MESSAGE_BYTES_MAX;
             u = u->next) {
            bytes += u->item.data.size;
            items[count++] = u->item;
        }
        if (!items_send(c, s, items, count)) {
            return false;
        }
        for (; count > 0 && s->unsent != nullptr; count--) {
            unsent_drop_first(c, s);
        }
    }
    return true;
}

static void stream_break(struct agent_core *c, uint64_t now_us, struct core_stream *s,
                         const char *why)
{
    unsent_drop(c, s);
    if (s->attempt != nullptr) {
        core_attempt_abort(c, now_us, s->attempt, STATUS_UNKNOWN, why);
    }
}

#define DISCONNECTED_TEXT                                                                          \
    "the stream broke off: the node lost its connection to the scheduler or the gateway"

void core_streams_flush(struct agent_core *c, uint64_t now_us)
{
    struct core_stream *s, *next;
    DL_FOREACH_SAFE(c->streams_waiting, s, next) {
        if (s->peer == 0 && s->routed) {
            continue;
        }
        if (s->peer == 0 && c->leader != 0 && s->term != 0 && s->term != c->term) {
            stream_break(c, now_us, s, DISCONNECTED_TEXT);
            continue;
        }
        s->peer = s->peer != 0 ? s->peer : c->leader;
        (void)unsent_send(c, s);
    }
}

static struct core_stream *stream_get(const struct agent_core *c, struct core_attempt *a)
{
    if (a->stream == nullptr && (a->stream = mem_alloc(sizeof *a->stream)) != nullptr) {
        *a->stream = (struct core_stream){.key = a->key,
                                          .attempt = a,
                                          .term = a->attempt_term,
                                          .routed = a->routed,
                                          .function = a->instance->function,
                                          .peer = core_peer_is_open(c, a->origin) ? a->origin : 0};
    }
    return a->stream;
}

/* Counts a new item. Returns whether it goes out now, with the unsent items before it. */
static bool burst_add(struct core_stream *s, uint64_t now_us)
{
    if (now_us >= s->burst_end_us) {
        s->burst_end_us = after_ms(now_us, BATCH_MS);
        s->burst_items = 0;
    }
    return ++s->burst_items <= BURST_ITEMS || s->output.offset - s->sent >= BATCH_BYTES;
}

/* False: out of memory. */
static bool item_pass(struct agent_core *c, uint64_t now_us, struct core_stream *s,
                      struct stream_item *item)
{
    const bool goes = burst_add(s, now_us), alone = s->unsent == nullptr;
    if (goes && alone && items_send(c, s, item, 1)) {
        s->sent = s->output.offset;
        return true;
    }
    if (!goes || s->peer == 0) {
        core_due(c, after_ms(now_us, BATCH_MS));
    }
    if (!unsent_add(c, s, item)) {
        return false;
    }
    if (goes && !alone) {
        (void)unsent_send(c, s);
    }
    return true;
}

static void head_note(struct agent_core *c, uint64_t now_us, struct core_attempt *a)
{
    a->head_us = now_us;
    if (a->is_get && a->head_lasts && a->lifted_ms == 0) {
        a->lifted_ms = (uint32_t)((a->due_us - a->begun_us) / 1000);
        a->due_us = after_ms(a->begun_us, ATTEMPT_TIMEOUT_MS_MAX);
    }
    if (a->routed) {
        (void)core_record(c, now_us, a, CALL_STREAMS | (a->lifted_ms != 0 ? CALL_LASTS : 0));
    }
}

void agent_core_item(struct agent_core *c, uint64_t now_us, const struct items *m)
{
    struct core_attempt *a = core_attempt_find(c, m->invocation, m->attempt);
    if (a == nullptr || a->verdict != STATUS_OK) {
        return;
    }
    struct stream_item *item = &m->items[0];
    if (!a->takes_items || item->kind > ITEM_KIND_TEXT) {
        core_attempt_abort(c, now_us, a, STATUS_FAILED, "the runner sent an unexpected item");
        return;
    }
    c->routed_items += a->routed;
    if (a->head_us == 0 && m->offset == 0) {
        a->http_status = a->is_http ? http_head_status(item->data) : 0;
        a->head_lasts = a->is_http && http_head_lasts(item->data);
        a->head_only = a->is_http && http_head_is_alone(item->data);
        head_note(c, now_us, a);
    } else if (a->head_only && item->data.size > 0) {
        core_record_body(c, now_us, a);
    }
    struct core_stream *s = stream_get(c, a);
    if (s != nullptr && a->handed && s->output.offset == 0) {
        s->sent = m->offset;
        /* The gateway checks the offset, and knows the extra that the runner has got. */
        s->output = (struct item_flow){.offset = m->offset, .consumed = m->offset};
        (void)item_flow_extend(&s->output, STREAM_WINDOW_EXTRA_MAX);
    }
    if (s == nullptr) {
        core_attempt_abort(c, now_us, a, STATUS_NOMEM, "the agent has no memory for the stream");
    } else if (!item_flow_take(&s->output, m->offset, item->data.size)) {
        core_attempt_abort(c, now_us, a, STATUS_UNKNOWN,
                           "the stream broke off: an item was lost, or sent without credit");
    } else if (!item_pass(c, now_us, s, item)) {
        core_attempt_abort(c, now_us, a, STATUS_NOMEM, "the agent has no memory for the stream");
    }
}

/* NULL: the attempt is over, or has no stream. */
static struct core_stream *stream_find(const struct agent_core *c, struct id128 invocation,
                                       uint32_t attempt)
{
    const struct core_attempt *a = core_attempt_find(c, invocation, attempt);
    return a == nullptr || a->verdict != STATUS_OK ? nullptr : a->stream;
}

/* Whether the credit is the runner's first request for a body. The leader knows whether one
 * follows; an agent that has adopted the attempt does not. */
static bool body_ask(struct agent_core *c, uint64_t now_us, const struct credit *k)
{
    struct core_attempt *a = core_attempt_find(c, k->invocation, k->attempt);
    if (a == nullptr || a->verdict != STATUS_OK || !a->takes_items) {
        return false;
    }
    struct core_stream *s = stream_get(c, a);
    if (s == nullptr) {
        core_attempt_abort(c, now_us, a, STATUS_NOMEM, "the agent has no memory for the stream");
        return false;
    }
    const bool asks = !s->body_asked && upload_is_asked(&s->input, k->until);
    s->body_asked |= asks;
    if (asks && a->routed) {
        (void)core_record(c, now_us, a, CALL_BODY_ASKED);
    }
    return asks;
}

struct window_request core_window_request(struct agent_core *c, uint64_t now_us,
                                          const struct name *function, uint64_t extra_max)
{
    return (struct window_request){.budget = &c->windows,
                                   .space = namespace_hash(function->text),
                                   .extra_max = (uint32_t)extra_max,
                                   .now_ms = now_us / 1000};
}

/* Items that a runner does not read lie in its instance's memory, or in the queue of its
 * channel. */
uint32_t core_instance_window_extend(struct agent_core *c, uint64_t now_us, struct core_instance *i,
                                     struct core_window to, uint32_t offered)
{
    const uint64_t part = i->memory_bytes / INPUT_EXTRA_MEMORY_PART;
    const uint64_t most = part < INPUT_EXTRA_BYTES_MAX ? part : INPUT_EXTRA_BYTES_MAX;
    const uint32_t others = i->input_extra - to.window->extra;
    const uint64_t left = most > others ? most - others : 0;
    const uint32_t extra = item_credit_extra(
        to.flow, to.window,
        core_window_request(c, now_us, &i->function, offered < left ? offered : left));
    i->input_extra = others + extra;
    return extra;
}

static void input_window_close(struct core_stream *s)
{
    if (s->attempt != nullptr) {
        s->attempt->instance->input_extra -= s->input_window.extra;
    }
    stream_window_close(&s->input_window);
}

void agent_core_credit(struct agent_core *c, uint64_t now_us, const struct credit *k)
{
    struct core_attempt *a = core_attempt_find(c, k->invocation, k->attempt);
    if (a != nullptr && a->routed && a->origin == 0 && a->verdict == STATUS_OK &&
        stream_get(c, a) != nullptr) {
        a->stream->credit_owed = k->until;
        return;
    }
    const bool asks = body_ask(c, now_us, k);
    struct core_stream *s = stream_find(c, k->invocation, k->attempt);
    if (s == nullptr || !(asks || item_credit_relay(&s->input, k->until))) {
        return;
    }
    struct message m = {.type = MESSAGE_CREDIT, .credit = *k};
    m.credit.until = item_flow_until(&s->input);
    m.credit.extra =
        core_instance_window_extend(c, now_us, s->attempt->instance,
                                    (struct core_window){&s->input, &s->input_window}, k->extra);
    if (s->peer == 0 || !c->env.send(c->env.data, s->peer, &m)) {
        stream_break(c, now_us, s, DISCONNECTED_TEXT);
    }
}

void agent_core_stream_lost(struct agent_core *c, uint64_t now_us, const struct attempt_report *r)
{
    struct core_attempt *a = core_attempt_find(c, r->invocation, r->attempt);
    if (a != nullptr) {
        core_attempt_abort(c, now_us, a, STATUS_UNKNOWN,
                           "the stream broke off: the agent restarted");
    }
}

void core_streams_receive(struct agent_core *c, uint64_t now_us, uint64_t peer,
                          const struct message *m)
{
    const bool credit = m->type == MESSAGE_CREDIT;
    struct core_stream *s = credit ? stream_find(c, m->credit.invocation, m->credit.attempt)
                                   : stream_find(c, m->items.invocation, m->items.attempt);
    if (s == nullptr || s->peer != peer ||
        (credit && !item_flow_credit(&s->output, m->credit.until))) {
        return;
    }
    struct message passed;
    if (credit) {
        passed = *m;
        passed.credit.until = item_flow_until(&s->output);
        passed.credit.extra =
            item_credit_extra(&s->output, &s->output_window,
                              core_window_request(c, now_us, &s->function, m->credit.extra));
        m = &passed;
    }
    c->routed_items += !credit && s->routed ? m->items.items_count : 0;
    if (!credit && s->routed && m->items.items_count > 0 &&
        m->items.items[m->items.items_count - 1].kind == ITEM_KIND_END) {
        (void)core_record(c, now_us, s->attempt, CALL_BODY_DONE);
    }
    if (!credit && s->routed && !s->body_asked &&
        (!s->attempt->is_http || s->attempt->head_us == 0)) {
        stream_break(c, now_us, s, "the stream broke off: input was unexpected");
    } else if (!credit && !items_take(&s->input, &m->items)) {
        stream_break(c, now_us, s, "the stream broke off: input was lost, or sent without credit");
    } else if (!status_is_ok(c->env.stream(c->env.data, s->attempt->instance->id, m))) {
        stream_break(c, now_us, s, "the stream broke off: the runner does not read its channel");
    }
}

void core_streams_peer_close(struct agent_core *c, uint64_t now_us, uint64_t peer)
{
    for (struct core_attempt *a = c->attempts; a != nullptr; a = a->hh.next) {
        if (a->stream != nullptr && a->stream->peer == peer) {
            stream_break(c, now_us, a->stream, DISCONNECTED_TEXT);
        }
    }
    struct core_stream *s, *next;
    DL_FOREACH_SAFE(c->streams_waiting, s, next) {
        if (s->peer == peer) {
            unsent_drop(c, s);
        }
    }
}

struct core_stream *core_stream_take_unsent(struct agent_core *c, struct core_attempt *a)
{
    struct core_stream *s = a->stream;
    if (s->unsent == nullptr || unsent_send(c, s)) {
        return nullptr;
    }
    input_window_close(s);
    a->stream = nullptr;
    s->attempt = nullptr;
    return s;
}

bool core_stream_bind(struct core_stream *s, uint64_t gateway)
{
    const bool is_new = s->peer == 0;
    s->peer = is_new ? gateway : s->peer;
    return is_new;
}

uint64_t core_stream_unsent_bytes(const struct core_stream *s)
{
    return s->unsent == nullptr ? 0 : s->output.offset - s->sent;
}

void core_stream_free(struct agent_core *c, struct core_stream *s)
{
    unsent_drop(c, s);
    input_window_close(s);
    stream_window_close(&s->output_window);
    mem_free(s);
}

/* ---- Restarts ---- */

bool core_streams_owe_gateways(const struct agent_core *c)
{
    const struct core_stream *s = c->streams_waiting;
    while (s != nullptr && (!s->routed || s->peer == 0)) {
        s = s->next;
    }
    return s != nullptr;
}

bool agent_core_stream_is_settled(const struct agent_core *c, struct id128 invocation,
                                  uint32_t attempt)
{
    const struct core_attempt *a = core_attempt_find(c, invocation, attempt);
    const struct core_peer *p = a != nullptr ? core_gateway_find(c, a->origin) : nullptr;
    return a != nullptr && a->routed && a->verdict == STATUS_OK &&
           (a->stream == nullptr ||
            (a->stream->unsent == nullptr && a->stream->credit_owed == 0)) &&
           (p != nullptr ? c->notice_us != 0 && p->answered >= c->notice_sequence : a->handed);
}

static uint64_t consumed_of(uint64_t until, uint64_t offset)
{
    const uint64_t consumed = until > ITEM_WINDOW_BYTES ? until - ITEM_WINDOW_BYTES : 0;
    return consumed < offset ? consumed : offset;
}

/* False: the gateway is elsewhere in the stream, or the runner cannot be told. */
static bool stream_take_over(struct agent_core *c, struct core_stream *s,
                             const struct stream_handover *h)
{
    if (s->output.offset == 0) {
        s->sent = s->output.offset = h->output_offset;
    }
    s->output.consumed = consumed_of(h->output_until, s->sent);
    s->input = (struct item_flow){.offset = h->input_offset,
                                  .consumed = consumed_of(h->input_until, h->input_offset)};
    /* Both senders may have an extra from the former agent process. */
    (void)item_flow_extend(&s->output, STREAM_WINDOW_EXTRA_MAX);
    (void)item_flow_extend(&s->input, STREAM_WINDOW_EXTRA_MAX);
    s->body_asked = h->body_asked;
    const struct message credit = {.type = MESSAGE_CREDIT,
                                   .credit = {.invocation = s->key.invocation,
                                              .attempt = (uint32_t)s->key.attempt,
                                              .until = item_flow_until(&s->output)}};
    return s->sent == h->output_offset &&
           (s->sent == 0 ||
            status_is_ok(c->env.stream(c->env.data, s->attempt->instance->id, &credit)));
}

bool core_stream_resume(struct agent_core *c, uint64_t now_us, struct core_attempt *a,
                        uint64_t gateway, const struct stream_handover *h)
{
    const bool has_begun = h->output_offset > 0 || h->body_asked;
    if ((has_begun && (!a->handed || stream_get(c, a) == nullptr)) ||
        (a->stream != nullptr && !core_stream_bind(a->stream, gateway))) {
        return false;
    }
    a->origin = gateway;
    if (a->handed) {
        const uint64_t age_us = h->age_ms < now_us / 1000 ? h->age_ms * 1000 : now_us;
        a->handed = false;
        a->is_get = a->is_http && h->is_get;
        a->begun_us = now_us - age_us;
        a->due_us =
            after_ms(a->begun_us, h->timeout_ms < ATTEMPT_TIMEOUT_MS_MAX ? h->timeout_ms
                                                                         : ATTEMPT_TIMEOUT_MS_MAX);
        a->head_lasts = a->head_lasts || h->lasts;
        a->http_status = h->output_offset > 0 ? h->http_status : a->http_status;
        (void)core_record(c, now_us, a, CALL_BEGUN);
        if (a->head_us != 0 || h->output_offset > 0) {
            head_note(c, now_us, a);
        }
        core_due(c, a->due_us);
    }
    if (has_begun && !stream_take_over(c, a->stream, h)) {
        stream_break(c, now_us, a->stream, "the stream broke off: the agent restarted");
    } else if (a->stream != nullptr && a->stream->credit_owed != 0) {
        const struct credit owed = {.invocation = a->key.invocation,
                                    .attempt = (uint32_t)a->key.attempt,
                                    .until = a->stream->credit_owed};
        a->stream->credit_owed = 0;
        agent_core_credit(c, now_us, &owed);
    }
    return true;
}
