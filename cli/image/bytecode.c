#include "cli/image/bytecode.h"

#include "cli/image/beneath.h"
#include "cli/image/unpack.h"
#include "common/cleanup.h"

#include <dirent.h>
#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define CACHE_FOLDER "__pycache__"

/* PEP 552, little-endian. With flags, the last two fields are a hash of the source. */
struct pyc_header {
    uint32_t magic, flags, source_s, source_bytes;
};

struct bytecode_walk {
    int root;
    uint32_t unix_s;
    char path[IMAGE_PATH_BYTES_MAX + 1]; /* of the directory being read; empty, or ends in "/" */
};

/* The source of __pycache__/NAME.TAG.pyc is NAME.py, which may be a symbolic link. */
static bool source_stat(const struct bytecode_walk *w, const char *pyc, struct stat *out)
{
    char path[IMAGE_PATH_BYTES_MAX + 1], real[IMAGE_PATH_BYTES_MAX + 1];
    const int above = (int)(strlen(w->path) - strlen(CACHE_FOLDER "/"));
    const int size =
        snprintf(path, sizeof path, "%.*s%.*s.py", above, w->path, (int)strcspn(pyc, "."), pyc);
    return size > 0 && (size_t)size < sizeof path && beneath_resolve(w->root, path, true, real) &&
           fstatat(w->root, real, out, AT_SYMLINK_NOFOLLOW) == 0;
}

/* Returns -1 with errno. */
static int redate(const struct bytecode_walk *w, int folder, const char *name, mode_t mode)
{
    struct pyc_header h;
    struct stat source;
    AUTO_CLOSE int fd = openat(folder, name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) {
        return -1;
    }
    if (pread(fd, &h, sizeof h, 0) != (ssize_t)sizeof h || h.flags != 0 ||
        !source_stat(w, name, &source) || le32toh(h.source_s) != (uint32_t)source.st_mtime ||
        le32toh(h.source_bytes) != (uint32_t)source.st_size) {
        return 0;
    }
    const uint32_t date = htole32(w->unix_s);
    AUTO_CLOSE int out = fchmod(fd, mode | S_IWUSR) != 0
                             ? -1
                             : openat(folder, name, O_WRONLY | O_NOFOLLOW | O_CLOEXEC);
    return out < 0 || pwrite(out, &date, sizeof date, offsetof(struct pyc_header, source_s)) < 0
               ? -1
               : fchmod(fd, mode);
}

/* The unpacker has bounded the depth and the paths. Returns -1 with errno. */
static int folder_walk(struct bytecode_walk *w, int parent, const char *name)
{
    AUTO_CLOSE int fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    DIR *dir = fd < 0 ? nullptr : fdopendir(fd);
    if (dir == nullptr) {
        return -1;
    }
    const int folder = fd_steal(&fd);
    const size_t used = strlen(w->path);
    int result = 0;
    for (const struct dirent *e; result == 0 && (e = readdir(dir)) != nullptr;) {
        struct stat st;
        if (strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0) {
            continue;
        }
        result = fstatat(folder, e->d_name, &st, AT_SYMLINK_NOFOLLOW);
        if (result == 0 && S_ISDIR(st.st_mode) && used + strlen(e->d_name) + 1 < sizeof w->path) {
            (void)snprintf(w->path + used, sizeof w->path - used, "%s/", e->d_name);
            result = folder_walk(w, folder, e->d_name);
            w->path[used] = '\0';
        } else if (result == 0 && S_ISREG(st.st_mode) && strcmp(name, CACHE_FOLDER) == 0 &&
                   fnmatch("?*.*.pyc", e->d_name, FNM_PERIOD) == 0) {
            result = redate(w, folder, e->d_name, st.st_mode & 07777);
        }
    }
    const int error = errno;
    (void)closedir(dir);
    errno = error;
    return result;
}

struct status bytecode_redate(int root, uint32_t unix_s, struct errmsg *msg)
{
    struct bytecode_walk w = {.root = root, .unix_s = unix_s};
    return folder_walk(&w, root, ".") == 0
               ? status_ok()
               : status_fail(msg, status_from_errno(errno), "update the dates in bytecode: %s",
                             strerror(errno));
}
