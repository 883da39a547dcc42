/* The feature `handovers`: planned changes, one after another, under load and without any fault.
 * Leadership is transferred, schedulers stop and start as under SIGTERM, and so do agents. Every
 * call must succeed and run once, and no spawn may end with an unknown outcome.
 *
 * Thread: one. */
#ifndef SIMULATIONS_HANDOVERS_H
#define SIMULATIONS_HANDOVERS_H

#include "simulations/world.h"

/* Plans the first change. The changes end when the world is calm. */
void handovers_plan(struct world *w);

#endif
