#include "agent/artifact/erofs_unpack.h"

#include "common/cleanup.h"
#include "common/file.h"
#include "common/formats/erofs.h"
#include "common/mem.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

enum { COPY_BYTES = 256 << 10 };

struct unpacker {
    struct erofs_unpacking how;
    struct errmsg *msg;
    struct erofs image;
    uint64_t unclaimed_bytes; /* of the image, which no inode has used yet */
    uint8_t copy[COPY_BYTES];
};

static struct status written(struct unpacker *u, bool good)
{
    if (good) {
        return status_ok();
    }
    return errno == EEXIST
               ? erofs_corrupt(&u->image, "a name is repeated")
               : status_fail(u->msg, errno == ENOSPC || errno == EDQUOT ? STATUS_LIMIT : STATUS_IO,
                             "write its files: %s", strerror(errno));
}

/* Inodes do not share content, so this also ends a cycle of directories, and bounds the entries. */
static struct status inode_claim(struct unpacker *u, const struct erofs_inode *n)
{
    if (u->unclaimed_bytes < EROFS_INODE_BYTES_MIN ||
        n->bytes > u->unclaimed_bytes - EROFS_INODE_BYTES_MIN) {
        return erofs_corrupt(&u->image, "its files are larger than the image");
    }
    u->unclaimed_bytes -= EROFS_INODE_BYTES_MIN + n->bytes;
    return status_ok();
}

/* ---- Writing ---- */

/* Even an empty file counts as a block, since it takes an inode. */
static struct status space_admit(struct unpacker *u, size_t size)
{
    const uint64_t blocks = size == 0 ? 1 : (size - 1) / EROFS_BLOCK_BYTES + 1;
    return u->how.admit(u->how.data, blocks * EROFS_BLOCK_BYTES, u->msg);
}

static struct status file_make(struct unpacker *u, const struct erofs_inode *n, int parent,
                               const char *name)
{
    AUTO_CLOSE int fd = openat(parent, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    TRY(written(u, fd >= 0));
    for (uint64_t at = 0; at == 0 || at < n->bytes; at += COPY_BYTES) {
        const size_t size = MIN(n->bytes - at, COPY_BYTES);
        TRY(space_admit(u, size));
        TRY(erofs_content_read(&u->image, n, at, u->copy, size));
        TRY(written(u, file_write(fd, bytes_of(u->copy, size))));
    }
    return written(u, fchmod(fd, (n->mode & 0777) | S_IRUSR) == 0 && futimens(fd, n->times) == 0);
}

static struct status symlink_make(struct unpacker *u, const struct erofs_inode *n, int parent,
                                  const char *name)
{
    if (n->bytes == 0 || n->bytes >= PATH_MAX) {
        return erofs_corrupt(&u->image, "a symbolic link is empty or too long");
    }
    TRY(space_admit(u, n->bytes));
    TRY(erofs_content_read(&u->image, n, 0, u->copy, n->bytes));
    u->copy[n->bytes] = '\0';
    return written(u, symlinkat((const char *)u->copy, parent, name) == 0 &&
                          utimensat(parent, name, n->times, AT_SYMLINK_NOFOLLOW) == 0);
}

static struct status directory_fill(struct unpacker *u, const struct erofs_inode *n, int fd,
                                    unsigned depth);

struct directory {
    struct unpacker *unpacker;
    int fd;
    unsigned depth;
};

static struct status entry_make(void *data, const char *name, const struct erofs_inode *n)
{
    const struct directory *d = data;
    struct unpacker *u = d->unpacker;
    const int parent = d->fd;
    if (S_ISDIR(n->mode)) {
        TRY(written(u, mkdirat(parent, name, 0700) == 0));
        AUTO_CLOSE int fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
        TRY(written(u, fd >= 0));
        return directory_fill(u, n, fd, d->depth + 1);
    }
    if (!S_ISREG(n->mode) && !S_ISLNK(n->mode)) {
        return status_ok();
    }
    char alias[24];
    (void)snprintf(alias, sizeof alias, "%" PRIu64, n->at);
    if (n->linked && linkat(u->how.links, alias, parent, name, 0) == 0) {
        return status_ok();
    }
    TRY(written(u, !n->linked || errno == ENOENT));
    TRY(inode_claim(u, n));
    TRY(S_ISREG(n->mode) ? file_make(u, n, parent, name) : symlink_make(u, n, parent, name));
    return written(u, !n->linked || linkat(parent, name, u->how.links, alias, 0) == 0);
}

static struct status directory_fill(struct unpacker *u, const struct erofs_inode *n, int fd,
                                    unsigned depth)
{
    if (depth > EROFS_DEPTH_MAX) {
        return status_fail(u->msg, STATUS_UNSUPPORTED, "it has more than %d levels of directories",
                           EROFS_DEPTH_MAX);
    }
    TRY(n->bytes > 0 && S_ISDIR(n->mode) ? inode_claim(u, n)
                                         : erofs_corrupt(&u->image, "a directory is malformed"));
    TRY(space_admit(u, n->bytes));
    TRY(erofs_list(&u->image, n, entry_make, &(struct directory){u, fd, depth}));
    return written(u, fchmod(fd, (n->mode & 01777) | S_IRWXU) == 0 && futimens(fd, n->times) == 0);
}

static struct status all_unpack(struct unpacker *u)
{
    struct erofs_inode root = {};
    TRY(erofs_open(&u->image, u->how.image, &root, u->msg));
    u->unclaimed_bytes = u->image.bytes;
    return directory_fill(u, &root, u->how.root, 0);
}

struct status erofs_unpack(const struct erofs_unpacking *how, struct errmsg *msg)
{
    struct unpacker *u = mem_zalloc(1, sizeof *u);
    if (u == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    u->how = *how;
    u->msg = msg;
    const struct status s = all_unpack(u);
    mem_free(u);
    return s;
}
