/* The leases of durable attempts (scheduler/core/invocations/attempt_leases.h). An instance may run
 * until the earliest lease of its attempts ends. Its supervisor enforces that, even while the agent
 * does not run. */
#include "agent/core/core_internal.h"

#define REPLACED_TEXT "its lease has expired, and the leader has given the attempt up"

struct status core_lease_pass(struct agent_core *c, struct core_instance *i)
{
    uint64_t until_us = 0;
    for (const struct core_attempt *a = i->attempts; a != nullptr; a = a->next) {
        if (a->lease_us != 0 && (until_us == 0 || a->lease_us < until_us)) {
            until_us = a->lease_us;
        }
    }
    TRY(until_us != i->lease_us ? c->env.lease(c->env.data, i->id, until_us) : status_ok());
    i->lease_us = until_us;
    return status_ok();
}

struct attempt_report *core_leases_list(const struct agent_core *c, size_t *count)
{
    struct attempt_report *all = nullptr;
    *count = 0;
    for (const struct core_attempt *a = c->durable; a != nullptr; a = a->hh_durable.next) {
        if (a->lease_us == 0) {
            continue;
        }
        all = all != nullptr ? all : mem_zalloc(HASH_CNT(hh_durable, c->durable), sizeof *all);
        if (all == nullptr) {
            return nullptr;
        }
        all[(*count)++] = (struct attempt_report){.invocation = a->key.invocation,
                                                  .attempt = (uint32_t)a->key.attempt,
                                                  .attempt_term = a->attempt_term};
    }
    return all;
}

static struct core_attempt *leased_find(const struct agent_core *c, const struct attempt_report *r)
{
    struct core_attempt *a = core_attempt_find(c, r->invocation, r->attempt);
    return a != nullptr && a->lease_us != 0 && a->attempt_term == r->attempt_term ? a : nullptr;
}

/* A paused handler cannot give up, and must never continue, so its instance is killed. */
void core_leases_renew(struct agent_core *c, uint64_t now_us, const struct lease_renewal *m)
{
    core_hold_renew(c, now_us, m->hold, m->hold_left_ms);
    for (const struct attempt_report *r = m->attempts; r < m->attempts + m->attempts_count; r++) {
        struct core_attempt *a = leased_find(c, r);
        if (a != nullptr && r->lease_us > a->lease_us) {
            a->lease_us = r->lease_us;
            a->instance->lease_renewed = true;
        } else if (a != nullptr && r->lease_us == 0 && now_us < a->lease_us) {
            core_attempt_abort(c, now_us, a, STATUS_UNKNOWN, "the leader has given the attempt up");
        } else if (a != nullptr && r->lease_us == 0) {
            core_instance_kill(c, a->instance, STATUS_UNAVAILABLE, REPLACED_TEXT);
        }
    }
    for (const struct attempt_report *r = m->attempts; r < m->attempts + m->attempts_count; r++) {
        const struct core_attempt *a = leased_find(c, r);
        /* A failure is repeated at the next heartbeat. */
        if (a != nullptr && a->instance->lease_renewed) {
            a->instance->lease_renewed = false;
            (void)!status_is_ok(core_lease_pass(c, a->instance));
        }
    }
}
