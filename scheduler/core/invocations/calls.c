/* Calls: from a client's message to a slot of an instance and back. Everything here is in memory
 * and waits for no disk. A call that finds no slot waits in its function's queue; dispatch.c says
 * when the next one runs. */
#include "scheduler/core/invocations/calls.h"

#include "common/runner/http_head.h"
#include "common/runner/upload.h"
#include "common/trace_context.h"
#include "proto/routed.h"
#include "scheduler/core/access/builder_rights.h"
#include "scheduler/core/access/function_names.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/invocations/affinity.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/dispatch.h"
#include "scheduler/core/invocations/former_calls.h"
#include "scheduler/core/invocations/holds.h"
#include "scheduler/core/invocations/pinned_calls.h"
#include "scheduler/core/invocations/work_bounds.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/scaling/holders.h"
#include "scheduler/core/scaling/instance_watch.h"
#include "scheduler/core/scaling/keep_warm.h"
#include "scheduler/core/scaling/release_groups.h"
#include "scheduler/core/scaling/release_results.h"
#include "scheduler/core/scaling/release_sides.h"
#include "scheduler/core/scaling/release_split.h"
#include "scheduler/core/scaling/release_tokens.h"
#include "scheduler/core/scaling/trials.h"
#include "scheduler/state/values/function_spec.h"

#include <stdio.h>
#include <string.h>

enum {
    REFUSALS_MAX = 5,
    RETRY_AFTER_MS = 200,
    TIMEOUT_RECORD_US = 10000000,
    PASSED_OVER_MAX = 1024, /* calls of congested callers at the head of a queue */
};

static void refuse(struct core *c, uint64_t peer, const struct message *m, enum status_code code,
                   const char *text)
{
    if (code == STATUS_LIMIT) {
        c->stats.calls_limit++;
    }
    const struct message answer = {
        .type = MESSAGE_CALL_REPLY,
        .request = m->request,
        .call_reply = {.code = code,
                       .message = text,
                       .retry_after_ms = code == STATUS_LIMIT ? RETRY_AFTER_MS : 0}};
    c->env.send(c->env.data, peer, &answer);
}

static void refuse_for_limit(struct core *c, struct core_time now, uint64_t peer,
                             const struct message *m, struct function_state *f, const char *text)
{
    usage_ended(c, now, f,
                &(struct usage_end){.code = STATUS_LIMIT, .refused = true, .message = text});
    refuse(c, peer, m, STATUS_LIMIT, text);
}

static void leave_queue(struct attempt *a)
{
    if (a->pin != NULL) {
        pinned_calls_leave(a);
    } else if (a->named != NULL) {
        DL_DELETE(a->named->named, a);
        a->named->named_count--;
        a->function->named--;
    } else {
        DL_DELETE(a->function->queue, a);
        a->function->queued--;
    }
    a->state = ATTEMPT_RUNNING;
}

static void enter_queue(struct core *c, struct attempt *a, bool first)
{
    function_wake(c, a->function);
    a->state = ATTEMPT_QUEUED;
    if (a->pin != NULL) {
        pinned_calls_enter(a, first);
        return;
    }
    if (first) {
        DL_PREPEND(a->function->queue, a);
    } else {
        DL_APPEND(a->function->queue, a);
    }
    a->function->queued++;
}

size_t calls_bytes(const struct attempt *a)
{
    return a->job == NULL ? a->payload_size + a->trace_size : 0;
}

static bool is_congested(const struct core *c, uint64_t peer, const struct function_state *f)
{
    return c->env.congested != NULL && c->env.congested(c->env.data, peer, f->name);
}

static void count_open(struct core *c, const struct attempt *a, bool in)
{
    struct call_load *const loads[] = {&a->function->calls, &a->function->space->calls, &c->calls};
    const uint64_t bytes = calls_bytes(a);
    for (size_t k = 0; k < sizeof loads / sizeof loads[0]; k++) {
        loads[k]->count += in ? 1 : UINT64_MAX;
        loads[k]->bytes += in ? bytes : -bytes;
        if (a->stream.mode != STREAM_OFF) {
            loads[k]->streams += in ? 1 : UINT64_MAX;
        }
    }
}

