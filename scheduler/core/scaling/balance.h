/* Load balancing. The instances with a free slot are in a list, in tiers:
 *
 *     needed    the least loaded gets the attempt, and equals take turns
 *     packed    the most recently used gets it, so that the others become idle and can stop
 *     leaving
 *     avoided   its last attempt has failed (instance_health.h)
 *
 * An instance with one slot, or one that runs batches, is never in the first tier. Of the others,
 * as many are needed as scaling.min or the load asks for (load_target.h), the oldest first. */
#ifndef SCHEDULER_CORE_SCALING_BALANCE_H
#define SCHEDULER_CORE_SCALING_BALANCE_H

#include "scheduler/core/base/parts.h"

enum balance_tier { TIER_NEEDED, TIER_PACKED, TIER_LEAVING, TIER_AVOIDED };

/* So many instances are compared for an attempt. */
enum { BALANCE_SAMPLE_MAX = 8 };

/* Takes the instance off its list. With `free`, puts it back where it now belongs. */
void balance_file(struct instance *i, bool free);
/* Decides anew whether the instance is needed, after a change of its state. Call balance_file
 * next. */
void balance_mark(struct instance *i);
/* Whether the function has as many needed instances as it should. */
bool balance_is_settled(const struct function_state *f);
/* Makes that so. */
void balance_settle(struct function_state *f);
/* The instance of the list that should get an attempt of so many bytes. With `side`, only that
 * revision's instances count. NULL: no node takes so many bytes now. */
struct instance *balance_choose(const struct core *c, struct instance *list,
                                const struct revision_state *side, size_t bytes, bool durable);
/* Makes `to` a needed instance in place of `from`, if only that is one. */
void balance_exchange(struct instance *from, struct instance *to);

#endif
