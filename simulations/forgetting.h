/* The feature `retention`: under a short retention.payloads work and markers are spawned. A
 * follower and an agent that has results are away for longer than the limit, and come back.
 *
 * All the while no input and no marker that is older than the limit may be on the disk of a
 * scheduler that has had a sweep to catch up, and no agent may keep a result for as long.
 *
 * Thread: one. */
#ifndef SIMULATIONS_FORGETTING_H
#define SIMULATIONS_FORGETTING_H

#include "simulations/world.h"

/* Takes the place of load, faults and healing, and ends the world. */
void forgetting_begin(struct world *w, void *data, uint64_t arg);

#endif
