/* The sentry of a cell: a process beside process 1 that answers the system calls that the filter
 * does not pass to the kernel (seccomp_unotify(2)). It logs refusals, reports the cell's resources
 * instead of the host's, and corrects the memory and CPU time of restored processes.
 *
 *     born in skep-cell, before process 1, which begins in its memory (launch.c)
 *         -> waits until process 1 says that its root stands
 *         -> enters the cell's user and mount namespaces and becomes the cell's user
 *         -> lets go of everything but the right to look into the cell's processes
 *         -> lets process 1 go on
 *         -> waits for the notification descriptor, which process 1 sends when its filter is in
 *         -> waits until process 1 has become the program, in memory of its own
 *         -> answers until skep-cell ends it, or dies with it
 *
 * It stays outside the cell's pid namespace: nothing in the cell can see, signal or trace it. What
 * it does is done as the cell's user, below the cell's root, on copies: a process that changes its
 * memory meanwhile changes nothing. A process number that is reused between a call and its answer
 * can only be another process of the same cell, because the sentry has rights over no other.
 *
 * Source: seccomp_unotify(2).
 *
 * Thread: its own process, single-threaded. */
#ifndef AGENT_CELL_SENTRY_SENTRY_H
#define AGENT_CELL_SENTRY_SENTRY_H

#include "agent/cell/sentry/made.h"
#include "agent/cell/sentry/set_id.h"
#include "common/buffer.h"

/* What comes with the listener: the kind of filter, and what the cell is to know of itself. */
enum { SENTRY_PLAIN = 'P', SENTRY_RESTORED = 'R' };
struct sentry_cell {
    char kind;
    bool has_directories; /* it mounts an operator's directory, where a lookup may block */
    bool interruptible;   /* before Linux 5.19: a signal also ends a call that was received */
    bool is_step;         /* of a build */
    bool notes_lookups;   /* lookups.h */
    uint32_t cpu_millis;
    uint64_t memory_bytes;
    struct own_mounts own_mounts;
};

/* All descriptors are borrowed; the process never returns. */
struct sentry_start {
    int socket_fd; /* the listener comes here, by SCM_RIGHTS, with a struct sentry_cell */
    int user_fd;   /* namespaces of process 1 */
    int mount_fd;
    int proc_fd;   /* the machine's /proc */
    int log_fd;    /* lines for the cell's log */
    int memory_fd; /* made.h: of the control group, or -1 */
    int cpu_fd;
    bool drop_groups;
    bool has_users;      /* the cell has several users, and the sentry is user 0 */
    struct bytes shared; /* a mapping that goes when process 1 has become the program */
};

/* The exit code of a sentry that could not begin: SENTRY_EXIT_STEP + enum sentry_step. */
enum { SENTRY_EXIT_STEP = 64 };
enum sentry_step {
    SENTRY_STEP_LISTENER,
    SENTRY_STEP_NAMESPACES,
    SENTRY_STEP_IDENTITY,
    SENTRY_STEP_PRIVILEGES,
    SENTRY_STEP_FILTER,
    SENTRY_STEP_SERVE,
    SENTRY_STEP_FILES,
    SENTRY_STEPS_COUNT_,
};
/* "enter the namespaces" */
const char *sentry_step_name(enum sentry_step step);

__attribute__((noreturn)) void sentry_run(const struct sentry_start *start);

#endif
