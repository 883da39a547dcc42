#include "agent/cell/common/lease_watch.h"

#include "agent/cell/common/cell.h"
#include "common/cleanup.h"
#include "common/file.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { LOOK_MS = 500 };

/* False if a process may have been missed. */
static bool group_signal(const struct cgroup *g, int signal)
{
    int fd = g->count > 0 ? openat(g->places[0].fd, "cgroup.procs", O_RDONLY | O_CLOEXEC) : -1;
    FILE *list = fd >= 0 ? fdopen(fd, "r") : NULL;
    if (list == NULL) {
        cleanup_close(&fd);
        return false;
    }
    bool all = true;
    for (char line[32]; fgets(line, sizeof line, list) != NULL;) {
        const pid_t pid = (pid_t)strtol(line, NULL, 10);
        all = (pid <= 0 || pid == getpid() || kill(pid, signal) == 0 || errno == ESRCH) && all;
    }
    all = all && ferror(list) == 0;
    (void)fclose(list);
    return all;
}

bool lease_watch_step(struct lease_watch *w, uint64_t now_us)
{
    if (w->group == NULL || now_us < w->look_us) {
        return true;
    }
    w->look_us = now_us + LOOK_MS * UINT64_C(1000);
    uint64_t until_us = 0;
    if (file_read_path(AT_FDCWD, CELL_LEASE_FILE, O_NOFOLLOW, &until_us, sizeof until_us) < 0) {
        return errno == ENOENT;
    }
    const bool was_paused = w->paused;
    w->paused = until_us != 0 && now_us >= until_us;
    /* SIGSTOP is repeated for a process that was being forked. */
    return w->paused ? group_signal(w->group, SIGSTOP)
                     : !was_paused || group_signal(w->group, SIGCONT);
}

int lease_watch_timeout(const struct lease_watch *w, int timeout_ms)
{
    return w->group != NULL && (timeout_ms < 0 || timeout_ms > LOOK_MS) ? LOOK_MS : timeout_ms;
}
