/* The invariant `pools`. It judges by what runs at the provider and on the nodes, and by what the
 * operator has asked for. From the log it learns only when a machine begins to leave.
 *
 * Always: max holds, no machine is removed with work on it, and none lives long without a use.
 *
 * In a healthy cluster: work that a new machine would fit gets one, and other work gets one at
 * most. A steady load changes nothing, and leaves at most one machine empty. A removal keeps min,
 * spread and an explicit scaling.idle.
 *
 * Thread: one. */
#ifndef SIMULATIONS_POOL_CHECKS_H
#define SIMULATIONS_POOL_CHECKS_H

#include "simulations/pools.h"

/* Free it with mem_free. */
struct pool_checks *pool_checks_new(void);
/* Called every second, after ledger_sample, with the leader's state. */
void pool_checks_sample(struct world *w, const struct catalog *c);
/* The move has been committed. */
void pool_checks_moved(struct world *w, const struct command_machine_move *move);
/* The provider is about to start or to end a machine. */
void pool_checks_adding(struct world *w, const char *name);
void pool_checks_removing(struct world *w, const struct cloud_host *h);
/* The instance is told to stop. Does nothing without a pool. */
void pool_checks_stopping(struct world *w, const struct instance_run *i);
/* How many admitted nodes obey no leader. */
uint32_t pool_checks_nodes_lost(const struct world *w, const struct catalog *c);

#endif
