#include "agent/runners/exec/launch.h"

#include "agent/runners/exec/command_setup.h"
#include "agent/runners/exec/copier.h"
#include "agent/runners/exec/keyboard.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/runner/runner_protocol.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

enum { EXIT_NOT_STARTED = 127 };

static bool fail(struct launch *l, const char *what, const char *name)
{
    l->error = errno;
    (void)snprintf(l->why, sizeof l->why, "%s %.200s: %s", what, name, strerror(l->error));
    return false;
}

static void fds_close(int fds[LAUNCH_FDS])
{
    for (int i = 0; i < LAUNCH_FDS; i++) {
        if (fds[i] >= 0) {
            (void)close(fds[i]);
        }
        fds[i] = -1;
    }
}

void launch_resize(int master, const struct exec_message *m)
{
    if (m->rows != 0 && m->rows <= UINT16_MAX && m->cols <= UINT16_MAX) {
        const struct winsize size = {.ws_row = (uint16_t)m->rows, .ws_col = (uint16_t)m->cols};
        (void)ioctl(master, TIOCSWINSZ, &size);
    }
}

/* Gives the child the slave, and if it must start the helper of keyboard.h, the input and the
 * master. */
static bool terminal_open(const struct exec_message *m, struct launch *l, int child[LAUNCH_FDS])
{
    char path[32];
    int unlocked = 0;
    unsigned number = 0;
    l->fds[0] = open("/dev/ptmx", O_RDWR | O_NOCTTY | O_CLOEXEC | O_NONBLOCK);
    if (l->fds[0] < 0 || ioctl(l->fds[0], TIOCSPTLCK, &unlocked) != 0 ||
        ioctl(l->fds[0], TIOCGPTN, &number) != 0) {
        return fail(l, "cannot open", "a terminal");
    }
    launch_resize(l->fds[0], m);
    (void)snprintf(path, sizeof path, "/dev/pts/%u", number);
    l->fds[1] = fcntl(l->fds[0], F_DUPFD_CLOEXEC, 0);
    l->terminal = fcntl(l->fds[0], F_DUPFD_CLOEXEC, 0);
    child[0] = open(path, O_RDWR | O_NOCTTY | O_CLOEXEC);
    if (l->fds[1] < 0 || l->terminal < 0 || child[0] < 0) {
        return fail(l, "cannot open", path);
    }
    (void)fchmod(child[0], 0666); /* as for pipes */
    if (!keyboard_is_needed(l->terminal, child[0])) {
        return true;
    }
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return fail(l, "cannot open", "a pipe");
    }
    (void)close(l->fds[0]);
    l->fds[0] = ends[1];
    child[1] = ends[0];
    child[2] = fcntl(l->terminal, F_DUPFD_CLOEXEC, 0);
    (void)fcntl(l->fds[0], F_SETFL, O_NONBLOCK);
    return true;
}

static bool pipes_open(struct launch *l, int child[LAUNCH_FDS])
{
    for (int i = 0; i < LAUNCH_FDS; i++) {
        int ends[2];
        if (pipe2(ends, O_CLOEXEC) != 0) {
            return fail(l, "cannot open", "a pipe");
        }
        (void)fchmod(ends[0], 0666); /* A command may change its user, and then open /dev/stdout. */
        l->fds[i] = ends[i == STDIN_FILENO ? 1 : 0];
        child[i] = ends[i == STDIN_FILENO ? 0 : 1];
        (void)fcntl(l->fds[i], F_SETFL, O_NONBLOCK);
    }
    return true;
}

/* Closes the runner's descriptors as an exec would. Older versions of gVisor lack close_range. */
static _Noreturn void child_copy(const struct exec_message *m)
{
    struct errmsg msg = {};
    closefrom(LAUNCH_FDS);
    (void)umask(022);
    const int root = open("/", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const struct status s = strcmp(m->op, "digest") == 0 ? copier_digest(m, STDOUT_FILENO, &msg)
                                                         : copier_run(m, root, STDIN_FILENO, &msg);
    if (status_is_ok(s)) {
        _exit(EXIT_SUCCESS);
    }
    (void)dprintf(STDERR_FILENO, "%s\n", msg.text);
    _exit(EXIT_FAILURE);
}

/* Returns only after a failure. */
static void child_exec(const struct exec_message *m, const int fds[LAUNCH_FDS], struct launch *l)
{
    sigset_t none;
    (void)sigemptyset(&none);
    (void)signal(SIGPIPE, SIG_DFL);
    (void)signal(SIGTERM, SIG_DFL);
    (void)sigprocmask(SIG_SETMASK, &none, nullptr);
    (void)setsid();
    if (m->tty != 0 && ioctl(fds[0], TIOCSCTTY, 0) != 0) {
        (void)fail(l, "cannot control", "the terminal");
        return;
    }
    if (m->tty != 0 && fds[1] >= 0) {
        keyboard_start(fds[1], fds[2], fds[0]);
    }
    for (int i = 0; i < LAUNCH_FDS; i++) {
        (void)dup2(fds[m->tty != 0 ? 0 : i], i);
    }
    if (copier_serves(m)) {
        child_copy(m);
    }
    struct errmsg msg = {};
    if (!status_is_ok(command_setup(m, &msg))) {
        l->error = errno;
        (void)snprintf(l->why, sizeof l->why, "%s", msg.text);
        return;
    }
    (void)execvp(m->arg.items[0], (char *const *)(uintptr_t)m->arg.items);
    char why[PROGRAM_TEXT_BYTES];
    l->error = errno;
    program_why(m->arg.items[0], l->error, why);
    (void)snprintf(l->why, sizeof l->why, "cannot run %.200s: %s", m->arg.items[0], why);
}

/* The child reports a failure through a pipe, which a successful exec closes. */
static bool child_start(const struct exec_message *m, const int child[LAUNCH_FDS], int channel,
                        const struct memory_kills *kills, struct launch *l)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return fail(l, "cannot open", "a pipe");
    }
    AUTO_CLOSE int report = ends[0];
    struct launch failure = {};
    l->pid = memory_kills_fork(kills);
    if (l->pid == 0) {
        if (channel >= 0) {
            (void)dup2(channel, RUNNER_FD);
        }
        child_exec(m, child, &failure);
        (void)!file_write(ends[1], bytes_of(&failure, sizeof failure));
        _exit(EXIT_NOT_STARTED);
    }
    const bool forked = l->pid > 0 || fail(l, "cannot start a process for",
                                           copier_serves(m) ? m->op : m->arg.items[0]);
    (void)close(ends[1]);
    if (!forked || file_read(report, &failure, sizeof failure) != (ssize_t)sizeof failure) {
        return forked;
    }
    (void)waitpid(l->pid, nullptr, 0);
    l->error = failure.error;
    memcpy(l->why, failure.why, sizeof l->why - 1);
    return false;
}

bool launch_start(const struct exec_message *m, int channel, const struct memory_kills *kills,
                  struct launch *out)
{
    int child[LAUNCH_FDS] = {-1, -1, -1};
    *out = (struct launch){.fds = {-1, -1, -1}, .terminal = -1};
    const bool started = (m->tty != 0 ? terminal_open(m, out, child) : pipes_open(out, child)) &&
                         child_start(m, child, channel, kills, out);
    fds_close(child);
    if (!started) {
        fds_close(out->fds);
        fds_close((int[LAUNCH_FDS]){out->terminal, -1, -1});
    }
    return started;
}
