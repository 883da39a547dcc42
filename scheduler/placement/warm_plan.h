/* Decides at which ages of a gap something warm is worth its memory, and at which ages it should be
 * made again in advance. That something is a tier: an instance, a standby instance or an open
 * snapshot. The plan has the lowest expected cost for the function's recorded gaps.
 *
 * Costs are in GiB-seconds. A CPU second costs 9, and a second that a caller waits costs 50, 200 or
 * 1000, by scaling.warm.
 *
 * Thread: any; no state. */
#ifndef SCHEDULER_PLACEMENT_WARM_PLAN_H
#define SCHEDULER_PLACEMENT_WARM_PLAN_H

#include "scheduler/placement/idle_gaps.h"

struct warm_tier {
    const char *warm;      /* scaling.warm; NULL or empty: normal */
    uint64_t start_us;     /* how much longer an invocation waits without the tier */
    uint64_t memory_bytes; /* that the tier holds */
    /* further invocations that arrive during such a start, and wait for it */
    uint32_t followers;
    bool prewarms; /* whether it may be made in advance */
};

struct warm_plan {
    bool keep[IDLE_GAPS_BINS];    /* a tier that exists at this age stays */
    bool prewarm[IDLE_GAPS_BINS]; /* a tier that does not exist should be ready at this age */
};

/* For how long holding the tier costs as much as an invocation that finds none. */
uint64_t warm_tier_worth_us(const struct warm_tier *t);
/* For how long holding the tier costs as much as making it again while nobody waits. */
uint64_t warm_tier_break_even_us(const struct warm_tier *t);
/* How long to keep the tier after the function's work has ended. */
uint64_t warm_tier_keep_us(const struct warm_tier *t, const struct idle_gaps *g);

void warm_plan_make(struct warm_plan *p, const struct warm_tier *t, const struct idle_gaps *g);
/* The first age from age_us on at which the tier goes. */
uint64_t warm_plan_drop_us(const struct warm_plan *p, uint64_t age_us);
/* The first age from age_us on at which the tier should be ready again; UINT64_MAX: none. */
uint64_t warm_plan_prewarm_us(const struct warm_plan *p, uint64_t age_us);

#endif
