#include "cli/dev/dev_process.h"

#include "common/child_spawn.h"
#include "common/cleanup.h"
#include "common/clock.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/process_stat.h"

#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum {
    STOP_MS = 10000,
    POLL_MS = 20,
    LOG_LINES_SHOWN = 8,
    LOG_LINE_BYTES = 1024,
};

void dev_process_pause(void)
{
    const struct timespec t = {.tv_nsec = POLL_MS * 1000000L};
    (void)nanosleep(&t, nullptr);
}

/* ---- Starting and watching ---- */

static struct status spawn(const char *const *argv, char *const *env, const char *log, pid_t *pid,
                           struct errmsg *msg)
{
    AUTO_CLOSE int fd = open(log, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    const struct child_options options = {
        .fds = {-1, fd, fd}, .count = 3, .detached = true, .reset = CHILD_RESET_NONE, .env = env};
    return fd < 0 ? file_error(msg, "open", log) : child_spawn(argv[0], argv, &options, pid, msg);
}

static struct status daemon_spawn(const struct dev *d, struct daemon *k, const char *const *argv,
                                  char *const *env, struct errmsg *msg)
{
    char log[CONFIG_PATH_BYTES_MAX + 1];
    dev_path(d, k->name, "log", log);
    TRY(spawn(argv, env, log, &k->pid, msg));
    struct status s = process_start_time(k->pid, &k->started);
    /* One that has ended already is found when the cluster is waited for, with what it said. */
    return s.code == STATUS_NOT_FOUND ? status_ok() : status_prefix(msg, s, "%s", argv[0]);
}

struct status dev_process_start(const struct dev *d, struct daemon *k, struct errmsg *msg)
{
    char program[CONFIG_PATH_BYTES_MAX + 1], config[CONFIG_PATH_BYTES_MAX + 1];
    (void)snprintf(program, sizeof program, "%s/skep-%s", d->bin, k->kind);
    dev_path(d, k->name, "config.yaml", config);
    return daemon_spawn(d, k, (const char *[]){program, "--config", config, nullptr}, environ, msg);
}

struct status dev_process_start_supervisor(const struct dev *d, struct daemon *k, bool restart_all,
                                           struct errmsg *msg)
{
    char skep[CONFIG_PATH_BYTES_MAX + 1];
    (void)snprintf(skep, sizeof skep, "%s/skep", d->bin);
    const char *argv[] = {
        skep, "dev", "supervise", "--data", d->data, restart_all ? "--restart" : nullptr, nullptr};
    return daemon_spawn(d, k, argv, environ, msg);
}

/* Our environment, with NAME=VALUE in place of any value of that name. Free it with mem_free. */
static char **environment_with(char *variable)
{
    size_t count = 0, used = 0;
    while (environ[count] != nullptr) {
        count++;
    }
    char **env = mem_must(mem_zalloc(count + 2, sizeof *env));
    env[used++] = variable;
    for (size_t i = 0; i < count; i++) {
        if (strncmp(environ[i], variable, strcspn(variable, "=") + 1) != 0) {
            env[used++] = environ[i];
        }
    }
    return env;
}

struct status dev_process_start_pool(const struct dev *d, struct daemon *k, struct errmsg *msg)
{
    char skep[CONFIG_PATH_BYTES_MAX + 1], provider[CONFIG_PATH_BYTES_MAX + 1];
    char contexts[CONFIG_PATH_BYTES_MAX + 1], walls[WALLS_TEXT_BYTES];
    (void)snprintf(skep, sizeof skep, "%s/skep", d->bin);
    (void)snprintf(provider, sizeof provider, "%s/" DEV_PROVIDER, d->bin);
    (void)snprintf(contexts, sizeof contexts, "SKEP_CONTEXTS=%s/%s/contexts.yaml", d->data,
                   k->name);
    walls_format(d->walls_not_needed, walls);
    const char *argv[] = {skep,
                          "pool",
                          "run",
                          d->pool,
                          "--allow-faults",
                          "all",
                          "--",
                          provider,
                          "--dir",
                          d->data,
                          "--walls-not-needed",
                          walls,
                          "--allow-unencrypted",
                          nullptr};
    char **env = environment_with(contexts);
    struct status s = daemon_spawn(d, k, argv, env, msg);
    mem_free(env);
    return s;
}

/* The last line of a log, to say why a daemon ended. */
static void last_line(const struct dev *d, const char *name, char *out, size_t out_size)
{
    char path[CONFIG_PATH_BYTES_MAX + 1], line[1024];
    dev_path(d, name, "log", path);
    AUTO_FILE FILE *f = fopen(path, "re");
    out[0] = '\0';
    while (f != nullptr && fgets(line, sizeof line, f) != nullptr) {
        (void)snprintf(out, out_size, "%s", line);
    }
    out[strcspn(out, "\n")] = '\0';
}

void dev_process_show_log(const struct dev *d, const char *name, bool last)
{
    char path[CONFIG_PATH_BYTES_MAX + 1], lines[LOG_LINES_SHOWN][LOG_LINE_BYTES];
    size_t count = 0;
    dev_path(d, name, "log", path);
    AUTO_FILE FILE *f = fopen(path, "re");
    while (f != nullptr && fgets(lines[count % LOG_LINES_SHOWN], LOG_LINE_BYTES, f) != nullptr) {
        count++;
    }
    size_t end = last || count == 0 ? count : count - 1;
    for (size_t i = count > LOG_LINES_SHOWN ? count - LOG_LINES_SHOWN : 0; i < end; i++) {
        (void)fprintf(stderr, "%s: %s", name, lines[i % LOG_LINES_SHOWN]);
    }
}

struct status dev_process_check_all(const struct dev *d, struct errmsg *msg)
{
    for (size_t i = 0; i < d->count; i++) {
        (void)waitpid(d->daemons[i].pid, nullptr, WNOHANG);
        if (!dev_alive(&d->daemons[i])) {
            char line[320];
            last_line(d, d->daemons[i].name, line, sizeof line);
            return status_fail(msg, STATUS_FAILED, "%s %s exited: %s", d->daemons[i].kind,
                               d->daemons[i].name, line);
        }
    }
    return status_ok();
}

/* ---- Stopping ---- */

/* The process may be our child or nobody's: waitpid reaps it in the first case. */
void dev_process_end(const struct daemon *k, int signal_first)
{
    if (!dev_alive(k)) {
        return;
    }
    (void)kill(k->pid, signal_first);
    uint64_t until = clock_now_ms(clock_real()) + STOP_MS;
    while (dev_alive(k) && clock_now_ms(clock_real()) < until) {
        (void)waitpid(k->pid, nullptr, WNOHANG);
        dev_process_pause();
    }
    if (dev_alive(k)) {
        (void)kill(k->pid, SIGKILL);
        while (dev_alive(k)) {
            (void)waitpid(k->pid, nullptr, WNOHANG);
            dev_process_pause();
        }
    }
}

/* Runs a program that ends what the daemon has left running. False, with a message, if it fails. */
static bool run_cleanup(const struct dev *d, const struct daemon *k, const char *const *argv,
                        const char *what)
{
    char log[CONFIG_PATH_BYTES_MAX + 1];
    struct errmsg msg = {.text = ""};
    pid_t pid = 0;
    int outcome = 0;
    dev_path(d, k->name, "log", log);
    if (!status_is_ok(spawn(argv, environ, log, &pid, &msg)) || waitpid(pid, &outcome, 0) != pid ||
        outcome != 0) {
        (void)fprintf(stderr, "skep: could not stop the %s of %s; see %s\n", what, k->name, log);
        return false;
    }
    return true;
}

/* Machines outlive the pool's runner. */
static bool stop_machines(const struct dev *d, const struct daemon *k)
{
    char program[CONFIG_PATH_BYTES_MAX + 1], folder[CONFIG_PATH_BYTES_MAX + 1];
    (void)snprintf(program, sizeof program, "%s/" DEV_PROVIDER, d->bin);
    dev_path(d, k->name, "", folder);
    const char *argv[] = {program, "--dir", d->data, "--remove-all", nullptr};
    return access(folder, F_OK) != 0 || run_cleanup(d, k, argv, "machines");
}

/* The cells of an agent outlive it: they are ended by its own program, which knows its folder.
 * False, with a message, when some may be left. */
static bool stop_instances(const struct dev *d, const struct daemon *k)
{
    char program[CONFIG_PATH_BYTES_MAX + 1], folder[CONFIG_PATH_BYTES_MAX + 1];
    (void)snprintf(program, sizeof program, "%s/skep-agent", d->bin);
    dev_path(d, k->name, "data", folder);
    if (access(folder, F_OK) != 0) {
        return true; /* A start that was interrupted came not so far. */
    }
    const char *argv[] = {program, "stop-instances", "--data", folder, nullptr};
    return run_cleanup(d, k, argv, "instances");
}

bool dev_process_stop_all(const struct dev *d)
{
    bool all = true;
    for (size_t i = d->count; i > 0; i--) {
        const struct daemon *k = &d->daemons[i - 1];
        if (k->as_root) {
            continue; /* See dev_sudo_stop. */
        }
        if (strcmp(k->kind, "pool") == 0) {
            dev_process_end(k, SIGTERM);
            all = stop_machines(d, k) && all;
        }
        if (strcmp(k->kind, "scheduler") != 0 && dev_alive(k)) {
            (void)kill(k->pid, SIGINT); /* A second signal ends its wait for requests. */
            dev_process_end(k, SIGTERM);
        }
        if (strcmp(k->kind, "agent") == 0) {
            all = stop_instances(d, k) && all;
        }
    }
    /* A scheduler that hands leadership over while all go has nobody to hand it to: all are told at
     * once. */
    for (size_t i = 0; i < d->count; i++) {
        if (strcmp(d->daemons[i].kind, "scheduler") == 0 && dev_alive(&d->daemons[i])) {
            (void)kill(d->daemons[i].pid, SIGKILL);
        }
    }
    for (size_t i = 0; i < d->count; i++) {
        if (strcmp(d->daemons[i].kind, "scheduler") == 0) {
            dev_process_end(&d->daemons[i], SIGKILL);
        }
    }
    return all;
}
