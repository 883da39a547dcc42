/* Simulated instances: what is behind the agent core's environment. They start slowly or not, run,
 * fail, crash and hang as their function says; a machine's real sums are watched here, whatever
 * anybody believes.
 *
 * Thread: one. */
#ifndef SIMULATIONS_INSTANCES_H
#define SIMULATIONS_INSTANCES_H

#include "simulations/agents.h"

struct status instance_begin(struct sim_agent *a, const struct start *s, struct errmsg *msg);
void instance_stop(struct sim_agent *a, struct id128 id, bool kill);
struct status instance_invoke(struct sim_agent *a, const struct invoke *i, struct errmsg *msg);
void instance_cancel(struct sim_agent *a, struct id128 id, struct id128 invocation,
                     uint32_t attempt);
/* Its processes are gone from now on. */
void instance_end(struct instance_run *i, enum status_code code, const char *message);
/* The agent is back: results that waited for it are read soon. */
void instances_resume(struct sim_agent *a);
/* Every handler that runs returns within a second. */
void instances_return(struct sim_agent *a);
/* NULL: it is gone. */
struct instance_run *instance_run_find(struct sim_agent *a, struct id128 id);
/* The run's handler returns. */
void run_finish(struct run *r, enum status_code code);
const struct function *run_function(const struct run *r);
const struct kin *run_kin(const struct run *r);
/* The attempt at the top of the run's tree. */
const struct run *run_root(const struct run *r);
/* Whether it starts, or has a handler that is not waiting for children. */
bool instance_needs_cpu(const struct instance_run *i);
/* The CPU of those instances. */
uint32_t instances_cpu(const struct sim_agent *a);
/* The same as far as the sender of the agent's last message could know. A gateway's try can wake an
 * idle instance while a start is on its way. */
uint32_t instances_cpu_heard(const struct sim_agent *a);
/* The agent tells its leader what runs. */
void instances_reported(struct sim_agent *a);
void instances_free(struct sim_agent *a);

/* agents.c: into the core, when there is one. */
void agent_instance_ready(struct sim_agent *a, const struct instance_run *i);
void agent_instance_ended(struct sim_agent *a, const struct instance_run *i, enum status_code code,
                          const char *message);
void agent_item(struct sim_agent *a, const struct items *m);
void agent_ask(const struct run *r, const struct runner_ask *ask);
/* False while the agent is down. */
bool agent_result(struct sim_agent *a, const struct result *r);
/* Whether its revision never starts. */
bool instance_is_broken(const struct instance_run *i);

/* Whether a fault keeps a handler running, and its timeout is still to come. */
bool instances_hang(const struct world *w);

#endif
