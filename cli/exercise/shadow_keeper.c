/* skep exercise shadow: confines a rehearsal, and cleans up after it.
 *
 *     conductor --socket-- keeper -- rehearsal (PID 1) -- commands and schedulers
 *
 * The network namespace has only a loopback interface. The kernel ends every process of the PID
 * namespace with the first, so the keeper kills only that process before it removes the directory.
 * An ordinary user gets the namespaces through a user namespace.
 *
 * Thread: one; the kernel refuses a user namespace to a process with more. */
#include "cli/exercise/rehearsal.h"
#include "cli/exercise/shadow.h"
#include "common/cleanup.h"
#include "common/file.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>

enum { POLL_MS = 100 };

static struct status checked(bool ok, const char *what, struct errmsg *msg)
{
    return ok ? status_ok()
              : status_fail(msg, STATUS_UNAVAILABLE, "cannot %s: %s", what, strerror(errno));
}

static bool id_map(const char *path, unsigned id)
{
    char text[32];
    (void)snprintf(text, sizeof text, "%u %u 1", id, id);
    return file_write_setting(AT_FDCWD, path, text);
}

static struct status namespaces_enter(struct errmsg *msg)
{
    const unsigned user = geteuid(), group = getegid();
    if (unshare(CLONE_NEWNET | CLONE_NEWPID) != 0) {
        TRY(checked(unshare(CLONE_NEWUSER | CLONE_NEWNET | CLONE_NEWPID) == 0 &&
                        file_write_setting(AT_FDCWD, "/proc/self/setgroups", "deny") &&
                        id_map("/proc/self/uid_map", user) && id_map("/proc/self/gid_map", group),
                    "create a network namespace (run as root, or allow user namespaces)", msg));
    }
    struct ifreq loopback = {.ifr_name = "lo", .ifr_flags = IFF_UP};
    AUTO_CLOSE int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    return checked(fd >= 0 && ioctl(fd, SIOCSIFFLAGS, &loopback) == 0,
                   "start the loopback interface", msg);
}

/* skep dev looks its processes up in /proc, which must show the new PID namespace. */
static struct status init_prepare(struct errmsg *msg)
{
    TRY(checked(prctl(PR_SET_PDEATHSIG, SIGKILL) == 0, "tie the shadow to its keeper", msg));
    return checked(unshare(CLONE_NEWNS) == 0 &&
                       mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0 &&
                       mount("proc", "/proc", "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC, nullptr) ==
                           0,
                   "mount /proc in the shadow", msg);
}

static void result_say(struct status s, const struct errmsg *msg)
{
    shadow_say(status_is_ok(s)           ? SHADOW_DONE
               : s.code == STATUS_FAILED ? SHADOW_FAILED
                                         : SHADOW_BROKEN,
               "%s", status_is_ok(s) ? "" : msg->text);
}

/* Returns when the conductor has closed the socket. */
static void conductor_await(pid_t init)
{
    for (;;) {
        if (poll(&(struct pollfd){.fd = STDIN_FILENO, .events = POLLIN}, 1, POLL_MS) > 0) {
            return;
        }
        siginfo_t info = {.si_signo = 0};
        if (waitid(P_PID, (id_t)init, &info, WEXITED | WNOHANG | WNOWAIT) == 0 &&
            info.si_pid == init) {
            (void)shutdown(STDIN_FILENO, SHUT_WR);
        }
    }
}

static struct status keep(struct cli *cli, const char *parent, struct errmsg *msg)
{
    char path[PATH_MAX + 32], absolute[PATH_MAX];
    TRY(namespaces_enter(msg));
    bool made = realpath(parent, absolute) != nullptr &&
                snprintf(path, sizeof path, "%s/" SHADOW_PREFIX "XXXXXX", absolute) > 0 &&
                mkdtemp(path) != nullptr;
    if (!made) {
        return status_fail(msg, STATUS_UNAVAILABLE,
                           "cannot create a directory in %.200s: %s; give --dir", parent,
                           strerror(errno));
    }
    AUTO_CLOSE int lock = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    TRY(checked(lock >= 0 && flock(lock, LOCK_EX) == 0, "lock the shadow's directory", msg));
    pid_t init = fork();
    TRY(checked(init >= 0, "start the shadow", msg));
    if (init == 0) {
        struct status s = init_prepare(msg);
        result_say(status_is_ok(s) ? rehearsal_run(cli, path, msg) : s, msg);
        _exit(CLI_DONE);
    }
    conductor_await(init);
    (void)kill(init, SIGKILL);
    (void)waitpid(init, nullptr, 0);
    return status_ok();
}

int verb_exercise_shadow(struct cli *cli)
{
    int type;
    if (getsockopt(STDIN_FILENO, SOL_SOCKET, SO_TYPE, &type, &(socklen_t){sizeof type}) != 0) {
        return cli_usage("only skep exercise run starts this command");
    }
    /* A service manager signals all processes at once. The conductor's end is the signal here. */
    sigset_t all;
    (void)sigfillset(&all);
    (void)sigprocmask(SIG_BLOCK, &all, nullptr);
    struct errmsg msg = {.text = ""};
    const char *parent = shadow_parent(cli->options.dir);
    struct status s = keep(cli, parent, &msg);
    if (!status_is_ok(s)) {
        result_say(s, &msg);
    }
    shadow_sweep(parent);
    /* Exit handlers may need a new process, which the ended PID namespace refuses. */
    _exit(status_is_ok(s) ? CLI_DONE : CLI_FAILED);
}
