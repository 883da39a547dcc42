/* The deadlines of temporary functions and secrets (scheduler/state/values/deploy_lease.h), and
 * their deletion.
 *
 *     a deploy, a put or lease.renew -> DEPLOY_LEASE_MS pass, or lease.end
 *         -> command_function_delete for each function -> command_secret_delete for each secret
 *
 * A lease also ends when the deployer of one of its functions may no longer deploy it, unless other
 * users have sandboxes of that function: Sandbox.create shares functions within a namespace.
 *
 * Only the leader has deadlines, so a renewal writes nothing, and a new leader begins a full
 * period. The deletions name the lease, so they spare what another deploy has taken over meanwhile.
 * A function with many invocations takes several commands, of which the first stops its spawns. A
 * secret stays for as long as any stored revision names it. That is how an application's own
 * secrets end: each has the lease of the deploy that stored it.
 *
 * Thread: the core's, on the leader. */
#ifndef SCHEDULER_CORE_CLUSTER_DEPLOY_LEASES_H
#define SCHEDULER_CORE_CLUSTER_DEPLOY_LEASES_H

#include "scheduler/core/base/parts.h"

enum {
    DEPLOY_LEASE_MS = 60 * 1000,
    DEPLOY_LEASE_END_WAIT_MS = 2000, /* After that, lease.end is answered while deletions go on. */
};

void deploy_leases_tick(struct core *c, struct core_time now);
/* Follows a command that has succeeded. */
void deploy_leases_applied(struct core *c, struct core_time now, const struct command *cmd);
/* Forgets the deadlines, and refuses the requests that wait. */
void deploy_leases_role_lost(struct core *c);
/* After submit_close. */
void deploy_leases_close(struct core *c);
/* The time until a temporary function is deleted, unless its lease is renewed. */
uint64_t deploy_leases_left_ms(const struct core *c, struct core_time now,
                               const struct catalog_function *f);

#endif
