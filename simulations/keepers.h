/* People who change access at random, in mode enforce and all at once, and the two checks of what
 * they get: two people can always change access, and nobody gains a permission that the giver did
 * not have. Inside of simulations/. */
#ifndef SIMULATIONS_KEEPERS_H
#define SIMULATIONS_KEEPERS_H

#include "simulations/schedulers.h"

/* NULL without the feature `access`. */
struct keepers *keepers_new(struct world *w);
void keepers_free(struct keepers *k);
/* They go on until the world is calm. */
void keepers_plan(struct world *w);
/* Around each command that a scheduler applies. The first may change it, for a deliberate bug. */
void keepers_before(struct keepers *k, struct scheduler *s, struct command *cmd);
void keepers_after(struct keepers *k, struct scheduler *s, const struct command *cmd);

#endif
