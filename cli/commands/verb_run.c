/* skep run: deploys a folder into a cluster of the user's own and calls its function once.
 *
 * The cluster is one of skep dev, with contexts of its own, so that no other cluster of the user
 * sees any of it. It is started when it is missing. A process that stays behind, the keeper, stops
 * it once nobody has run anything for --idle.
 *
 *     STATE/skep/run/lock             locked by whoever starts or stops the cluster
 *     STATE/skep/run/users            locked by all who use it, together
 *     STATE/skep/run/keeper           locked by the keeper, and only there while it is
 *     STATE/skep/run/used             the last run's --idle in ms; written to at each use
 *     STATE/skep/run/contexts.yaml
 *     STATE/skep/run/dev/             what skep dev makes */
#include "cli/common/cli.h"
#include "cli/common/printed.h"
#include "cli/dev/dev_folder.h"

#include "common/cleanup.h"
#include "common/clock.h"
#include "common/hash.h"
#include "manifest/load.h"

#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/pidfd.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum {
    IDLE_MS_DEFAULT = 10 * 60 * 1000,
    LOOK_MS = 250,   /* at the folder, at the log, and at how long nobody has run anything */
    LOOK_SHARE = 20, /* of the time at most one part is spent looking at the folder */
    CALL_ARGS_MAX = 12,
};

struct run {
    struct dev dev;                         /* its data folder and programs */
    char home[CONFIG_PATH_BYTES_MAX - 256]; /* STATE/skep/run */
    int users;
    uint64_t idle_ms;
    struct cli *cli;
    const char *folder;
};

static void pause_ms(uint64_t ms)
{
    const struct timespec t = {.tv_sec = (time_t)(ms / 1000),
                               .tv_nsec = (long)(ms % 1000) * 1000000L};
    (void)nanosleep(&t, NULL);
}

static uint64_t now_ms(void)
{
    return clock_now_ms(clock_real());
}

static void path_of(const struct run *r, const char *file, char out[CONFIG_PATH_BYTES_MAX + 1])
{
    (void)snprintf(out, CONFIG_PATH_BYTES_MAX + 1, "%s/%s", r->home, file);
}

/* ---- Other verbs of this program ---- */

enum { NOWHERE = -1 };

/* Starts `skep ARGS` with these descriptors as its standard input, output and error. */
static int skep_start(const struct run *r, const char *const *args, const int fds[3], pid_t *pid)
{
    extern char **environ;
    char program[CONFIG_PATH_BYTES_MAX + 1];
    char *argv[CALL_ARGS_MAX + 2] = {program};
    (void)snprintf(program, sizeof program, "%s/skep", r->dev.bin);
    for (size_t i = 0; args[i] != NULL && i < CALL_ARGS_MAX; i++) {
        argv[i + 1] = (char *)(uintptr_t)args[i];
    }
    posix_spawn_file_actions_t files;
    (void)posix_spawn_file_actions_init(&files);
    for (int fd = 0; fd < 3; fd++) {
        if (fds[fd] == NOWHERE) {
            (void)posix_spawn_file_actions_addopen(&files, fd, "/dev/null", O_RDWR, 0);
        } else if (fds[fd] != fd) {
            (void)posix_spawn_file_actions_adddup2(&files, fds[fd], fd);
        }
    }
    int error = posix_spawn(pid, program, &files, NULL, argv, environ);
    (void)posix_spawn_file_actions_destroy(&files);
    return error == 0 ? CLI_DONE : cli_fail(status_of(status_from_errno(error)), strerror(error));
}

static int exit_code_of(pid_t pid)
{
    int outcome = 0;
    while (waitpid(pid, &outcome, 0) != pid) {
        if (errno != EINTR) {
            return CLI_UNKNOWN;
        }
    }
    return WIFEXITED(outcome) ? WEXITSTATUS(outcome) : CLI_FAILED;
}

/* Runs `skep ARGS` without input and output. Returns the exit code. */
static int run_skep(const struct run *r, const char *const *args, int errors)
{
    pid_t pid = 0;
    int code = skep_start(r, args, (const int[]){NOWHERE, NOWHERE, errors}, &pid);
    return code == CLI_DONE ? exit_code_of(pid) : code;
}

