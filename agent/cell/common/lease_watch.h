/* Pauses a sandbox while the lease in its directory (CELL_LEASE_FILE) is expired. The processes get
 * SIGSTOP and SIGCONT, since the freezer of cgroup v1 would keep them if the supervisor died.
 *
 * Thread: the only one of the supervisor, whose working directory is the instance's. */
#ifndef AGENT_CELL_COMMON_LEASE_WATCH_H
#define AGENT_CELL_COMMON_LEASE_WATCH_H

#include "agent/cell/common/cgroup.h"

#define LEASE_WATCH_KILLED "the lease of its attempt expired, and it could not be paused"

struct lease_watch {
    const struct cgroup *group; /* NULL: the sandbox never has a lease */
    uint64_t look_us, suspended_us;
    bool paused;
};

/* Call it in each turn of the loop. False: the sandbox must be killed, because it cannot be paused
 * or the machine was suspended. */
bool lease_watch_step(struct lease_watch *w, uint64_t now_us);
/* Shortens a timeout of poll(2) to the next step. */
int lease_watch_timeout(const struct lease_watch *w, int timeout_ms);

#endif
