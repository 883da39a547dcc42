/* Draws the workload of the scenario `contention`, as a file that `skep-sim replay` also plays. */
#ifndef SIMULATIONS_CONTENTION_LOAD_H
#define SIMULATIONS_CONTENTION_LOAD_H

#include "common/buffer.h"

#include <stdint.h>

enum {
    LOAD_SECONDS = 270,
    LOAD_STEADY_S = 150,     /* From then on only backlogs bring work, and operators do nothing. */
    LOAD_MIB_PER_CPU = 2000, /* of every node, so that drains do not change what a share is */
    LOAD_NAMESPACES_MAX = 3, /* named t0, t1 and so on */
    LOAD_NODES_MAX = 3,
    LOAD_GPUS_MAX = 4, /* of a node */
    LOAD_FUNCTIONS_MAX = 24,
};

void contention_load_write(uint64_t seed, struct buffer *out);

#endif
