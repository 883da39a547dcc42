/* Keeps a durable attempt that writes to shared storage from running beside its retry.
 *
 * Such an attempt has a lease, and its sandbox is paused while the lease is expired. The leader
 * renews the lease at each heartbeat. It counts from its own last committed proposal, so a deposed
 * leader renews nothing, and it states the end on the agent's clock, so a delay only shortens it.
 *
 * An invocation whose attempt was given up without its agent's word is held until the lease must
 * have expired. A new leader starts no leased attempt until every node has reported or that time
 * has passed, and first records its term (scheduler/state/values/lease_term.h). */
#ifndef SCHEDULER_CORE_INVOCATIONS_ATTEMPT_LEASES_H
#define SCHEDULER_CORE_INVOCATIONS_ATTEMPT_LEASES_H

#include "scheduler/core/base/parts.h"

struct attempt;
struct instance;
struct node;

/* Whether an attempt on that instance gets a lease. */
bool attempt_leases_apply(const struct core *c, const struct instance *i);
/* When a lease that is granted now ends, on the clock of the node's agent. Never 0. */
uint64_t attempt_leases_end_us(const struct core *c, struct core_time now, const struct node *n);
/* Whether the function's attempts may start now. If not, proposes what they wait for. */
bool attempt_leases_admit(struct core *c, struct core_time now, const struct function_state *f);
/* Whether an earlier attempt of the job, which the caller has taken, may still run. The job then
 * stays busy until that is over. */
bool attempt_leases_park(struct core *c, struct job *j);

/* The leader gives up an attempt that may still run. */
void attempt_leases_hold(struct core *c, const struct attempt *a);
/* Whether a reported attempt cannot have been retried. If so, its job is no longer parked. */
bool attempt_leases_resume(struct core *c, struct core_time now, struct job *j,
                           const struct attempt_report *r);
/* A node has reported a leased attempt that the leader does not adopt. */
void attempt_leases_stray(struct core *c, struct core_time now, const struct node *n,
                          const struct attempt_report *r);
/* The agent of that node has sent the result of an attempt that was given up. */
void attempt_leases_ended(struct core *c, struct core_time now, const char *node,
                          const struct result *r);

void attempt_leases_renew(struct core *c, struct core_time now, const struct node *n,
                          const struct heartbeat *h);
void attempt_leases_tick(struct core *c, struct core_time now);
void attempt_leases_role_lost(struct core *c, struct core_time now);
/* Says what the function's invocations, or only j, wait for; empty if not for a lease. */
void attempt_leases_explain(const struct core *c, struct core_time now,
                            const struct job_function *f, const struct job *j,
                            char text[REASON_BYTES_MAX]);

#endif
