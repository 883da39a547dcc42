/* The invariant `trees`: in a healthy cluster, a caller does not scale into its callee's last
 * place, and a child that only waiting parents keep out gets capacity or an error. A deadlock error
 * fails the run only where there is plenty of capacity; the world counts the others.
 *
 * Thread: one. */
#ifndef SIMULATIONS_TREE_CHECKS_H
#define SIMULATIONS_TREE_CHECKS_H

#include "simulations/agents.h"

/* Free it with mem_free. */
struct tree_checks *tree_checks_new(void);
/* Called after each sample of the ledger. Unless the invariants apply, it forgets the past. */
void tree_checks_sample(struct world *w, bool applies);

/* These do nothing without the feature `services`. */
void tree_checks_instance_began(struct world *w, const struct instance_run *i);
/* A parent's timeout that uses a retry is being committed. */
void tree_checks_timeout(struct world *w, const struct errand *e);
/* An instance has begun a durable attempt. */
void tree_checks_attempt_began(struct world *w, const struct run *r);
/* What a handler hears: its wait is a deadlock, its child is dead or canceled, or a spawn with the
 * key of `first` is refused for good. */
void tree_checks_deadlock(struct world *w, const struct run *r, const char *text);
void tree_checks_child_ended(struct world *w, const struct run *r, const struct errand *child);
void tree_checks_spawn_refused(struct world *w, const struct run *r, const struct errand *first,
                               uint64_t asked_us, enum status_code code, const char *text);

#endif
