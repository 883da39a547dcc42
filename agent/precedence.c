#include "agent/precedence.h"

#include "common/file.h"
#include "common/log.h"

#include <dirent.h>
#include <errno.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

/* Nine times the share of a program that nobody has set (sched(7)). */
#define PRECEDENCE_NICE (-10)
#define PRECEDENCE_TEXT "-10"

/* Whether it carries messages, by its name: the others do work that may wait. */
static bool is_of_connections(const char *thread)
{
    static const char name[] = "nng:";
    char path[64], text[sizeof name] = "";
    (void)snprintf(path, sizeof path, "/proc/self/task/%.16s/comm", thread);
    return file_read_text(AT_FDCWD, path, 0, text, sizeof text) && strcmp(text, name) == 0;
}

/* What the thread starts does not inherit it (sched(7), SCHED_RESET_ON_FORK). */
static int thread_prefer(pid_t thread)
{
    const struct sched_param none = {.sched_priority = 0};
    if (sched_setscheduler(thread, SCHED_OTHER | SCHED_RESET_ON_FORK, &none) != 0 ||
        setpriority(PRIO_PROCESS, (id_t)thread, PRECEDENCE_NICE) != 0) {
        return errno;
    }
    return 0;
}

static int threads_prefer(void)
{
    int error = thread_prefer(getpid());
    DIR *dir = error == 0 ? opendir("/proc/self/task") : nullptr;
    const struct dirent *e = nullptr;
    while (dir != nullptr && (e = readdir(dir)) != nullptr) {
        if (is_of_connections(e->d_name)) {
            (void)thread_prefer((pid_t)strtol(e->d_name, nullptr, 10)); /* It may have ended. */
        }
    }
    if (dir != nullptr) {
        (void)closedir(dir);
    }
    return error;
}

/* Where the kernel shares the processors out by session first (sched(7), autogroup), a thread's own
 * value counts within its session alone. Each cell has a session of its own. */
static void session_prefer(void)
{
    if (getsid(0) == getpid()) {
        (void)file_write_setting(AT_FDCWD, "/proc/self/autogroup", PRECEDENCE_TEXT);
    }
}

void precedence_take(void)
{
    errno = 0;
    if (getpriority(PRIO_PROCESS, 0) != 0) {
        return; /* Somebody has chosen a value for it. */
    }
    int error = threads_prefer();
    if (error != 0) {
        LOG_INFO("cannot give the agent CPU priority over its cells",
                 LOG_STR("why", strerror(error)));
        return;
    }
    session_prefer();
}
