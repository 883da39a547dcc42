#include "scheduler/core/holds/hold_notices.h"

#include "scheduler/core/base/clock.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/placement/min_max.h"

#include <inttypes.h>

enum {
    GRACE_US = 60000000,
    BUILD_GRACE_US = 600000000, /* A build ends by itself, and cannot save its work. */
    GRACE_US_MIN = 10000000,
    /* A grace period resumes within this time. Otherwise calls with short timeouts would never get
     * their share. */
    PAUSE_US_MAX = 600000000,
    ANNOUNCED_TIMEOUT_MS_MIN = 600000, /* A shorter timeout surprises nobody. */
};

const char *hold_cause_text(enum hold_cause cause)
{
    static const char *const texts[HOLD_CAUSES] = {
        [HOLD_CAUSE_SHARE] = "its namespace exceeds its fair share, and another namespace waits",
        [HOLD_CAUSE_QUOTA] = "its namespace exceeds its quota",
        [HOLD_CAUSE_PRIORITY] = "work with a higher priority needs its capacity",
        [HOLD_CAUSE_RESERVED] = "a node reservation excludes its namespace from its node",
    };
    return texts[cause];
}

/* ---- Grace periods ---- */

static int64_t until(uint64_t now_us, uint64_t then_us)
{
    return then_us > now_us ? (int64_t)(then_us - now_us) : 0;
}

static int64_t grace_us(const struct core *c, const struct function_state *f, enum hold_cause cause)
{
    const bool builds = f->current != nullptr && f->current->spec.builder != 0;
    const int64_t usual_us = cause == HOLD_CAUSE_PRIORITY ? GRACE_US_MIN
                             : builds                     ? BUILD_GRACE_US
                                                          : GRACE_US;
    const int64_t reclaim_us = c->allocation.reclaim_after_us;
    return reclaim_us != 0 ? smaller(usual_us, reclaim_us) : usual_us;
}

bool hold_notice_stands(struct core_time now, const struct instance *i, enum hold_cause cause)
{
    return now.mono_us < i->notices[cause].lapses_us;
}

int64_t hold_notice_left_us(const struct core *c, struct core_time now, const struct instance *i,
                            enum hold_cause cause)
{
    const struct hold_notice *n = &i->notices[cause];
    const int64_t whole_us = grace_us(c, i->function, cause);
    if (hold_notice_stands(now, i, cause)) {
        return smaller(until(now.mono_us, n->due_us), whole_us);
    }
    if (n->lapses_us == 0 || now.mono_us - n->lapses_us > PAUSE_US_MAX) {
        return whole_us;
    }
    const int64_t rest_us = until(n->lapses_us, n->due_us);
    return smaller(rest_us > GRACE_US_MIN ? rest_us : GRACE_US_MIN, whole_us);
}

void hold_notice_give(struct core *c, struct core_time now, struct instance *i,
                      enum hold_cause cause, uint64_t stands_us)
{
    const int64_t left_us = hold_notice_left_us(c, now, i, cause);
    if (!hold_notice_stands(now, i, cause)) {
        decisions_of(c, now, ABOUT(.function = i->function->name),
                     "a sandbox on %s may end in %" PRId64 " s: %s", i->node->name,
                     left_us / 1000000, hold_cause_text(cause));
    }
    i->notices[cause] = (struct hold_notice){.due_us = now.mono_us + (uint64_t)left_us,
                                             .lapses_us = now.mono_us + stands_us};
}

/* ---- What the owner is told ---- */

static void keep_earlier(struct hold_ending *e, const char *reason, int64_t in_us)
{
    if (e->reason[0] == '\0' || in_us / 1000 < e->in_ms) {
        *e = (struct hold_ending){.reason = reason, .in_ms = (uint32_t)(in_us / 1000)};
    }
}

/* A new leader does not know when the attempt began, so it counts from the spawn. */
int64_t hold_timeout_left_us(const struct core *c, struct core_time now, const struct attempt *a)
{
    return a->renewed_until_us != 0 ? until(now.mono_us, a->renewed_until_us)
           : a->attempt_term < c->term
               ? until(core_wall_ms(c, now), a->job->created_ms + a->attempt_ms) * 1000
               : until(now.mono_us, a->sent_us + a->attempt_ms * 1000);
}

struct hold_ending hold_ending_of(const struct core *c, const struct instance *i)
{
    struct hold_ending e = {.reason = ""};
    if (i == nullptr || !instance_takes_held_calls(i)) {
        return e;
    }
    const struct core_time now = c->gate.now;
    for (enum hold_cause cause = 0; cause < HOLD_CAUSES; cause++) {
        if (hold_notice_stands(now, i, cause)) {
            keep_earlier(&e, hold_cause_text(cause), hold_notice_left_us(c, now, i, cause));
        }
    }
    if (i->node->drain.on && i->node->drain.deadline_us != 0) {
        keep_earlier(&e, "its node is draining", until(now.mono_us, i->node->drain.deadline_us));
    }
    for (const struct attempt *a = i->attempts; a != nullptr; a = a->next) {
        if (a->job != nullptr && a->attempt_ms >= ANNOUNCED_TIMEOUT_MS_MIN &&
            hold_timeout_left_us(c, now, a) <= GRACE_US) {
            keep_earlier(&e, "it reaches its timeout", hold_timeout_left_us(c, now, a));
        }
    }
    return e;
}
