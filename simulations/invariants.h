/* The invariants of a healthy cluster: it serves its users, and its changes end. They use the
 * ledger (ledger.h), so they apply to the feature `services`. They hold while the load goes on,
 * unless a fault or a daemon's restart was recent.
 *
 * Thread: one. */
#ifndef SIMULATIONS_INVARIANTS_H
#define SIMULATIONS_INVARIANTS_H

#include <stdio.h>

enum invariant {
    INVARIANT_CAUSES,
    INVARIANT_MINIMUM,
    INVARIANT_ROLLOUTS,
    INVARIANT_DRAINS,
    INVARIANT_PREEMPTIONS,
    INVARIANT_BALANCE,
    INVARIANT_COUNT_
};

struct errand;
struct instance_run;
struct request;
struct world;

/* NULL without the feature `services`. Free it with mem_free. */
struct invariants *invariants_new(struct world *w);

/* These do nothing in a world without invariants. */
/* The instance is about to get a call. */
void invariants_dispatched(struct world *w, struct instance_run *i);
void invariants_call_failed(struct world *w, const struct request *call);
/* A failed attempt of the invocation is being committed. */
void invariants_attempt_failed(struct world *w, const struct errand *e, const char *message);

void invariants_list(FILE *to);

#endif
