/* The leader's part of `skep function scale`: it turns the action into a command, and proposes the
 * end of overrides whose time is over. scheduler/state/scale_overrides.h has the state. */
#ifndef SCHEDULER_CORE_ACTIONS_SCALE_CHANGES_H
#define SCHEDULER_CORE_ACTIONS_SCALE_CHANGES_H

#include "scheduler/core/base/parts.h"

#define SCALE_MAX_EXCEEDED "the function has more instances than scaling.max"

/* Whether the function has more instances than a lowered max allows. */
bool scale_changes_exceed(const struct function_state *f);
/* Stops such instances, each once it runs nothing. */
void scale_changes_trim(struct core *c, struct core_time now, struct function_state *f);
/* Proposes the end of the overrides that are due. */
void scale_changes_tick(struct core *c, struct core_time now);

#endif
