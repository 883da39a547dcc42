/* The invariant `fairness`: the eight checks of fair sharing that docs/internals/simulation.md
 * lists. They watch what enters and leaves the leader's core, so they know what it knows.
 *
 * Without the feature `contention`, and once its load has stopped, these functions do nothing.
 *
 * Thread: one, and one world at a time. */
#ifndef SIMULATIONS_FAIRNESS_H
#define SIMULATIONS_FAIRNESS_H

#include "simulations/functions.h"
#include "simulations/schedulers.h"

/* NULL without the feature. */
struct fairness *fairness_new(struct world *w);
void fairness_free(struct fairness *f);

/* Each is called before the core learns of the event, or the message leaves. */
void fairness_leads(const struct scheduler *s);
void fairness_sends(const struct scheduler *s, uint64_t peer, const struct message *m);
void fairness_receives(const struct scheduler *s, uint64_t peer, const struct message *m);
void fairness_applies(const struct scheduler *s, uint64_t index, const struct command *cmd);
/* Whether its namespace's quota has no space for another instance. Needs the feature. */
bool fairness_quota_is_full(const struct world *w, const struct function *f);

#endif
