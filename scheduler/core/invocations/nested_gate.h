/* Authorizes what agents ask on behalf of running invocations (proto/nested.h):
 *
 *     the caller runs on that node -> its revision may reach the callee -> depth and bounds
 *     -> calls.c, spawns.c or outcomes.c, as for a user
 *
 * The deployer's permissions were checked when the revision became current (gate.c).
 * nested_rights.h decides which callees and jobs a function reaches. */
#ifndef SCHEDULER_CORE_INVOCATIONS_NESTED_GATE_H
#define SCHEDULER_CORE_INVOCATIONS_NESTED_GATE_H

#include "scheduler/core/base/parts.h"

/* What a spawn from a function adds to its command. */
struct nested_spawn {
    struct lineage lineage;
    struct name tenant;
    char key[SPAWN_KEY_BYTES_MAX + 1];
};

/* Gives the command of an agent's spawn its tenant, lineage and key, which point into n. */
struct status nested_spawn_fill(const struct core *c, uint64_t peer, const struct spawn *m,
                                struct nested_spawn *n, struct command_spawn *s,
                                struct errmsg *msg);
/* Handles an agent's call, outcome_query or child_change that core_admit_nested has let in. */
void nested_receive(struct core *c, struct core_time now, uint64_t peer, const struct message *m);

/* Writes the tenant under which the caller, which must run on the peer's node, spawns. */
struct status nested_tenant(const struct core *c, uint64_t peer, const struct caller *caller,
                            struct name *out, struct errmsg *msg);

#endif
