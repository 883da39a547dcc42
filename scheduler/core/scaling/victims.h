/* Assesses one instance as a victim for a function that lacks capacity: what the policy says
 * (placement/preemption_policy.h), and when the instance's work is expected to end. */
#ifndef SCHEDULER_CORE_SCALING_VICTIMS_H
#define SCHEDULER_CORE_SCALING_VICTIMS_H

#include "scheduler/core/scaling/fair_share.h"
#include "scheduler/placement/preemption_policy.h"

/* A function that lacks capacity, at one moment. Stale once any instance starts or stops. */
struct claimant {
    const struct core *core;
    struct core_time now;
    const struct function_state *function;
    struct rank next[SHARE_KINDS];
    int64_t waited_us;
    bool starved;    /* it has work and no instance */
    bool only_tries; /* it only wants a trial instance */
    bool spares_own; /* its own old instances are no candidates */
    /* Only those are, unless another function has paused one until it was idle. One of them must
     * free all that it requests. */
    bool only_own;
};

struct victim {
    struct instance *instance;
    struct preemption_verdict verdict;
    bool outranked;    /* it ranks after the claimant's next instance */
    bool ends_streams; /* the claimant may end its streams, after their grace period */
    bool prefetches;   /* it serves until its node has the claimant's images: prefetch.h */
    bool paused;       /* for this claimant */
    int64_t ready_us;  /* until it can be evicted; 0: now; PREEMPTION_NEVER */
    int64_t lost_us;   /* the run time of its attempts, which an eviction now would lose */
    double excess;     /* of otherwise equal victims, the one with the most is evicted first */
};

struct claimant claimant_of(const struct core *c, struct core_time now,
                            const struct function_state *f);
/* How the instance and the claimant are compared. */
enum share_kind victim_share_kind(const struct claimant *k, const struct instance *i);
struct victim victim_assess(const struct claimant *k, struct instance *i);
/* Makes victim_assess treat the instance as evicted, or as present again. */
void victim_exclude(const struct core *c, const struct instance *i, bool gone);
/* The longest that an attempt of the victim can still delay the eviction: until its timeout, or
 * until it may be interrupted. At most 0 once that time has come. */
int64_t victim_attempt_limit_us(const struct claimant *k, const struct victim *v,
                                const struct attempt *a);
/* Whether the instance gets new attempts unless a claimant pauses it. */
bool victim_takes_work(const struct instance *i);
/* 0 for a victim that nobody misses; otherwise its priority. */
uint32_t victim_harm(const struct victim *v);
/* For qsort: the soonest first, then the least harmful. */
int victim_compare(const void *a, const void *b);

#endif