void calls_open(struct core *c, struct attempt *a)
{
    wheel_add(&c->wheel, &a->deadline, a->due_us);
    HASH_ADD(hh, c->attempts, id, sizeof a->id, a);
    count_open(c, a, true);
}

bool calls_fill(struct core *c, struct core_time now, struct attempt *a, const struct message *m)
{
    const struct bytes payload = m->call.payload;
    const uint64_t agent = a->instance->node->peer;
    if (payload.size > PAYLOAD_BYTES_MAX ||
        !status_is_ok(work_bounds_call(c, now, a->function, payload.size, NULL)) ||
        is_congested(c, a->peer, a->function) ||
        (c->env.room != NULL && !c->env.room(c->env.data, agent, payload.size, false))) {
        return false;
    }
    count_open(c, a, false);
    mem_free(a->payload);
    a->payload = mem_must(mem_dup(payload.data, payload.size));
    a->payload_size = payload.size;
    a->request = m->request;
    a->routed = ROUTED_NOT;
    count_open(c, a, true);
    return true;
}

void calls_free(struct core *c, struct attempt *a)
{
    count_open(c, a, false);
    attempt_free(c, a);
}

void calls_count_ends(struct core *c, enum status_code code, uint64_t count)
{
    uint64_t *counter = code == STATUS_OK        ? &c->stats.calls_ok
                        : code == STATUS_TIMEOUT ? &c->stats.calls_timeout
                        : code == STATUS_CRASHED ? &c->stats.calls_crashed
                        : code == STATUS_UNKNOWN ? &c->stats.calls_unknown
                                                 : &c->stats.calls_failed;
    *counter += count;
}

/* Answers the client and frees the call, which has left its list. */
static void call_end(struct core *c, struct core_time now, struct attempt *a,
                     const struct call_reply *reply)
{
    if (a->routed == ROUTED_ASSIGNED) {
        calls_free(c, a);
        return;
    }
    struct message answer = {
        .type = MESSAGE_CALL_REPLY, .request = a->request, .call_reply = *reply};
    answer.call_reply.invocation = a->id;
    answer.call_reply.cold = a->cold;
    if (a->release.tag.release != 0 && reply->code == STATUS_OK && !stream_has_begun(&a->stream)) {
        answer.call_reply.release_token = release_token_next(a);
    }
    /* The server queues outputs by namespace. */
    answer.call_reply.function = reply->output.size > 0 ? a->function->name : "";
    streams_conclude(c, &a->stream, a->function->name, &answer.call_reply);
    const struct usage_end end = {.code = (enum status_code)answer.call_reply.code,
                                  .since_us = a->arrived_us,
                                  .attempt = a,
                                  .message = answer.call_reply.message};
    calls_count_ends(c, end.code, 1);
    usage_ended(c, now, a->function, &end);
    uint64_t until = a->sent_us != 0 ? a->sent_us : now.mono_us;
    answer.call_reply.queue_us = until > a->arrived_us ? until - a->arrived_us : 0;
    if (a->routed != ROUTED_BEGUN) {
        c->env.send(c->env.data, a->peer, &answer);
    }
    calls_free(c, a);
}

void calls_fail(struct core *c, struct core_time now, struct attempt *a, enum status_code code,
                const char *message)
{
    CHECK(a->job == NULL);
    const struct call_reply reply = {.code = code, .message = message};
    call_end(c, now, a, &reply);
}

void calls_fail_queued(struct core *c, struct core_time now, struct attempt *a,
                       enum status_code code, const char *message)
{
    leave_queue(a);
    calls_fail(c, now, a, code, message);
}

static void run(struct core *c, struct core_time now, struct attempt *a, struct instance *i)
{
    const struct attempt_input input = {.payload = bytes_of(a->payload, a->payload_size)};
    if (a->stream.body_follows && i->node->reads < UPLOAD_VERSION) {
        calls_fail(c, now, a, STATUS_UNSUPPORTED,
                   UPLOAD_UNSUPPORTED_TEXT "an upgrade of the agent that runs the function");
        return;
    }
    if (a->function->canary != NULL && instance_is_live(i)) {
        a->attempt_ms = i->side->revision->spec.timeout_ms;
    }
    attempt_run(c, now, a, i, &input);
}

