#include "scheduler/replica/space_waits.h"
#include "scheduler/replica/uv_workarounds.h"

#include <errno.h>
#include <stdatomic.h>
#include <sys/vfs.h>
#include <unistd.h>

enum {
    PAUSE_MS = 100,
    /* A new segment leaves this much for audit files, certificates and the next start. */
    SLACK_BYTES = 4 << 20,
};

static atomic_uint hosts, waiting;
static thread_local bool is_loop, is_waiting;

void space_waits_start(void)
{
    is_loop = true;
    atomic_fetch_add(&hosts, 1);
}

void space_waits_stop(void)
{
    atomic_fetch_sub(&hosts, 1);
}

bool space_waits_any(void)
{
    return atomic_load(&waiting) > 0;
}

static bool may_wait(ssize_t result)
{
    return (result == -ENOSPC || result == -EDQUOT) && !is_loop && atomic_load(&hosts) > 0;
}

/* Returns whether a call with this result is repeated, and pauses if so. */
static bool repeats(ssize_t result)
{
    const bool again = may_wait(result);
    if (again && !is_waiting) {
        atomic_fetch_add(&waiting, 1);
    } else if (!again && is_waiting) {
        atomic_fetch_sub(&waiting, 1);
    }
    is_waiting = again;
    if (again) {
        uv_sleep(PAUSE_MS);
    }
    return again;
}

/* A write that must fail is not tried, because it would take the last blocks for a moment. */
static bool is_worth_trying(int fd, uint64_t bytes)
{
    struct statfs st;
    if (!may_wait(-ENOSPC) || fstatfs(fd, &st) != 0 || st.f_blocks == 0) {
        return true;
    }
    return (geteuid() == 0 ? st.f_bfree : st.f_bavail) * (uint64_t)st.f_frsize >= bytes;
}

/* Frees what a failed call has taken. Worker threads write only new files. */
static ssize_t undo(int fd, off_t offset, ssize_t result)
{
    return may_wait(result) && ftruncate(fd, offset) != 0 ? -errno : result;
}

/* A short write hides its error, so one more byte is written to learn the cause. */
static int short_write_cause(int fd, off_t end)
{
    return pwrite(fd, "", 1, end) < 0 ? -errno : -ENOSPC;
}

int space_waits_fallocate(int fd, off_t offset, off_t bytes)
{
    ssize_t result;
    do {
        result = is_worth_trying(fd, (uint64_t)bytes + SLACK_BYTES)
                     ? undo(fd, offset, uv_workarounds_fallocate(fd, offset, bytes))
                     : -ENOSPC;
    } while (repeats(result));
    return (int)result;
}

/* The int that uv_fs_write returns cannot hold a count of 2 GiB. */
static ssize_t write_once(int fd, const uv_buf_t *bufs, unsigned count, int64_t offset)
{
    uv_fs_t request = {.result = 0};
    const int result = uv_fs_write(nullptr, &request, fd, bufs, count, offset, nullptr);
    return request.result > 0 ? request.result : result;
}

ssize_t space_waits_write(int fd, const uv_buf_t *bufs, unsigned count, int64_t offset)
{
    uint64_t bytes = 0;
    for (unsigned i = 0; i < count; i++) {
        bytes += bufs[i].len;
    }
    ssize_t result;
    do {
        result = is_worth_trying(fd, bytes) ? write_once(fd, bufs, count, offset) : -ENOSPC;
        if (result >= 0 && (uint64_t)result < bytes && may_wait(-ENOSPC)) {
            result = short_write_cause(fd, offset + result);
        }
        result = undo(fd, offset, result);
    } while (repeats(result));
    return result;
}

int space_waits_open(const char *path, int flags, int mode, int *fd)
{
    uv_fs_t request;
    int result;
    do {
        result = uv_fs_open(nullptr, &request, path, flags, mode, nullptr);
    } while (repeats(result));
    if (result < 0) {
        return result;
    }
    *fd = result;
    return 0;
}

int space_waits_rename(const char *from, const char *to)
{
    uv_fs_t request;
    int result;
    do {
        result = uv_fs_rename(nullptr, &request, from, to, nullptr);
    } while (repeats(result));
    return result;
}
