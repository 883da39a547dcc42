/* Divides a function's invocations between its canary and the old revision.
 *
 * The step's weight is a ceiling: the canary gets at most that share and one more invocation, and
 * nothing waits for it while the old revision has a free slot. */
#ifndef SCHEDULER_CORE_SCALING_RELEASE_SPLIT_H
#define SCHEDULER_CORE_SCALING_RELEASE_SPLIT_H

#include "scheduler/core/base/parts.h"

struct release_run;

/* A step begins. Its first invocation goes to the canary. */
void release_split_begin(struct release_run *run);

/* In the others, the function has a canary. */

/* Whether the canary gets all invocations, because the old revision has no instance and cannot
 * start one. */
bool release_split_overflows(const struct function_state *f);
/* Whether the next invocation goes to the canary, if that has a free slot. */
bool release_split_is_due(const struct function_state *f);
/* Notes that an invocation without a chosen revision was sent to the instance. */
void release_split_sent(struct core *c, const struct instance *i);

#endif
