/* Calls that gateways send (proto/routed.h). A gateway is no scheduler: it gets no registration and
 * no event, and only invokes, cancels, items, credit and the answers to this node's calls are taken
 * from it. It needs no leader and no lease, but the key of each instance that it calls.
 *
 * A call outlives an orderly restart of the agent, and also its link until it streams. Its gateway
 * resumes it within ROUTED_RESUME_MS, or it is canceled. */
#include "agent/core/core_internal.h"

#include "proto/routed.h"

#include <endian.h>
#include <string.h>

enum {
    /* A gateway that has not heard of a change of rights for so long cannot end the streams
     * itself. */
    BEHIND_US_MAX = 7000000,
    /* The leader frees the slot of a streaming GET after a second. */
    CONNECTION_AFTER_US = 900000,
    RESUME_LOOK_MS = 500,
};

struct core_peer *core_gateway_find(const struct agent_core *c, uint64_t handle)
{
    struct core_peer *p;
    HASH_FIND(hh, c->gateways, &handle, sizeof handle, p);
    return p;
}

struct status agent_core_gateway_open(struct agent_core *c, uint64_t gateway)
{
    struct core_peer *p = mem_zalloc(1, sizeof *p);
    if (p == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    p->handle = gateway;
    p->awaited = c->notice_us != 0 ? c->sequence + 1 : 0;
    HASH_ADD(hh, c->gateways, handle, sizeof p->handle, p);
    if (!HASH_IN(p)) {
        mem_free(p);
        return status_of(STATUS_NOMEM);
    }
    return status_ok();
}

void core_routed_orphan(struct agent_core *c, uint64_t now_us, struct core_attempt *a)
{
    a->origin = 0;
    a->orphaned_us = now_us;
    core_due(c, after_ms(now_us, RESUME_LOOK_MS));
}

void agent_core_gateway_close(struct agent_core *c, uint64_t now_us, uint64_t gateway)
{
    struct core_peer *p = core_gateway_find(c, gateway);
    if (p == nullptr) {
        return;
    }
    HASH_DEL(c->gateways, p);
    mem_free(p);
    core_streams_peer_close(c, now_us, gateway);
    core_requests_peer_close(c, gateway);
    core_due(c, now_us); /* Its held results now wait for a resume, or expire. */
    for (struct core_attempt *a = c->attempts; a != nullptr; a = a->hh.next) {
        if (a->origin == gateway) {
            core_routed_orphan(c, now_us, a);
        }
    }
}

/* ---- Invokes ---- */

bool core_slots_are_full(const struct core_instance *i, uint64_t now_us, uint32_t slots)
{
    uint32_t used = 0;
    for (const struct core_attempt *a = slots == 0 || i->inflight < slots ? nullptr : i->attempts;
         a != nullptr && used < slots; a = a->next) {
        used += !a->is_get || a->head_us == 0 ||
                (a->lifted_ms == 0 && now_us - a->head_us < CONNECTION_AFTER_US);
    }
    return slots != 0 && used >= slots;
}

/* Why the gateway may not make this call; NULL: it may. Without a lease, the agent does not know
 * better than the gateway. */
static const char *objection(const struct agent_core *c, uint64_t now_us, const struct invoke *v,
                             enum status_code *code)
{
    const struct core_instance *to = core_instance_find(c, v->instance);
    *code = STATUS_CONFLICT;
    if (v->durable || v->payload_bytes != 0 || !digest_is_zero(&v->payload_ref) ||
        id_is_zero(v->invocation) || v->depth > NESTED_DEPTH_MAX) {
        return "a gateway can send only calls";
    }
    if (v->index < c->rights_index) {
        return "the caller's permit is out of date";
    }
    *code = STATUS_UNAVAILABLE;
    return to == nullptr || to->key == 0 || to->key != v->key ? "the instance is not on this node"
           : c->notice_us != 0                                ? "the agent is stopping"
           : to->closed && !v->assigned && agent_core_has_lease(c, now_us)
               ? "the instance takes no new work"
               : nullptr;
}

static void resume(struct agent_core *c, uint64_t now_us, uint64_t gateway, const struct invoke *v)
{
    struct core_attempt *a = core_attempt_find(c, v->invocation, v->attempt);
    const struct stream_handover h =
        v->streamed_count > 0 ? v->streamed[0] : (struct stream_handover){};
    const bool runs = a != nullptr && a->routed && a->verdict == STATUS_OK;
    if (!(runs && core_stream_resume(c, now_us, a, gateway, &h)) &&
        !core_held_resume(c, v, gateway)) {
        core_invoke_refuse(c, gateway, 0, v, STATUS_UNKNOWN,
                           "the node lost its connection to the gateway while the call ran; it may "
                           "have been done");
    }
    core_due(c, now_us); /* What has waited follows, once for all calls. */
}

static void invoke_take(struct agent_core *c, uint64_t now_us, uint64_t gateway,
                        const struct invoke *v)
{
    enum status_code code;
    const char *why = objection(c, now_us, v, &code);
    if (why != nullptr) {
        c->stats.invokes_refused_gone++;
        core_invoke_refuse(c, gateway, 0, v, code, why);
    } else {
        core_invoke(c, now_us, gateway, v);
    }
}

static void cancel_take(struct agent_core *c, uint64_t now_us, uint64_t gateway,
                        const struct cancel *x)
{
    struct core_attempt *a = core_attempt_find(c, x->invocation, x->attempt);
    if (a != nullptr && a->origin == gateway && a->verdict == STATUS_OK) {
        a->origin = 0; /* It needs no answer. */
        core_record(c, now_us, a, CALL_LEFT);
        core_attempt_abort(c, now_us, a, STATUS_CANCELED, "the caller disconnected");
    }
}

void agent_core_gateway_receive(struct agent_core *c, uint64_t now_us, uint64_t gateway,
                                const struct message *m)
{
    struct core_peer *p = core_gateway_find(c, gateway);
    c->gateway_us = now_us;
    switch (p == nullptr ? MESSAGE_NONE : m->type) {
    case MESSAGE_INVOKE:
        (m->invoke.resumes ? resume : invoke_take)(c, now_us, gateway, &m->invoke);
        break;
    case MESSAGE_CANCEL:
        cancel_take(c, now_us, gateway, &m->cancel);
        break;
    case MESSAGE_ITEMS:
    case MESSAGE_CREDIT:
        (m->request != 0 ? core_requests_answer : core_streams_receive)(c, now_us, gateway, m);
        break;
    case MESSAGE_CALL_REPLY:
        p->declines = p->declines || m->call_reply.code == STATUS_NOT_LEADER;
        core_requests_answer(c, now_us, gateway, m);
        break;
    case MESSAGE_REPLY: /* to a heartbeat */
        p->answered = m->request <= c->sequence ? m->request : p->answered;
        p->rights_index = m->reply.index;
        p->heard_us = now_us;
        p->takes_calls = m->reply.takes_calls;
        p->declines = false;
        break;
    default:
        c->stats.messages_unexpected++;
        break;
    }
}

/* ---- The leader's list, and time ---- */

void core_gateway_list_take(struct agent_core *c, const struct gateway_list *l)
{
    c->rights_index = l->rights_index;
    for (struct core_instance *i = c->instances; i != nullptr; i = i->hh.next) {
        const uint64_t key = htole64(i->key);
        i->closed = false;
        for (size_t at = 0; at + sizeof key <= l->closed.size && !i->closed; at += sizeof key) {
            i->closed = memcmp(l->closed.data + at, &key, sizeof key) == 0;
        }
    }
}

/* A gateway that keeps up reports the index that was current a heartbeat ago. */
static bool is_behind(const struct agent_core *c, uint64_t now_us, struct core_peer *p)
{
    if (p->rights_index >= p->rights_due || p->rights_due > c->rights_index) {
        p->rights_due = c->rights_index;
        p->rights_due_us = now_us;
    }
    return p->rights_index < p->rights_due && now_us - p->rights_due_us > BEHIND_US_MAX;
}

void core_gateways_heartbeat(struct agent_core *c, uint64_t now_us)
{
    const struct message m = {.type = MESSAGE_HEARTBEAT,
                              .request = c->sequence,
                              .heartbeat = {.sequence = c->sequence,
                                            .stopping = c->notice_us != 0,
                                            .leased = agent_core_has_lease(c, now_us),
                                            .clock_us = now_us}};
    for (struct core_peer *p = c->gateways; p != nullptr; p = p->hh.next) {
        (void)c->env.send(c->env.data, p->handle, &m);
        const bool behind = is_behind(c, now_us, p) && agent_core_has_lease(c, now_us);
        for (struct core_attempt *a = behind ? c->attempts : nullptr; a != nullptr;
             a = a->hh.next) {
            /* A later call has shown a current permit. */
            if (a->origin == p->handle && a->stream != nullptr && a->begun_us <= p->rights_due_us) {
                core_attempt_abort(
                    c, now_us, a, STATUS_UNKNOWN,
                    "the stream was ended: rights have changed, and its gateway reaches no leader");
            }
        }
    }
}

void core_gateways_tick(struct agent_core *c, uint64_t now_us)
{
    for (struct core_attempt *a = c->attempts; a != nullptr; a = a->hh.next) {
        if (!a->routed || a->origin != 0 || a->verdict != STATUS_OK) {
            continue;
        }
        if (now_us >= after_ms(a->orphaned_us, ROUTED_RESUME_MS)) {
            core_attempt_orphan(c, now_us, a, "the call's gateway is gone");
        } else {
            core_due(c, after_ms(now_us, RESUME_LOOK_MS));
        }
    }
}

void core_gateways_free(struct agent_core *c)
{
    struct core_peer *p, *next;
    HASH_ITER(hh, c->gateways, p, next) {
        HASH_DEL(c->gateways, p);
        mem_free(p);
    }
}
