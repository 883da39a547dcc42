/* The unpacking half of package.h. Every entry is made with openat below a chain of real folders,
 * never through a link. */
#include "common/function/package.h"

#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/formats/archive_lib.h"
#include "common/units.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

enum { FOLDER_PATH_BYTES = 4096, BUILD_FOLDER_MODE = 0700, FOLDER_MODE = 0755 };

struct unpack {
    package_read_fn read;
    void *data;
    struct status read_status; /* of the last read */
    struct errmsg read_msg;
    int root;
    size_t entries;
    uint64_t bytes;
};

static struct status fail_entry(struct errmsg *msg, enum status_code code, const char *path,
                                const char *what)
{
    char quoted[QUOTE_STRING_BYTES];
    text_quote(path, strlen(path), quoted);
    return status_fail(msg, code, "archive entry \"%s\": %s", quoted, what);
}

static struct status fail_entry_errno(struct errmsg *msg, const char *path, int error)
{
    enum status_code code =
        error == ENOSPC || error == EDQUOT ? STATUS_LIMIT : status_from_errno(error);
    return fail_entry(msg, code, path, error == EEXIST ? "appears twice" : strerror(error));
}

/* The folder that path's last part goes into, reached without following links; *name is that part.
 * -1 with errno. */
static int parent_open(int root, const char *path, const char **name)
{
    int at = fcntl(root, F_DUPFD_CLOEXEC, 0);
    for (const char *slash; at >= 0 && (slash = strchr(path, '/')) != nullptr; path = slash + 1) {
        char part[NAME_MAX + 1];
        size_t size = (size_t)(slash - path);
        CHECK(size < sizeof part); /* package_path_ok */
        memcpy(part, path, size);
        part[size] = '\0';
        int next = openat(at, part, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
        int error = errno;
        (void)close(at);
        errno = error;
        at = next;
    }
    *name = path;
    return at;
}

static struct status folder_make(int parent, const char *name, const char *path, struct errmsg *msg)
{
    return mkdirat(parent, name, FOLDER_MODE) == 0 && fchmodat(parent, name, FOLDER_MODE, 0) == 0
               ? status_ok()
               : fail_entry_errno(msg, path, errno);
}

static struct status fail_archive(struct unpack *u, struct archive *a, struct errmsg *msg)
{
    if (!status_is_ok(u->read_status)) {
        return status_fail(msg, u->read_status.code, "%s", u->read_msg.text);
    }
    if (archive_errno(a) == ENOMEM) {
        return status_of(STATUS_NOMEM);
    }
    const char *why = archive_error_string(a);
    char quoted[QUOTE_STRING_BYTES]; /* it may repeat the archive's bytes */
    text_quote(why != nullptr ? why : "damaged", why != nullptr ? strlen(why) : 7, quoted);
    return status_fail(msg, STATUS_CORRUPT, "the archive cannot be read: %s", quoted);
}

static struct status file_fill(struct unpack *u, struct archive *a, int fd, int64_t size,
                               const char *path, struct errmsg *msg)
{
    int64_t end = 0;
    for (;;) {
        const void *data;
        size_t piece;
        int64_t offset;
        int got = archive_read_data_block(a, &data, &piece, &offset);
        if (got == ARCHIVE_EOF) {
            break;
        }
        if (got != ARCHIVE_OK) {
            return fail_archive(u, a, msg);
        }
        if (offset < end || offset > size || piece > (uint64_t)(size - offset)) {
            return fail_entry(msg, STATUS_CORRUPT, path, "holds more than its size says");
        }
        if (!file_write_at(fd, bytes_of(data, piece), (uint64_t)offset)) {
            return fail_entry_errno(msg, path, errno);
        }
        end = offset + (int64_t)piece;
    }
    return end == size ? status_ok()
                       : fail_entry(msg, STATUS_CORRUPT, path, "holds less than its size says");
}

static struct status file_make(struct unpack *u, struct archive *a, struct archive_entry *e,
                               int parent, const char *name, const char *path, struct errmsg *msg)
{
    int64_t size = archive_entry_size(e);
    if (!archive_entry_size_is_set(e) || size < 0 ||
        (uint64_t)size > PACKAGE_BYTES_MAX - u->bytes) {
        return fail_entry(msg, STATUS_LIMIT, path, "makes the package larger than 256 MiB");
    }
    u->bytes += (uint64_t)size;
    AUTO_CLOSE int fd =
        openat(parent, name, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (fd < 0) {
        return fail_entry_errno(msg, path, errno);
    }
    TRY(file_fill(u, a, fd, size, path, msg));
    bool executable = (archive_entry_perm(e) & 0111) != 0;
    return fchmod(fd, executable ? 0755 : 0644) == 0 ? status_ok()
                                                     : fail_entry_errno(msg, path, errno);
}

static struct status link_make(struct archive_entry *e, int parent, const char *name,
                               const char *path, struct errmsg *msg)
{
    const char *target = archive_entry_symlink(e);
    if (target == nullptr || !package_link_ok(path, target)) {
        return fail_entry(msg, STATUS_INVALID, path,
                          "a symbolic link that points outside the directory");
    }
    return symlinkat(target, parent, name) == 0 ? status_ok() : fail_entry_errno(msg, path, errno);
}

static struct status entry_make(struct unpack *u, struct archive *a, struct archive_entry *e,
                                struct errmsg *msg)
{
    const char *raw = archive_entry_pathname(e);
    char path[PACKAGE_PATH_BYTES_MAX + 1];
    size_t size = raw != nullptr ? strlen(raw) : 0;
    unsigned type = archive_entry_filetype(e);
    if (type == AE_IFDIR && size > 1 && raw[size - 1] == '/') {
        size--; /* tar marks folders so */
    }
    if (size == 0 || !package_path_ok(raw, size)) {
        return fail_entry(msg, STATUS_INVALID, raw != nullptr ? raw : "",
                          "is not a path inside the directory");
    }
    memcpy(path, raw, size);
    path[size] = '\0';
    if (++u->entries > PACKAGE_FILES_MAX) {
        return fail_entry(msg, STATUS_LIMIT, path, "exceeds the limit on the number of files");
    }
    if (archive_entry_hardlink(e) != nullptr) {
        return fail_entry(msg, STATUS_INVALID, path, "hard links are not supported");
    }
    if (type != AE_IFREG && type != AE_IFDIR && type != AE_IFLNK) {
        return fail_entry(msg, STATUS_INVALID, path,
                          "is neither a file, a directory nor a symbolic link");
    }
    const char *name;
    AUTO_CLOSE int parent = parent_open(u->root, path, &name);
    if (parent < 0) {
        return fail_entry(msg, errno == EMFILE || errno == ENFILE ? STATUS_LIMIT : STATUS_INVALID,
                          path, "is not in a directory of the archive");
    }
    if (type == AE_IFDIR) {
        return folder_make(parent, name, path, msg);
    }
    return type == AE_IFLNK ? link_make(e, parent, name, path, msg)
                            : file_make(u, a, e, parent, name, path, msg);
}

static ssize_t on_read(struct archive *a, void *data, const void **out)
{
    struct unpack *u = data;
    struct bytes piece = {};
    u->read_status = u->read(u->data, &piece, &u->read_msg);
    if (!status_is_ok(u->read_status)) {
        archive_set_error(a, EIO, "the source failed");
        return ARCHIVE_FATAL;
    }
    *out = piece.data;
    return (ssize_t)piece.size;
}

static struct status entries_make(struct unpack *u, struct archive *a, struct errmsg *msg)
{
    if (archive_read_support_filter_none(a) != ARCHIVE_OK ||
        archive_read_support_format_tar(a) != ARCHIVE_OK ||
        archive_read_open(a, u, nullptr, on_read, nullptr) != ARCHIVE_OK) {
        return fail_archive(u, a, msg);
    }
    for (;;) {
        struct archive_entry *e;
        int got = archive_read_next_header(a, &e);
        if (got == ARCHIVE_EOF) {
            return status_ok();
        }
        if (got != ARCHIVE_OK) {
            return fail_archive(u, a, msg);
        }
        TRY(entry_make(u, a, e, msg));
    }
}

static struct status root_finish(struct unpack *u, struct errmsg *msg)
{
    /* A machine's crash must not leave a cut file under the final name. */
    if (syncfs(u->root) != 0 || fchmod(u->root, FOLDER_MODE) != 0) {
        return status_fail(msg, status_from_errno(errno), "finish the directory: %s",
                           strerror(errno));
    }
    return status_ok();
}

static struct status unpack_into(struct unpack *u, struct errmsg *msg)
{
    struct archive *a = archive_read_new();
    struct status s = a != nullptr ? entries_make(u, a, msg) : status_of(STATUS_NOMEM);
    if (a != nullptr) {
        (void)archive_read_free(a);
    }
    if (status_is_ok(s)) {
        s = root_finish(u, msg);
    }
    return s.code == STATUS_NOMEM ? status_fail(msg, STATUS_NOMEM, "out of memory") : s;
}

struct status package_unpack(package_read_fn read, void *data, const char *folder,
                             struct errmsg *msg)
{
    char build[FOLDER_PATH_BYTES];
    TRY(archive_load(msg));
    int used = snprintf(build, sizeof build, "%s.XXXXXX", folder);
    if (used < 0 || (size_t)used >= sizeof build) {
        return status_fail(msg, STATUS_LIMIT,
                           "the path of the directory to unpack into is too long");
    }
    if (mkdtemp(build) == nullptr) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", folder, strerror(errno));
    }
    AUTO_CLOSE int root = open(build, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    struct unpack u = {.read = read, .data = data, .root = root};
    struct status s =
        root >= 0 ? unpack_into(&u, msg)
                  : status_fail(msg, status_from_errno(errno), "%s: %s", folder, strerror(errno));
    if (status_is_ok(s) && rename(build, folder) != 0) {
        enum status_code code = errno == ENOTEMPTY ? STATUS_EXISTS : status_from_errno(errno);
        s = status_fail(msg, code, "%s: %s", folder, strerror(errno));
    }
    if (!status_is_ok(s)) {
        struct status ignored = package_remove(build, nullptr);
        (void)ignored;
    }
    return s;
}

static struct status bytes_read(void *data, struct bytes *piece, struct errmsg *)
{
    struct bytes *rest = data;
    *piece = *rest;
    *rest = bytes_of(nullptr, 0);
    return status_ok();
}

struct status package_unpack_bytes(struct bytes archive, const char *folder, struct errmsg *msg)
{
    return package_unpack(bytes_read, &archive, folder, msg);
}

/* ---- Removing ---- */

/* A function can write a tree of any depth into a volume. To bound the stack and the descriptors,
 * a directory below PACKAGE_DEPTH_MAX moves to the top, where the next pass finds it. */
struct tree_removal {
    int top;
    unsigned long moves;
};

static int folder_move_up(struct tree_removal *r, int parent, const char *name)
{
    int moved;
    do {
        char number[24];
        (void)snprintf(number, sizeof number, "%lu", r->moves++);
        moved = renameat(parent, name, r->top, number);
    } while (moved != 0 && (errno == ENOTEMPTY || errno == EEXIST || errno == ENOTDIR));
    return moved;
}

/* Also makes the directory writable, which moving it requires too. */
static int folder_unlock(int parent, const char *name)
{
    const int flags = O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC;
    AUTO_CLOSE int fd = openat(parent, name, flags);
    if (fd < 0 && errno == EACCES &&
        fchmodat(parent, name, BUILD_FOLDER_MODE, AT_SYMLINK_NOFOLLOW) == 0) {
        fd = openat(parent, name, flags);
    }
    return fd >= 0 && fchmod(fd, BUILD_FOLDER_MODE) == 0 ? fd_steal(&fd) : -1;
}

/* Empties the folder, whose descriptor it takes. */
static int folder_empty(struct tree_removal *r, int fd, unsigned depth)
{
    DIR *dir = fd >= 0 ? fdopendir(fd) : nullptr;
    if (dir == nullptr) {
        int error = errno;
        if (fd >= 0) {
            (void)close(fd);
        }
        errno = error;
        return -1;
    }
    int failed = 0;
    for (struct dirent *d = readdir(dir); d != nullptr && failed == 0; d = readdir(dir)) {
        if (strcmp(d->d_name, ".") == 0 || strcmp(d->d_name, "..") == 0 ||
            unlinkat(fd, d->d_name, 0) == 0) {
            continue;
        }
        if (errno != EISDIR && errno != EPERM) {
            failed = -1;
            break;
        }
        AUTO_CLOSE int child = folder_unlock(fd, d->d_name);
        if (child >= 0 && depth == PACKAGE_DEPTH_MAX) {
            failed = folder_move_up(r, fd, d->d_name);
        } else {
            failed = folder_empty(r, fd_steal(&child), depth + 1);
            failed = failed != 0 ? failed : unlinkat(fd, d->d_name, AT_REMOVEDIR);
        }
    }
    int error = errno;
    (void)closedir(dir);
    errno = error;
    return failed;
}

struct status package_remove(const char *folder, struct errmsg *msg)
{
    AUTO_CLOSE int top = folder_unlock(AT_FDCWD, folder);
    if (top < 0 && errno == ENOENT) {
        return status_ok();
    }
    struct tree_removal r = {.top = top};
    bool failed = top < 0;
    for (bool again = true; again && !failed;) {
        const unsigned long before = r.moves;
        failed = folder_empty(&r, folder_unlock(top, "."), 0) != 0;
        again = r.moves != before;
    }
    if (failed || rmdir(folder) != 0) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", folder, strerror(errno));
    }
    return status_ok();
}
