/* Applies limits to the functions that were deployed before them, from version 22 on.
 *
 * Each start follows the limits of its time (egress_ceiling.h, isolation_policy.h). What is left is
 * the instances that run already. Their function is restarted, and if they have more than is
 * allowed, the restart counts as finished at once: they get no new work, whether or not a
 * replacement starts. core/access/hold_rights.h ends their sandboxes.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_DEPLOYED_LIMITS_H
#define SCHEDULER_STATE_DEPLOYED_LIMITS_H

#include "scheduler/state/catalog.h"

/* Follows a change of a setting; `before` has its key and its former value. Appends to msg which
 * functions lose egress. */
void deployed_limits_follow_setting(struct catalog *c, const struct command_setting *before,
                                    struct errmsg *msg);
/* The same for functions that come from version `earlier`, by an upgrade or a restore. `from` has
 * the settings under which they were deployed. Before version 22, `egress: default` was stored as
 * all rules of the ceiling; such revisions get today's default. */
void deployed_limits_upgrade(struct catalog *c, const struct catalog *from, uint32_t earlier,
                             struct errmsg *msg);

#endif
