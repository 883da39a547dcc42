/* Why no node takes a function's next instance, in one line. */
#ifndef SCHEDULER_CORE_SCALING_OBSTACLES_H
#define SCHEDULER_CORE_SCALING_OBSTACLES_H

#include "scheduler/core/base/parts.h"

struct catalog_revision;

#define OBSTACLE_RESERVED "reserved for a function that is evicting instances"

/* Of function_state.pending_why. */
struct obstacles {
    bool known;
    bool never;       /* no node or pool's machine would take it, even if empty, ready and in use */
    bool node_fits;   /* a node in use, or the quota, would take it once other instances end */
    bool pool_fits;   /* a pool's machine would take it */
    bool unmounted;   /* a directory that it needs is unavailable on every node */
    bool quota;       /* the obstacle is the quota of its namespace, not the nodes */
    bool gpus;        /* it lacks GPUs, in its quota or on every node that could take it later */
    bool booting;     /* a pool is booting a machine that would take it */
    uint64_t boot_ms; /* how long a pool may take to add such a machine; 0: none can now */
    uint64_t changes; /* core.fleet_changes when the nodes were gone through */
    uint64_t next_us; /* they are not gone through again before */
};

/* No node takes the function's next instance: sets pending_us, pending_why and pending_for_good,
 * and tells the journal what is new. In a large cluster the text may be old, or come
 * later. */
void obstacles_note(struct core *c, struct core_time now, struct function_state *f);
/* The checks that the node would fail even if it were empty, ready and in use; 0 also where it has
 * not said what it has. */
uint32_t obstacles_lasting(const struct node *n, const struct function_state *f);
/* Whether the cluster has nodes or pools, and none of them could ever take an instance of the
 * function's revision r. */
bool obstacles_exclude(const struct core *c, const char *function,
                       const struct catalog_revision *r);
/* "with too little CPU left", as it follows "3 nodes". */
const char *obstacle_text(enum fleet_check check);

#endif
