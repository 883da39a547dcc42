#include "common/folders.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static struct status make(const char *path, mode_t mode, struct errmsg *msg)
{
    if (mkdir(path, mode) != 0) {
        int error = errno;
        return error == EEXIST ? status_ok()
                               : status_fail(msg, status_from_errno(error), "make %s: %s", path,
                                             strerror(error));
    }
    return chmod(path, mode) == 0
               ? status_ok()
               : status_fail(msg, status_from_errno(errno), "make %s: %s", path, strerror(errno));
}

struct status folders_make_above(const char *path, struct errmsg *msg)
{
    char at[PATH_MAX];
    int size = snprintf(at, sizeof at, "%s", path);
    if (size < 0 || (size_t)size >= sizeof at) {
        return status_fail(msg, STATUS_LIMIT, "create %.80s...: the path is too long", path);
    }
    for (; size > 1 && at[size - 1] == '/'; size--) {
        at[size - 1] = '\0';
    }
    for (char *slash = strchr(at, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        if (slash > at) {
            *slash = '\0';
            TRY(make(at, 0755, msg));
            *slash = '/';
        }
    }
    return status_ok();
}

struct status folders_make(const char *path, struct errmsg *msg)
{
    TRY(folders_make_above(path, msg));
    return make(path, 0700, msg);
}

DIR *folders_list(int at, const char *name)
{
    int fd = openat(at, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    DIR *dir = fd < 0 ? NULL : fdopendir(fd);
    if (dir == NULL && fd >= 0) {
        int error = errno;
        (void)close(fd);
        errno = error;
    }
    return dir;
}
