#include "scheduler/core/invocations/routed_calls.h"

#include "common/trace_context.h"
#include "proto/nested.h"
#include "proto/routed.h"
#include "scheduler/core/access/audit.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/access/gateways.h"
#include "scheduler/core/access/permits.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/ancestors.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/calls.h"
#include "scheduler/core/invocations/connections.h"
#include "scheduler/core/invocations/dispatch.h"
#include "scheduler/core/invocations/gateway_routes.h"
#include "scheduler/core/invocations/nested_cancels.h"
#include "scheduler/core/invocations/nested_waits.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/releases/release_tokens.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/core/scaling/keep_warm.h"

static void deadline_set(struct core *c, struct attempt *a, uint64_t at_us)
{
    wheel_remove(&a->deadline);
    wheel_add(&c->wheel, &a->deadline, at_us);
}

/* ---- Slots ---- */

static struct permit permit_of(struct core *c, struct core_time now, const struct attempt *a,
                               char user[PERMIT_USER_BYTES])
{
    if (a->wait == nullptr) {
        return permits_judge(c, now, peer_find(c, a->peer), a->function->name);
    }
    const struct permit_key key = {.token = a->wait->parent->revision,
                                   .function = a->function->name,
                                   .caller = a->wait->parent->function.text};
    return permits_judge_caller(c, now, &key, user);
}

void routed_calls_assign(struct core *c, struct core_time now, struct attempt *a,
                         const struct invoke *v)
{
    const struct peer *p = peer_find(c, a->peer);
    const struct instance *i = a->instance;
    struct route_instance place = {.instance = i->id, .boot = i->node->boot, .key = i->key};
    char user[PERMIT_USER_BYTES];
    struct permit permit = permit_of(c, now, a, user);
    struct invoke filled = *v;
    /* A gateway's ask can reach a new leader before its announcement does. */
    const struct gateway *g = gateways_find(c, p->carrier != 0 ? p->carrier : a->peer);
    const bool relays = g != nullptr && !gateway_routes_subscribe(c, g, a->function);
    /* Only the leader can report the phases of the start that a call of the API has waited for. */
    if (relays || (a->waited && a->stream.kind != ITEM_KIND_HTTP && a->wait == nullptr)) {
        place.key = 0;
    }
    a->stream.http_status = a->stream.kind == ITEM_KIND_HTTP ? 200 : 0;
    const uint64_t token = a->release.tag.release != 0 ? release_token_next(a) : 0;
    a->stream.http_status = 0;
    filled.assigned = true;
    filled.index = permit.index;
    filled.queue_us = now.mono_us > a->arrived_us ? now.mono_us - a->arrived_us : 0;
    filled.cold = a->cold || a->waited;
    i->node->routed_us = now.mono_us;
    a->routed = ROUTED_ASSIGNED;
    deadline_set(c, a, now.mono_us + ROUTED_ASSIGNED_US);
    c->stats.calls_assigned++;
    c->env.send(c->env.data, a->peer,
                &(struct message){.type = MESSAGE_SLOT_GRANT,
                                  .request = a->request,
                                  .slot_grant = {.place = &place,
                                                 .invoke = &filled,
                                                 .permit = &permit,
                                                 .cold = a->cold,
                                                 .release_token = token}});
}

bool routed_calls_claim(struct core *c, struct core_time now, uint64_t peer,
                        const struct message *m)
{
    struct attempt *a = attempt_find(c, m->call.claims);
    if (!gate_is_claim(c, peer_find(c, peer), m)) {
        return false;
    }
    if (!instance_usable(a->instance) || !calls_fill(c, now, a, m)) {
        routed_calls_drop(c, a);
        return false;
    }
    deadline_set(c, a, a->due_us);
    attempt_send(c, now, a,
                 &(struct attempt_input){.payload = bytes_of(a->payload, a->payload_size)});
    return true;
}

void routed_calls_drop(struct core *c, struct attempt *a)
{
    struct instance *i = a->instance;
    attempt_leave(a);
    calls_free(c, a);
    instance_refile(c, i);
    function_wake(c, i->function);
}

/* ---- Records ---- */

static void tries_count(struct core *c, const char *function, const struct call_record *r)
{
    const struct access_scope scope = access_scope_of(function);
    const struct audit_entry e = {
        .who = r->user, .action = "call", .object = function, .count = r->count > 1 ? r->count : 1};
    audit_count_in(c, &scope, &e);
    c->stats.calls += e.count;
    c->stats.calls_tried += e.count;
}

