/* Notices that a hold (proto/holds.h) is about to end. A hold does not finish by itself, so the
 * leader ends it when its capacity is due to others, and tells its owner first.
 *
 *     no notice -> given: the grace period runs -> due: the hold may be interrupted
 *                        -> withdrawn, unless it is renewed: the grace period pauses
 *
 * The replies to the hold's calls, its outcome and the listings carry the notice. It names no other
 * function or namespace. Notices are soft state: a new leader gives a new grace period. */
#ifndef SCHEDULER_CORE_HOLDS_HOLD_NOTICES_H
#define SCHEDULER_CORE_HOLDS_HOLD_NOTICES_H

#include "scheduler/core/base/parts.h"

enum hold_cause {
    HOLD_CAUSE_SHARE,
    HOLD_CAUSE_QUOTA,
    HOLD_CAUSE_PRIORITY,
    HOLD_CAUSE_RESERVED,
    HOLD_CAUSES
};

/* All zeros: none was ever given. */
struct hold_notice {
    uint64_t due_us, lapses_us;
};

/* What the owner is told. */
struct hold_ending {
    const char *reason; /* a constant; "": no end is in sight */
    uint32_t in_ms;     /* until the hold may end */
};

/* The time until the hold on the instance may be ended, if the notice is given or renewed now. */
int64_t hold_notice_left_us(const struct core *c, struct core_time now, const struct instance *i,
                            enum hold_cause cause);
/* Gives or renews the notice. It lapses after stands_us. */
void hold_notice_give(struct core *c, struct core_time now, struct instance *i,
                      enum hold_cause cause, uint64_t stands_us);
bool hold_notice_stands(struct core_time now, const struct instance *i, enum hold_cause cause);
const char *hold_cause_text(enum hold_cause cause);
/* The earliest of the notices, a drain's deadline and a timeout that is near.
 * The instance may be NULL, and need not be held. */
struct hold_ending hold_ending_of(const struct core *c, const struct instance *i);
/* The time until the attempt of a hold times out. */
int64_t hold_timeout_left_us(const struct core *c, struct core_time now, const struct attempt *a);

#endif
