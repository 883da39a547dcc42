/* Keeps the replicated state small enough for a Raft snapshot and a backup.
 *
 * Invocations, specifications and secrets each have a limit, but several namespaces together may
 * store twice the limit of the last two. So the leader also checks the sum of the three before any
 * of them grows. No replica's state depends on these checks.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_BASE_STATE_SIZE_H
#define SCHEDULER_CORE_BASE_STATE_SIZE_H

#include "scheduler/core/core.h"
#include "scheduler/state/catalog.h"

enum {
    /* Of the sum, for spawns, deploys and secrets. */
    STATE_SIZE_BYTES_MAX = CORE_WORK_BYTES_MAX + CATALOG_SPEC_BYTES_MAX + CATALOG_SECRET_BYTES_MAX,
    /* Of the sum, for starting attempts. It is higher, so that a full queue can still run. */
    STATE_SIZE_OUTPUTS_BYTES_MAX = STATE_SIZE_BYTES_MAX + (16 << 20),
};

uint64_t state_size(const struct core *c);
bool state_size_takes_input(const struct core *c, size_t input_bytes);
/* The most that a deploy or a secret adds; 0 for other commands. */
uint64_t state_size_growth(const struct command *cmd);
/* LIMIT if so much more does not fit. */
struct status state_size_takes_change(const struct core *c, uint64_t growth, struct errmsg *msg);
/* LIMIT if no attempt should start. msg may be NULL. */
struct status state_size_takes_outputs(const struct core *c, struct errmsg *msg);

#endif
