/* Executes a plan in the freshly cloned process of a cell, checking each step, and becomes process
 * 1. If any step fails nothing of the cell runs: the process reports the step and ends.
 *
 * Two packets come to it: WALLS_GO when the parent has written its maps and limits, for the first
 * part of the plan; then, for the second, the plan as it is by now, with the descriptors it needs.
 * Between them a cell with secret files sends WALLS_SECRETS back, with a mount of their folder.
 *
 * The report pipe, read by the parent:
 *     a struct walls_report   a step failed; the process ends
 *     one byte, then the end  everything stands and execve succeeded (it closed the pipe)
 *     one byte, then a report execve failed
 *     the end alone           the process was killed while it built
 *
 * Thread: the only one of a process of its own; never returns. */
#ifndef AGENT_CELL_WALLS_H
#define AGENT_CELL_WALLS_H

#include "agent/cell/filter/filter.h"
#include "agent/cell/plan.h"
#include "agent/layer/host_ids.h"

enum { WALLS_READY = 'X', WALLS_GO = 'g', WALLS_SECRETS = 's', WALLS_PATH_BYTES_MAX = 160 };

struct walls_report {
    uint32_t step; /* enum step_kind */
    int32_t error; /* errno */
    char path[WALLS_PATH_BYTES_MAX];
};

struct walls {
    const struct plan *plan;
    bool drop_groups;    /* the parent was privileged: supplementary groups can and must go */
    bool has_netns;      /* the parent is in the cell's network namespace */
    bool has_users;      /* as cell_has_users */
    struct host_ids ids; /* with has_users */
    uint32_t owner;      /* of the user namespace; 0: skep-cell's user */
    int oom_score;       /* of process 1; the parent sets it */
    int order_fd;        /* packets come there */
    int report_fd;
    int log_fd;     /* becomes 1 and 2 */
    int channel_fd; /* becomes 3 */
    int sentry_fd;  /* the filter's notification descriptor goes there */
};

/* The second packet. Its descriptors are the covers (mounts, detached), then the state and memory
 * of a snapshot if the plan has that step. */
struct walls_order {
    struct plan plan;
    size_t covers_count;
};

/* Brings the loopback of the caller's network namespace up. 0 or an errno. */
int walls_loopback_up(void);
/* Lets everybody bind every port in the caller's network namespace, by the machine's /proc. */
void walls_ports_open(void);

/* "step mount /app: No such file or directory" */
void walls_report_text(const struct walls_report *report, char *out, size_t size);

__attribute__((noreturn)) void walls_build(const struct walls *w);

#endif
