#include "cli/dev/run_cluster.h"

#include "cli/common/cli.h"
#include "common/child_spawn.h"
#include "common/cleanup.h"
#include "common/clock.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum {
    IDLE_MS_DEFAULT = 10 * 60 * 1000,
    LOOK_MS = 250, /* at how long nobody has run anything */
};

void run_cluster_pause(uint64_t ms)
{
    const struct timespec t = {.tv_sec = (time_t)(ms / 1000),
                               .tv_nsec = (long)(ms % 1000) * 1000000L};
    (void)nanosleep(&t, nullptr);
}

void run_cluster_path(const struct run_cluster *r, const char *file,
                      char out[CONFIG_PATH_BYTES_MAX + 1])
{
    (void)snprintf(out, CONFIG_PATH_BYTES_MAX + 1, "%s/%s", r->home, file);
}

/* ---- Other verbs of this program ---- */

int run_cluster_spawn(const struct run_cluster *r, const char *const *args, const int fds[3],
                      pid_t *pid)
{
    char program[CONFIG_PATH_BYTES_MAX + 1];
    const char *argv[RUN_CLUSTER_ARGS_MAX + 2] = {program};
    (void)snprintf(program, sizeof program, "%s/skep", r->dev.bin);
    for (size_t i = 0; args[i] != nullptr && i < RUN_CLUSTER_ARGS_MAX; i++) {
        argv[i + 1] = args[i];
    }
    struct child_options options = {.count = 3, .keep_mask = true, .reset = CHILD_RESET_NONE};
    for (int fd = 0; fd < 3; fd++) {
        options.fds[fd] = fds[fd] == fd ? CHILD_FD_INHERIT : fds[fd];
    }
    const struct status s = child_spawn(program, argv, &options, pid, nullptr);
    return status_is_ok(s) ? CLI_DONE : cli_fail(s, strerror(errno));
}

int run_cluster_wait(pid_t pid)
{
    int outcome = 0;
    while (waitpid(pid, &outcome, 0) != pid) {
        if (errno != EINTR) {
            return CLI_UNKNOWN;
        }
    }
    return WIFEXITED(outcome) ? WEXITSTATUS(outcome) : CLI_FAILED;
}

int run_cluster_command(const struct run_cluster *r, const char *const *args, int errors)
{
    pid_t pid = 0;
    int code = run_cluster_spawn(r, args, (const int[]){NOWHERE, NOWHERE, errors}, &pid);
    return code == CLI_DONE ? run_cluster_wait(pid) : code;
}

/* ---- The cluster ---- */

static bool cluster_runs(const struct run_cluster *r)
{
    return run_cluster_command(r, (const char *[]){"dev", "status", "--data", r->dev.data, nullptr},
                               NOWHERE) == CLI_DONE;
}

static void cluster_stop(const struct run_cluster *r)
{
    (void)run_cluster_command(r, (const char *[]){"dev", "stop", "--data", r->dev.data, nullptr},
                              NOWHERE);
}

struct status run_cluster_touch(const struct run_cluster *r, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    run_cluster_path(r, "used", path);
    /* Of one width, so that it is whole at any moment. */
    AUTO_CLOSE int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    return fd >= 0 && dprintf(fd, "%020" PRIu64 "\n", r->idle_ms) > 0
               ? status_ok()
               : status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
}

/* Has nobody run anything for as long as the last one wanted the cluster to stay? */
static bool is_idle(const struct run_cluster *r)
{
    char path[CONFIG_PATH_BYTES_MAX + 1], text[32] = "";
    struct stat st;
    run_cluster_path(r, "used", path);
    AUTO_FILE FILE *f = fopen(path, "re");
    if (f == nullptr || fstat(fileno(f), &st) != 0) {
        return true;
    }
    uint64_t idle_ms =
        fgets(text, sizeof text, f) == nullptr ? IDLE_MS_DEFAULT : strtoull(text, nullptr, 10);
    int64_t used_ms = st.st_mtim.tv_sec * INT64_C(1000) + st.st_mtim.tv_nsec / 1000000;
    int64_t age_ms = (int64_t)clock_unix_ms(clock_real()) - used_ms;
    return age_ms < 0 || (uint64_t)age_ms >= idle_ms;
}

/* Opens a file of the folder and locks it. NULL message: the lock is tried only, and -1 means that
 * others have it. */
static int lock_file(const struct run_cluster *r, const char *file, int how, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    struct stat ours, there;
    run_cluster_path(r, file, path);
    for (;;) {
        int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
        if (fd < 0 && errno == ENOENT && msg != nullptr) {
            /* A keeper has removed the folder meanwhile. */
            if (!status_is_ok(dev_make_folder(r->home, msg))) {
                return -1;
            }
            continue;
        }
        if (fd < 0 || flock(fd, how | (msg == nullptr ? LOCK_NB : 0)) != 0) {
            status_ignore(
                status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno)));
            if (fd >= 0) {
                (void)close(fd);
            }
            return -1;
        }
        /* A keeper may have removed it while we waited for its lock. */
        if (stat(path, &there) == 0 && fstat(fd, &ours) == 0 && there.st_ino == ours.st_ino) {
            return fd;
        }
        (void)close(fd);
    }
}

