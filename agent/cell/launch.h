/* Starts the processes of a cell: looks at the machine, makes the plan, makes the control group,
 * clones process 1 into its namespaces, gives it its user map, and starts the sentry. walls.h does
 * the rest in process 1, which waits after the part of the plan that does not depend on the program
 * until launch_go lets it go on.
 *
 * Thread: the only one of skep-cell. */
#ifndef AGENT_CELL_LAUNCH_H
#define AGENT_CELL_LAUNCH_H

#include "agent/cell/common/cell.h"
#include "agent/cell/common/cgroup.h"
#include "agent/cell/plan.h"

#include <sys/types.h>

struct launched {
    pid_t pid;
    int pidfd;
    int report_fd; /* non-blocking; walls.h says what comes */
    int log_fd;    /* non-blocking: the cell's standard output and error */
    int order_fd;  /* process 1 waits at the other end; -1: process 1 goes on already */
    pid_t sentry_pid;
    int sentry_pidfd;
    uid_t owner;      /* of the user namespace; 0: skep-cell's user */
    struct plan plan; /* until launch_go */
};

/* channel_fd is the runner's end of the channel: borrowed. On failure nothing runs and *cgroup is
 * empty; on success it is open, without limits yet, and the caller's to close. The plan borrows
 * from spec until launch_go. The message starts with the step's name. memory_fd is that of the
 * snapshot to restore, or -1. */
struct status launch(const struct cell_spec *spec, int channel_fd, int memory_fd,
                     struct cgroup *cgroup, struct launched *out, struct errmsg *msg);

/* Sets the limits of a cell ahead of launch_go, which sets them again: for a blank cell, the limits
 * that its next start is likely to ask for. */
struct status launch_limit(const struct cell_spec *spec, struct cgroup *cgroup, struct errmsg *msg);

/* Waits until process 1 of a cell with secret_files has made their folder; *fd, a writable mount of
 * it, is the caller's. On failure the message says why process 1 has ended. */
struct status launch_secrets_folder(const struct launched *l, int *fd, struct errmsg *msg);

/* The cell that process 1 is to become. */
struct launch_order {
    const struct cell_spec *spec;
    /* the specification that launch was given, when it was another; or NULL */
    const struct cell_spec *blank;
    const int *snapshot; /* state and memory, when the specification says `restore`; borrowed */
};
/* Sets the limits and has process 1 build the rest and become the program. INVALID when the blank
 * cell cannot become this one. On failure the processes are there and wait: launch_end. */
struct status launch_go(struct launched *l, const struct launch_order *order, struct cgroup *cgroup,
                        struct errmsg *msg);

/* Makes the kernel end the cell before its sentry when memory runs short. Call it only once process
 * 1 has become the program. Needs privileges; without them both are the same to the kernel. */
void launch_spare_sentry(const struct launched *l);

/* Reads why process 1 has ended before launch_go; "" when it did not say. */
void launch_why(const struct launched *l, struct errmsg *msg);

/* Ends both processes and closes everything. Safe on zeroed memory and twice. */
void launch_end(struct launched *l);

#endif
