/* Divides the roots of a release's functions between the canary's side and the old side.
 *
 * The step's weight is a ceiling: the canary gets at most that share and one more invocation, and
 * nothing waits for it while the old revision has a free slot. */
#ifndef SCHEDULER_CORE_RELEASES_RELEASE_SPLIT_H
#define SCHEDULER_CORE_RELEASES_RELEASE_SPLIT_H

#include "scheduler/core/base/parts.h"

struct release_group;

/* A step begins. Its first invocation goes to the canary. */
void release_split_begin(struct core_time now, struct release_group *g);

/* In the others, the function is a member of a release. */

/* Whether its canary gets all invocations, because the old revision has no instance and cannot
 * start one. */
bool release_split_overflows(const struct function_state *f);
/* Whether roots wait for its canary, although the old revision has a free slot. */
bool release_split_closes_old(const struct function_state *f);
/* Whether the next root goes to the canary's side, if that has a free slot. */
bool release_split_is_due(const struct function_state *f);
/* Whether the browsers on the canary's side stay there. */
bool release_split_keeps_browsers(const struct function_state *f);
/* Gives the attempt, which is sent to the instance, its side. */
void release_split_sent(struct core *c, struct core_time now, struct attempt *a,
                        const struct instance *i);

#endif
