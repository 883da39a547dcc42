#include "agent/cell/common/lease_watch.h"

#include "agent/cell/common/cell.h"
#include "common/file.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <time.h>
#include <unistd.h>

enum { LOOK_MS = 500, SUSPEND_US_MAX = 5 * 1000 * 1000 };

/* Leases are on the monotonic clock, which stops while the machine is suspended. Never 0. */
static uint64_t suspended_us(void)
{
    struct timespec awake = {}, all = {};
    (void)clock_gettime(CLOCK_MONOTONIC, &awake);
    (void)clock_gettime(CLOCK_BOOTTIME, &all);
    const int64_t us = (all.tv_sec - awake.tv_sec) * 1000000 + (all.tv_nsec - awake.tv_nsec) / 1000;
    return us > 0 ? (uint64_t)us : 1;
}

static bool group_signal(const struct cgroup *g, int signal)
{
    return g->count > 0 && cgroup_signal(g->places[0].fd, signal);
}

bool lease_watch_step(struct lease_watch *w, uint64_t now_us)
{
    if (w->group == nullptr || now_us < w->look_us) {
        return true;
    }
    w->look_us = now_us + LOOK_MS * UINT64_C(1000);
    uint64_t until_us = 0;
    if (file_read_path(AT_FDCWD, CELL_LEASE_FILE, O_NOFOLLOW, &until_us, sizeof until_us) < 0 &&
        errno != ENOENT) {
        return false;
    }
    const uint64_t before_us = w->suspended_us;
    w->suspended_us = suspended_us();
    if (until_us != 0 && before_us != 0 && w->suspended_us > before_us + SUSPEND_US_MAX) {
        return false;
    }
    const bool was_paused = w->paused;
    w->paused = until_us != 0 && now_us >= until_us;
    /* SIGSTOP is repeated for a process that was being forked. */
    return w->paused ? group_signal(w->group, SIGSTOP)
                     : !was_paused || group_signal(w->group, SIGCONT);
}

int lease_watch_timeout(const struct lease_watch *w, int timeout_ms)
{
    return w->group != nullptr && (timeout_ms < 0 || timeout_ms > LOOK_MS) ? LOOK_MS : timeout_ms;
}
