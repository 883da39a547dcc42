/* What skep-exec-runner gets from the supervisor of a workstation's cell, and how much memory it
 * may use there. docs/internals/holds.md explains the design.
 *
 * Thread: any; no state. */
#ifndef COMMON_RUNNER_WORKSTATION_H
#define COMMON_RUNNER_WORKSTATION_H

#include <stdint.h>

/* With this argument, the runner has the two descriptors below. */
#define WORKSTATION_OPTION "--workstation"

enum {
    /* A socket on which the supervisor answers each packet with a struct workstation_memory. */
    WORKSTATION_SUPERVISOR_FD = 4,
    /* A writable procfs with only the cell's processes. No command may get it. */
    WORKSTATION_PROC_FD = 5,
    WORKSTATION_REASON_BYTES = 96,
};

struct workstation_memory {
    uint64_t limit_bytes;
    uint64_t kills;                        /* processes that the kernel has killed so far */
    int64_t runner_score;                  /* the oom_score_adj for the runner while commands run */
    int64_t command_score;                 /* the oom_score_adj for commands */
    char reason[WORKSTATION_REASON_BYTES]; /* of the last kill */
};

/* How much output of its commands the runner keeps before it slows them down. */
static inline uint64_t workstation_output_bytes(uint64_t limit_bytes)
{
    const uint64_t most = UINT64_C(64) << 20;
    return limit_bytes / 8 < most ? limit_bytes / 8 : most;
}

/* The memory for that output, the runner itself, a file transfer, and a small command. */
static inline uint64_t workstation_reserve_bytes(uint64_t limit_bytes)
{
    const uint64_t wanted = workstation_output_bytes(limit_bytes) + (UINT64_C(16) << 20);
    return wanted < limit_bytes / 2 ? wanted : limit_bytes / 2;
}

#endif