/* ---- The cluster ---- */

static bool cluster_runs(const struct run *r)
{
    return run_skep(r, (const char *[]){"dev", "status", "--data", r->dev.data, NULL}, NOWHERE) ==
           CLI_DONE;
}

static void cluster_stop(const struct run *r)
{
    (void)run_skep(r, (const char *[]){"dev", "stop", "--data", r->dev.data, NULL}, NOWHERE);
}

static struct status mark_used(const struct run *r, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    path_of(r, "used", path);
    /* Of one width, so that it is whole at any moment. */
    AUTO_CLOSE int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    return fd >= 0 && dprintf(fd, "%020" PRIu64 "\n", r->idle_ms) > 0
               ? status_ok()
               : status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
}

/* Has nobody run anything for as long as the last one wanted the cluster to stay? */
static bool is_idle(const struct run *r)
{
    char path[CONFIG_PATH_BYTES_MAX + 1], text[32] = "";
    struct stat st;
    path_of(r, "used", path);
    AUTO_FILE FILE *f = fopen(path, "re");
    if (f == NULL || fstat(fileno(f), &st) != 0) {
        return true;
    }
    uint64_t idle_ms =
        fgets(text, sizeof text, f) == NULL ? IDLE_MS_DEFAULT : strtoull(text, NULL, 10);
    int64_t used_ms = st.st_mtim.tv_sec * INT64_C(1000) + st.st_mtim.tv_nsec / 1000000;
    int64_t age_ms = (int64_t)clock_unix_ms(clock_real()) - used_ms;
    return age_ms < 0 || (uint64_t)age_ms >= idle_ms;
}

/* Opens a file of the folder and locks it. NULL message: the lock is tried only, and -1 means that
 * others have it. */
