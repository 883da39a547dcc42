/* Enforces a workstation's memory limit, so that it loses one process instead of the sandbox.
 *
 * The host's OOM killer can only kill gVisor as a whole, and gVisor has no OOM killer. So the
 * cgroup gets a margin above the limit, and the supervisor measures the usage. Above the limit, it
 * asks the exec runner to kill the largest process (agent/runners/exec/memory_guard.h). The runner
 * is not trusted: a sandbox that stays above the limit is killed.
 *
 * Thread: any; no I/O. */
#ifndef AGENT_GVISOR_MEMORY_WATCH_H
#define AGENT_GVISOR_MEMORY_WATCH_H

#include <stdint.h>

enum {
    /* A process keeps allocating until the runner has killed it. */
    MEMORY_WATCH_MARGIN_BYTES = 256 << 20,
    MEMORY_WATCH_EXCESS_US_MAX = 30 * 1000 * 1000,
    /* After a kill, the next one needs this much growth, or this long without a decline. */
    MEMORY_WATCH_GROWTH_BYTES = 32 << 20,
    MEMORY_WATCH_SETTLE_US = 3 * 1000 * 1000,
};

/* Set limit_bytes, and leave the rest zero. */
struct memory_watch {
    uint64_t limit_bytes;
    uint64_t next_us;        /* when the next step is due */
    uint64_t above_since_us; /* 0: the usage is within the limit */
    uint64_t lowest_bytes;   /* since the runner's answer */
    uint64_t lowest_us;
    bool asked; /* the caller clears this when the runner answers */
};

enum memory_action { MEMORY_WAIT, MEMORY_KILL_PROCESS, MEMORY_KILL_SANDBOX };

/* used_bytes is the memory that the host cannot reclaim. now_us is not 0. */
enum memory_action memory_watch_step(struct memory_watch *m, uint64_t used_bytes, uint64_t now_us);

#endif
