/* The agent: its core, and around it the connections, the instances, the code, the logs, the clock.
 *
 *     agent_open -> (runs on the loop) -> agent_stop -> on_stopped
 *
 * Stopping leaves the instances running: the next agent of this data folder adopts them.
 *
 * Thread: the loop's. */
#ifndef AGENT_AGENT_H
#define AGENT_AGENT_H

#include "common/config/config.h"
#include "common/status.h"

#include <uv.h>

enum { AGENT_HEARTBEAT_MS = 1000, AGENT_HEARTBEAT_MS_MIN = 100, AGENT_EXIT_STEP_MS = 50 };

/* Paths of Skep's other programs. */
struct agent_paths {
    const char *cell;       /* skep-cell */
    const char *gvisor;     /* skep-gvisor; NULL: not installed */
    const char *runners;    /* folder of the runners */
    const char *checkpoint; /* skep-checkpoint; NULL: not installed, and no snapshots */
    /* skep-gpu; NULL: not installed, and no snapshots of functions with GPUs */
    const char *gpu;
    const char *probe; /* skep-canary; NULL: not installed, and no isolation checks */
};

struct agent;

/* config and paths are borrowed for the agent's life. CONFLICT when another agent has the data
 * folder; on failure nothing is left open, but the loop must be run until it is empty. */
struct status agent_open(struct agent **out, uv_loop_t *loop, const struct agent_config *config,
                         const struct agent_paths *paths, struct errmsg *msg);
/* Prepares a stop that loses no invoke and no result. Call it every AGENT_EXIT_STEP_MS until it
 * returns true, then call agent_stop. at_once ends the wait. Results that remain are logged. */
bool agent_may_stop(struct agent *a, bool at_once);
/* Stops the agent. on_stopped is called from the loop, once the agent is freed. */
void agent_stop(struct agent *a, void (*on_stopped)(void *data), void *data);

#endif
