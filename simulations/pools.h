/* The feature `pools`: a node pool follows the load of drawn functions, while leaders change and an
 * operator changes its options. With `cloud-faults`, its provider, runners and hosts fail too.
 *
 *     changing load, and faults -> settled -> steady load -> no load -> deleted
 *
 * A large node then joins, on which the run ends like any other.
 *
 * Thread: one. */
#ifndef SIMULATIONS_POOLS_H
#define SIMULATIONS_POOLS_H

#include "simulations/pool_cloud.h"

enum {
    POOL_FUNCTIONS_MAX = 8,
    POOL_MAX_AGE_S = 5 * 60,
    POOL_SURPLUS_S = 15 * 60, /* for which a machine may live without a use */
};

/* What the operator has asked for. */
struct pools {
    struct function functions[POOL_FUNCTIONS_MAX];
    const struct pool_workload *workloads[POOL_FUNCTIONS_MAX];
    uint32_t levels[POOL_FUNCTIONS_MAX]; /* callers, or jobs that are kept open */
    struct arena specs;
    uint32_t min, max;
    char image[IMAGE_BYTES];
    bool ages;         /* the pool has a max_age */
    uint64_t set_us;   /* when the options last changed */
    bool healthy;      /* there were no faults, or the pool has settled since */
    bool steady;       /* the load has been the same for long */
    bool deleting;     /* the pool is being deleted, or is gone */
    uint32_t stage;    /* of those after the faults */
    uint64_t stage_us; /* when it began; 0: the faults have not ended */
    uint64_t lasts_s;  /* the least time that it takes */
    event_fn then;     /* what follows the last one */
    struct pool_checks *checks;
};

/* Draws the world's functions. NULL without the feature. */
struct pools *pools_new(struct world *w);
void pools_free(struct pools *p);
/* Adds the operator's steps that deploy the functions and create the pool. */
void pools_deploy(struct world *w);
/* Starts the load, the changes and the checks. */
void pools_plan(struct world *w);
void pools_plan_faults(struct world *w);
/* Whether nothing keeps the pool from adding a machine, and none boots. Needs a leader. */
bool pools_can_grow(const struct world *w);
/* The faults have ended. Runs the other stages, and then calls `then`. */
void pools_heal(struct world *w, event_fn then);

#endif
