/* Checks a stricter isolation.required, tenant.NAME.isolation or images.builder before the leader
 * proposes it. A deployed function cannot follow these without a new revision, whereas it can
 * follow a lower ceiling for egress (scheduler/state/deployed_limits.h). */
#ifndef SCHEDULER_CORE_ACTIONS_LIMIT_CHANGES_H
#define SCHEDULER_CORE_ACTIONS_LIMIT_CHANGES_H

#include "scheduler/core/base/parts.h"

/* CONFLICT, naming the function and the remedy, while a revision that the change would forbid gets
 * work. OK for any other setting. */
struct status limit_change_check(const struct core *c, const struct command_setting *change,
                                 struct errmsg *msg);

#endif
