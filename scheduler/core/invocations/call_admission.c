/* Admits a new call: refuses it, or creates its attempt and runs or queues that. */
#include "scheduler/core/invocations/calls_internal.h"

#include "common/runner/http_head.h"
#include "common/trace_context.h"
#include "proto/items.h"
#include "proto/routed.h"
#include "scheduler/core/access/builder_rights.h"
#include "scheduler/core/access/function_names.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/access/sandbox_links.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/health/trials.h"
#include "scheduler/core/invocations/affinity.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/dispatch.h"
#include "scheduler/core/invocations/holds.h"
#include "scheduler/core/invocations/nested_waits.h"
#include "scheduler/core/invocations/pinned_calls.h"
#include "scheduler/core/invocations/work_bounds.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/releases/release_groups.h"
#include "scheduler/core/releases/release_sides.h"
#include "scheduler/core/releases/release_tokens.h"
#include "scheduler/core/scaling/keep_warm.h"
#include "scheduler/state/isolation_policy.h"
#include "scheduler/state/values/function_spec.h"

#include <stdio.h>
#include <string.h>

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
                       .retry_after_ms = code == STATUS_LIMIT ? CALLS_RETRY_AFTER_MS : 0}};
    c->env.send(c->env.data, peer, &answer);
}

static void refuse_for_limit(struct core *c, struct core_time now, uint64_t peer,
                             const struct message *m, struct function_state *f, const char *text)
{
    usage_ended(c, now, f,
                &(struct usage_end){.code = STATUS_LIMIT, .refused = true, .message = text});
    refuse(c, peer, m, STATUS_LIMIT, text);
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
    for (const struct revision_state *s = f->sides; s != nullptr; s = s->next) {
        const struct catalog_revision *r = s->revision;
        const uint64_t ms = r == nullptr ? 0 : r->spec.startup_timeout_ms + r->spec.timeout_ms;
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
    struct call_parent *parent;
};

static struct attempt *call_new(struct core *c, struct core_time now, uint64_t peer,
                                const struct message *m, struct function_state *f,
                                const struct admission *how)
{
    struct attempt *a = attempt_new(trace_context_checked(m->call.trace));
    uint8_t *payload = mem_dup(m->call.payload.data, m->call.payload.size);
    if (a == nullptr || payload == nullptr) {
        mem_free(a);
        mem_free(payload);
        return nullptr;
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
    struct peer *p = peer_find(c, peer);
    /* The nested gate checks the caller that an agent or a gateway names, and no other. */
    const bool names_caller =
        a->stream.kind == ITEM_KIND_HTTP && m->call.caller_count == 1 && p->who.role != ROLE_USER;
    const struct instance *calling =
        names_caller ? instance_find(c, m->call.caller->instance) : nullptr;
    if (calling != nullptr) {
        (void)snprintf(a->calling.text, sizeof a->calling.text, "%s", calling->function->name);
    }
    if (f->current->spec.web_affinity) {
        a->wanted = m->call.instance;
        a->session = m->call.session;
    }
    a->hold = m->call.hold;
    struct sandbox_link link;
    if (how->held != nullptr && sandbox_link_parse(m->call.link, &link)) {
        a->stream.link_until_ms = link.until_ms;
    }
    a->stream.overflows = m->call.overflows;
    a->stream.body_follows = m->call.body_follows;
    a->release = how->release;
    a->wait = how->parent->wait;
    how->parent->wait = nullptr;
    if (a->wait != nullptr) {
        a->wait->call = a;
    }
    a->arrived_us = now.mono_us;
    uint64_t timeout_ms = m->call.timeout_ms != 0 ? m->call.timeout_ms : default_timeout_ms(f);
    if (timeout_ms > CORE_TIMEOUT_MS_MAX) {
        timeout_ms = CORE_TIMEOUT_MS_MAX;
    }
    a->due_us = now.mono_us + timeout_ms * 1000;
    a->attempt_ms = f->current->spec.timeout_ms;
    calls_open(c, a);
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
            affinity_find(c, now, f, m->instance, m->session) != nullptr);
}

/* Decides who chooses the call's side of a release. A session's instance comes before a token. */
static struct status side_admit(const struct core *c, struct core_time now,
                                struct function_state *f, const struct call *m,
                                struct admission *how, struct errmsg *msg)
{
    struct attempt_release *r = &how->release;
    if (m->revision != nullptr && m->revision[0] != '\0') {
        r->by = SIDE_BY_CALLER;
        return pinned_calls_side(f, m->revision, &how->pin, msg);
    }
    if (f->release_group == nullptr) {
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
    if (r->by != SIDE_BY_SPLIT && f->canary != nullptr) {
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
                                        m->call.payload.size, false) == nullptr;
    if ((f->pinned >= PINNED_CALLS_MAX && how->release.by == SIDE_BY_CALLER) ||
        (waits && f->queued + f->pinned >= f->current->spec.queue_max)) {
        refuse_for_limit(c, now, peer, m, f,
                         "too many calls of the function are queued; try again");
        return;
    }
    struct attempt *a = call_new(c, now, peer, m, f, how);
    if (a == nullptr) {
        refuse_for_limit(c, now, peer, m, f, "the scheduler is out of memory; try again");
        return;
    }
    a->pin = side;
    a->cold = side->ready == 0;
    calls_enter_queue(c, a, false);
    dispatch(c, now, f);
    if (waits) {
        allocation_request(c, now, f);
    }
}

void calls_receive(struct core *c, struct core_time now, uint64_t peer, const struct message *m)
{
    calls_receive_child(c, now, peer, m, &(struct call_parent){.wait = nullptr});
}

/* Visits count apart, so that visitors cannot lock a sandbox's owner out. */
static uint32_t held_queued(const struct instance *i, bool visits)
{
    uint32_t count = 0;
    for (const struct attempt *a = i->named; a != nullptr; a = a->next) {
        count += (a->stream.link_until_ms != 0) == visits;
    }
    return count;
}

/* Runs or queues the call. */
static void receive_admitted(struct core *c, struct core_time now, uint64_t peer,
                             const struct message *m, struct function_state *f,
                             const struct admission *how)
{
    struct instance *own = how->held; /* the only instance that may get the call */
    struct instance *at_once = f->queue == nullptr && !calls_are_congested(c, peer, f)
                                   ? attempt_place(c, f, m->call.payload.size, false)
                                   : nullptr;
    if (f->current->spec.web_affinity) {
        own = affinity_find(c, now, f, m->call.instance, m->call.session);
        at_once = core_settled(c, now) ? at_once : nullptr;
    }
    /* Each instance has a queue of its own, so that its sessions cannot fill the function's. */
    const bool visits = how->held != nullptr && call_is_visit(&m->call);
    const uint32_t queued = how->held != nullptr ? held_queued(how->held, visits)
                            : own != nullptr     ? own->named_count
                                                 : f->queued;
    if ((own != nullptr || at_once == nullptr) &&
        queued >= (visits ? VISITS_QUEUED_MAX : f->current->spec.queue_max)) {
        char text[REASON_BYTES_MAX];
        (void)snprintf(text, sizeof text, "%u calls of %s are queued, %s; try again", queued,
                       f->name,
                       how->held != nullptr ? "as many as a sandbox takes"
                                            : "as many as scaling.queue allows");
        refuse_for_limit(c, now, peer, m, f, text);
        return;
    }
    struct attempt *a = call_new(c, now, peer, m, f, how);
    if (a == nullptr) {
        refuse_for_limit(c, now, peer, m, f, "the scheduler is out of memory; try again");
        return;
    }
    if (f->hold == HOLD_HANDLER) { /* The instance keeps its revision. */
        a->attempt_ms = own->timeout_us / 1000;
    }
    if (f->hold == HOLD_HANDLER && m->call.timeout_ms == 0) {
        deadline_extend(c, a, own->timeout_us);
    }
    if (own != nullptr) {
        calls_enter_named(c, a, own);
        calls_run_named(c, now, own);
        return;
    }
    if (at_once != nullptr) {
        calls_run_on(c, now, a, a->session != 0 ? affinity_place(c, a, at_once) : at_once);
        return;
    }
    a->cold = f->side->ready == 0 && !f->handover.old_serves;
    calls_enter_queue(c, a, m->call.routing == ROUTING_ASK_AGAIN);
    keep_warm_queued(now, f);
    allocation_request(c, now, f);
    if (m->call.timeout_ms == 0 && f->pending_us != 0 && f->obstacles.boot_ms != 0) {
        /* The function's timeouts allow for the start of an instance, not of a machine. */
        deadline_extend(c, a, f->obstacles.boot_ms * 1000);
    }
}

/* A call would wait in vain for an instance that no setting lets start. */
static struct status work_check(const struct core *c, const struct function_state *f,
                                struct errmsg *msg)
{
    TRY(builder_work_check(&f->current->spec, msg));
    return f->instances_count == 0 && f->canary == nullptr
               ? isolation_start_check(&c->catalog, &f->current->spec, msg)
               : status_ok();
}

void calls_receive_child(struct core *c, struct core_time now, uint64_t peer,
                         const struct message *m, struct call_parent *parent)
{
    if (!c->leader || c->refuses_work) {
        send_not_leader(c, peer, m);
        return;
    }
    if (peer_find(c, peer) == nullptr || m->request == 0) {
        c->stats.messages_refused++;
        return;
    }
    c->stats.calls++;
    struct function_state *f = function_state_find(c, m->call.function);
    if (f == nullptr || f->current == nullptr) {
        struct errmsg msg = {.text = ""};
        refuse(c, peer, m, function_unknown(c, m->call.function, SEE_FUNCTION_LIST, &msg).code,
               msg.text);
        return;
    }
    const struct peer *p = peer_find(c, peer);
    if (m->call.routing != ROUTING_NONE && p->carrier == 0 && p->who.role != ROLE_WEB) {
        refuse(c, peer, m, STATUS_INVALID, "only skep-web may ask for a slot");
        return;
    }
    struct admission how = {.mode = STREAM_OFF, .release.tag = parent->tag, .parent = parent};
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
    } else if (!status_is_ok(work_check(c, f, &full))) {
        refuse(c, peer, m, STATUS_DENIED, full.text);
        return;
    }
    if (m->call.payload.size > PAYLOAD_BYTES_MAX) {
        refuse_for_limit(c, now, peer, m, f, "the payload is larger than 4 MiB");
        return;
    }
    if (!call_upload_is_valid(&m->call)) {
        refuse(c, peer, m, STATUS_INVALID,
               m->call.kind == ITEM_KIND_HTTP ? "body_follows needs an HTTP request that streams"
                                              : "body_follows needs overflows");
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
    if (!status_is_ok(work_bounds_stream(c, now, f, &m->call, &how.mode, &full))) {
        refuse_for_limit(c, now, peer, m, f, full.text);
        return;
    }
    const struct status sided = side_admit(c, now, f, &m->call, &how, &full);
    if (!status_is_ok(sided)) {
        refuse(c, peer, m, sided.code, full.text);
        return;
    }
    if (how.pin != nullptr) {
        receive_pinned(c, now, peer, m, f, &how);
        return;
    }
    receive_admitted(c, now, peer, m, f, &how);
}
