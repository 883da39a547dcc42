#include "agent/save/process_freeze.h"

#include "common/cleanup.h"
#include "common/clock.h"
#include "common/file.h"
#include "common/folders.h"

#include <dirent.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ptrace.h>
#include <unistd.h>

enum { STOP_MS_MAX = 5000, STOP_POLL_US = 200, PROCESSES_MAX = 1 << 20, PATH_BYTES = 64 };

struct frozen_process {
    pid_t pid, parent;
};

struct freeze {
    struct buffer tree; /* of struct frozen_process; parents come before their children */
    uint64_t until_ms;  /* the end of all waiting for system calls */
    void (*fn)(void *data);
    void *data;
};

static bool is_late(const struct freeze *f)
{
    return clock_now_ms(clock_real()) >= f->until_ms;
}

/* Returns the next thread of /proc/PID/task. Returns 0 at the end, and then starts over. */
static pid_t thread_next(DIR *tasks)
{
    for (const struct dirent *e; (e = readdir(tasks)) != nullptr;) {
        if (e->d_name[0] != '.') {
            return (pid_t)strtol(e->d_name, nullptr, 10);
        }
    }
    rewinddir(tasks);
    return 0;
}

/* The state's letter in /proc, since waitpid would consume a signal that the thread is about to
 * receive. X if the thread is gone or has another parent, as a stranger that reuses its ID
 * would. */
static char state_of(DIR *tasks, pid_t thread, pid_t parent)
{
    char path[PATH_BYTES], text[128] = "";
    (void)snprintf(path, sizeof path, "%d/stat", (int)thread);
    const char *end = file_read_path(dirfd(tasks), path, 0, text, sizeof text - 4) > 0
                          ? strrchr(text, ')')
                          : nullptr;
    if (end == nullptr || strtol(end + 3, nullptr, 10) != parent) {
        return 'X';
    }
    return end[2];
}

/* Such a thread stops only after the answer, which the frozen sentry does not send. */
static bool awaits_sentry(DIR *tasks, pid_t thread)
{
    char path[PATH_BYTES], text[64] = "";
    (void)snprintf(path, sizeof path, "%d/wchan", (int)thread);
    return file_read_path(dirfd(tasks), path, 0, text, sizeof text - 1) > 0 &&
           strstr(text, "seccomp") != nullptr;
}

/* Returns whether a thread was still running, and so may have started another. */
static bool threads_stop(const struct freeze *f, DIR *tasks, pid_t parent)
{
    bool found = false;
    for (pid_t thread; (thread = thread_next(tasks)) != 0;) {
        if (state_of(tasks, thread, parent) != 'X' &&
            ptrace(PTRACE_SEIZE, thread, nullptr, nullptr) == 0) {
            found = true;
            (void)ptrace(PTRACE_INTERRUPT, thread, nullptr, nullptr);
            while (strchr("tTZX", state_of(tasks, thread, parent)) == nullptr &&
                   !awaits_sentry(tasks, thread) && !is_late(f)) {
                (void)usleep(STOP_POLL_US);
            }
        }
    }
    return found;
}

static void children_add(struct freeze *f, DIR *tasks, pid_t thread, pid_t pid)
{
    char path[PATH_BYTES];
    struct buffer text = {};
    (void)snprintf(path, sizeof path, "%d/children", (int)thread);
    AUTO_CLOSE int fd = openat(dirfd(tasks), path, O_RDONLY | O_CLOEXEC);
    bool good = fd >= 0 && file_read_all(fd, PROCESSES_MAX, &text) &&
                status_is_ok(buffer_append(&text, "", 1));
    for (char *at = (char *)text.data; good;) {
        const struct frozen_process child = {(pid_t)strtol(at, &at, 10), pid};
        good = child.pid > 0 && status_is_ok(buffer_append(&f->tree, &child, sizeof child));
    }
    buffer_close(&text);
}

/* Returns whether a thread was still running. Then a process may have exited meanwhile, and left
 * its children to one that was already visited. */
static bool tree_stop(struct freeze *f)
{
    bool found = false;
    f->tree.size = sizeof(struct frozen_process);
    for (size_t i = 0; i < f->tree.size / sizeof(struct frozen_process) && i < PROCESSES_MAX; i++) {
        const struct frozen_process p = ((struct frozen_process *)(void *)f->tree.data)[i];
        char path[PATH_BYTES];
        (void)snprintf(path, sizeof path, "/proc/%d/task", (int)p.pid);
        DIR *tasks = folders_list(AT_FDCWD, path);
        if (tasks == nullptr) {
            continue;
        }
        while (i > 0 && threads_stop(f, tasks, p.parent) && !is_late(f)) {
            found = true;
        }
        const bool belongs = i == 0 || state_of(tasks, p.pid, p.parent) != 'X';
        for (pid_t thread; belongs && (thread = thread_next(tasks)) != 0;) {
            children_add(f, tasks, thread, p.pid);
        }
        (void)closedir(tasks);
    }
    return found;
}

/* The kernel resumes all tracees when this thread ends. */
static void *freeze_run(void *data)
{
    struct freeze *f = data;
    while (tree_stop(f)) {
    }
    f->fn(f->data);
    return nullptr;
}

struct status process_freeze_during(pid_t parent, void (*fn)(void *data), void *data)
{
    struct freeze f = {
        .until_ms = clock_now_ms(clock_real()) + STOP_MS_MAX, .fn = fn, .data = data};
    pthread_t thread;
    TRY(buffer_append(&f.tree, &(struct frozen_process){.pid = parent},
                      sizeof(struct frozen_process)));
    const bool ran =
        pthread_create(&thread, nullptr, freeze_run, &f) == 0 && pthread_join(thread, nullptr) == 0;
    buffer_close(&f.tree);
    return status_of(ran ? STATUS_OK : STATUS_NOMEM);
}
