#include "common/rootfs/root_open.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { RESOLVE_TRIES_MAX = 64 };

/* The kernel gives up on ".." if anything on the host was renamed or mounted meanwhile. */
int root_open_path(int root_fd, const char *path, uint64_t flags, uint64_t resolve)
{
    const struct open_how how = {.flags = flags | O_PATH | O_CLOEXEC,
                                 .resolve = resolve | RESOLVE_IN_ROOT | RESOLVE_NO_MAGICLINKS};
    int fd, tries = 0;
    do {
        fd = (int)syscall(SYS_openat2, root_fd, path, &how, sizeof how);
    } while (fd < 0 && errno == EAGAIN && ++tries < RESOLVE_TRIES_MAX);
    return fd;
}
