/* Who lives in a world: its network, schedulers, agents, clients, operators and checks.
 *
 * Thread: one. */
#ifndef SIMULATIONS_POPULATION_H
#define SIMULATIONS_POPULATION_H

#include "simulations/world.h"

/* The world has its features and its shape; everything is drawn from the seed. */
void population_open(struct world *w, uint64_t seed);
/* Founds the cluster; schedulers and agents run. */
void population_start(struct world *w);
void population_close(struct world *w);

#endif
