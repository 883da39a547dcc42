/* Creates, updates and frees the functions' states as the catalog changes. A command that names a
 * function updates only that function, on every replica. A scheduler that begins to lead, or loads
 * a state, updates all functions. */
#ifndef SCHEDULER_CORE_INVOCATIONS_FUNCTION_SYNC_H
#define SCHEDULER_CORE_INVOCATIONS_FUNCTION_SYNC_H

#include "proto/holds.h"
#include "scheduler/core/base/parts.h"

/* Follows the catalog's function of that name, after a command has named it. */
void function_state_sync(struct core *c, struct core_time now, const char *name);
/* Follows all of the catalog's functions. */
void function_states_sync(struct core *c, struct core_time now);
/* Frees the state of a deleted function once nothing of it is left. */
void function_state_release(struct core *c, struct function_state *f);
/* Frees all states; instances and calls are gone before. */
void function_states_clear(struct core *c);
/* Follows the functions that the last command has changed without naming them. */
void function_states_sync_moved(struct core *c, struct core_time now, const char *except);
/* Finds or makes the state for a kind of holds of a function that is not deleted. */
struct function_state *function_holds_get(struct core *c, struct core_time now,
                                          struct function_state *base, enum hold_kind hold);

#endif
