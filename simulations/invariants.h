/* The names of the invariants, and when the cluster counts as healthy. Those of the feature
 * `services` use the ledger (ledger.h). They hold while the load goes on, unless a fault or a
 * daemon's restart was recent.
 *
 * Thread: one. */
#ifndef SIMULATIONS_INVARIANTS_H
#define SIMULATIONS_INVARIANTS_H

#include "common/status.h"

#include <stdint.h>
#include <stdio.h>

enum invariant {
    INVARIANT_CAUSES, /* server_checks.h, like the next five */
    INVARIANT_MINIMUM,
    INVARIANT_ROLLOUTS,
    INVARIANT_DRAINS,
    INVARIANT_PREEMPTIONS,
    INVARIANT_BALANCE,
    INVARIANT_TREES,    /* tree_checks.h */
    INVARIANT_RELEASES, /* manifests.h */
    INVARIANT_POOLS,    /* pool_checks.h */
    INVARIANT_FAIRNESS, /* fairness.h */
    INVARIANT_WHY,      /* why.h */
    INVARIANT_GPUS,     /* gpu_faults.h */
    INVARIANT_COUNT_
};

enum {
    SAMPLE_MS = 250,
    /* After a fault: a start that hangs is given up after a minute, and a backoff may follow. */
    SETTLE_MS = 75000,
    DISPATCH_MS = 1000, /* for a waiting call to get a free slot */
    SLACK_MS = 20000,   /* in each bound */
};

struct world;

/* Begins to check those of the feature `services`, if the world has it. */
void invariants_start(struct world *w);

/* From when the cluster counts as healthy, as far as is known now. */
uint64_t invariants_healthy_us(const struct world *w);
/* Whether the cluster has been healthy since that time. */
bool invariants_apply(const struct world *w, uint64_t since_us);
void invariants_violate(struct world *w, enum invariant which, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

void invariants_list(FILE *to);

#endif
