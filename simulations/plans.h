/* The operator's steps for the features that have no module of their own. Each function adds its
 * steps when the load begins.
 *
 * Thread: one. */
#ifndef SIMULATIONS_PLANS_H
#define SIMULATIONS_PLANS_H

#include "simulations/world.h"

/* Tenant limits, a cordon, deploys, a rollback and a held release. One node stays drained. */
void plans_admin(struct world *w);
/* Revisions that never start, between good ones and drains. */
void plans_broken_deploys(struct world *w);
/* The spare schedulers join, and an initial member leaves and comes back. */
void plans_members(struct world *w);
/* Others join the only scheduler, and take its place. */
void plans_growth(struct world *w);

#endif