/* The call has left its queue. */
static void enter_named(struct core *c, struct attempt *a, struct instance *i)
{
    a->state = ATTEMPT_QUEUED;
    a->named = i;
    DL_APPEND(i->named, a);
    i->named_count++;
    a->function->named++;
    instance_watch_set(c, i);
}

/* Finds the oldest call whose caller's connection can take another output. So that the search is
 * bounded and finds the other callers, it refuses the calls beyond those that it may pass over. */
static struct attempt *call_next(struct core *c, struct core_time now, struct function_state *f)
{
    uint64_t congested = 0;
    uint32_t passed = 0;
    for (struct attempt *a = f->queue, *next; a != NULL; a = next) {
        next = a->next;
        if (a->peer != congested && !is_congested(c, a->peer, f)) {
            return a;
        }
        congested = a->peer;
        if (++passed > PASSED_OVER_MAX + DISPATCH_ENDS_MAX) {
            break;
        }
        if (passed > PASSED_OVER_MAX) {
            leave_queue(a);
            calls_fail(
                c, now, a, STATUS_LIMIT,
                "too many of your calls wait for a slow connection to the leader; try again");
        }
    }
    return NULL;
}

/* Whether a call whose revision has gone may run on the current one. */
static bool is_unpinned(const struct attempt *a)
{
    return a->release.by == SIDE_BY_BROWSER ||
           (a->release.by == SIDE_BY_PARENT && !a->release.tag.canary);
}

static void unpin(struct attempt *a)
{
    a->pin = NULL;
    a->release = (struct attempt_release){0};
}

void calls_unname(struct core *c, struct core_time now, struct instance *i)
{
    while (i->named != NULL) {
        struct attempt *a = i->named->prev;
        leave_queue(a);
        a->named = NULL;
        if (i->spent) { /* The next try learns the reason, once the hold's end is committed. */
            calls_fail(c, now, a, STATUS_UNAVAILABLE, "the sandbox is ending; try again");
        } else {
            enter_queue(c, a, true);
        }
    }
}

void calls_unpin(struct core *c, const struct revision_state *s)
{
    for (struct attempt *a = s->pinned == NULL ? NULL : s->pinned->prev, *before; a != NULL;
         a = before) {
        before = a == s->pinned ? NULL : a->prev;
        if (is_unpinned(a)) {
            leave_queue(a);
            unpin(a);
            enter_queue(c, a, true);
        }
    }
}

static bool takes_named_call(const struct instance *i)
{
    return i->spent ? i->connections < i->connections_max
                    : instance_has_slot(i) && !attempts_are_at_max(i->function);
}

void calls_run_named(struct core *c, struct core_time now, struct instance *i)
{
    const struct function_state *f = i->function;
    if (i->spent ? !instance_takes_held_calls(i) : !affinity_serves(now, i)) {
        calls_unname(c, now, i);
    }
    for (struct attempt *a = i->named; a != NULL && takes_named_call(i); a = i->named) {
        if (!node_ready(i->node) || is_congested(c, a->peer, f) ||
            (c->env.room != NULL &&
             !c->env.room(c->env.data, i->node->peer, a->payload_size, false))) {
            return;
        }
        leave_queue(a);
        run(c, now, a, i);
    }
}

static bool has_affinity(const struct attempt *a)
{
    return a->session != 0 || !id_is_zero(a->wanted);
}

/* Passes a queued call on to the instance of its session. False: it has none. */
static bool affinity_follow(struct core *c, struct core_time now, struct attempt *a)
{
    struct instance *i = affinity_find(c, now, a->function, a->wanted, a->session);
    if (i != NULL) {
        leave_queue(a);
        enter_named(c, a, i);
        calls_run_named(c, now, i);
    }
    return i != NULL;
}

