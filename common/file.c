#include "common/file.h"

#include "common/check.h"
#include "common/cleanup.h"

#include <errno.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

enum { PIECE_BYTES = 60 << 10, MODE_OF_MKSTEMP = 0600 };

struct status file_error(struct errmsg *msg, const char *verb, const char *path)
{
    const int error = errno;
    return status_fail(msg, status_from_errno(error), "%s %s: %s", verb, path, strerror(error));
}

static bool fail_with(int error)
{
    errno = error;
    return false;
}

/* Without an offset, this and write_fully use the descriptor's position. */
static ssize_t read_fully(int fd, uint8_t *out, size_t size, const uint64_t *offset)
{
    size_t done = 0;
    for (ssize_t n = 1; n != 0 && done < size;) {
        n = offset == nullptr ? read(fd, out + done, size - done)
                              : pread(fd, out + done, size - done, (off_t)(*offset + done));
        if (n < 0 && errno != EINTR) {
            return -1;
        }
        done += n > 0 ? (size_t)n : 0;
    }
    return (ssize_t)done;
}

ssize_t file_read(int fd, void *out, size_t size)
{
    return read_fully(fd, out, size, nullptr);
}

ssize_t file_read_at(int fd, void *out, size_t size, uint64_t offset)
{
    return read_fully(fd, out, size, &offset);
}

ssize_t file_read_path(int dir, const char *path, int flags, void *out, size_t size)
{
    AUTO_CLOSE int fd = openat(dir, path, O_RDONLY | O_CLOEXEC | flags);
    return fd < 0 ? -1 : file_read(fd, out, size);
}

bool file_read_text(int dir, const char *path, int flags, char *out, size_t size)
{
    CHECK(size > 0);
    const ssize_t got = file_read_path(dir, path, flags, out, size - 1);
    out[got > 0 ? got : 0] = '\0';
    return got >= 0;
}

bool file_read_all(int fd, size_t max, struct buffer *out)
{
    /* A file of known size takes one allocation, so no copy of a secret stays in freed memory. */
    struct stat st;
    size_t piece = fstat(fd, &st) == 0 && st.st_size > 0 ? (size_t)st.st_size + 1 : PIECE_BYTES;
    ssize_t got;
    do {
        piece = piece < max ? piece : max;
        if (!status_is_ok(buffer_reserve(out, piece + 1))) {
            return fail_with(ENOMEM);
        }
        got = TEMP_FAILURE_RETRY(read(fd, out->data + out->size, piece));
        const size_t added = got > 0 ? (size_t)got : 0;
        out->size += added;
        out->data[out->size] = '\0';
        max -= added;
        piece = added < piece ? piece - added : PIECE_BYTES;
    } while (got > 0 && max > 0);
    return got >= 0;
}

struct status file_range_read(int fd, uint64_t offset, size_t size, struct buffer *out,
                              const char *what, struct errmsg *msg)
{
    out->size = 0;
    if (!status_is_ok(buffer_reserve(out, size))) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    const ssize_t got = file_read_at(fd, out->data, size, offset);
    if (got != (ssize_t)size) {
        return status_fail(msg, STATUS_IO, "read %s: %s", what,
                           got < 0 ? strerror(errno) : "the file is truncated");
    }
    out->size = size;
    return status_ok();
}

static bool write_fully(int fd, struct bytes data, const uint64_t *offset)
{
    for (size_t done = 0; done < data.size;) {
        const size_t left = data.size - done;
        ssize_t n = offset == nullptr ? write(fd, data.data + done, left)
                                      : pwrite(fd, data.data + done, left, (off_t)(*offset + done));
        if (n == 0 || (n < 0 && errno != EINTR)) {
            return fail_with(n == 0 ? EIO : errno);
        }
        done += n > 0 ? (size_t)n : 0;
    }
    return true;
}

bool file_write(int fd, struct bytes data)
{
    return write_fully(fd, data, nullptr);
}

bool file_write_at(int fd, struct bytes data, uint64_t offset)
{
    return write_fully(fd, data, &offset);
}

bool file_write_path(int dir, const char *path, int flags, mode_t mode, struct bytes data)
{
    AUTO_CLOSE int fd = openat(dir, path, O_WRONLY | O_CLOEXEC | flags, mode);
    return fd >= 0 && file_write(fd, data);
}

bool file_write_setting(int dir, const char *path, const char *text)
{
    return file_write_path(dir, path, 0, 0, bytes_of(text, strlen(text)));
}

int file_in_memory(const char *name, struct bytes data)
{
    AUTO_CLOSE int fd = memfd_create(name, MFD_CLOEXEC);
    return fd >= 0 && file_write_at(fd, data, 0) ? fd_steal(&fd) : -1;
}

bool file_sync_name(int dir, const char *path)
{
    char parent[PATH_MAX];
    const char *slash = strrchr(path, '/');
    (void)snprintf(parent, sizeof parent, "%.*s", slash == nullptr ? 0 : (int)(slash - path) + 1,
                   path);
    AUTO_CLOSE int fd =
        openat(dir, slash == nullptr ? "." : parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return fd >= 0 && fsync(fd) == 0;
}

bool file_draft_open(struct file_draft *d, int dir, const char *path, const char *temporary,
                     mode_t mode)
{
    const bool named = temporary != nullptr;
    CHECK(d->path == nullptr && (named || dir == AT_FDCWD));
    if (snprintf(d->temporary, PATH_MAX, named ? "%s" : "%s.XXXXXX", named ? temporary : path) >=
        PATH_MAX) {
        return fail_with(ENAMETOOLONG);
    }
    d->dir = dir;
    d->fd = named ? openat(dir, temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode)
                  : mkostemp(d->temporary, O_CLOEXEC);
    d->path = d->fd >= 0 ? path : nullptr;
    if (d->fd >= 0 && !named && mode != MODE_OF_MKSTEMP && fchmod(d->fd, mode) != 0) {
        file_draft_close(d);
    }
    return d->path != nullptr;
}

bool file_draft_commit(struct file_draft *d, struct bytes data, enum file_durability durability)
{
    const char *path = d->path;
    CHECK(path != nullptr);
    if (!file_write(d->fd, data) || (durability == FILE_SYNCED && fsync(d->fd) != 0) ||
        renameat(d->dir, d->temporary, d->dir, path) != 0) {
        return false;
    }
    d->path = nullptr;
    (void)close(d->fd);
    /* An unreadable directory cannot be synced, and some file systems sync no directories. */
    return durability == FILE_UNSYNCED || file_sync_name(d->dir, path) || errno == EACCES ||
           errno == EINVAL;
}

void file_draft_close(struct file_draft *d)
{
    const int error = errno;
    if (d->path != nullptr) {
        (void)close(d->fd);
        (void)unlinkat(d->dir, d->temporary, 0);
        d->path = nullptr;
    }
    errno = error;
}

struct status file_replace(const char *path, mode_t mode, struct bytes data, struct errmsg *msg)
{
    AUTO_DRAFT struct file_draft d = {};
    if (file_draft_open(&d, AT_FDCWD, path, nullptr, mode) &&
        file_draft_commit(&d, data, FILE_SYNCED)) {
        return status_ok();
    }
    return errno == ENAMETOOLONG
               ? status_fail(msg, STATUS_INVALID, "write %.80s...: the path is too long", path)
               : file_error(msg, "write", path);
}
