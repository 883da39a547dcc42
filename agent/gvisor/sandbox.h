/* Starts runsc, alone in a pid, mount, network, ipc and uts namespace of its own: whatever runsc
 * starts (the sandbox, the gofer, the processes of the platform) ends with the first process of
 * that namespace, and that one ends with the supervisor.
 *
 * runsc is handed three descriptors, all pipes and sockets of ours (it changes the owner of what it
 * is given): 0 the runner's end of the channel, which gVisor imports with its packet borders; 1 the
 * log; 2 the ear, where runsc and the launcher (launcher.h) say what goes wrong. A workstation's
 * ear is a socket, which its runner keeps (common/runner/memory_socket.h).
 *
 * The bundle's config.json, what runsc writes down of the sandbox, and the specification hold the
 * function's environment. They lie in SANDBOX_PRIVATE below the instance's folder, a file system in
 * memory that only that mount namespace has.
 *
 * Thread: the only one of the supervisor. */
#ifndef AGENT_GVISOR_SANDBOX_H
#define AGENT_GVISOR_SANDBOX_H

#include "agent/cell/common/cell.h"
#include "agent/cell/common/cgroup.h"
#include "agent/gvisor/set_id_gate.h"

#include <sys/types.h>

enum {
    /* What runsc, sentry and gofer need on top of the function's limits. */
    SANDBOX_MEMORY_BYTES = 64 << 20,
    SANDBOX_PROCESSES = 192,
    /* The control group counts the host's threads. With ptrace, a process of the sandbox has a
     * thread on the host for each of runsc's threads that has ever run that process. */
    SANDBOX_THREADS_PER_PROCESS = 16,
    SANDBOX_THREADS_MAX = 4096, /* The largest resources.processes: a cell may have as many. */
};
#define SANDBOX_PRIVATE "private"
#define SANDBOX_SPEC SANDBOX_PRIVATE "/spec.json"
/* Of every command to runsc. By the working directory, since the folder's name changes when a
 * restored instance that waited gets its own. */
#define SANDBOX_ROOT "--root=/proc/self/cwd/" SANDBOX_PRIVATE "/runsc"

struct sandbox {
    pid_t pid;
    int pidfd;
    int ear_fd; /* non-blocking */
    int log_fd; /* non-blocking: the function's standard output and error */
    struct set_id_gate gate;
};

/* Mounts a file system in memory at BUNDLE_SECRETS, in a mount namespace that the caller enters for
 * good and the sandbox inherits. *fd is the caller's. DENIED, IO. */
struct status sandbox_secrets_folder(const struct cell_spec *spec, int *fd, struct errmsg *msg);

/* Makes the bundle (bundle.h) in the working directory and runs it. channel_fd is borrowed, and so
 * is image_fd: of a sandbox that is to be restored (checkpoint.h), -1 for any other. On failure
 * nothing runs and *cgroup is empty; on success it is open and the caller's to close. The message
 * starts with the step's name. */
struct status sandbox_start(const struct cell_spec *spec, int channel_fd, int image_fd,
                            struct cgroup *cgroup, struct sandbox *out, struct errmsg *msg);

/* Takes the caller to where runsc finds the sandbox: into its namespaces (for processes, only the
 * caller's children enter) and its instance's folder. False with errno when that fails. */
bool sandbox_enter(int pidfd);

/* Sends SIGTERM to the function through another runsc, since the first one hands no signals on. A
 * failure is not reported; the caller has a deadline. */
void sandbox_terminate(const struct sandbox *s, const struct cell_spec *spec);

#endif
