#include "agent/runners/exec/memory_kills.h"

#include "common/cleanup.h"
#include "common/file.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/magic.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/statfs.h>
#include <unistd.h>

enum { CODE_KILLED = 128 + SIGKILL };

/* Sends a byte, and waits for the answer. */
static bool ask(int fd, void *answer, size_t size)
{
    return file_write(fd, bytes_of("?", 1)) && file_read(fd, answer, size) == (ssize_t)size;
}

/* An image's WORKDIR may lead to WORKSTATION_PROC_FD, and commands would inherit it. */
static bool procfs_leave(void)
{
    struct statfs fs;
    return statfs("/proc/self/cwd", &fs) == 0 && (fs.f_type != PROC_SUPER_MAGIC || chdir("/") == 0);
}

bool memory_kills_open(struct memory_kills *k)
{
    k->supervised = true;
    /* Only root could open this file once the runner is not dumpable. */
    k->score_fd = openat(WORKSTATION_PROC_FD, "self/oom_score_adj", O_WRONLY | O_CLOEXEC);
    return k->score_fd >= 0 && procfs_leave() && prctl(PR_SET_DUMPABLE, 0, 0, 0, 0) == 0 &&
           ask(WORKSTATION_SUPERVISOR_FD, &k->memory, sizeof k->memory);
}

uint64_t memory_kills_count(struct memory_kills *k)
{
    if (k->supervised) {
        (void)ask(WORKSTATION_SUPERVISOR_FD, &k->memory, sizeof k->memory);
    }
    return k->memory.kills;
}

void memory_kills_note(struct memory_kills *k, const char *reason)
{
    k->memory.kills++;
    (void)snprintf(k->memory.reason, sizeof k->memory.reason, "%s", reason);
}

/* A program such as make fails with a code of its own when its child is killed. */
bool memory_kills_explain(struct memory_kills *k, uint64_t before, uint32_t code)
{
    if (code == 0 || memory_kills_count(k) == before ||
        (code != CODE_KILLED && k->memory.kills == k->reported)) {
        return false;
    }
    k->reported = k->memory.kills;
    return true;
}

void memory_kills_set_alone(struct memory_kills *k, bool alone)
{
    if (k->supervised && alone != k->alone) {
        char score[24];
        const int size = snprintf(score, sizeof score, "%" PRId64,
                                  alone ? k->memory.command_score : k->memory.runner_score);
        (void)!file_write(k->score_fd, bytes_of(score, (size_t)size));
        k->alone = alone;
    }
}

/* The parent can write the score only of a dumpable process. Other commands can open the
 * descriptors of such a process, so the private descriptors are closed first. */
static void score_await(const struct memory_kills *k, int parent)
{
    char done = 0;
    (void)close(WORKSTATION_SUPERVISOR_FD);
    (void)close(WORKSTATION_PROC_FD);
    (void)close(k->score_fd);
    if (prctl(PR_SET_DUMPABLE, 1, 0, 0, 0) != 0 || !ask(parent, &done, 1)) {
        _exit(CODE_KILLED);
    }
}

static bool score_set(const struct memory_kills *k, pid_t pid, int child)
{
    char ready = 0, path[32], score[24];
    (void)snprintf(path, sizeof path, "%d/oom_score_adj", (int)pid);
    (void)snprintf(score, sizeof score, "%" PRId64, k->memory.command_score);
    errno = ESRCH;
    if (file_read(child, &ready, 1) != 1 || !file_write_setting(WORKSTATION_PROC_FD, path, score)) {
        return false;
    }
    /* From here on, the kernel may kill the child like any command. */
    return file_write(child, bytes_of(&ready, 1)) || errno == EPIPE;
}

pid_t memory_kills_fork(const struct memory_kills *k)
{
    int ends[2];
    if (k == nullptr || !k->supervised) {
        return fork();
    }
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0) {
        return -1;
    }
    const pid_t pid = fork();
    AUTO_CLOSE int peer = ends[pid == 0];
    (void)close(ends[pid != 0]);
    if (pid == 0) {
        score_await(k, peer);
    }
    /* After a failure, the child ends with the socket, and is reaped like an orphan. */
    return pid <= 0 || score_set(k, pid, peer) ? pid : -1;
}
