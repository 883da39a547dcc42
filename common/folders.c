#include "common/folders.h"

#include "common/cleanup.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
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
    for (char *slash = strchr(at, '/'); slash != nullptr; slash = strchr(slash + 1, '/')) {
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

struct status folders_pin(struct folders_pin *pin, const char *path, struct errmsg *msg)
{
    char above[PATH_MAX];
    struct stat parent = {.st_uid = 0}, own;
    pin->fd = -1;
    if (mkdir(path, 0700) != 0 && errno != EEXIST) {
        return status_fail(msg, status_from_errno(errno), "make %s: %s", path, strerror(errno));
    }
    (void)snprintf(pin->path, sizeof pin->path, "%s", path);
    (void)snprintf(above, sizeof above, "%s", path);
    if (geteuid() != 0 || stat(dirname(above), &parent) != 0 || parent.st_uid == 0) {
        return status_ok();
    }
    pin->fd = open(path, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (pin->fd < 0) {
        pin->fd = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
        if (pin->fd < 0 || fstat(pin->fd, &own) != 0 || own.st_uid != parent.st_uid) {
            return status_fail(msg, STATUS_DENIED,
                               "%s is neither a directory nor a link to a directory of the same "
                               "user; remove it",
                               path);
        }
    }
    (void)snprintf(pin->path, sizeof pin->path, "/proc/self/fd/%d", pin->fd);
    return status_ok();
}

void folders_unpin(struct folders_pin *pin)
{
    cleanup_close(&pin->fd);
    pin->fd = -1;
}

DIR *folders_list(int at, const char *name)
{
    int fd = openat(at, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    DIR *dir = fd < 0 ? nullptr : fdopendir(fd);
    if (dir == nullptr && fd >= 0) {
        int error = errno;
        (void)close(fd);
        errno = error;
    }
    return dir;
}

/* A file with several names may be anybody's. */
static bool give(int at, const char *name, const struct stat *owner)
{
    struct stat st;
    AUTO_CLOSE int fd = openat(at, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &st) != 0) {
        return errno == ENOENT;
    }
    return st.st_uid == owner->st_uid || (!S_ISDIR(st.st_mode) && st.st_nlink > 1) ||
           fchownat(fd, "", owner->st_uid, owner->st_gid, AT_EMPTY_PATH) == 0;
}

struct status folders_give_to_owner(const char *folder, const char *name, struct errmsg *msg)
{
    struct stat owner;
    AUTO_CLOSE int at = geteuid() == 0 ? open(folder, O_PATH | O_DIRECTORY | O_CLOEXEC) : -1;
    if (at < 0 || fstat(at, &owner) != 0 || owner.st_uid == 0) {
        return status_ok();
    }
    int error = give(at, name, &owner) ? 0 : errno;
    DIR *dir = folders_list(at, name);
    for (const struct dirent *e; dir != nullptr && error == 0 && (e = readdir(dir)) != nullptr;) {
        error = strcmp(e->d_name, "..") == 0 || give(dirfd(dir), e->d_name, &owner) ? 0 : errno;
    }
    if (dir != nullptr) {
        (void)closedir(dir);
    }
    return error == 0 ? status_ok()
                      : status_fail(msg, status_from_errno(error), "chown %s/%s: %s", folder, name,
                                    strerror(error));
}