/* Moves a child that was queued before the release began to the queue of the old revision. */
static bool side_follow(struct core *c, struct attempt *a)
{
    struct function_state *f = a->function;
    const struct release_tag tag = release_tag_of_call(c, a);
    if (a->wait == NULL || release_tag_decides(f, a->release.tag) || !release_tag_decides(f, tag)) {
        return false;
    }
    leave_queue(a);
    a->release = (struct attempt_release){.tag = tag, .by = SIDE_BY_PARENT};
    a->pin = f->canary != NULL ? f->side : NULL;
    enter_queue(c, a, a->pin == NULL);
    return true;
}

bool calls_run(struct core *c, struct core_time now, struct function_state *f)
{
    struct instance *i = NULL;
    struct attempt *a = f->pinned > 0 ? pinned_calls_next(c, f, &i) : NULL;
    if (a != NULL && a->release.by == SIDE_BY_BROWSER && a->pin == f->canary &&
        !release_split_keeps_browsers(f)) {
        leave_queue(a);
        unpin(a);
        enter_queue(c, a, true);
        return true;
    }
    if (a == NULL) {
        a = call_next(c, now, f);
        if (a != NULL && f->release_group != NULL && side_follow(c, a)) {
            return true;
        }
        if (a != NULL && has_affinity(a) && affinity_follow(c, now, a)) {
            return true;
        }
        if (a != NULL && has_affinity(a) && !core_settled(c, now)) {
            return false; /* The node of its instance may not have reported yet. */
        }
        i = a == NULL ? NULL : attempt_place(c, f, a->payload_size, false);
        i = i != NULL && a->session != 0 ? affinity_place(c, a, i) : i;
    }
    if (i == NULL) {
        return false;
    }
    leave_queue(a);
    run(c, now, a, i);
    return true;
}

static void deadline_extend(struct core *c, struct attempt *a, uint64_t by_us)
{
    a->due_us += by_us;
    wheel_remove(&a->deadline);
    wheel_add(&c->wheel, &a->deadline, a->due_us);
}

/* The deadline of a call that has none is set before its side is chosen, so it suits both. */
static uint64_t default_timeout_ms(const struct function_state *f)
{
    uint64_t longest = 0;
    for (const struct revision_state *s = f->sides; s != NULL; s = s->next) {
        const struct catalog_revision *r = s->revision;
        const uint64_t ms = r == NULL ? 0 : r->spec.startup_timeout_ms + r->spec.timeout_ms;
        longest = ms > longest ? ms : longest;
    }
    return longest;
}

/* What is decided about a call before it is made. */
struct admission {
    struct instance *held; /* that the call names; NULL: it names no hold */
    enum stream_mode mode;
    struct attempt_release release;
    struct revision_state *pin;
};

static struct attempt *call_new(struct core *c, struct core_time now, uint64_t peer,
                                const struct message *m, struct function_state *f,
                                const struct admission *how)
{
    struct attempt *a = attempt_new(trace_context_checked(m->call.trace));
    uint8_t *payload = mem_dup(m->call.payload.data, m->call.payload.size);
    if (a == NULL || payload == NULL) {
        mem_free(a);
        mem_free(payload);
        return NULL;
    }
    a->id = core_new_id(c, now);
    a->function = f;
    a->peer = peer;
    a->request = m->request;
    a->depth = m->call.caller_count == 1 ? m->call.caller->depth + 1 : 0;
    a->payload = payload;
    a->payload_size = m->call.payload.size;
    a->stream.mode = how->mode;
    a->stream.kind = m->call.kind == ITEM_KIND_HTTP ? ITEM_KIND_HTTP : ITEM_KIND_NONE;
    if (f->current->spec.web_affinity) {
        a->wanted = m->call.instance;
        a->session = m->call.session;
    }
    a->hold = m->call.hold;
    a->stream.body_follows = m->call.body_follows;
    a->release = how->release;
    a->arrived_us = now.mono_us;
    uint64_t timeout_ms = m->call.timeout_ms != 0 ? m->call.timeout_ms : default_timeout_ms(f);
    if (timeout_ms > CORE_TIMEOUT_MS_MAX) {
        timeout_ms = CORE_TIMEOUT_MS_MAX;
    }
    a->due_us = now.mono_us + timeout_ms * 1000;
    a->attempt_ms = f->current->spec.timeout_ms;
    calls_open(c, a);
    struct peer *p = peer_find(c, peer);
    a->routed = m->call.routing != ROUTING_NONE ? ROUTED_ASKED : ROUTED_NOT;
    a->is_get = a->stream.kind == ITEM_KIND_HTTP &&
                (a->routed == ROUTED_ASKED ? m->call.is_get : http_head_is_get(m->call.payload));
    p->calls++;
    DL_APPEND2(p->called, a, peer_prev, peer_next);
    return a;
}

