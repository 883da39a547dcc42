/* The feature `changes`: a random operator deploys, rolls back, restarts, scales and drains while
 * the load goes on. Changes overlap, but only one node drains at a time. The last third of the load
 * has no new change, so that the invariants see whether the earlier ones end. With `nested`, the
 * operator also holds durable work. With `manifests`, only manifests.c deploys and rolls back.
 *
 * Thread: one. */
#ifndef SIMULATIONS_CHANGES_H
#define SIMULATIONS_CHANGES_H

#include "simulations/world.h"

void changes_plan(struct world *w);
/* The feature `bad-callee`: every invocation of one callee fails, until it is fixed. */
void changes_plan_bad_callee(struct world *w);

#endif
