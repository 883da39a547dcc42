/* `skep-agent check`, the part of `skep host check` that runs things: a cell, an image, a memory
 * snapshot, and a CUDA program on each free GPU. It needs no cluster, and may run beside an agent.
 *
 * Thread: the only one of the process. */
#ifndef AGENT_CHECK_HOST_CHECK_H
#define AGENT_CHECK_HOST_CHECK_H

#include "common/config/config.h"

#include <jansson.h>

struct host_check_options {
    const struct agent_config *config;
    const char *cell, *runners;   /* skep-cell, and the directory of the runners */
    const char *checkpoint, *gpu; /* skep-checkpoint and skep-gpu; NULL: not installed */
    uint32_t timeout_ms;          /* of each check */
    bool quick;                   /* only start a cell */
};

/* Returns the report, which the caller owns: `checks` and `gpu` of docs/operate/host-check.md. NULL
 * after a signal. Running out of memory is fatal. */
json_t *host_check_run(const struct host_check_options *options);

#endif
