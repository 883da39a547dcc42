/* The actions of access. Each becomes a command, which is judged when it is applied. */
#ifndef SCHEDULER_CORE_ADMIN_ACCESS_H
#define SCHEDULER_CORE_ADMIN_ACCESS_H

#include "scheduler/core/parts.h"

/* The action's command, which borrows from a; role.put's also from the arena. INVALID. */
NODISCARD struct status admin_access_make(const struct admin *a, struct arena *arena,
                                          struct command *out, struct errmsg *msg);

#endif
