/* The invariants `causes`, `minimum`, `rollouts`, `drains`, `preemptions` and `balance`: a healthy
 * cluster serves its users, and its changes end.
 *
 * Thread: one. */
#ifndef SIMULATIONS_SERVER_CHECKS_H
#define SIMULATIONS_SERVER_CHECKS_H

#include "simulations/agents.h"

/* Free it with mem_free. */
struct server_checks *server_checks_new(void);
/* Called after each sample of the ledger. Unless the invariants apply, it forgets the past. */
void server_checks_sample(struct world *w, bool applies);

/* These do nothing without the feature `services`. */
/* The instance is about to get a call. */
void server_checks_dispatched(struct world *w, struct instance_run *i, bool tried);
/* The instance is told to stop before it is ready. */
void server_checks_start_stopped(struct world *w, const struct instance_run *i);
void server_checks_call_failed(struct world *w, const struct client_request *call);
/* A failed attempt of the invocation is being committed. */
void server_checks_attempt_failed(struct world *w, const struct errand *e,
                                  const struct command_finish *f);

#endif
