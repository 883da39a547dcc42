/* The walls of a cell: the one table of what they are called, what each is for, how the agent
 * finds out at its start that the machine can build it (agent/cell/common/walls_probe.h), and
 * whether an operator may do without it: `cells.walls_not_needed` in the agent's configuration.
 *
 * A wall that is named there is not built and not probed. Any other that cannot be built is an
 * error, of the agent's start and of the cell's.
 *
 * docs/concepts/sandbox.md has the table for people; a test compares them.
 *
 * Thread: any; no state. */
#ifndef COMMON_WALL_H
#define COMMON_WALL_H

#include "common/status.h"

#include <stddef.h>
#include <stdint.h>

/* One row for each isolation layer:
 *
 *     id          the end of its name in enum wall
 *     name        its name in configuration files and metrics
 *     excusable   whether an operator may run without it
 *     purpose     what it does, for the manual
 *     probe       how the agent checks it at startup, for the manual
 *
 * Without pid, mount or seccomp there would be no cell at all. The layers that every other layer
 * depends on are never excusable.
 */
#define WALLS(X)                                                                                   \
    X(USER_NAMESPACE, "user_namespace", false, "an unprivileged user, unknown to the host",        \
      "creating it and mapping a user")                                                            \
    X(MOUNT_NAMESPACE, "mount_namespace", false, "a private file tree",                            \
      "creating it and detaching it from the host")                                                \
    X(PID_NAMESPACE, "pid_namespace", false, "hides other processes",                              \
      "creating it and starting a process")                                                        \
    X(NET_NAMESPACE, "net_namespace", false, "private network interfaces",                         \
      "creating it and enabling loopback")                                                         \
    X(IPC_NAMESPACE, "ipc_namespace", false, "private System V memory and semaphores",             \
      "creating it")                                                                               \
    X(UTS_NAMESPACE, "uts_namespace", false, "a private host name",                                \
      "creating it and setting the name")                                                          \
    X(CGROUP_NAMESPACE, "cgroup_namespace", true, "hides other cgroups", "creating it")            \
    X(CAPABILITIES, "capabilities", false, "none, or seven for user 0 of a writable root",         \
      "dropping all and reading them back")                                                        \
    X(NO_NEW_PRIVS, "no_new_privs", false, "executing a program grants no privileges",             \
      "setting the flag and reading it back")                                                      \
    X(SECCOMP, "seccomp", false, "filters system calls",                                           \
      "installing a filter that refuses a call")                                                   \
    X(LANDLOCK, "landlock", true, "allows writes only on writable mounts",                         \
      "entering a ruleset that refuses a read")                                                    \
    X(READ_ONLY_ROOT, "read_only_root", false, "an immutable root or image", "a refused write")    \
    X(TMPFS_LIMITS, "tmpfs_limits", false, "/tmp and /dev/shm are bounded and noexec",             \
      "filling a one-page tmpfs")                                                                  \
    X(MASKED_PROC, "masked_proc", false, "/proc lists only the cell's processes",                  \
      "mounting it and covering an entry")                                                         \
    X(RLIMITS, "rlimits", false, "per-process resource limits",                                    \
      "setting a limit that refuses a descriptor")                                                 \
    X(CGROUP_MEMORY, "cgroup_memory", true, "limits the whole cell's memory",                      \
      "creating a limited cgroup")                                                                 \
    X(CGROUP_SWAP, "cgroup_swap", true, "prevents overflow into swap",                             \
      "limiting the cgroup's swap")                                                                \
    X(CGROUP_CPU, "cgroup_cpu", true, "CPU quota and weight", "creating a cgroup with both")       \
    X(CGROUP_PIDS, "cgroup_pids", true, "limits processes and threads",                            \
      "creating a limited cgroup")                                                                 \
    X(CGROUP_IO, "cgroup_io", true, "disk weight and bandwidth limit",                             \
      "creating a cgroup with both")

enum wall {
#define WALL_ENUM_ROW(id, name, excusable, purpose, probe) WALL_##id,
    WALLS(WALL_ENUM_ROW)
#undef WALL_ENUM_ROW
        WALLS_COUNT_,
};

/* Bits of walls: 1 << enum wall. */
typedef uint32_t wall_set;
#define WALL_BIT(id) (UINT32_C(1) << WALL_##id)
#define WALLS_CGROUP                                                                               \
    (WALL_BIT(CGROUP_MEMORY) | WALL_BIT(CGROUP_SWAP) | WALL_BIT(CGROUP_CPU) |                      \
     WALL_BIT(CGROUP_PIDS) | WALL_BIT(CGROUP_IO))

struct wall_row {
    const char *name;
    bool excusable;
    const char *purpose;
    const char *probe;
};

/* CHECKs its range. */
const struct wall_row *wall_row(enum wall wall);

/* The wall of that name. NOT_FOUND for an unknown one, DENIED for one that is always needed; the
 * message says what may be named. */
struct status wall_find_excusable(const char *name, enum wall *out, struct errmsg *msg);

enum { WALLS_TEXT_BYTES = 512 };
/* "landlock, cgroup_io"; "" for none. */
void walls_format(wall_set walls, char out[WALLS_TEXT_BYTES]);

#endif
