/* A budget for searches that grow with the cluster: who could give way, and why nothing fits. Their
 * part of the leader's time is bounded, however many functions ask for them. A step is a look at
 * one node, instance or function; the core has no clock to count by. */
#ifndef SCHEDULER_CORE_BASE_EFFORT_H
#define SCHEDULER_CORE_BASE_EFFORT_H

#include <stdint.h>

enum {
    EFFORT_STEPS_A_MS = 125, /* among thousands of nodes a step misses the caches: 0.5 us */
    EFFORT_DEBT_MAX = 25000, /* no search begins beyond it; one that has begun is finished */
    EFFORT_STEPS_FREE = 64,  /* a search of so few steps is not counted */
};

/* All zeros: nothing is spent. */
struct effort {
    uint64_t debt; /* in steps */
};

/* Whether a search may begin. One that can wait leaves half of the budget to the others. */
bool effort_allows(const struct effort *e, bool can_wait);
void effort_spend(struct effort *e, uint64_t steps);
/* So much time has passed. */
void effort_refill(struct effort *e, uint64_t us);

#endif
