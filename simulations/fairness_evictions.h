/* Judges single decisions of the leader, before the ledger records them: evictions, kills and
 * starts. */
#ifndef SIMULATIONS_FAIRNESS_EVICTIONS_H
#define SIMULATIONS_FAIRNESS_EVICTIONS_H

#include "simulations/shares.h"

enum { EVICTION_VICTIMS_MAX = 64 };

/* The instances that stop together for one instance of the taker. */
struct eviction_group {
    struct shares_function *taker;
    bool for_quota;
    size_t node; /* unless it is for the quota */
    struct shares_instance *victims[EVICTION_VICTIMS_MAX];
    size_t count;
};

void eviction_check(struct shares *l, const struct eviction_group *e);
/* e is the eviction in progress; its taker is NULL if there is none. */
void eviction_check_kill(struct shares *l, const struct eviction_group *e,
                         const struct shares_instance *i);
void eviction_check_start(struct shares *l, const struct shares_function *f, size_t node);

#endif