/* After a leader change, the node of the session's instance may not have reported yet. */
static bool may_have_session(const struct core *c, struct core_time now, struct function_state *f,
                             const struct call *m)
{
    return f->current->spec.web_affinity &&
           ((!id_is_zero(m->instance) && !core_settled(c, now)) ||
            affinity_find(c, now, f, m->instance, m->session) != NULL);
}

/* Decides who chooses the call's side of a release. A session's instance comes before a token. */
static struct status side_admit(const struct core *c, struct core_time now,
                                struct function_state *f, const struct call *m,
                                struct admission *how, struct errmsg *msg)
{
    struct attempt_release *r = &how->release;
    if (m->revision != NULL && m->revision[0] != '\0') {
        r->by = SIDE_BY_CALLER;
        return pinned_calls_side(f, m->revision, &how->pin, msg);
    }
    if (f->release_group == NULL) {
        return status_ok();
    }
    r->token = release_token_find(f, m);
    if (release_tag_decides(f, r->tag)) {
        r->by = SIDE_BY_PARENT;
    } else if (r->token != 0 && release_token_binds(now, f, r->token, m->opens_page) &&
               !may_have_session(c, now, f, m)) {
        r->by = SIDE_BY_BROWSER;
        r->tag = (struct release_tag){f->release_group->key, release_token_is_canary(r->token)};
    }
    if (r->by != SIDE_BY_SPLIT && f->canary != NULL) {
        how->pin = r->tag.canary ? f->canary : f->side;
    }
    return status_ok();
}

static void receive_pinned(struct core *c, struct core_time now, uint64_t peer,
                           const struct message *m, struct function_state *f,
                           const struct admission *how)
{
    struct revision_state *side = how->pin;
    const bool waits = attempt_place_on(c, f, pinned_calls_filter(f, side, how->release.by),
                                        m->call.payload.size, false) == NULL;
    if ((f->pinned >= PINNED_CALLS_MAX && how->release.by == SIDE_BY_CALLER) ||
        (waits && f->queued + f->pinned >= f->current->spec.queue_max)) {
        refuse_for_limit(c, now, peer, m, f,
                         "too many calls of the function are queued; try again");
        return;
    }
    struct attempt *a = call_new(c, now, peer, m, f, how);
    if (a == NULL) {
        refuse_for_limit(c, now, peer, m, f, "the scheduler is out of memory; try again");
        return;
    }
    a->pin = side;
    a->cold = side->ready == 0;
    enter_queue(c, a, false);
    dispatch(c, now, f);
    if (waits) {
        allocation_request(c, now, f);
    }
}

void calls_receive(struct core *c, struct core_time now, uint64_t peer, const struct message *m)
{
    calls_receive_child(c, now, peer, m, (struct release_tag){0});
}

