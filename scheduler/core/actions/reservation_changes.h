/* Checks a change of namespace.NAME.nodes or .confined before the leader proposes it. */
#ifndef SCHEDULER_CORE_ACTIONS_RESERVATION_CHANGES_H
#define SCHEDULER_CORE_ACTIONS_RESERVATION_CHANGES_H

#include "scheduler/core/base/parts.h"

/* NOT_FOUND for an unknown namespace, CONFLICT for another namespace's selector without force. On
 * success, msg says what the change does. */
struct status reservation_change_check(const struct core *c, const struct command_setting *change,
                                       bool force, struct errmsg *msg);

#endif
