#include "scheduler/replica/uv_workarounds.h"

#include "common/check.h"
#include "common/write_back.h"

#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { ZEROS_BYTES = 256 << 10 };

static thread_local unsigned hosts;
static thread_local struct uv_workarounds noted;

void uv_workarounds_enter(void)
{
    hosts++;
}

void uv_workarounds_leave(void)
{
    CHECK(hosts > 0);
    hosts--;
}

bool uv_workarounds_take(struct uv_workarounds *out)
{
    if (noted.contexts_count == 0) {
        return false;
    }
    *out = noted;
    noted.contexts_count = 0;
    return true;
}

void uv_workarounds_finish(struct uv_workarounds *ends)
{
    for (size_t i = 0; i < ends->contexts_count; i++) {
        (void)syscall(SYS_io_destroy, ends->contexts[i]);
    }
    ends->contexts_count = 0;
}

int uv_workarounds_io_destroy(unsigned long context)
{
    if (hosts > 0 && noted.contexts_count < UV_WORKAROUNDS_MAX) {
        noted.contexts[noted.contexts_count++] = context;
        return 0;
    }
    return syscall(SYS_io_destroy, context) == 0 ? 0 : -errno;
}

int uv_workarounds_fsync(int fd)
{
    int result;
    do {
        result = write_back(fd) && fsync(fd) == 0 ? 0 : -errno;
    } while (result == -EINTR);
    return result;
}

static int write_zeros(int fd, off_t offset, off_t bytes)
{
    static const uint8_t zeros[ZEROS_BYTES];
    for (off_t left = bytes; left > 0;) {
        size_t size = left < ZEROS_BYTES ? (size_t)left : ZEROS_BYTES;
        ssize_t n = pwrite(fd, zeros, size, offset + bytes - left);
        if (n < 0 && errno != EINTR) {
            return -errno;
        }
        left -= n > 0 ? n : 0;
    }
    const int result = uv_workarounds_fsync(fd);
    if (result != 0) {
        return result;
    }
    /* Direct writes of the log go their fast way only where no page is cached. A file system that
     * takes no such advice still has the segment. */
    (void)posix_fadvise(fd, offset, bytes, POSIX_FADV_DONTNEED);
    return 0;
}

int uv_workarounds_fallocate(int fd, off_t offset, off_t bytes)
{
    int error = posix_fallocate(fd, offset, bytes);
    return error == 0 && bytes >= UV_WORKAROUNDS_SEGMENT_BYTES ? write_zeros(fd, offset, bytes)
                                                               : -error;
}