static int lock_file(const struct run *r, const char *file, int how, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    struct stat ours, there;
    path_of(r, file, path);
    for (;;) {
        int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
        if (fd < 0 && errno == ENOENT && msg != NULL) {
            /* A keeper has removed the folder meanwhile. */
            if (!status_is_ok(dev_make_folder(r->home, msg))) {
                return -1;
            }
            continue;
        }
        if (fd < 0 || flock(fd, how | (msg == NULL ? LOCK_NB : 0)) != 0) {
            (void)status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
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
static bool stop_idle(const struct run *r)
{
    static const char *const files[] = {"contexts.yaml", "used", "users", "keeper", "lock"};
    if (access(r->home, F_OK) != 0) {
        return true; /* Somebody has removed it. */
    }
    AUTO_CLOSE int lock = lock_file(r, "lock", LOCK_EX, NULL);
    AUTO_CLOSE int users = lock < 0 || !is_idle(r) ? -1 : lock_file(r, "users", LOCK_EX, NULL);
    if (users < 0) {
        return false;
    }
    char path[CONFIG_PATH_BYTES_MAX + 1];
    cluster_stop(r);
    for (size_t i = 0; i < sizeof files / sizeof files[0]; i++) {
        path_of(r, files[i], path);
        (void)unlink(path);
    }
    (void)rmdir(r->home);
    return true;
}

/* Leaves a keeper behind if there is none. It holds nothing of the caller's: whoever reads our
 * output sees its end. */
static struct status keeper_start(const struct run *r, struct errmsg *msg)
{
    AUTO_CLOSE int held = lock_file(r, "keeper", LOCK_EX, NULL);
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
        pause_ms(LOOK_MS);
    }
    _exit(0);
}

static struct status cluster_start(struct run *r, struct errmsg *msg)
{
    AUTO_CLOSE int lock = lock_file(r, "lock", LOCK_EX, msg);
    if (lock < 0) {
        return status_of(STATUS_IO);
    }
    /* First, so that the cluster ends by itself even if we are killed while it starts. */
    TRY(mark_used(r, msg));
    TRY(keeper_start(r, msg));
    if (!cluster_runs(r)) {
        if (isatty(STDERR_FILENO) != 0) {
            (void)fputs("skep: starting a cluster on this machine\n", stderr);
        }
        cluster_stop(r); /* What a machine that was switched off has left. */
        const char *const start[] = {"dev", "--detach", "--no-web", "--data", r->dev.data, NULL};
        if (run_skep(r, start, STDERR_FILENO) != CLI_DONE) {
            return status_fail(msg, STATUS_UNAVAILABLE, "no cluster could be started here");
        }
    }
    TRY(mark_used(r, msg));
    r->users = lock_file(r, "users", LOCK_SH, msg);
    return r->users >= 0 ? status_ok() : status_of(STATUS_IO);
}

/* ---- A run ---- */

/* Shows what the function prints until the process has ended. */
static void show_meanwhile(struct printed *p, pid_t pid)
{
    AUTO_CLOSE int fd = pidfd_open(pid, 0);
    struct pollfd end = {.fd = fd, .events = POLLIN};
    while (fd >= 0 && poll(&end, 1, LOOK_MS) == 0) {
        (void)printed_show(p);
    }
}

/* What cannot be written is for standard_output_close to judge. False: from cannot be read. */
static bool copy_out(int from, FILE *to, bool terminal)
{
    char piece[4096], last = '\n';
    ssize_t size;
    for (off_t at = 0; (size = pread(from, piece, sizeof piece, at)) > 0; at += size) {
        (void)fwrite(piece, 1, (size_t)size, to);
        last = piece[size - 1];
    }
    if (terminal && last != '\n') {
        (void)fputc('\n', to);
    }
    (void)fflush(to);
    return size == 0;
}

/* The result or the error is held back, so that it stands behind all that the function printed. */
static int call_with(const struct run *r, const char *const *args, struct printed *p)
{
    AUTO_CLOSE int output = memfd_create("output", MFD_CLOEXEC);
    AUTO_CLOSE int errors = memfd_create("errors", MFD_CLOEXEC);
    if (output < 0 || errors < 0) {
        return cli_fail(status_of(status_from_errno(errno)), strerror(errno));
    }
    pid_t pid = 0;
    uint64_t since_ms = now_ms();
    int code = skep_start(r, args, (const int[]){STDIN_FILENO, output, errors}, &pid);
    if (code != CLI_DONE) {
        return code;
    }
    show_meanwhile(p, pid);
    code = exit_code_of(pid);
    uint64_t took_ms = now_ms() - since_ms;
    printed_finish(p);
    (void)copy_out(errors, stderr, false);
    code = copy_out(output, stdout, isatty(STDOUT_FILENO) != 0) ? code : CLI_FAILED;
    if (isatty(STDERR_FILENO) != 0) {
        (void)fprintf(stderr, "%s after %" PRIu64 " ms\n", code == CLI_DONE ? "ok" : "failed",
                      took_ms);
    }
    return code;
}

static int call(const struct run *r, struct printed *p)
{
    const struct options *o = &r->cli->options;
    const char *args[CALL_ARGS_MAX + 1] = {"call", p->function};
    size_t count = 2;
    const struct {
        const char *name, *value;
    } passed[] = {{"--data", o->data}, {"--file", o->file}, {"--timeout", o->timeout}};
    for (size_t i = 0; i < sizeof passed / sizeof passed[0]; i++) {
        if (passed[i].value != NULL) {
            args[count++] = passed[i].name;
            args[count++] = passed[i].value;
        }
    }
    if (r->cli->argc > 1) {
        args[count++] = r->cli->args[1];
    }
    return call_with(r, args, p);
}

static int deploy_and_call(const struct run *r)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    struct errmsg msg = {.text = ""};
    struct arena arena = {0};
    struct function_spec spec;
    (void)snprintf(path, sizeof path, "%s/" MANIFEST_FILE, r->folder);
    struct status s = manifest_load(path, &arena, &spec, &msg);
    if (!status_is_ok(s)) {
        arena_close(&arena);
        return cli_fail(s, msg.text);
    }
    if (strchr(spec.name, '/') != NULL) {
        /* It may be there already; where it is not, the deploy says so. */
        struct name space;
        qname_namespace(spec.name, &space);
        (void)run_skep(r, (const char *[]){"namespace", "create", space.text, NULL}, NOWHERE);
    }
    struct printed printed;
    printed_init(&printed, r->cli, spec.name);
    int code = run_skep(r, (const char *[]){"deploy", r->folder, NULL}, STDERR_FILENO);
    code = code == CLI_DONE ? call(r, &printed) : code;
    arena_close(&arena);
    return code;
}

/* What tells one state of a folder from another. */
static uint64_t look_at(const char *folder)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    char *paths[] = {path, NULL};
    uint64_t sum = 0;
    (void)snprintf(path, sizeof path, "%s", folder);
    FTS *walk = fts_open(paths, FTS_PHYSICAL | FTS_COMFOLLOW | FTS_NOCHDIR, NULL);
    for (const FTSENT *e = walk == NULL ? NULL : fts_read(walk); e != NULL; e = fts_read(walk)) {
        if (e->fts_info == FTS_F || e->fts_info == FTS_SL) {
            const int64_t state[] = {e->fts_statp->st_mtim.tv_sec, e->fts_statp->st_mtim.tv_nsec,
                                     e->fts_statp->st_size, (int64_t)e->fts_statp->st_ino};
            sum += hash_fnv1a(hash_fnv1a(HASH_FNV1A, e->fts_path, e->fts_pathlen), state,
                              sizeof state);
        }
    }
    if (walk != NULL) {
        (void)fts_close(walk);
    }
    return sum;
}

