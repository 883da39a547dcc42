#include "scheduler/web/upstream/agent_calls.h"

#include "common/mem.h"
#include "proto/item_credit.h"
#include "proto/items.h"
#include "proto/nested.h"

#include <string.h>

struct agent_call {
    uint64_t request; /* the agent's */
    struct agent_calls *all;
    struct name caller;
    struct id128 invocation; /* zero until the callee has sent items or credit */
    struct upstream_request upstream_request;
    struct item_flow output, input;
    struct stream_window output_window, input_window;
    UT_hash_handle hh;
};

static void call_free(struct agent_call *c)
{
    upstream_request_cancel(&c->upstream_request);
    stream_window_close(&c->output_window);
    stream_window_close(&c->input_window);
    HASH_DEL(c->all->open, c);
    mem_free(c);
}

/* The agent must hear of the end, so the reply may also use the share of no namespace. */
static void reply_send(const struct agent_calls *all, const char *caller, const struct message *m)
{
    if (!all->send(all->data, caller, m)) {
        const struct message lost = {
            .type = MESSAGE_CALL_REPLY,
            .request = m->request,
            .call_reply = {.code = STATUS_UNKNOWN,
                           .message = "the answer was lost: the caller's node reads too slowly"}};
        (void)all->send(all->data, "", &lost);
    }
}

static void refuse(const struct agent_calls *all, const char *caller, uint64_t request,
                   enum status_code code, const char *text)
{
    reply_send(all, caller,
               &(struct message){.type = MESSAGE_CALL_REPLY,
                                 .request = request,
                                 .call_reply = {.code = code, .message = text}});
}

static void call_break(struct agent_call *c, const char *text)
{
    refuse(c->all, c->caller.text, c->request, STATUS_UNKNOWN, text);
    call_free(c);
}

/* Lowers the credit's extra to what the gateway's budget allows. */
static void credit_limit(const struct agent_call *c, struct item_flow *f, struct stream_window *w,
                         struct credit *k)
{
    struct window_request request = upstream_request_window(&c->upstream_request);
    request.extra_max = k->extra;
    k->until = item_flow_until(f);
    k->extra = item_credit_extra(f, w, request);
}

/* ---- From the callee ---- */

static void on_answer(struct upstream_request *r, const struct message *m)
{
    struct agent_call *c = r->data;
    struct message passed = *m;
    passed.request = c->request;
    if (m->type == MESSAGE_CREDIT) {
        c->invocation = m->credit.invocation;
        (void)item_flow_credit(&c->input, m->credit.until);
        credit_limit(c, &c->input, &c->input_window, &passed.credit);
    } else if (m->type == MESSAGE_ITEMS) {
        c->invocation = m->items.invocation;
    } else {
        if (m->type == MESSAGE_CALL_REPLY) {
            reply_send(c->all, c->caller.text, &passed);
        } else {
            const struct verdict v = verdict_of(m, MESSAGE_CALL_REPLY);
            refuse(c->all, c->caller.text, c->request, v.code, v.text);
        }
        call_free(c);
        return;
    }
    if ((m->type == MESSAGE_ITEMS && !items_take(&c->output, &m->items)) ||
        !c->all->send(c->all->data, c->caller.text, &passed)) {
        call_break(c, "the stream broke off: an item was lost, or the caller's node is congested");
    }
}

/* ---- From the caller ---- */

static bool is_well_formed(const struct call *m)
{
    return m->caller_count == 1 && m->caller->function[0] != '\0' &&
           strlen(m->caller->function) <= NAME_BYTES_MAX &&
           m->caller->origin.size <= NESTED_ORIGIN_BYTES_MAX &&
           strlen(m->function) <= NAME_BYTES_MAX && m->payload.size <= PAYLOAD_BYTES_MAX;
}

static void call_start(struct agent_calls *all, uint64_t request, const struct call *asked)
{
    if (!is_well_formed(asked)) {
        refuse(all, "", request, STATUS_INVALID, "the call names no valid caller or function");
        return;
    }
    struct caller caller = *asked->caller;
    caller.boot = all->boot;
    const struct message m = {.type = MESSAGE_CALL,
                              .call = {.function = asked->function,
                                       .payload = asked->payload,
                                       .timeout_ms = asked->timeout_ms,
                                       .caller = &caller,
                                       .caller_count = 1,
                                       .kind = asked->kind,
                                       .stream = asked->stream,
                                       .trace = asked->trace,
                                       .overflows = asked->overflows,
                                       .body_follows = asked->body_follows}};
    if (!all->is_servable(all->data, &m.call)) {
        refuse(all, caller.function, request, STATUS_NOT_LEADER,
               "the gateway reaches neither a leader nor a running instance of the function");
        return;
    }
    struct agent_call *c = mem_must(mem_zalloc(1, sizeof *c));
    struct errmsg msg = {.text = ""};
    c->request = request;
    c->all = all;
    memcpy(c->caller.text, caller.function, strlen(caller.function));
    c->upstream_request = (struct upstream_request){.answered = on_answer, .data = c};
    HASH_ADD(hh, all->open, request, sizeof c->request, c);
    const struct status s = upstream_request_start(all->upstream, &c->upstream_request, &m, &msg);
    if (!status_is_ok(s)) {
        refuse(all, caller.function, request, s.code, msg.text);
        call_free(c);
    }
}

static void stream_pass(struct agent_call *c, const struct message *m)
{
    struct message passed = *m;
    passed.request = 0;
    /* A leader that relays would otherwise take the message for any call that the agent names. */
    *(m->type == MESSAGE_ITEMS ? &passed.items.invocation : &passed.credit.invocation) =
        c->invocation;
    if (m->type == MESSAGE_ITEMS && !items_take(&c->input, &m->items)) {
        call_break(c, "the stream broke off: input was lost, or sent without credit");
    } else if (m->type == MESSAGE_ITEMS) {
        upstream_request_tell(&c->upstream_request, &passed);
    } else if (item_credit_relay(&c->output, m->credit.until)) {
        credit_limit(c, &c->output, &c->output_window, &passed.credit);
        upstream_request_tell(&c->upstream_request, &passed);
    }
}

bool agent_calls_is_own(const struct message *m)
{
    return m->type == MESSAGE_CALL || m->type == MESSAGE_CALL_CANCEL ||
           ((m->type == MESSAGE_ITEMS || m->type == MESSAGE_CREDIT) && m->request != 0);
}

void agent_calls_receive(struct agent_calls *all, const struct message *m)
{
    const uint64_t request = m->type == MESSAGE_CALL_CANCEL ? m->call_cancel.call : m->request;
    struct agent_call *c;
    HASH_FIND(hh, all->open, &request, sizeof request, c);
    if (m->type == MESSAGE_CALL && c == nullptr) {
        call_start(all, request, &m->call);
    } else if (m->type == MESSAGE_CALL_CANCEL && c != nullptr) {
        call_free(c);
    } else if (m->type != MESSAGE_CALL && c != nullptr) {
        stream_pass(c, m);
    }
}

void agent_calls_close(struct agent_calls *all)
{
    struct agent_call *c, *next;
    HASH_ITER(hh, all->open, c, next) {
        call_free(c);
    }
}
