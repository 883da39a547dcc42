#include "agent/runners/http/processes.h"

#include "agent/runners/c/skep_runner.h"
#include "common/cleanup.h"
#include "common/clock.h"
#include "common/file.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define VARIABLE "SKEP_PROCESSES"
#define FOLDER_DEFAULT "/tmp/.skep-processes"

enum {
    ANSWER_MS_MAX = 60 * 1000,
    SETTLE_MS = 2000, /* for a program to end, or to turn out to be Python */
    PAUSE_US_FIRST = 50,
    PAUSE_US_MAX = 20 * 1000,
    NAME_BYTES = 40,
};

/* These only start, wait for, or copy the output of other programs. */
static const char *const helpers[] = {
    "ash", "bash",  "cat",  "catatonit", "dash",    "dumb-init", "micromamba", "pixi",
    "sh",  "sleep", "tail", "tee",       "timeout", "tini",      "uv",         "zsh",
};

static const char *folder_get()
{
    const char *folder = getenv(VARIABLE);
    return folder != nullptr ? folder : FOLDER_DEFAULT;
}

static const char *path_of(const char *name, char out[PATH_MAX])
{
    (void)snprintf(out, PATH_MAX, "%s/%s", folder_get(), name);
    return out;
}

void processes_expect(const char *runner)
{
    const char *before = getenv("PYTHONPATH"), *slash = strrchr(runner, '/');
    const bool extends = before != nullptr && before[0] != '\0';
    struct buffer path = {};
    if (slash != nullptr &&
        status_is_ok(buffer_printf(&path, "%.*s/snapshot%s%s%c", (int)(slash - runner), runner,
                                   extends ? ":" : "", extends ? before : "", '\0'))) {
        (void)setenv("PYTHONPATH", (const char *)path.data, 1);
    }
    buffer_close(&path);
    (void)setenv(VARIABLE, FOLDER_DEFAULT, 0);
}

/* A process may read the file at any moment, so it appears in one step. */
static struct status marker_write(const char *name, struct bytes content, struct errmsg *msg)
{
    char path[PATH_MAX];
    (void)mkdir(folder_get(), 0755);
    return file_replace(path_of(name, path), 0644, content, msg);
}

/* ---- The threads ---- */

struct thread_search {
    pid_t pid;       /* 0: of any process */
    bool with_ready; /* also the threads that have prepared their process */
    int signal;      /* to send to each, or 0 */
    bool forgets;    /* removes their files */
};

/* Returns how many threads the search has found. Removes the files of those that are gone. */
static size_t threads_find(struct thread_search search)
{
    size_t count = 0;
    DIR *folder = opendir(folder_get());
    for (const struct dirent *e; folder != nullptr && (e = readdir(folder)) != nullptr;) {
        char *end;
        const pid_t pid = (pid_t)strtol(e->d_name, &end, 10);
        const pid_t tid = *end == '-' ? (pid_t)strtol(end + 1, &end, 10) : 0;
        if (pid <= 0 || tid <= 0 || (search.pid != 0 && pid != search.pid) ||
            (*end != '\0' && !search.with_ready)) {
            continue;
        }
        if (search.forgets || tgkill(pid, tid, search.signal) != 0) {
            (void)unlinkat(dirfd(folder), e->d_name, 0);
        } else {
            count++;
        }
    }
    if (folder != nullptr) {
        (void)closedir(folder);
    }
    return count;
}

/* Wakes the threads, and waits until the search finds none. False: the time is over. */
static bool threads_await(bool with_ready)
{
    const uint64_t end_ms = clock_now_ms(clock_real()) + ANSWER_MS_MAX;
    struct thread_search search = {.with_ready = with_ready, .signal = SIGURG};
    for (unsigned us = PAUSE_US_FIRST; threads_find(search) > 0;
         us += us < PAUSE_US_MAX ? us / 4 : 0) {
        if (clock_now_ms(clock_real()) > end_ms) {
            return false;
        }
        search.signal = 0;
        (void)usleep(us);
    }
    return true;
}

static struct status failure_check(struct errmsg *msg)
{
    char path[PATH_MAX], text[sizeof msg->text];
    return file_read_text(AT_FDCWD, path_of("failed", path), 0, text, sizeof text)
               ? status_fail(msg, STATUS_FAILED, "%s", text)
               : status_ok();
}

/* ---- Other programs ---- */