/* Runs or queues the call. */
static void receive_admitted(struct core *c, struct core_time now, uint64_t peer,
                             const struct message *m, struct function_state *f,
                             const struct admission *how)
{
    struct instance *own = how->held; /* the only instance that may get the call */
    struct instance *at_once = f->queue == NULL && !is_congested(c, peer, f)
                                   ? attempt_place(c, f, m->call.payload.size, false)
                                   : NULL;
    if (f->current->spec.web_affinity) {
        own = affinity_find(c, now, f, m->call.instance, m->call.session);
        at_once = core_settled(c, now) ? at_once : NULL;
    }
    /* Each instance has a queue of its own, so that its sessions cannot fill the function's. */
    const uint32_t queued = own != NULL ? own->named_count : f->queued;
    if ((own != NULL || at_once == NULL) && queued >= f->current->spec.queue_max) {
        char text[REASON_BYTES_MAX];
        (void)snprintf(
            text, sizeof text, "%u calls of %s are queued, %s; try again", queued, f->name,
            how->held != NULL ? "as many as a sandbox takes" : "as many as scaling.queue allows");
        refuse_for_limit(c, now, peer, m, f, text);
        return;
    }
    struct attempt *a = call_new(c, now, peer, m, f, how);
    if (a == NULL) {
        refuse_for_limit(c, now, peer, m, f, "the scheduler is out of memory; try again");
        return;
    }
    if (f->hold == HOLD_HANDLER) { /* The instance keeps its revision. */
        a->attempt_ms = own->timeout_us / 1000;
    }
    if (f->hold == HOLD_HANDLER && m->call.timeout_ms == 0) {
        deadline_extend(c, a, own->timeout_us);
    }
    if (own != NULL) {
        enter_named(c, a, own);
        calls_run_named(c, now, own);
        return;
    }
    if (at_once != NULL) {
        run(c, now, a, a->session != 0 ? affinity_place(c, a, at_once) : at_once);
        return;
    }
    a->cold = f->side->ready == 0 && !f->handover.old_serves;
    enter_queue(c, a, m->call.routing == ROUTING_ASK_AGAIN);
    keep_warm_queued(now, f);
    allocation_request(c, now, f);
    if (m->call.timeout_ms == 0 && f->pending_us != 0 && f->obstacles.boot_ms != 0) {
        /* The function's timeouts allow for the start of an instance, not of a machine. */
        deadline_extend(c, a, f->obstacles.boot_ms * 1000);
    }
}

void calls_receive_child(struct core *c, struct core_time now, uint64_t peer,
                         const struct message *m, struct release_tag tag)
{
    if (!c->leader || c->refuses_work) {
        send_not_leader(c, peer, m);
        return;
    }
    if (peer_find(c, peer) == NULL || m->request == 0) {
        c->stats.messages_refused++;
        return;
    }
    c->stats.calls++;
    struct function_state *f = function_state_find(c, m->call.function);
    if (f == NULL || f->current == NULL) {
        struct errmsg msg = {.text = ""};
        refuse(c, peer, m, function_unknown(c, m->call.function, SEE_FUNCTION_LIST, &msg).code,
               msg.text);
        return;
    }
    if (m->call.routing != ROUTING_NONE && peer_find(c, peer)->carrier == 0) {
        refuse(c, peer, m, STATUS_INVALID, "only skep-web may ask for a slot");
        return;
    }
    struct admission how = {.mode = STREAM_OFF, .release.tag = tag};
    struct errmsg full;
    if (!id_is_zero(m->call.hold)) {
        const struct status found =
            holds_call_find(c, peer_find(c, peer), &m->call, &how.held, &full);
        if (!status_is_ok(found)) {
            refuse(c, peer, m, found.code, full.text);
            return;
        }
        f = how.held->function;
        builder_owner_note(c, now, how.held, peer_find(c, peer));
    }
    if (m->call.payload.size > PAYLOAD_BYTES_MAX) {
        refuse_for_limit(c, now, peer, m, f, "the payload is larger than 4 MiB");
        return;
    }
    if (m->call.body_follows && (m->call.kind != ITEM_KIND_HTTP || m->call.stream != STREAM_ALL)) {
        refuse(c, peer, m, STATUS_INVALID, "body_follows needs an HTTP request that streams");
        return;
    }
    if (spec_is_sensitive(&f->current->spec) && !status_is_ok(encryption_admit_input(c, &full))) {
        refuse(c, peer, m, STATUS_DENIED, full.text);
        return;
    }
    const size_t bytes = m->call.payload.size + trace_context_checked(m->call.trace).size;
    if (!status_is_ok(work_bounds_call(c, now, f, bytes, &full))) {
        refuse_for_limit(c, now, peer, m, f, full.text);
        return;
    }
    if (m->call.stream != STREAM_OFF &&
        !status_is_ok(work_bounds_stream(c, now, f, m->call.stream, &how.mode, &full))) {
        refuse_for_limit(c, now, peer, m, f, full.text);
        return;
    }
    const struct status sided = side_admit(c, now, f, &m->call, &how, &full);
    if (!status_is_ok(sided)) {
        refuse(c, peer, m, sided.code, full.text);
        return;
    }
    if (how.pin != NULL) {
        receive_pinned(c, now, peer, m, f, &how);
        return;
    }
    receive_admitted(c, now, peer, m, f, &how);
}