/* Stops the cluster if nobody uses it. */
static bool stop_idle(const struct run_cluster *r)
{
    static const char *const files[] = {"contexts.yaml", "used",   "users",
                                        "functions",     "keeper", "lock"};
    if (access(r->home, F_OK) != 0) {
        return true; /* Somebody has removed it. */
    }
    AUTO_CLOSE int lock = lock_file(r, "lock", LOCK_EX, nullptr);
    AUTO_CLOSE int users = lock < 0 || !is_idle(r) ? -1 : lock_file(r, "users", LOCK_EX, nullptr);
    if (users < 0) {
        return false;
    }
    char path[CONFIG_PATH_BYTES_MAX + 1];
    cluster_stop(r);
    for (size_t i = 0; i < countof(files); i++) {
        run_cluster_path(r, files[i], path);
        (void)unlink(path);
    }
    (void)rmdir(r->home);
    return true;
}

/* Leaves a keeper behind if there is none. It holds nothing of the caller's: whoever reads our
 * output sees its end. */
static struct status keeper_start(const struct run_cluster *r, struct errmsg *msg)
{
    AUTO_CLOSE int held = lock_file(r, "keeper", LOCK_EX, nullptr);
    pid_t pid = held < 0 ? 1 : fork();
    if (pid < 0) {
        return status_fail(msg, status_from_errno(errno),
                           "cannot start the process that stops the idle cluster: %s",
                           strerror(errno));
    }
    if (pid > 0) {
        return status_ok();
    }
    held = dup2(held, STDERR_FILENO + 1);
    (void)close_range((unsigned)held + 1, ~0U, 0);
    int nothing = open("/dev/null", O_RDWR | O_CLOEXEC);
    for (int fd = 0; fd <= STDERR_FILENO; fd++) {
        (void)dup2(nothing, fd);
    }
    if (nothing > held) {
        (void)close(nothing);
    }
    (void)setsid();
    while (chdir("/") != 0 || !stop_idle(r)) {
        run_cluster_pause(LOOK_MS);
    }
    _exit(0);
}

static struct status cluster_start(struct run_cluster *r, struct errmsg *msg)
{
    AUTO_CLOSE int lock = lock_file(r, "lock", LOCK_EX, msg);
    if (lock < 0) {
        return status_of(STATUS_IO);
    }
    /* First, so that the cluster ends by itself even if we are killed while it starts. */
    TRY(run_cluster_touch(r, msg));
    TRY(keeper_start(r, msg));
    if (!cluster_runs(r)) {
        if (isatty(STDERR_FILENO) != 0) {
            (void)fputs("skep: starting a cluster on this machine\n", stderr);
        }
        cluster_stop(r); /* What a machine that was switched off has left. */
        const char *const start[] = {"dev", "--detach", "--no-web", "--data", r->dev.data, nullptr};
        if (run_cluster_command(r, start, STDERR_FILENO) != CLI_DONE) {
            return status_fail(msg, STATUS_UNAVAILABLE, "no cluster could be started here");
        }
    }
    TRY(run_cluster_touch(r, msg));
    r->users = lock_file(r, "users", LOCK_SH, msg);
    return r->users >= 0 ? status_ok() : status_of(STATUS_IO);
}

static struct status prepare(struct run_cluster *r, const char *idle, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    TRY(duration_of("--idle", idle, IDLE_MS_DEFAULT, &r->idle_ms, msg));
    TRY(dev_find_run(&r->dev, msg));
    TRY(dev_find_programs(&r->dev, msg));
    (void)snprintf(r->home, sizeof r->home, "%s", r->dev.data);
    *strrchr(r->home, '/') = '\0';
    TRY(dev_make_folder(r->home, msg));
    run_cluster_path(r, "contexts.yaml", path);
    return setenv("SKEP_CONTEXTS", path, 1) == 0 ? status_ok() : status_of(STATUS_NOMEM);
}

struct status run_cluster_open(struct run_cluster *r, const char *idle, struct errmsg *msg)
{
    *r = (struct run_cluster){.users = -1};
    /* What our caller has open is not the cluster's, which lives longer. */
    (void)close_range(STDERR_FILENO + 1, ~0U, CLOSE_RANGE_CLOEXEC);
    TRY(prepare(r, idle, msg));
    return cluster_start(r, msg);
}

void run_cluster_close(struct run_cluster *r)
{
    struct errmsg ignored = {.text = ""};
    status_ignore(run_cluster_touch(r, &ignored));
    (void)close(r->users);
    r->users = -1;
}
