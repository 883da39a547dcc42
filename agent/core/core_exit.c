/* An orderly exit loses no invoke and no result. A connection keeps its order, so a scheduler's
 * answer to a heartbeat proves two things: the scheduler has every result that was sent to it
 * before the heartbeat, and the agent has every invoke that was sent before the scheduler heard of
 * the exit. */
#include "agent/core/core_internal.h"

/* A scheduler that leads again counts too: it keeps the calls of its older terms apart. */
static bool owes_former_leader(const struct agent_core *c)
{
    for (const struct core_attempt *a = c->attempts; a != nullptr; a = a->hh.next) {
        if (!a->routed && a->attempt_term != c->term && a->origin != 0 &&
            (a->origin == c->leader || core_is_former_leader(c, a->origin, a->attempt_term))) {
            return true;
        }
    }
    return false;
}

static bool have_answered(const struct core_peer *p)
{
    while (p != nullptr && p->answered >= p->awaited) {
        p = p->hh.next;
    }
    return p == nullptr;
}

enum agent_exit agent_core_exit(struct agent_core *c, uint64_t now_us)
{
    if (c->stop_us == 0) {
        c->stop_us = now_us;
    }
    if (owes_former_leader(c) && now_us < after_ms(c->stop_us, EXIT_CALLS_MS)) {
        c->notice_us = 0; /* The leader may have changed during the notice. */
        return AGENT_EXIT_SERVE;
    }
    if (c->notice_us == 0) {
        c->notice_us = now_us;
        c->notice_sequence = c->sequence + 1;
        core_peer_await(c, c->leader);
        for (struct core_peer *p = c->peers; p != nullptr; p = p->hh.next) {
            /* An ordinary heartbeat may have overtaken its results. */
            p->awaited = p->awaited != 0 ? c->sequence + 1 : 0;
        }
        for (const struct core_peer *p = c->gateways; p != nullptr; p = p->hh.next) {
            core_peer_await(c, p->handle);
        }
    }
    /* An invocation whose result is dropped runs again. */
    const bool owes_results = c->kept != nullptr && now_us < after_ms(c->stop_us, EXIT_RESULTS_MS);
    const bool lease = agent_core_has_lease(c, now_us);
    if (owes_results && !lease) {
        c->notice_us = now_us; /* The next leader gets the full notice. */
    }
    const bool gateways_settled = have_answered(c->gateways) && !core_streams_owe_gateways(c);
    if (!lease && !gateways_settled && now_us < after_ms(c->stop_us, EXIT_NOTICE_MS)) {
        return AGENT_EXIT_NOTIFY;
    }
    if (!lease || now_us >= after_ms(c->notice_us, EXIT_NOTICE_MS)) {
        return owes_results ? AGENT_EXIT_SERVE : AGENT_EXIT_NOW;
    }
    core_records_flush(c, now_us);
    return have_answered(c->peers) && gateways_settled && c->held == nullptr && c->kept == nullptr
               ? AGENT_EXIT_NOW
               : AGENT_EXIT_NOTIFY;
}
