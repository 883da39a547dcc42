/* Decides what the save of a hold (proto/saves.h) becomes. The agent contributes only the file, and
 * what it has read in the root.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_INVOCATIONS_SAVE_PLAN_H
#define SCHEDULER_CORE_INVOCATIONS_SAVE_PLAN_H

#include "common/arena.h"
#include "scheduler/core/core.h"

/* A saved sandbox also keeps the files that its earlier saves had. This bounds that waste. */
enum { SAVE_GENERATIONS_MAX = 8 };

struct catalog_image;

struct save_plan {
    struct arena arena; /* the caller closes it, also after a failure */
    struct id128 hold;
    struct name function;
    struct save_order order; /* without `upload` */
    struct image_spec image; /* without the file */
};

/* For a request that the gate has admitted. Errors as holds_call_find; also DENIED, UNSUPPORTED and
 * NOMEM. */
struct status save_plan_make(const struct core *c, uint64_t peer, const struct hold_save *m,
                             struct save_plan *out, struct errmsg *msg);
/* How many images of the stack (the lowest first) stay below a new layer. */
size_t save_plan_kept(struct catalog_image *const *stack, size_t count);
/* False if the hold or its right has ended. *agent is 0 while its node is not connected. */
bool save_plan_agent(const struct core *c, const struct save_plan *p, uint64_t *agent);
/* Combines the plan with the agent's image. The result borrows from both, and from *run. */
struct image_spec save_plan_image(const struct save_plan *p, const struct image_spec *packed,
                                  struct image_run *run);
/* Notes that the agent's node has the image, so that placement prefers that node for it. */
void save_plan_committed(struct core *c, const struct save_plan *p, uint64_t agent,
                         const char *pin);

#endif
