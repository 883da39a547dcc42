#include "agent/runners/c/orphans.h"

#include <dirent.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

static bool has(const pid_t *pids, size_t count, pid_t pid)
{
    for (size_t i = 0; i < count; i++) {
        if (pids[i] == pid) {
            return true;
        }
    }
    return false;
}

/* Looks for one child, or any: false when there is none. *ended: it has ended. */
static bool look(const struct orphans *o, idtype_t which, pid_t pid, bool *ended)
{
    siginfo_t info = {};
    int flags = WEXITED | WNOHANG | WNOWAIT | (o->threads ? __WNOTHREAD : 0);
    bool there = waitid(which, (id_t)pid, &info, flags) == 0;
    *ended = there && info.si_pid != 0;
    return there;
}

/* Fills pids with the children, or with those that have ended. SIZE_MAX: there are more. */
static size_t children(const struct orphans *o, bool ended_only, pid_t pids[ORPHANS_MAX])
{
    DIR *all = opendir("/proc");
    size_t count = 0;
    for (const struct dirent *e = nullptr; all != nullptr && (e = readdir(all)) != nullptr;) {
        pid_t pid = (pid_t)strtol(e->d_name, nullptr, 10);
        bool ended;
        if (pid <= 1 || !look(o, P_PID, pid, &ended) || (ended_only && !ended)) {
            continue;
        }
        if (count == ORPHANS_MAX) {
            count = SIZE_MAX;
            break;
        }
        pids[count++] = pid;
    }
    if (all != nullptr) {
        (void)closedir(all);
    }
    return count;
}

void orphans_open(struct orphans *o, bool threads)
{
    bool ended;
    o->threads = threads;
    o->seen_count = 0;
    o->kept_count = getpid() != 1 ? SIZE_MAX : 0;
    if (getpid() == 1 && look(o, P_ALL, 0, &ended)) {
        o->kept_count = children(o, false, o->kept);
    }
}

void orphans_reap(struct orphans *o)
{
    bool ended = false;
    if (o->kept_count == SIZE_MAX) {
        return;
    }
    if (!look(o, P_ALL, 0, &ended) || !ended) {
        o->seen_count = 0;
        return;
    }
    static pid_t pids[ORPHANS_MAX];
    size_t count = children(o, true, pids);
    count = count == SIZE_MAX ? ORPHANS_MAX : count;
    size_t left = 0;
    for (size_t i = 0; i < count; i++) {
        if (has(o->kept, o->kept_count, pids[i])) {
            continue;
        }
        if (o->threads || has(o->seen, o->seen_count, pids[i])) {
            (void)waitpid(pids[i], nullptr, WNOHANG);
        } else {
            pids[left++] = pids[i];
        }
    }
    for (size_t i = 0; i < left; i++) {
        o->seen[i] = pids[i];
    }
    o->seen_count = left;
}
