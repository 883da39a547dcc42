#include "cli/dev/dev_supervisor.h"

#include "cli/common/cli.h"
#include "cli/dev/dev_process.h"
#include "common/cleanup.h"
#include "common/clock.h"
#include "common/fault_kind.h"
#include "common/process_stat.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    LOOK_MS = 200,
    RESTART_MS = 1000, /* RestartSec of the shipped units */
};

/* ---- For skep dev and skep dev stop ---- */

/* The process is 0 if none is recorded. */
static struct daemon recorded(const struct dev *d)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    struct daemon k = {.pid = 0};
    int pid = 0;
    dev_path(d, DEV_SUPERVISOR, "pid", path);
    AUTO_FILE FILE *f = fopen(path, "re");
    if (f != nullptr && fscanf(f, "%d %" SCNu64, &pid, &k.started) == 2) {
        k.pid = pid;
    }
    return k;
}

struct status dev_supervisor_start(struct dev *d, bool restart_all, struct errmsg *msg)
{
    char folder[CONFIG_PATH_BYTES_MAX + 1];
    dev_path(d, DEV_SUPERVISOR, "", folder);
    TRY(dev_make_folder(folder, msg));
    d->supervisor = (struct daemon){.name = DEV_SUPERVISOR};
    TRY(dev_process_start_supervisor(d, &d->supervisor, restart_all, msg));
    while (!dev_supervisor_is_recorded(d)) {
        if (!dev_alive(&d->supervisor)) {
            dev_process_show_log(d, DEV_SUPERVISOR, true);
            return status_fail(msg, STATUS_FAILED, "the supervisor exited");
        }
        dev_process_pause();
    }
    return status_ok();
}

bool dev_supervisor_is_recorded(const struct dev *d)
{
    const struct daemon k = recorded(d);
    return k.pid != 0 && k.pid == d->supervisor.pid && k.started == d->supervisor.started;
}

struct status dev_supervisor_stop(struct dev *d, struct errmsg *msg)
{
    const struct daemon k = recorded(d);
    dev_process_end(&k, SIGTERM);
    return dev_state_read(d, msg);
}

/* ---- The supervisor's process ---- */

/* What the supervisor knows about a line of dev.state. */
struct watched {
    uint64_t due_ms; /* when to restart the daemon; 0: not at all */
    pid_t left_down; /* a process that exited before the first exercise */
};

static bool has_mark(const struct dev *d, const struct daemon *k, const char *file)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    dev_path(d, k->name, file, path);
    return access(path, F_OK) == 0;
}

static bool is_exercised(const struct dev *d)
{
    for (size_t i = 0; i < d->count; i++) {
        if (has_mark(d, &d->daemons[i], "data/" FAULT_EXERCISED_FILE)) {
            return true;
        }
    }
    return false;
}

static bool needs_restart(const struct dev *d, const struct daemon *k, bool all, struct watched *w)
{
    if (strcmp(k->kind, "pool") == 0 || k->as_root || dev_alive(k)) {
        return false;
    }
    if (all || has_mark(d, k, "data/" FAULT_KILLED_FILE) ||
        (w->left_down != k->pid && is_exercised(d))) {
        return true;
    }
    w->left_down = k->pid;
    return false;
}

static void restart(struct dev *d, struct daemon *k)
{
    struct errmsg msg = {.text = ""};
    if (status_is_ok(dev_process_start(d, k, &msg)) && status_is_ok(dev_state_write(d, &msg))) {
        (void)fprintf(stderr, "restarted %s %s as process %d\n", k->kind, k->name, (int)k->pid);
    } else {
        (void)fprintf(stderr, "cannot restart %s %s: %s\n", k->kind, k->name, msg.text);
    }
}

static void look(struct dev *d, bool all, struct watched *watched)
{
    uint64_t now_ms = clock_now_ms(clock_real());
    while (waitpid(-1, nullptr, WNOHANG) > 0) {
    }
    for (size_t i = 0; i < d->count; i++) {
        if (!needs_restart(d, &d->daemons[i], all, &watched[i])) {
            watched[i].due_ms = 0;
        } else if (watched[i].due_ms == 0) {
            watched[i].due_ms = now_ms + RESTART_MS;
        } else if (now_ms >= watched[i].due_ms) {
            watched[i].due_ms = 0;
            restart(d, &d->daemons[i]);
        }
    }
}

/* A signal ends the supervisor only between two looks, when dev.state names every process. */
static void supervise(struct dev *d, bool all)
{
    const struct timespec pause = {.tv_nsec = LOOK_MS * 1000000L};
    struct watched watched[DEV_DAEMONS_MAX] = {};
    sigset_t signals;
    (void)sigemptyset(&signals);
    (void)sigaddset(&signals, SIGINT);
    (void)sigaddset(&signals, SIGTERM);
    (void)sigprocmask(SIG_BLOCK, &signals, nullptr);
    while (sigtimedwait(&signals, nullptr, &pause) < 0 && dev_supervisor_is_recorded(d) &&
           status_is_ok(dev_state_read(d, nullptr))) {
        look(d, all, watched);
    }
}

/* Records this process as the supervisor. An earlier supervisor sees that, and exits. */
static struct status take_over(struct dev *d, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    struct daemon *k = &d->supervisor;
    k->pid = getpid();
    TRY(status_prefix(msg, process_start_time(k->pid, &k->started), "read /proc/self/stat"));
    dev_path(d, DEV_SUPERVISOR, "", path);
    (void)mkdir(path, 0700);
    dev_path(d, DEV_SUPERVISOR, "pid", path);
    AUTO_FILE FILE *f = fopen(path, "we");
    if (f == nullptr || fprintf(f, "%d %" PRIu64 "\n", (int)k->pid, k->started) < 0 ||
        fflush(f) != 0) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
    }
    return status_ok();
}

int verb_dev_supervise(struct cli *cli)
{
    struct dev d = {.count = 0};
    struct errmsg msg = {.text = ""};
    struct status s = dev_find(&d, cli->options.data, &msg);
    s = status_is_ok(s) ? dev_find_programs(&d, &msg) : s;
    s = status_is_ok(s) ? dev_state_read(&d, &msg) : s;
    s = status_is_ok(s) ? take_over(&d, &msg) : s;
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    supervise(&d, cli->options.restart != 0);
    return CLI_DONE;
}
