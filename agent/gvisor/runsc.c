#include "agent/gvisor/runsc.h"

#include "common/cleanup.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

enum { EXIT_NOT_RUN = 127 };

static char *const environment[] = {"PATH=/usr/sbin:/usr/bin:/sbin:/bin", nullptr};

_Noreturn void runsc_exec(const char *const *args, int fd)
{
    sigset_t none;
    (void)sigemptyset(&none);
    (void)sigprocmask(SIG_SETMASK, &none, nullptr);
    (void)signal(SIGPIPE, SIG_DFL);
    bool kept = fd == RUNSC_FD ? fcntl(fd, F_SETFD, 0) == 0 : fd < 0 || dup2(fd, RUNSC_FD) >= 0;
    (void)close_range(fd < 0 ? RUNSC_FD : RUNSC_FD + 1, ~0U, 0);
    if (kept) {
        (void)execve(args[0], (char *const *)(uintptr_t)args, environment);
    }
    (void)dprintf(STDERR_FILENO, "step %s: %s\n", args[0], strerror(errno));
    _exit(EXIT_NOT_RUN);
}

/* Reads to the end, and keeps the first line. */
static void said_read(int fd, char said[RUNSC_SAID_BYTES])
{
    char chunk[1024];
    size_t used = 0;
    ssize_t n;
    while ((n = read(fd, chunk, sizeof chunk)) > 0 || (n < 0 && errno == EINTR)) {
        for (ssize_t i = 0; i < n && used < RUNSC_SAID_BYTES - 1; i++) {
            said[used++] = chunk[i];
        }
    }
    said[used] = '\0';
    said[strcspn(said, "\n")] = '\0';
}

struct status runsc_ask(const char *const *args, int fd, char said[RUNSC_SAID_BYTES],
                        struct errmsg *msg)
{
    int ends[2];
    said[0] = '\0';
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return status_fail(msg, status_from_errno(errno), "pipe: %s", strerror(errno));
    }
    AUTO_CLOSE int ours = ends[0];
    AUTO_CLOSE int theirs = ends[1];
    pid_t pid = fork();
    if (pid < 0) {
        return status_fail(msg, status_from_errno(errno), "fork: %s", strerror(errno));
    }
    if (pid == 0) {
        if (dup2(theirs, STDOUT_FILENO) < 0 || dup2(theirs, STDERR_FILENO) < 0 ||
            prctl(PR_SET_PDEATHSIG, SIGKILL) != 0) {
            _exit(EXIT_NOT_RUN);
        }
        runsc_exec(args, fd);
    }
    (void)close(fd_steal(&theirs));
    said_read(ours, said);
    int how = 0;
    if (waitpid(pid, &how, 0) != pid || !WIFEXITED(how) || WEXITSTATUS(how) != 0) {
        return status_fail(msg, STATUS_FAILED, "%s",
                           said[0] != '\0' ? said : "runsc failed without an error message");
    }
    return status_ok();
}
