#include "scheduler/core/cluster/shutdown.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/calls.h"
#include "scheduler/core/invocations/former_calls.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/state/settings.h"

enum { SPAWNS_WAIT_US = 2000000 }; /* A leader without a quorum commits nothing. */

static const char stopped_text[] = "the scheduler stopped while the call ran; it may have been "
                                   "done. See the setting " STOP_TIMEOUT_SETTING;

/* Whether a call runs that was sent before that time, on a node that can deliver its result. */
static bool call_runs(const struct core *c, uint64_t before_us)
{
    for (const struct attempt *a = c->attempts; a != nullptr; a = a->hh.next) {
        if (a->job == nullptr && a->state == ATTEMPT_RUNNING && a->routed < ROUTED_ASSIGNED &&
            a->sent_us <= before_us && a->instance->node->peer != 0) {
            return true;
        }
    }
    return false;
}

static void calls_end(struct core *c, struct core_time now, enum attempt_state state)
{
    struct attempt *a, *next;
    HASH_ITER(hh, c->attempts, a, next) {
        if (a->job != nullptr || a->state != state || a->routed >= ROUTED_ASSIGNED) {
            continue;
        }
        if (state == ATTEMPT_QUEUED) {
            calls_lost(c, now, a);
        } else {
            attempt_abandon(c, a, "the scheduler stopped");
            calls_fail(c, now, a, STATUS_UNKNOWN, stopped_text);
        }
    }
}

bool shutdown_step(struct core *c, struct core_time now, bool hurry)
{
    if (c->stop_us == 0) {
        c->stop_us = now.mono_us;
    }
    const char *setting =
        catalog_setting_find(&c->catalog, STOP_TIMEOUT_SETTING, STOP_TIMEOUT_DEFAULT);
    const uint64_t timeout_us = hurry ? 0 : setting_duration_ms(setting) * 1000;
    const uint64_t waited_us = now.mono_us - c->stop_us;
    if (!c->refuses_work && waited_us < timeout_us / 2 && call_runs(c, c->stop_us)) {
        return false;
    }
    c->refuses_work = true;
    calls_end(c, now, ATTEMPT_QUEUED);
    bool waits = former_calls_count(c) > 0 || call_runs(c, UINT64_MAX) ||
                 (c->work_pending.count > 0 && waited_us < SPAWNS_WAIT_US);
    if (waits && waited_us < timeout_us) {
        return false;
    }
    calls_end(c, now, ATTEMPT_RUNNING);
    former_calls_close(c, stopped_text);
    return true;
}

bool shutdown_is_clean(const struct core *c)
{
    uint64_t routed = 0; /* These do not depend on this scheduler. */
    for (const struct attempt *a = c->attempts; a != nullptr; a = a->hh.next) {
        routed += a->routed >= ROUTED_ASSIGNED;
    }
    return c->refuses_work && c->calls.count == routed && former_calls_count(c) == 0 &&
           c->work_pending.count == 0;
}

uint32_t shutdown_former_calls(const struct core *c)
{
    return former_calls_count(c);
}
