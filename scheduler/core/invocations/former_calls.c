#include "scheduler/core/invocations/former_calls.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/calls.h"
#include "scheduler/core/invocations/dispatch.h"
#include "scheduler/core/invocations/nested_waits.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"

#include <string.h>

struct former_call {
    struct id128 id, instance;
    uint32_t attempt;
    uint64_t term; /* in which it was sent */
    struct peer *caller, *agent;
    uint64_t request;
    uint64_t queue_us;
    bool cold;
    struct stream_state stream;
    char function[NAME_BYTES_MAX + 1];
    struct name calling; /* the function that has made the call; empty: a user has */
    struct digest calling_revision;
    struct wheel_entry deadline;
    struct former_call *caller_prev, *caller_next, *agent_prev, *agent_next;
    UT_hash_handle hh;
};

struct former_calls {
    struct former_call *by_id;
    struct wheel deadlines;
    uint64_t leader_us; /* when a leader was last known */
};

/* An agent is in both roles when its functions call others. */
static struct former_call **made_by(struct peer *p)
{
    return p->who.role == ROLE_AGENT ? &p->former_made : &p->former;
}

bool former_calls_keep(struct core *c, struct core_time now, struct attempt *a)
{
    const struct node *n = a->instance->node;
    if (!n->answers_former || n->peer == 0) {
        return false;
    }
    if (c->former == nullptr) {
        c->former = mem_zalloc(1, sizeof *c->former);
        if (c->former == nullptr) {
            return false;
        }
        wheel_init(&c->former->deadlines, now.mono_us);
    }
    struct former_call *k = mem_alloc(sizeof *k);
    if (k == nullptr) {
        return false;
    }
    *k = (struct former_call){.id = a->id,
                              .instance = a->instance->id,
                              .attempt = a->attempt,
                              .term = c->term,
                              .caller = peer_find(c, a->peer),
                              .agent = peer_find(c, n->peer),
                              .request = a->request,
                              .queue_us = a->sent_us - a->arrived_us,
                              .cold = a->cold,
                              .stream = a->stream};
    a->stream.output_window.extra = a->stream.input_window.extra = 0; /* The copy has them. */
    memcpy(k->function, a->function->name, sizeof k->function);
    if (a->wait != nullptr) {
        k->calling = a->wait->parent->function;
        k->calling_revision = a->wait->parent->revision;
    }
    HASH_ADD(hh, c->former->by_id, id, sizeof k->id, k);
    wheel_add(&c->former->deadlines, &k->deadline, a->due_us + DISPATCH_TIMEOUT_GRACE_US);
    DL_APPEND2(*made_by(k->caller), k, caller_prev, caller_next);
    DL_APPEND2(k->agent->former, k, agent_prev, agent_next);
    k->caller->calls++;
    c->former->leader_us = now.mono_us;
    return true;
}

static void call_free(struct core *c, struct former_call *k)
{
    k->caller->calls--;
    DL_DELETE2(*made_by(k->caller), k, caller_prev, caller_next);
    DL_DELETE2(k->agent->former, k, agent_prev, agent_next);
    wheel_remove(&k->deadline);
    HASH_DEL(c->former->by_id, k);
    stream_close(&k->stream);
    mem_free(k);
}

static void call_end(struct core *c, struct former_call *k, const struct call_reply *reply)
{
    struct message answer = {
        .type = MESSAGE_CALL_REPLY, .request = k->request, .call_reply = *reply};
    answer.call_reply.invocation = k->id;
    answer.call_reply.cold = k->cold;
    answer.call_reply.queue_us = k->queue_us;
    answer.call_reply.function = reply->output.size > 0 ? k->function : "";
    streams_conclude(c, &k->stream, k->function, &answer.call_reply);
    calls_count_ends(c, (enum status_code)answer.call_reply.code, 1);
    c->env.send(c->env.data, k->caller->handle, &answer);
    call_free(c, k);
}

static void call_fail(struct core *c, struct former_call *k, enum status_code code,
                      const char *message)
{
    call_end(c, k, &(struct call_reply){.code = code, .message = message});
}

static void cancel_send(struct core *c, const struct former_call *k, const char *reason)
{
    const struct message m = {
        .type = MESSAGE_CANCEL,
        .term = k->term,
        .cancel = {
            .invocation = k->id, .attempt = k->attempt, .instance = k->instance, .reason = reason}};
    c->env.send(c->env.data, k->agent->handle, &m);
}

static struct former_call *call_find(const struct core *c, struct id128 invocation)
{
    struct former_call *k = nullptr;
    if (c->former != nullptr) {
        HASH_FIND(hh, c->former->by_id, &invocation, sizeof invocation, k);
    }
    return k;
}

