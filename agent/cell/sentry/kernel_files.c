#include "agent/cell/sentry/kernel_files.h"

#include <fnmatch.h>
#include <stdio.h>
#include <unistd.h>

/* Finds the path of an open file below the cell's root, without symbolic links. */
static bool path_of(const struct guest *g, int fd, char path[GUEST_PATH_BYTES])
{
    char own[GUEST_MAGIC_BYTES];
    (void)snprintf(own, sizeof own, "self/fd/%d", fd);
    ssize_t size = readlinkat(g->proc_fd, own, path, GUEST_PATH_BYTES);
    if (size <= 0 || size == GUEST_PATH_BYTES) {
        return false;
    }
    path[size] = '\0';
    return true;
}

bool kernel_files_is_thread_name(const struct guest *g, int fd)
{
    char path[GUEST_PATH_BYTES];
    return path_of(g, fd, path) && (fnmatch("/proc/*/comm", path, FNM_PATHNAME) == 0 ||
                                    fnmatch("/proc/*/task/*/comm", path, FNM_PATHNAME) == 0);
}
