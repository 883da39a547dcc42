/* Matches holds and instances. Holds without options take any instance of their function state. A
 * hold with options takes only an instance that was started for it, and no other hold gets that.
 *
 * Only this leader knows whom it has dedicated an instance to. So an instance that is adopted from
 * a report never gets a new hold (nodes/reports.c).
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_HOLDS_HOLD_STARTS_H
#define SCHEDULER_CORE_HOLDS_HOLD_STARTS_H

#include "scheduler/core/base/parts.h"

/* The side that a hold of f gets its instance from. NULL: the revision that the hold names is no
 * longer the current one or the canary. */
struct revision_state *hold_starts_side(const struct core *c, const struct function_state *f,
                                        const struct job *hold);
/* Sets f->next_hold, and tells placement what that hold needs. False: no hold lacks an instance,
 * or the next hold needs another revision than f->next, and waits for hold_starts_round. */
bool hold_starts_choose(struct core *c, struct core_time now, struct function_state *f);
/* Stops the instances that no waiting hold can take, since they would count against the demand.
 * Sets f->next to the revision of the next hold. */
void hold_starts_round(struct core *c, struct core_time now, struct function_state *f);
/* Takes a hold whose dedicated instance *out is ready. NULL: there is none. */
struct job *hold_starts_take(struct core *c, struct core_time now, const struct function_state *f,
                             struct instance **out);
/* A ready instance that is not dedicated. NULL: there is none. */
struct instance *hold_starts_find_plain(const struct function_state *f);
/* The hold, if it waits for an instance; otherwise NULL. */
struct job *hold_starts_find_waiting(const struct core *c, struct id128 hold);
/* Notes that the node of a ready instance has the image of its hold. */
void hold_starts_ready(struct core *c, const struct instance *i);

#endif