bool former_calls_route(const struct core *c, struct id128 invocation, struct stream_route *out)
{
    struct former_call *k = call_find(c, invocation);
    if (k != nullptr) {
        *out = (struct stream_route){.stream = &k->stream,
                                     .attempt = k->attempt,
                                     .caller = k->caller->handle,
                                     .request = k->request,
                                     .agent = k->agent->handle,
                                     .function = k->function};
    }
    return k != nullptr;
}

void former_calls_abort(struct core *c, struct id128 invocation, const char *message)
{
    struct former_call *k = call_find(c, invocation);
    CHECK(k != nullptr);
    cancel_send(c, k, message);
    call_fail(c, k, STATUS_UNKNOWN, message);
}

void former_calls_deny(struct core *c, struct peer *p,
                       bool (*must_end)(struct core *c, struct call_maker maker,
                                        const char *function, struct stream_state *s,
                                        struct errmsg *why))
{
    struct errmsg why;
    for (struct former_call *k = *made_by(p), *next; k != nullptr; k = next) {
        next = k->caller_next;
        const struct call_maker maker = {p, k->calling.text, &k->calling_revision};
        if (must_end(c, maker, k->function, &k->stream, &why)) {
            cancel_send(c, k, "the caller may no longer call");
            call_fail(c, k, STATUS_DENIED, why.text);
        }
    }
}

void former_calls_result(struct core *c, uint64_t peer, const struct result *r)
{
    struct former_call *k = call_find(c, r->invocation);
    if (k == nullptr || k->agent->handle != peer || k->attempt != r->attempt) {
        return;
    }
    const enum status_code code = status_from_wire(r->code);
    if (attempt_refused(code)) {
        call_end(c, k,
                 &(struct call_reply){.code = STATUS_NOT_LEADER,
                                      .message = "this scheduler is no longer the leader",
                                      .leader = c->leader_address});
        return;
    }
    call_end(c, k,
             &(struct call_reply){.code = code,
                                  .message = r->message,
                                  .output = r->output,
                                  .kind = r->kind,
                                  .offset = r->offset,
                                  .instance = k->instance,
                                  .node = k->agent->who.name.text,
                                  .run_us = r->run_us});
}

void former_calls_tick(struct core *c, struct core_time now)
{
    if (former_calls_count(c) == 0) {
        former_calls_close(c, "");
        return;
    }
    if (c->leader || c->leader_name[0] != '\0') {
        c->former->leader_us = now.mono_us;
    } else if (now.mono_us - c->former->leader_us >= FORMER_CALLS_LEADERLESS_MS * UINT64_C(1000)) {
        former_calls_close(c, CALLS_LOST_TEXT);
        return;
    }
    for (uint32_t n = 0; n < DISPATCH_ENDS_MAX; n++) {
        struct wheel_entry *e = wheel_expired(&c->former->deadlines, now.mono_us);
        if (e == nullptr) {
            return;
        }
        struct former_call *k = WHEEL_OWNER(e, struct former_call, deadline);
        cancel_send(c, k, "deadline");
        call_fail(c, k, STATUS_TIMEOUT, "the deadline passed while the call ran");
    }
}

static void call_abandon(struct core *c, struct former_call *k)
{
    cancel_send(c, k, "the caller disconnected");
    call_free(c, k);
}

void former_calls_cancel(struct core *c, uint64_t peer, uint64_t request)
{
    struct peer *p = peer_find(c, peer);
    struct former_call *k = p == nullptr ? nullptr : *made_by(p);
    while (k != nullptr && k->request != request) {
        k = k->caller_next;
    }
    if (k != nullptr) {
        call_abandon(c, k);
    }
}

void former_calls_peer_close(struct core *c, uint64_t peer)
{
    struct peer *p = peer_find(c, peer);
    while (*made_by(p) != nullptr) {
        call_abandon(c, *made_by(p));
    }
    while (p->former != nullptr) {
        call_fail(c, p->former, STATUS_UNKNOWN,
                  "the leader changed and the node disconnected while the call ran; it may have "
                  "been done");
    }
}

uint32_t former_calls_count(const struct core *c)
{
    return c->former == nullptr ? 0 : HASH_COUNT(c->former->by_id);
}

void former_calls_close(struct core *c, const char *message)
{
    while (former_calls_count(c) > 0) {
        struct former_call *k = c->former->by_id;
        const struct cancel x = {
            .invocation = k->id, .attempt = k->attempt, .instance = k->instance};
        attempt_orphan_cancel(c, k->agent->handle, k->term, x);
        call_fail(c, k, STATUS_UNKNOWN, message);
    }
    mem_free(c->former);
    c->former = nullptr;
}
