/* Counts the demand for the machines of node pools, a slice in each round:
 *
 *     functions (their needed, lacking and spare instances) -> nodes -> placement/pool_packing.h
 *
 * An instance is needed while it starts or works, and as far as scaling.min and scaling.buffer ask
 * for it. Other idle instances count as free capacity. */
#ifndef SCHEDULER_CORE_POOL_CENSUS_H
#define SCHEDULER_CORE_POOL_CENSUS_H

#include "scheduler/core/pool_fit.h"
#include "scheduler/placement/pool_packing.h"

/* Of the functions that ask a pool first, wherever they run. Loads are in machines. */
struct pool_load {
    double spare_share; /* given by the owner: spare instances for each instance with work */
    double work;        /* of busy instances, and of those that the backlog needs */
    double spare_due;   /* too little for another instance so far */
    uint64_t busy, waiting, backlog, reserved; /* instances; waiting counts invocations */
};

struct pool_census {
    struct core *core;
    struct pool_list list;
    struct pool_load loads[POOLS_MAX];
    struct packing packing;
    enum { CENSUS_FUNCTIONS, CENSUS_NODES, CENSUS_POOLS, CENSUS_PACKING } stage;
    char next[NAME_BYTES_MAX + 1]; /* the function or node at which the stage goes on */
    uint32_t pools_counted;
    struct census_entry *bins, *quotas;
};

enum census_outcome { CENSUS_GOES_ON, CENSUS_DONE, CENSUS_VOID };

void pool_census_begin(struct pool_census *s, struct core *c);
/* Does a bounded part of the work. The pools must be those of the beginning. VOID: the function or
 * node at which it stopped is gone, and the owner begins again. */
enum census_outcome pool_census_step(struct pool_census *s, struct core_time now);
/* Safe on zeros. */
void pool_census_close(struct pool_census *s);

#endif
