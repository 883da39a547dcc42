/* The migration of a state from before VERSION_OLDEST, which includes the empty state of a new
 * cluster. It is one command, so a leader that is lost has done all of it or nothing.
 *
 *     elected -> migration_is_due -> the edge proposes the command -> applied -> core_role
 *
 * The core therefore never leads at an older version. Thread: the core's. */
#ifndef SCHEDULER_CORE_MODEL_MIGRATION_H
#define SCHEDULER_CORE_MODEL_MIGRATION_H

#include "scheduler/core/core.h"

/* Returns whether `out` must be applied before core_role may say that this scheduler leads. */
bool migration_is_due(const struct core *c, struct core_time now, struct command *out);

#endif
