/* The scenario `pools`: a node pool follows its load although its provider misbehaves, runners die
 * and leaders change.
 *
 *     faults and changing load -> healed -> an hour of steady load -> no load -> deleted
 *
 * Thread: one. */
#ifndef SIMULATIONS_POOL_SCENARIO_H
#define SIMULATIONS_POOL_SCENARIO_H

#include "simulations/simulation.h"

/* As simulation_run. */
NODISCARD struct status pool_scenario_run(const struct simulation_options *options,
                                          struct simulation_result *out);

#endif
