/* Which instances of one node would have to end so that a function's next instance fits there. */
#ifndef SCHEDULER_CORE_PREEMPTION_PLAN_H
#define SCHEDULER_CORE_PREEMPTION_PLAN_H

#include "scheduler/core/parts.h"

/* What it costs that an instance gives way, the least first. */
enum loss {
    LOSS_NONE,    /* it stops anyway */
    LOSS_SPARE,   /* it is idle, and its function is no more urgent and can do without it */
    LOSS_IDLE,    /* of lower priority, and idle or starting */
    LOSS_DURABLE, /* of lower priority; its durable attempts are made again */
    LOSS_CALLS,   /* of lower priority; its calls must end first */
    LOSSES
};

struct victim {
    struct instance *instance;
    enum loss loss;
};

struct preemption_plan {
    struct victim *victims; /* without those that stop anyway */
    size_t count;
    uint32_t places; /* about how many instances fit where they were; 1 or more */
    uint64_t cost;   /* for comparing plans; 0 without victims */
};

/* Plans with instances of the losses in the set (bits 1 << enum loss), the cheapest and least
 * recently used first. False: all of them together do not make the room, and there is nothing to
 * close. *steps grows by the effort. */
bool preemption_plan_open(struct preemption_plan *p, struct core *c, const struct node *n,
                          const struct function_state *f, unsigned losses, uint64_t *steps);
void preemption_plan_close(struct preemption_plan *p);

#endif