static uint64_t due_us_of(struct core_time now, const struct call_record *r)
{
    const uint64_t timeout_us =
        (uint64_t)(r->timeout_ms < CORE_TIMEOUT_MS_MAX ? r->timeout_ms : CORE_TIMEOUT_MS_MAX) *
        1000;
    return now.mono_us + (timeout_us > r->age_us ? timeout_us - r->age_us : 0);
}

/* NULL: there is no memory. */
static struct attempt *try_enter(struct core *c, struct core_time now, struct instance *i,
                                 const struct call_record *r)
{
    struct attempt *a = attempt_new(trace_context_checked(r->trace));
    if (a == nullptr) {
        return nullptr;
    }
    a->id = r->invocation;
    a->attempt = r->attempt;
    a->function = i->function;
    a->routed = ROUTED_BEGUN;
    a->is_get = r->is_get;
    a->turn = ancestors_turn_key(
        strncmp(r->user, "user/", strlen("user/")) == 0 ? r->user + strlen("user/") : r->user);
    a->stream.mode = r->stream != STREAM_OFF ? STREAM_ALL : STREAM_OFF;
    a->stream.kind = r->kind == ITEM_KIND_HTTP ? ITEM_KIND_HTTP : ITEM_KIND_NONE;
    a->attempt_ms = i->timeout_us / 1000;
    if (r->parent_count == 1 && r->parent->depth < NESTED_DEPTH_MAX) {
        a->depth = r->parent->depth + 1;
        nested_wait_adopt(c, now, a, r->parent);
    }
    instance_stop_put_off(c, i);
    attempt_enter(now, a, i);
    a->arrived_us = a->sent_us = now.mono_us - (r->age_us < now.mono_us ? r->age_us : 0);
    a->due_us = due_us_of(now, r);
    calls_open(c, a);
    i->used_us = now.mono_us;
    return a;
}

static void result_take(struct core *c, struct core_time now, const struct node *n,
                        struct attempt *a, const struct call_record *r)
{
    const struct result result = {.invocation = r->invocation,
                                  .attempt = r->attempt,
                                  .instance = r->instance,
                                  .code = r->code,
                                  .message = r->message,
                                  .run_us = r->age_us,
                                  .final = r->final,
                                  .offset = a == nullptr ? 0 : a->stream.output.offset};
    if (a != nullptr && !stream_has_begun(&a->stream)) {
        a->stream.http_status = r->http_status;
    }
    if (r->code == STATUS_TIMEOUT || r->code == STATUS_CANCELED) {
        nested_cancels_call(c, now, n->peer, &result);
    }
    dispatch_result(c, now, n->peer, &result);
}

static void grant_begin(struct core *c, struct attempt *a)
{
    a->routed = ROUTED_BEGUN;
    a->turn = ancestors_turn_key(peer_find(c, a->peer)->who.name.text);
    attempt_part_from_peer(c, a);
    deadline_set(c, a, a->due_us);
}

static void events_take(struct core *c, struct core_time now, struct attempt *a,
                        const struct call_record *r)
{
    if ((r->events & CALL_BEGUN) != 0 && a->routed == ROUTED_ASSIGNED) {
        grant_begin(c, a);
    }
    /* Its agent had adopted it, and has heard from its gateway since. */
    if ((r->events & CALL_BEGUN) != 0 && a->due_us < due_us_of(now, r)) {
        a->due_us = due_us_of(now, r);
    }
    if (r->is_get && !a->is_get) {
        a->is_get = true;
        a->stream.output.offset = 0;
    }
    a->stream.body_asked |= (r->events & CALL_BODY_ASKED) != 0;
    a->stream.body_us = (r->events & CALL_BODY_DONE) != 0 ? now.mono_us : a->stream.body_us;
    if ((r->events & CALL_STREAMS) != 0 && !stream_has_begun(&a->stream)) {
        a->stream.output.offset = 1; /* The gateway checks the offsets. */
        a->stream.http_status = r->http_status;
        if (a->stream.kind == ITEM_KIND_HTTP) {
            a->head_only = (r->events & CALL_HEAD_ONLY) != 0;
            streams_head_note(c, now, a, (r->events & CALL_LASTS) != 0);
        }
    } else if ((r->events & CALL_HEAD_ONLY) == 0) {
        instance_health_note_body(c, now, a);
    }
}

