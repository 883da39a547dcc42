#include "scheduler/core/scaling/instance_health.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/core/scaling/rollout.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    AVOID_US = 1000000,
    AVOID_DOUBLINGS_MAX = 6,
    BACKOFF_US_MIN = 30000000,
    BACKOFF_STARTS = 10, /* so that restarts take a tenth of the time at most */
    BACKOFF_DOUBLINGS_MAX = 7,
    HUNG_US_MIN = 5000000,
    HUNG_MEANS = 10, /* A call that has run so many times the mean is taken to hang. */
};

static uint64_t doubled(uint64_t us, uint32_t times, uint32_t times_max)
{
    return us << (times < times_max ? times : times_max);
}

/* After the revision's last counted replacement. */
static uint64_t backoff_us(const struct instance *i)
{
    const uint32_t count = i->side->health.replacements;
    const uint64_t starts_us = (uint64_t)i->function->times.start_us * BACKOFF_STARTS;
    return count == 0 ? 0
                      : doubled(starts_us > BACKOFF_US_MIN ? starts_us : BACKOFF_US_MIN, count - 1,
                                BACKOFF_DOUBLINGS_MAX);
}

/* A release judges its own failures. */
static bool is_to_blame(const struct instance *i)
{
    const struct instance_health *h = &i->health;
    return h->failures >= HEALTH_FAILURES_MAX && i->counted == INSTANCE_READY &&
           !instance_is_leaving(i) && i->function->canary == NULL &&
           (h->has_succeeded || i->side->health.succeeded_us > h->first_us);
}

static void replace(struct core *c, struct core_time now, struct instance *i)
{
    struct revision_health *r = &i->side->health;
    if (i->created_us >= r->replaced_us || i->health.was_ordered) {
        const uint64_t quiet_us = now.mono_us - r->replaced_us;
        if (quiet_us < backoff_us(i)) {
            return;
        }
        r->replacements = quiet_us > 4 * backoff_us(i) ? 1 : r->replacements + 1;
        r->replaced_us = now.mono_us;
    }
    decisions_of(c, now, ABOUT(.function = i->function->name),
                 "an instance on %s is replaced: %u invocations in a row failed there",
                 i->node->name, i->health.failures);
    c->stats.instances_unhealthy++;
    i->health.was_ordered = true;
    leaving_order(c, i, LEAVE_UNHEALTHY, true);
    rollout_update(c, now, i->function);
}

static void failure_note(struct core *c, struct core_time now, struct instance *i)
{
    struct instance_health *h = &i->health;
    if (i->function->hold != HOLD_NONE) {
        return; /* No other instance could take its calls. */
    }
    h->first_us = h->failures == 0 ? now.mono_us : h->first_us;
    h->last_us = now.mono_us;
    h->avoided_until_us = now.mono_us + doubled(AVOID_US, h->failures, AVOID_DOUBLINGS_MAX);
    h->failures += h->failures < UINT32_MAX;
    instance_refile(c, i);
    if (is_to_blame(i)) {
        replace(c, now, i);
    }
}

/* Above scaling.max, the replacement would displace the instance and its sessions after all. */
static void acquit(struct core *c, struct core_time now, struct instance *i)
{
    const struct function_state *f = i->function;
    leaving_revoke(c, i);
    for (struct instance *k = f->instances; k != NULL; k = k->next) {
        if (k->counted == INSTANCE_STARTING && k->side == i->side &&
            revision_state_staying(i->side) > f->bounds.max) {
            instance_retire(c, now, k, "the instance that it was to replace has recovered");
        }
    }
}

void instance_health_note(struct core *c, struct core_time now, const struct attempt *a,
                          enum status_code code, bool final)
{
    struct instance *i = a->instance;
    if (attempt_has_failed(a, code)) {
        /* The members of a batch fail together, and a retry says nothing new about its input. */
        const bool repeated = (i->batches && a->sent_us < i->health.last_us) ||
                              (a->job != NULL && id_compare(a->id, i->health.last_job) == 0);
        if (!final && !repeated && !i->forced) {
            i->health.last_job = a->id;
            failure_note(c, now, i);
        }
    } else if (code == STATUS_OK) {
        struct revision_health *r = &i->side->health;
        const uint64_t ran_us = now.mono_us - a->sent_us + 1;
        r->usual_us = r->usual_us == 0 ? ran_us : (7 * r->usual_us + ran_us) / 8;
        r->succeeded_us = now.mono_us;
        i->health.has_succeeded = true;
        if (i->health.failures > 0) {
            i->health = (struct instance_health){.has_succeeded = true,
                                                 .was_ordered = i->health.was_ordered};
            instance_refile(c, i);
            if (i->leaving.ordered == LEAVE_UNHEALTHY) {
                acquit(c, now, i);
            }
        }
    }
}

void instance_health_note_abandoned(struct core *c, struct core_time now, const struct attempt *a)
{
    const uint64_t ran_us = now.mono_us - (a->stream.body_us != 0 ? a->stream.body_us : a->sent_us);
    const uint64_t usual_us = a->instance->side->health.usual_us;
    const bool hangs = usual_us != 0 && ran_us >= HUNG_US_MIN && ran_us >= HUNG_MEANS * usual_us;
    if (a->held == HELD_NOT && !stream_has_begun(&a->stream) && !stream_awaits_body(&a->stream) &&
        hangs) {
        failure_note(c, now, a->instance);
    }
}

bool instance_health_awaits_replacement(struct core_time now, const struct instance *i)
{
    const uint64_t start_ms = i->function->current->spec.startup_timeout_ms + START_GUARD_MS;
    return i->leaving.ordered == LEAVE_UNHEALTHY &&
           now.mono_us - i->health.last_us < start_ms * 1000 + i->stream_grace_us;
}

void instance_health_look(struct core *c, struct core_time now, struct instance *i)
{
    if (i->health.avoided_until_us != 0 && now.mono_us >= i->health.avoided_until_us) {
        i->health.avoided_until_us = 0;
        instance_refile(c, i);
    }
}

bool instance_health_explain(struct core_time now, const struct instance *i,
                             char out[REASON_BYTES_MAX])
{
    const uint64_t until_us = i->side->health.replaced_us + backoff_us(i);
    if (!is_to_blame(i) || now.mono_us >= until_us) {
        return false;
    }
    (void)snprintf(out, REASON_BYTES_MAX,
                   "%u invocations in a row failed in an instance on %s; an earlier replacement "
                   "did not help, so the next waits for %" PRIu64 " s",
                   i->health.failures, i->node->name, (until_us - now.mono_us + 999999) / 1000000);
    return true;
}
