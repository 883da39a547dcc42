/* The invariants of a healthy cluster: it serves its users, and its changes end. They use the
 * ledger (ledger.h), so they apply to the feature `services`. They hold while the load goes on,
 * unless a fault or a daemon's restart was recent.
 *
 * Thread: one. */
#ifndef SIMULATIONS_INVARIANTS_H
#define SIMULATIONS_INVARIANTS_H

#include "common/status.h"

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

/* A set of invariants has the bit 1 << INVARIANT_NAME for each. */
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

/* Checks the default invariants and those of `also`. NULL without the feature `services`. Free it
 * with mem_free. */
struct invariants *invariants_new(struct world *w, uint32_t also);

/* These do nothing in a world without invariants. */
/* The instance is about to get a call. */
void invariants_dispatched(struct world *w, struct instance_run *i);
void invariants_call_failed(struct world *w, const struct request *call);
/* A failed attempt of the invocation is being committed. */
void invariants_attempt_failed(struct world *w, const struct errand *e, const char *message);

bool invariants_by_default(enum invariant which);
/* Parses names that are separated by commas, or `all`. NOT_FOUND: a name is unknown. */
NODISCARD struct status invariants_parse(const char *list, uint32_t *out, struct errmsg *msg);
void invariants_list(FILE *to);

#endif
