#include "agent/runners/exec/copy_target.h"

#include "common/cleanup.h"
#include "common/file.h"
#include "common/rootfs/root_path.h"
#include "common/runner/step_sandbox.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

enum { PIECE_BYTES = 128 << 10 };

/* The static functions take paths from beneath_resolve. */
static bool is_directory(const struct copy_target *t, const char *real)
{
    struct stat st;
    return fstatat(t->root, real, &st, AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW) == 0 &&
           S_ISDIR(st.st_mode);
}

static bool directory_make(const struct copy_target *t, char *real);

static bool parent_make(const struct copy_target *t, char *real)
{
    char *slash = strrchr(real, '/');
    if (slash == nullptr) {
        return true;
    }
    *slash = '\0';
    const bool made = directory_make(t, real);
    *slash = '/';
    return made;
}

static bool directory_make(const struct copy_target *t, char *real)
{
    const bool made =
        is_directory(t, real) || (parent_make(t, real) && mkdirat(t->root, real, 0755) == 0 &&
                                  fchownat(t->root, real, t->uid, t->gid, 0) == 0);
    errno = errno == EEXIST ? ENOTDIR : errno;
    return made;
}

bool copy_target_directory(const struct copy_target *t, const char *path)
{
    char real[ROOT_PATH_BYTES_MAX + 1];
    return beneath_resolve(t->root, path, true, real) &&
           (step_path_is_reserved(real) || directory_make(t, real));
}

/* With `to` -1, the content is dropped. */
static bool content_copy(const struct copy_file *f, int to)
{
    char piece[PIECE_BYTES];
    for (off_t left = f->st.st_size; left > 0; left -= PIECE_BYTES) {
        const size_t size = left < PIECE_BYTES ? (size_t)left : PIECE_BYTES;
        errno = ENODATA;
        if (file_read(f->content, piece, size) != (ssize_t)size ||
            (to >= 0 && !file_write(to, bytes_of(piece, size)))) {
            return false;
        }
    }
    return true;
}

static bool file_create(const struct copy_target *t, const char *real, const struct copy_file *f)
{
    char first[ROOT_PATH_BYTES_MAX + 1];
    if (!S_ISREG(f->st.st_mode)) {
        return (S_ISDIR(f->st.st_mode)   ? mkdirat(t->root, real, 0700)
                : S_ISLNK(f->st.st_mode) ? symlinkat(f->link, t->root, real)
                                         : mkfifoat(t->root, real, 0600)) == 0;
    }
    if (f->link[0] != '\0') {
        return beneath_resolve(t->root, f->link, true, first) &&
               linkat(t->root, first, t->root, real, 0) == 0;
    }
    AUTO_CLOSE int fd = openat(t->root, real, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    return fd >= 0 && content_copy(f, fd);
}

static bool time_set(const struct copy_target *t, const char *real, struct timespec time)
{
    return utimensat(t->root, real, (struct timespec[]){time, time}, AT_SYMLINK_NOFOLLOW) == 0;
}

/* A change of the owner clears the set-ID bits, so the mode follows it. */
static bool attributes_set(struct copy_target *t, const char *real, const struct stat *st)
{
    if (fchownat(t->root, real, t->has_owner ? t->uid : st->st_uid,
                 t->has_owner ? t->gid : st->st_gid, AT_SYMLINK_NOFOLLOW) != 0 ||
        (!S_ISLNK(st->st_mode) &&
         fchmodat(t->root, real, (t->has_mode ? t->mode : st->st_mode) & 07777, 0) != 0)) {
        return false;
    }
    if (!S_ISDIR(st->st_mode)) {
        return time_set(t, real, st->st_mtim);
    }
    errno = ENOMEM;
    return status_is_ok(buffer_append(&t->times, &st->st_mtim, sizeof st->st_mtim)) &&
           status_is_ok(buffer_append(&t->times, real, strlen(real) + 1));
}

bool copy_target_put(struct copy_target *t, const char *path, const struct copy_file *f)
{
    char real[ROOT_PATH_BYTES_MAX + 1], followed[ROOT_PATH_BYTES_MAX + 1];
    if (!beneath_resolve(t->root, path, false, real)) {
        return false;
    }
    if (step_path_is_reserved(real)) {
        return !S_ISREG(f->st.st_mode) || content_copy(f, -1);
    }
    if (S_ISDIR(f->st.st_mode) && beneath_resolve(t->root, real, true, followed) &&
        is_directory(t, followed)) {
        return real[0] == '\0' || strcmp(real, followed) != 0 || attributes_set(t, real, &f->st);
    }
    return parent_make(t, real) && (unlinkat(t->root, real, 0) == 0 || errno == ENOENT) &&
           file_create(t, real, f) && attributes_set(t, real, &f->st);
}

void copy_target_finish(struct copy_target *t)
{
    struct timespec time;
    for (size_t at = 0; at + sizeof time < t->times.size;) {
        const char *real = (const char *)t->times.data + at + sizeof time;
        memcpy(&time, t->times.data + at, sizeof time);
        (void)time_set(t, real, time);
        at += sizeof time + strlen(real) + 1;
    }
    buffer_close(&t->times);
}
