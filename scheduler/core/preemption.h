/* Who gives way when no node has room for a function's next instance. */
#ifndef SCHEDULER_CORE_PREEMPTION_H
#define SCHEDULER_CORE_PREEMPTION_H

#include "scheduler/core/parts.h"

enum { RESERVED_US = 2000000 }; /* after a victim was chosen, or has ended */

/* Of the cluster. */
struct preemption {
    bool wanted;           /* a start has found no room since the last round began */
    uint32_t priority;     /* the highest of those that may find some; 0: none */
    struct node *clearing; /* nodes on which an instance stops, or whose GPUs are being checked */
    uint64_t stamp;        /* of the last search or plan */
};

/* Of a function. */
struct preemption_claim {
    struct instance *victims; /* give way to it */
    struct node *nodes;       /* are reserved for it */
    bool in_vain;             /* was its last search */
    uint64_t search_us;       /* no search begins before */
    /* how many of its idle instances the plan of that stamp has counted as spare */
    uint64_t stamp;
    uint32_t spared;
};

/* Of a node. */
struct preemption_node {
    struct function_state *reserved; /* for whom room is being made; NULL: nobody */
    uint64_t until_us;
    struct node *reserved_prev, *reserved_next;
    bool clearing;
    struct node *clearing_prev, *clearing_next;
    uint64_t stamp; /* of the last search that looked at it */
};

/* No node has room for so many instances of f: others give way, if f has a right to that. */
void preemption_make(struct core *c, struct core_time now, struct function_state *f,
                     uint32_t wanted);
enum reserved {
    RESERVED_NOT,
    RESERVED_BRIEFLY, /* the room is there in a moment */
    RESERVED_LONG,    /* until the calls of a victim have ended */
};
/* Whether f must leave the node to the function that room is being made for. */
enum reserved preemption_reserved(const struct node *n, struct core_time now,
                                  const struct function_state *f);
/* An instance of f starts on the node, which is no longer reserved for it. */
void preemption_taken(struct function_state *f, struct node *n);
/* Whether anything gives way to the function, or is reserved for it. */
bool preemption_is_claimed(const struct function_state *f);
/* The function needs no room any more: its nodes are free, and nobody is preempted for it. */
void preemption_forget(struct core *c, struct function_state *f);

/* The instance no longer gives way. The caller refiles it. */
void preemption_spare(struct instance *i);
/* Ends a preempted instance once no call runs there. */
void preemption_by_priority(struct core *c, struct core_time now, struct instance *i);
/* The instance has ended. Returns the function that it gave way to, or NULL. */
struct function_state *preemption_left(struct core_time now, struct instance *i);
/* The checks that an instance of f would fail on i's node without the instances of i's function
 * there: those of that side, or (NULL) all. */
uint32_t preemption_failing_without(const struct instance *i, const struct function_state *f,
                                    const struct revision_state *side);
/* Whether the end of i would bring an instance of f nearer to a place. */
bool preemption_is_made_by(const struct instance *i, const struct function_state *f);

/* The node's stopping instances or unchecked GPUs have changed. */
void preemption_node_changed(struct core *c, struct node *n);
/* The node is freed. */
void preemption_node_gone(struct core *c, struct node *n);

#endif