/* ---- Ends ---- */

void calls_ended(struct core *c, struct core_time now, struct attempt *a, const struct result *r,
                 const struct instance *i, struct start_phase *phases, size_t phases_count)
{
    const struct call_reply reply = {.code = status_from_wire(r->code),
                                     .message = r->message,
                                     .output = r->output,
                                     .kind = r->kind,
                                     .offset = r->offset,
                                     .instance = i->id,
                                     .node = i->node->name,
                                     .run_us = r->run_us,
                                     .origin = phases_count > 0 ? i->start.origin : "",
                                     .phases = phases,
                                     .phases_count = phases_count};
    call_end(c, now, a, &reply);
}

void calls_refused(struct core *c, struct core_time now, struct attempt *a, const struct result *r)
{
    if (a->routed != ROUTED_NOT) { /* Its gateway asks again. */
        calls_free(c, a);
        return;
    }
    if (stream_is_committed(&a->stream)) {
        calls_fail(c, now, a, STATUS_UNKNOWN, r->message);
        return;
    }
    if (!id_is_zero(a->hold)) {
        calls_fail(c, now, a, STATUS_UNAVAILABLE, r->message);
        return;
    }
    a->refused += r->code != STATUS_LIMIT;
    if (a->refused >= REFUSALS_MAX) {
        /* An agent may know of a new leader before this scheduler does. */
        calls_fail(c, now, a, r->code == STATUS_CONFLICT ? STATUS_NOT_LEADER : STATUS_UNAVAILABLE,
                   r->message);
        return;
    }
    if (a->function->current == NULL) {
        calls_fail(c, now, a, STATUS_NOT_FOUND, "the function was deleted");
        return;
    }
    if (a->pin != NULL && a->pin->revision == NULL && is_unpinned(a)) {
        unpin(a);
    }
    if (a->pin != NULL && a->pin->revision == NULL) {
        calls_fail(c, now, a, STATUS_CONFLICT, PINNED_GONE_TEXT);
        return;
    }
    if (now.mono_us >= a->due_us) {
        calls_fail(c, now, a, STATUS_TIMEOUT,
                   "the deadline passed before an instance took the call");
        return;
    }
    a->sent_us = 0;
    enter_queue(c, a, true);
}

void calls_lost(struct core *c, struct core_time now, struct attempt *a)
{
    if (a->state == ATTEMPT_QUEUED || a->held != HELD_NOT) {
        if (a->state == ATTEMPT_QUEUED) {
            leave_queue(a);
        } else {
            attempt_leave(a);
        }
        calls_fail(c, now, a, STATUS_NOT_LEADER, "this scheduler is no longer the leader");
        return;
    }
    const struct instance *i = a->instance;
    bool kept = a->routed != ROUTED_NOT || former_calls_keep(c, now, a);
    attempt_leave(a);
    if (kept) {
        calls_free(c, a);
    } else {
        const struct cancel x = {.invocation = a->id, .attempt = a->attempt, .instance = i->id};
        attempt_orphan_cancel(c, i->node->peer, i->node->reads, c->term, x);
        calls_fail(c, now, a, STATUS_UNKNOWN, CALLS_LOST_TEXT);
    }
}

static void timeout_count(struct queue_timeouts *t, struct core_time now)
{
    if (t->count == 0 || now.mono_us - t->last_us >= QUEUE_TIMEOUTS_US) {
        *t = (struct queue_timeouts){.first_us = now.mono_us};
    }
    t->count++;
    t->last_us = now.mono_us;
}

/* The cause may be gone when the caller asks, so it becomes a decision. Finding the holders costs a
 * pass over the namespace, so a function records one timeout in each TIMEOUT_RECORD_US. */