/* Until somebody ends us. A folder is run once it has been the same twice: editors write files in
 * several steps. ran: what the folder looked like before it was run first. */
static int watch(const struct run *r, uint64_t ran)
{
    struct errmsg msg = {.text = ""};
    int code = deploy_and_call(r);
    uint64_t before = ran;
    for (;;) {
        uint64_t since_ms = now_ms();
        uint64_t found = look_at(r->folder);
        uint64_t took_ms = (now_ms() - since_ms) * LOOK_SHARE;
        if (found == before && found != ran) {
            ran = found;
            code = deploy_and_call(r);
        }
        before = found;
        if (!status_is_ok(mark_used(r, &msg))) {
            return code;
        }
        pause_ms(took_ms > LOOK_MS ? took_ms : LOOK_MS);
    }
}

static struct status prepare(struct run *r, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    TRY(duration_of("--idle", r->cli->options.idle, IDLE_MS_DEFAULT, &r->idle_ms, msg));
    TRY(dev_find_run(&r->dev, msg));
    TRY(dev_find_programs(&r->dev, msg));
    (void)snprintf(r->home, sizeof r->home, "%s", r->dev.data);
    *strrchr(r->home, '/') = '\0';
    TRY(dev_make_folder(r->home, msg));
    path_of(r, "contexts.yaml", path);
    return setenv("SKEP_CONTEXTS", path, 1) == 0 ? status_ok() : status_of(STATUS_NOMEM);
}

int verb_run_folder(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    struct run r = {.cli = cli, .folder = cli->args[0], .users = -1};
    char path[CONFIG_PATH_BYTES_MAX + 1];
    (void)snprintf(path, sizeof path, "%s/" MANIFEST_FILE, r.folder);
    if (cli->options.watch != 0 &&
        (cli->argc > 1 || (cli->options.file != NULL && strcmp(cli->options.file, "-") == 0))) {
        return cli_usage("standard input can be read once only: give --watch a --file or --data");
    }
    if (access(path, R_OK) != 0) {
        return cli_fail(
            status_fail(&msg, status_from_errno(errno), "%s: %s", path, strerror(errno)), msg.text);
    }
    /* What our caller has open is not the cluster's, which lives longer. */
    (void)close_range(STDERR_FILENO + 1, ~0U, CLOSE_RANGE_CLOEXEC);
    struct status s = prepare(&r, &msg);
    if (status_is_ok(s)) {
        s = cluster_start(&r, &msg);
    }
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    int code = cli->options.watch != 0 ? watch(&r, look_at(r.folder)) : deploy_and_call(&r);
    (void)mark_used(&r, &msg);
    (void)close(r.users);
    return code;
}
