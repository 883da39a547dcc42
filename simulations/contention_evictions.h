/* Judges single decisions of the leader, before the ledger records them: evictions, kills and
 * starts. */
#ifndef SIMULATIONS_CONTENTION_EVICTIONS_H
#define SIMULATIONS_CONTENTION_EVICTIONS_H

#include "simulations/contention_ledger.h"

enum { EVICTION_VICTIMS_MAX = 64 };

/* The instances that stop together for one instance of the taker. */
struct eviction {
    struct ledger_function *taker;
    bool for_quota;
    size_t node; /* unless it is for the quota */
    struct ledger_instance *victims[EVICTION_VICTIMS_MAX];
    size_t count;
};

void eviction_check(struct ledger *l, const struct eviction *e);
/* e is the eviction in progress; its taker is NULL if there is none. */
void eviction_check_kill(struct ledger *l, const struct eviction *e,
                         const struct ledger_instance *i);
void eviction_check_start(struct ledger *l, const struct ledger_function *f, size_t node);

#endif
