/* The invariant `why`. Every few seconds, it asks the leader of a healthy cluster about each
 * function whose work waits. The answer must name a cause, the ledger must confirm each cause that
 * it names, and the times that it states must hold.
 *
 * Asking changes nothing, so a seed has the same trace with and without this check.
 *
 * Thread: one. */
#ifndef SIMULATIONS_WHY_H
#define SIMULATIONS_WHY_H

#include "simulations/world.h"

/* NULL unless the functions are drawn. Free it with mem_free. */
struct why *why_new(struct world *w);

#endif
