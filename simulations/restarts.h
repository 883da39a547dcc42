/* The feature `restarts`: functions are restarted one after another. Each restart must finish, and
 * afterwards no instance from before it may get an invocation.
 *
 * Thread: one. */
#ifndef SIMULATIONS_RESTARTS_H
#define SIMULATIONS_RESTARTS_H

#include "simulations/world.h"

void restarts_plan(struct world *w);

#endif
