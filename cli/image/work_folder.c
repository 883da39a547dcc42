#include "cli/image/work_folder.h"

#include "cli/image/beneath.h"
#include "cli/image/parallel.h"
#include "common/child_spawn.h"

#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

static _Atomic(const char *) folder;
static _Atomic pid_t tools[PARALLEL_THREADS_MAX];
static atomic_bool ending;

/* A handler cannot walk a directory. The exec also stops the threads that write into it. The second
 * rm is for what a tool's own children have written meanwhile. */
static void on_signal(int number)
{
    static const char script[] =
        "PATH=$PATH:/usr/bin:/bin; remove() { rm -rf --one-file-system -- \"$0\"; }; "
        "remove 2>/dev/null || { sleep 1; remove; }; kill -s \"$1\" $$";
    const char *path = folder;
    ending = true;
    for (size_t i = 0; i < PARALLEL_THREADS_MAX; i++) {
        const pid_t pid = tools[i];
        if (pid != 0 && kill(pid, SIGTERM) == 0) {
            (void)waitpid(pid, nullptr, 0);
        }
    }
    if (path != nullptr) {
        const char *name = number == SIGINT ? "INT" : number == SIGHUP ? "HUP" : "TERM";
        (void)execl("/bin/sh", "sh", "-c", script, path, name, (char *)nullptr);
    }
    (void)raise(number);
}

bool work_folder_make(char *path)
{
    static const int signals[] = {SIGTERM, SIGINT, SIGHUP};
    const struct sigaction once = {.sa_handler = on_signal,
                                   .sa_flags = (int)(SA_RESETHAND | SA_NODEFER)};
    for (size_t i = 0; i < countof(signals); i++) {
        struct sigaction before;
        if (sigaction(signals[i], nullptr, &before) == 0 && before.sa_handler == SIG_DFL) {
            (void)sigaction(signals[i], &once, nullptr);
        }
    }
    folder = mkdtemp(path);
    return folder != nullptr;
}

bool work_folder_remove(void)
{
    const bool removed = beneath_remove(AT_FDCWD, folder) == 0;
    folder = nullptr;
    return removed;
}

static void tool_replace(pid_t old, pid_t fresh)
{
    for (size_t i = 0; i < PARALLEL_THREADS_MAX; i++) {
        pid_t expected = old;
        if (atomic_compare_exchange_strong(&tools[i], &expected, fresh)) {
            return;
        }
    }
}

void work_folder_tool_add(pid_t pid)
{
    tool_replace(0, pid);
}

int work_folder_tool_wait(pid_t pid)
{
    const int outcome = child_wait(pid);
    tool_replace(pid, 0);
    while (atomic_load(&ending)) { /* Another thread handles the signal, and ends the process. */
        (void)pause();
    }
    return outcome;
}
