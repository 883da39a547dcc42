/* Functions take turns under a limit that they share: a tenant's or a namespace's.
 *
 * Without turns, the function whose attempt ends would always start the next one. So each round
 * names the function that is next at each reached limit (struct job_turn), and the others leave one
 * start to that function. Next is the highest priority, then the fewest running attempts, then the
 * function that has waited longest. */
#ifndef SCHEDULER_CORE_INVOCATIONS_LIMIT_TURNS_H
#define SCHEDULER_CORE_INVOCATIONS_LIMIT_TURNS_H

#include "scheduler/core/base/parts.h"

/* Enters f, which has waiting invocations, for the limits that hold it back. A turn lapses unless
 * each round renews it. */
void limit_turns_enter(const struct core *c, struct core_time now, struct function_state *f);
/* An attempt of j has started. If f can start no other, its turns end. */
void limit_turns_use(const struct core *c, struct core_time now, struct function_state *f,
                     const struct job *j);
/* An attempt of j is about to end. Returns the other function that gets the freed start, or
 * NULL. */
struct function_state *limit_turns_pass(const struct core *c, struct core_time now,
                                        const struct function_state *f, const struct job *j);

#endif
