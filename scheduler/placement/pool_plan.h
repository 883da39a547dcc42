/* How many machines each node pool needs. Placement runs on a copy of the fleet that holds only the
 * instances that are needed.
 *
 *     1. Lacking instances are placed, and then spare instances. If no node fits, a booting machine
 *        or a new machine joins the copy.
 *     2. A pool that needs no such machine gives up its emptiest machines, as far as placement can
 *        move their instances and keep their spread.
 *
 *     plan_open -> plan_need_add, plan_node_add, plan_hold, plan_node_offer -> plan_run until it
 *     returns true -> pool_plan.pools has the answer -> plan_close
 *
 * Nothing is borrowed from the real fleet, so the work can take many rounds.
 *
 * Thread: the owner's. Out of memory ends the process. */
#ifndef SCHEDULER_PLACEMENT_POOL_PLAN_H
#define SCHEDULER_PLACEMENT_POOL_PLAN_H

#include "common/arena.h"
#include "scheduler/placement/fleet.h"
#include "scheduler/placement/resources.h"

enum { PLAN_POOLS_MAX = 64, PLAN_NO_POOL = PLAN_POOLS_MAX, PLAN_LEAVERS_MAX = 64 };

/* The instances of one revision of a function. */
struct plan_need {
    const char *function;
    struct resources size;
    uint64_t pools;          /* as bits: the pools that may add a machine for it */
    struct resources *quota; /* what is left of it; NULL: none */
    uint32_t lacking;        /* instances to place */
    bool brief;              /* they are for a queue of short calls beside running instances */
    uint32_t spread_nodes;   /* `spread: node` keeps the instances on up to this many nodes */
    /* For its part of the spare capacity of the first of its pools. */
    double each;                /* the part of a machine that an instance takes; 0: it gets none */
    uint32_t working, reserved; /* The reserved instances are idle, so they are spare already. */
    uint32_t max;

    struct fleet_group *group;
    const struct function_spec *volumes; /* only its disk and volumes are set; NULL: none */
    struct plan_item *resting;
    bool has_surplus, has_others;
    struct plan_need *prev, *next;
};

enum plan_use {
    PLAN_WORKS,   /* it works, or scaling.min or a buffer reserves it */
    PLAN_WAITS,   /* It waits for children, and has lent its CPU. */
    PLAN_RESTS,   /* between two attempts: it takes no CPU, but can serve as a spare instance */
    PLAN_WARM,    /* An explicit `idle` keeps it: it holds a machine, but brings none. */
    PLAN_SURPLUS, /* It is idle and counts only for spread. A drain does not replace it. */
    PLAN_FUTURE,  /* lacking or spare */
};

struct plan_node {
    const char *name; /* NULL: a booting or new machine */
    uint32_t pool;    /* or PLAN_NO_POOL */
    struct fleet_node *placed;
    struct resources vacant; /* on the real node, whose idle instances the copy lacks */
    bool used, caches;
    uint64_t load; /* in thousandths, when it was offered */
    struct plan_node *next;
};

/* The pools are in the order in which they are asked. */
struct plan_pool {
    struct plan_node *template; /* from plan_node_add, and never offered */
    uint32_t min, max;
    uint32_t booting;   /* machines that the plan has not used */
    double spare_share; /* spare instances for each that works */
    bool blocked;       /* it cannot add machines now, so all other pools are asked first */
    bool sampled;       /* A machine has joined, so work that may not fit brings no other. */

    uint32_t machines; /* that it needs */
    bool grows;        /* Some instance waits for a booting or new machine. */
    uint32_t coming;   /* such machines among those that it needs */
    bool lasting;      /* Some of those instances are not brief. */
    double spare_due;  /* in machines: too little for another instance so far */
    /* Instances that are placed on its machines, and that its max keeps out. */
    uint32_t lacking, spare, refused;
    const char *cause; /* the first function that needs a new or booting machine; NULL: none */
    const char *leavers[PLAN_LEAVERS_MAX]; /* the first nodes that were given up */
    uint32_t leavers_count;
    const char *emptiest; /* of the nodes that it needs; NULL: none */
    const char *held_by;  /* a function whose instance cannot leave that node; NULL: none */
    enum plan_stay { STAY_CAPACITY, STAY_SPREAD, STAY_IDLE } held_for;
    uint32_t failures; /* machines whose instances fit nowhere else */
};

struct pool_plan {
    struct plan_pool pools[PLAN_POOLS_MAX];
    uint32_t pools_count;
    struct arena arena; /* also for the owner's names and quotas */

    struct fleet *fleet;
    struct plan_need *needs, *need;
    struct plan_node *nodes, *node;
    struct plan_item *idle; /* not placed until the pools have grown */
    uint32_t stage;
    int64_t left; /* instances of `need` to place; below 0: not counted yet */
    uint64_t steps;
};

void plan_open(struct pool_plan *p, const struct fleet *real);
/* real: the function's group. The name must last as long as the plan. */
struct plan_need *plan_need_add(struct pool_plan *p, const struct plan_need *need,
                                const struct fleet_group *real, const struct function_spec *spec,
                                const struct digest *revision);
/* Copies a node without its instances. repaired: its dirty GPUs and its unavailable directories
 * count as usable. The name must last as long as the plan. */
struct plan_node *plan_node_add(struct pool_plan *p, const char *name,
                                const struct fleet_node *real, bool repaired);
/* Notes an instance that runs on the node. False, and nothing is noted: the node has too little CPU
 * left. */
bool plan_hold(struct pool_plan *p, struct plan_node *node, struct plan_need *n,
               const struct fleet_hold *real, enum plan_use use);
/* Makes the node take part, after its last plan_hold. */
void plan_node_offer(struct pool_plan *p, struct plan_node *node, uint32_t pool);
/* Goes on for about so many placements. True: it has finished. */
bool plan_run(struct pool_plan *p, uint64_t steps);
/* Safe on zeros. */
void plan_close(struct pool_plan *p);

#endif
