/* The feature `writers`: some functions have a shared volume, so their durable attempts have
 * leases. An instance is paused while its lease is expired. No attempt may run once a later attempt
 * of its invocation has begun.
 *
 * Thread: one. */
#ifndef SIMULATIONS_WRITERS_H
#define SIMULATIONS_WRITERS_H

#include "simulations/agents.h"

/* Short enough that ordinary faults outlast it. */
enum { WRITERS_LEASE_MS = 3000 };

/* Add the volume to a function, and its root to a node. */
void writers_spec_fill(const struct world *w, struct function_spec *spec);
void writers_offer(struct sim_agent *a);

/* How long the attempt runs. Fails the world if an earlier attempt still runs. */
uint64_t writers_attempt_begins(struct run *r, uint64_t usual_us);
/* Whether no agent is paused, and the work that waited for leases leaves space in the queues. */
bool writers_rest(const struct world *w, char *why, size_t why_size);
/* As agent_env.lease. */
struct status writers_lease(void *agent, struct id128 instance, uint64_t until_us);
bool writers_paused(const struct instance_run *i);

#endif