/* The calls of one function, user and result, while the agent had no leader. */
static void sum_take(struct core *c, struct core_time now, const struct call_record *r)
{
    struct function_state *f = function_state_find(c, r->function);
    if (f == nullptr || f->current == nullptr || r->count == 0) {
        return;
    }
    if ((r->events & CALL_TRIED) != 0) {
        tries_count(c, f->name, r);
    }
    /* A caller that leaves is no failure, and the gateways report the calls that they have lost. */
    if ((r->events & CALL_ENDED) != 0 && r->code != STATUS_CANCELED && r->code != STATUS_UNKNOWN) {
        const struct usage_end end = {.code = status_from_wire(r->code),
                                      .since_us =
                                          now.mono_us - (r->age_us < now.mono_us ? r->age_us : 0),
                                      .message = "the call ran while the node had no leader",
                                      .more = r->count - 1,
                                      .http_status = r->http_status};
        calls_count_ends(c, end.code, r->count);
        usage_ended(c, now, f, &end);
    }
}

/* A gateway chooses the ID of a try, and so must not get that of other work. a is the attempt with
 * that ID, or NULL. */
static bool is_other_work(const struct core *c, const struct attempt *a, const struct instance *i,
                          struct id128 invocation, uint32_t attempt)
{
    return a != nullptr ? a->routed < ROUTED_ASSIGNED || a->instance != i || a->attempt != attempt
                        : jobs_find(&c->catalog.jobs, invocation) != nullptr;
}

/* Slots that are assigned and not yet refused can double the count. No honest agent exceeds
 * that. */
static bool may_run_more(const struct instance *i)
{
    return i->inflight + i->foreign - i->background < 2 * (i->concurrency + i->connections_max);
}

void routed_calls_record(struct core *c, struct core_time now, struct node *n,
                         const struct call_record *r)
{
    struct instance *i = instance_find(c, r->instance);
    struct attempt *a = attempt_find(c, r->invocation);
    n->routed_us = now.mono_us;
    if (id_is_zero(r->invocation)) {
        c->stats.stream_items += r->events == CALL_ITEMS ? r->count : 0;
        sum_take(c, now, r);
        return;
    }
    const bool is_known = i != nullptr && i->node == n;
    if ((r->events & CALL_TRIED) != 0 &&
        (is_known || function_state_find(c, r->function) != nullptr)) {
        tries_count(c, is_known ? i->function->name : r->function, r);
    }
    if (!is_known || is_other_work(c, a, i, r->invocation, r->attempt)) {
        return;
    }
    const bool enters = a == nullptr && (r->events & CALL_BEGUN) != 0 &&
                        i->state != INSTANCE_STARTING &&
                        (instance_foreign_take(i, r->invocation, r->attempt) || may_run_more(i));
    if (enters) {
        a = try_enter(c, now, i, r);
    }
    if (a != nullptr) {
        events_take(c, now, a, r);
    }
    if (a != nullptr && enters) {
        if (r->age_us >= CONNECTION_AFTER_US || a->stream.http_status == 101) {
            (void)connection_begin(c, a); /* Otherwise, a new leader would scale out for it. */
        }
        scale_buffer_note(c, now, a->function);
        instance_refile(c, i);
        keep_warm_load(now, a->function);
    }
    if (a != nullptr && (r->events & CALL_LEFT) != 0) {
        calls_caller_left(c, now, a);
        a = nullptr;
    }
    if ((r->events & CALL_ENDED) != 0) {
        result_take(c, now, n, a, r);
    }
}

/* ---- Registrations ---- */

static void call_adopt(struct core *c, struct instance *i, const struct attempt_report *r)
{
    struct attempt *a = attempt_find(c, r->invocation);
    if (is_other_work(c, a, i, r->invocation, r->attempt)) {
        return;
    }
    if (a != nullptr && a->routed == ROUTED_ASSIGNED && r->canceled) {
        routed_calls_drop(c, a);
        a = nullptr;
    } else if (a != nullptr && a->routed == ROUTED_ASSIGNED) {
        grant_begin(c, a);
    }
    if (a != nullptr || i->state == INSTANCE_STARTING || !may_run_more(i)) {
        return;
    }
    if (!r->canceled) {
        instance_stop_put_off(c, i);
    }
    instance_foreign_add(i, r);
    instance_refile(c, i);
}

void routed_calls_adopt(struct core *c, struct core_time now, struct node *n,
                        const struct node_register *r)
{
    for (size_t k = 0; k < r->attempts_count; k++) {
        const struct attempt_report *call = &r->attempts[k];
        struct instance *i = call->routed ? instance_find(c, call->instance) : nullptr;
        if (i != nullptr && i->node == n && i->function->hold == HOLD_NONE) {
            n->routed_us = now.mono_us;
            call_adopt(c, i, call);
        }
    }
}
