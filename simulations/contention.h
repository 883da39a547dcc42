/* The feature `contention`: up to 24 drawn functions in three namespaces want more than one to
 * three nodes have, while an operator deploys, drains, changes shares and moves the leader. The
 * invariant `fairness` (fairness.h) checks who gets the capacity.
 *
 * Thread: one. */
#ifndef SIMULATIONS_CONTENTION_H
#define SIMULATIONS_CONTENTION_H

#include "simulations/functions.h"

enum {
    LOAD_SECONDS = 270,
    LOAD_STEADY_S = 150,     /* From then on only backlogs bring work, and operators do nothing. */
    LOAD_MIB_PER_CPU = 2000, /* of every node, so that drains do not change what a share is */
    LOAD_NAMESPACES_MAX = 3, /* named t0, t1 and so on */
    LOAD_NODES_MAX = 3,
};

/* A function's load. Its times count from the start of the world. */
struct contention_load {
    uint32_t from_s, to_s;
    uint32_t backlog; /* jobs that are kept open; 0: its work arrives */
    uint32_t gap_ms;  /* between arrivals, on average */
    uint32_t burst;   /* calls that arrive together, at exact gaps; 0: they come singly */
    bool durable;
};

struct contention {
    struct function functions[DRAWN_MAX];
    struct contention_load loads[DRAWN_MAX];
    struct arena specs;
    uint64_t origin_us;
    struct contention_node {
        uint32_t cpus, gpus;
    } nodes[LOAD_NODES_MAX];
    uint32_t nodes_count, namespaces, cpus, node_cpus_max, gpus;
    uint32_t version; /* of the last deploy */
    bool priorities, long_jobs;
};

/* Draws the world's functions. NULL without the feature. */
struct contention *contention_new(struct world *w);
void contention_free(struct contention *c);
/* Starts the nodes, and adds the operator's steps that set shares and deploy the functions. */
void contention_deploy(struct world *w);
/* Starts the load, and plans the operator's changes. */
void contention_plan(struct world *w);
/* The load has stopped. Lifts the quotas and starts a large node, so that all work can end. */
void contention_end(struct world *w);

#endif
