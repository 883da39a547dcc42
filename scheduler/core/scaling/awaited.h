/* What a function gets while running parents wait for its invocations. Such children are admitted
 * work: their roots have passed the queues, the holds and the drains already.
 *
 * nested_waits.c notes the waits again and again. What is not noted any more lapses. */
#ifndef SCHEDULER_CORE_SCALING_AWAITED_H
#define SCHEDULER_CORE_SCALING_AWAITED_H

#include "scheduler/core/base/parts.h"

/* What a waiting parent passes on. */
struct inheritance {
    uint32_t priority; /* the highest placement.priority of its ancestors and itself */
    uint64_t began_us; /* when the oldest of those began; 0: one of them is on a draining node */
    bool urgent;       /* one of them takes no new work, and something waits for its end */
    bool recursive;    /* the child is of a function that one of them is of */
};

/* All zeros: no parent waits. */
struct awaited {
    uint32_t waits;
    bool overdraws; /* its next attempt may take what is left for leaves: nested_deadlocks.h */
    struct inheritance most;
    uint64_t pass;     /* the check of all waits that has counted them */
    uint64_t until_us; /* when it lapses */
};

/* The callee without an instance that an instance's attempts were last seen to wait for. */
struct awaited_callee {
    uint64_t hash; /* of its name */
    uint64_t until_us;
};

/* Notes one wait. A later pass starts the count again. */
void awaited_note(struct core *c, struct function_state *f, const struct inheritance *from,
                  uint64_t pass, uint64_t until_us);
/* Notes the instance of that wait's parent. */
void awaited_note_parent(const struct function_state *f, struct instance *parent);
/* Whether the instance cannot become idle before the function has its first instance. */
bool awaited_blocks(struct core_time now, const struct function_state *f, const struct instance *i);
/* Sets f->priority, to the function's own or to the inherited one. */
void awaited_follow(struct core *c, struct core_time now, struct function_state *f);

/* How many more instances an inherited priority may get by preemption; UINT32_MAX without one. */
uint32_t awaited_instances_lacking(const struct function_state *f);
/* The priority of the function's next victim. The instances that the children need keep the
 * inherited priority, also if a plan evicts the others. */
uint32_t awaited_keep_priority(const struct function_state *f);
/* The priority of the function's next instance. It inherits none if the children have enough. */
uint32_t awaited_start_priority(const struct function_state *f);
/* Whether the function may use that node, although it is draining. */
bool awaited_passes_drain(const struct function_state *f, const struct node *n);
/* Whether parents wait for the function, and its next instance would be the first on that side. */
bool awaited_lacks_instance(const struct function_state *f);
/* Whether an instance of the function must take work, so that an instance which others wait for
 * can finish its own. */
bool awaited_is_urgent(const struct function_state *f);

#endif
