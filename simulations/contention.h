/* The scenario `contention`: a replay (replay/replay.h) of a random workload that exceeds its
 * cluster, with checks of the allocation rule's invariants. docs/internals/simulation.md lists
 * them.
 *
 * Thread: one, and one run at a time. */
#ifndef SIMULATIONS_CONTENTION_H
#define SIMULATIONS_CONTENTION_H

#include "simulations/simulation.h"

/* As simulation_run. With a deliberate bug, only the invariant that must find the bug counts. */
NODISCARD struct status contention_run(const struct simulation_options *options,
                                       struct simulation_result *out);

#endif