/* Reads the beginning of /proc/PID/NAME. It is empty if the process is gone. */
static char *proc_text(pid_t pid, const char *name, char out[PATH_MAX])
{
    char path[NAME_BYTES];
    (void)snprintf(path, sizeof path, "/proc/%d/%s", (int)pid, name);
    (void)file_read_text(AT_FDCWD, path, 0, out, PATH_MAX);
    return out;
}

static bool is_below(pid_t pid, pid_t root)
{
    while (pid > 1) {
        char text[PATH_MAX];
        const char *state = strrchr(proc_text(pid, "stat", text), ')');
        pid = state != nullptr && strlen(state) > strlen(") S ")
                  ? (pid_t)strtol(state + strlen(") S "), nullptr, 10)
                  : 0;
        if (pid == root) {
            return true;
        }
    }
    return false;
}

/* Writes the program's name. A process that has ended has none, and counts as a helper. */
static bool is_helper(pid_t pid, char name[NAME_BYTES])
{
    char text[PATH_MAX];
    proc_text(pid, "cmdline", text);
    *strchrnul(text, ' ') = '\0'; /* of a title that the program has set */
    (void)snprintf(name, NAME_BYTES, "%.*s", NAME_BYTES - 1, basename(text));
    for (size_t i = 0; i < countof(helpers); i++) {
        if (strcmp(name, helpers[i]) == 0) {
            return true;
        }
    }
    return name[0] == '\0';
}

/* Finds a program below `root` that nothing would reseed. */
static bool stranger_find(pid_t root, char name[NAME_BYTES])
{
    bool found = false;
    DIR *proc = opendir("/proc");
    for (const struct dirent *e; !found && proc != nullptr && (e = readdir(proc)) != nullptr;) {
        const pid_t pid = (pid_t)strtol(e->d_name, nullptr, 10);
        found = pid != getpid() && is_below(pid, root) && !is_helper(pid, name) &&
                threads_find((struct thread_search){.pid = pid, .with_ready = true}) == 0;
    }
    if (proc != nullptr) {
        (void)closedir(proc);
    }
    return found;
}

static struct status strangers_refuse(pid_t root, struct errmsg *msg)
{
    char name[NAME_BYTES];
    const uint64_t end_ms = clock_now_ms(clock_real()) + SETTLE_MS;
    while (stranger_find(root, name)) {
        if (clock_now_ms(clock_real()) > end_ms) {
            return status_fail(msg, STATUS_UNSUPPORTED,
                               "Skep cannot reseed %s%s; do that in after_restore, which may be "
                               "empty ([true] for a server) if it draws no random numbers",
                               name,
                               strncmp(name, "python", strlen("python")) == 0
                                   ? " without the PYTHONPATH that it was given"
                                   : "");
        }
        (void)usleep(PAUSE_US_MAX);
    }
    return status_ok();
}

/* ---- Around the snapshot ---- */

struct status processes_prepare(pid_t root, bool has_hook, struct errmsg *msg)
{
    TRY(marker_write("prepare", (struct bytes){}, msg));
    if (!threads_await(false)) { /* A program that embeds Python may never let its threads run. */
        (void)threads_find((struct thread_search){.forgets = true});
    }
    TRY(failure_check(msg));
    return has_hook ? status_ok() : strangers_refuse(root, msg);
}

struct status processes_announce(struct bytes restored, struct errmsg *msg)
{
    return marker_write("restored", restored, msg);
}

/* A server that exposes /tmp would reveal its seed. The file stays for programs that start later,
 * and one that is starting now may still take its seed from there. */
static struct status entropy_replace(struct errmsg *msg)
{
    char path[PATH_MAX];
    uint8_t other[SKEP_ENTROPY_BYTES];
    AUTO_CLOSE int fd = open(path_of("restored", path), O_WRONLY | O_CLOEXEC);
    return fd >= 0 && getentropy(other, sizeof other) == 0 &&
                   file_write(fd, bytes_of(other, sizeof other))
               ? status_ok()
               : file_error(msg, "write", path);
}

struct status processes_resume(struct errmsg *msg)
{
    if (!threads_await(true)) {
        return status_fail(msg, STATUS_FAILED, "a Python process does not let Skep reseed it");
    }
    TRY(failure_check(msg));
    return entropy_replace(msg);
}

int processes_run(const char *action)
{
    struct errmsg msg = {};
    const struct status s =
        strcmp(action, "resume") == 0
            ? processes_resume(&msg)
            : processes_prepare(getppid(), strcmp(action, "prepare-with-hook") == 0, &msg);
    (void)printf("%d %s", (int)s.code, msg.text);
    return status_is_ok(s) ? EXIT_SUCCESS : EXIT_FAILURE;
}