static void timeout_record(struct core *c, struct core_time now, const struct attempt *a)
{
    const struct function_state *f = a->function;
    if (f->timeouts.count > 0 &&
        f->timeouts.last_us / TIMEOUT_RECORD_US == now.mono_us / TIMEOUT_RECORD_US) {
        return;
    }
    char cause[HOLDERS_TEXT_BYTES] = "";
    if (f->hold != HOLD_NONE) {
        (void)snprintf(cause, sizeof cause, "its sandbox was busy with other calls");
    } else if (a->named != NULL) {
        (void)snprintf(cause, sizeof cause,
                       "it waited for its session's instance on %s (web.affinity)",
                       a->named->node->name);
    } else if (f->pending_us == 0) {
        (void)snprintf(cause, sizeof cause, "instances: %u ready, %u starting; scaling.max is %u",
                       f->side->ready, f->side->starting, f->bounds.max);
    } else if (!f->obstacles.never && !f->pending_for_good) {
        holders_explain(c, f, false, cause);
    }
    decisions_of(c, now, ABOUT(.function = f->name), "a call timed out in the queue; %s%s",
                 a->named == NULL && f->pending_us != 0 && f->obstacles.quota && cause[0] != '\0'
                     ? "the namespace is at its quota; "
                     : "",
                 cause[0] != '\0' ? cause : f->pending_why);
}

void calls_expire(struct core *c, struct core_time now, struct attempt *a)
{
    struct function_state *f = a->function;
    char text[2 * REASON_BYTES_MAX], obstacle[REASON_BYTES_MAX];
    timeout_record(c, now, a);
    timeout_count(&f->timeouts, now);
    trial_obstacle(c, f, obstacle, sizeof obstacle);
    (void)snprintf(text, sizeof text,
                   "the deadline passed while the call waited for an instance%s; see skep why "
                   "%s%s%s%s",
                   f->pending_us != 0 && !f->obstacles.quota ? ", which fits on no node" : "",
                   f->name, obstacle[0] == '\0' ? "" : " (", obstacle,
                   obstacle[0] == '\0' ? "" : ")");
    if (a->named != NULL) {
        (void)snprintf(text, sizeof text, "the deadline passed while the call waited for its %s",
                       f->hold != HOLD_NONE ? "sandbox" : "session's instance");
    }
    leave_queue(a);
    calls_fail(c, now, a, STATUS_TIMEOUT,
               is_congested(c, a->peer, f)
                   ? "the deadline passed before the call started: your earlier outputs still wait "
                     "for a slow connection to the leader"
                   : text);
}

void calls_fail_queue(struct core *c, struct core_time now, struct function_state *f,
                      enum status_code code, const char *message)
{
    /* The next rounds fail the rest. */
    for (uint32_t n = 0; f->queue != NULL && n < DISPATCH_ENDS_MAX; n++) {
        struct attempt *a = f->queue;
        leave_queue(a);
        call_end(c, now, a,
                 &(struct call_reply){.code = code, .message = message, .unserved = true});
    }
    f->pending_us = 0;
}

void calls_caller_left(struct core *c, struct core_time now, struct attempt *a)
{
    if (a->state == ATTEMPT_QUEUED) {
        leave_queue(a);
    } else {
        if (a->routed != ROUTED_ASSIGNED && a->function->release_group != NULL) {
            release_results_caller_left(c, now, a);
        }
        if (a->routed != ROUTED_ASSIGNED) {
            instance_health_note_abandoned(c, now, a);
        }
        attempt_abandon(c, a, "the caller disconnected");
    }
    calls_free(c, a);
}

void calls_forget_peer(struct core *c, uint64_t peer, uint64_t request)
{
    const struct peer *p = peer_find(c, peer);
    for (struct attempt *a = p == NULL ? NULL : p->called, *next; a != NULL; a = next) {
        next = a->peer_next;
        if (request != 0 && a->request != request) {
            continue;
        }
        calls_caller_left(c, c->gate.now, a);
        if (request != 0) {
            return;
        }
    }
}
