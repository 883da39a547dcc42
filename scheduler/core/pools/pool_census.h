/* Counts the demand for the machines of node pools, a slice in each round:
 *
 *     functions (their needed, lacking and spare instances) -> nodes -> placement/pool_plan.h
 *
 * An instance is needed while it starts or works, and as far as scaling.min and scaling.buffer ask
 * for it. An instance that has worked since the last census needs a node, but none of its CPU.
 * Other idle instances count as free capacity, but an explicit `idle` keeps their machines. */
#ifndef SCHEDULER_CORE_POOLS_POOL_CENSUS_H
#define SCHEDULER_CORE_POOLS_POOL_CENSUS_H

#include "scheduler/core/scaling/pool_fit.h"
#include "scheduler/placement/pool_plan.h"

/* Of the functions that ask a pool first, wherever they run. Loads are in machines. */
struct pool_load {
    double prepared; /* given by the owner: the load that spare capacity must allow for */
    double work;     /* of busy instances, and of those that the backlog needs */
    uint64_t busy, waiting, backlog, reserved; /* instances; waiting counts invocations */
};

struct pool_census {
    struct core *core;
    uint64_t since_us;
    struct pool_list list;
    struct pool_load loads[POOLS_MAX];
    struct pool_plan plan;
    enum { CENSUS_FUNCTIONS, CENSUS_NODES, CENSUS_POOLS, CENSUS_PLAN } stage;
    char next[NAME_BYTES_MAX + 1]; /* the function or node at which the stage goes on */
    uint32_t present[POOLS_MAX];   /* machines that serve or boot */
    uint32_t pools_counted;
    struct census_entry *nodes, *quotas, *callees;
};

enum census_outcome { CENSUS_GOES_ON, CENSUS_DONE, CENSUS_VOID };

/* since_us: when the last census began. */
void pool_census_begin(struct pool_census *s, struct core *c, uint64_t since_us);
/* Does a bounded part of the work. The pools must be those of the beginning. VOID: the function or
 * node at which it stopped is gone, and the owner begins again. */
enum census_outcome pool_census_step(struct pool_census *s, struct core_time now);
/* Safe on zeros. */
void pool_census_close(struct pool_census *s);

#endif
