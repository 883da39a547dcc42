/* The feature `fleet`: nodes of unequal size with labels and GPUs, and the resident functions,
 * which nobody calls and whose scaling.min and keys of placement keep the leader busy. Everything
 * is judged by what the machines really have and run.
 *
 *     all nodes are ready -> the residents are deployed -> they are placed, and spread -> load and
 *     faults -> quiet -> they are placed -> the leader crashes -> nothing starts or ends
 *
 * Thread: one. */
#ifndef SIMULATIONS_RESIDENTS_H
#define SIMULATIONS_RESIDENTS_H

#include "simulations/agents.h"

/* Gives the machine its size, labels and GPUs. */
void residents_equip(struct sim_agent *a);
/* count is at most AGENT_GPUS_MAX. */
void residents_give_gpus(struct sim_agent *a, size_t count);
/* Calls begin once the residents are placed. */
void residents_deploy(struct world *w, event_fn begin);
/* The agent is about to obey this start: it fits the machine, and breaks no constraint. */
void residents_check_start(const struct sim_agent *a, const struct start *s);
/* All is quiet: checks the residents' places, and that a new leader leaves them so. Calls done. */
void residents_end(struct world *w, event_fn done);

#endif
