#include "agent/artifact/erofs_unpack.h"

#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* The format's sizes, and the offsets of its little-endian fields. */
#define MAGIC UINT32_C(0xe0f5e1e2)
enum { BLOCK_BITS = 12, BLOCK_BYTES = 1 << BLOCK_BITS };
enum {
    SUPER_AT = 1024,
    SUPER_BYTES = 128,
    SUPER_BLOCK_BITS = 12,
    SUPER_ROOT = 14,
    SUPER_SECONDS = 24,
    SUPER_NANOSECONDS = 32,
    SUPER_INODES = 40,
    SUPER_FEATURES = 80,
};
enum { FEATURE_PADDING = 1 }; /* It only concerns compressed files. */
enum { INODE_XATTRS = 2, INODE_MODE = 4, INODE_SIZE = 8, INODE_BLOCK = 16 };
enum { SHORT_BYTES = 32, SHORT_LINKS = 6, SHORT_SECONDS = 12 };
enum { LONG_BYTES = 64, LONG_SECONDS = 32, LONG_NANOSECONDS = 40, LONG_LINKS = 44 };
enum { LAYOUT_BLOCKS = 0, LAYOUT_INLINE_TAIL = 2 };
enum { ENTRY_BYTES = 12, ENTRY_NAME = 8 };

enum { COPY_BYTES = 256 << 10 };

struct unpacker {
    struct erofs_unpacking how;
    struct errmsg *msg;
    uint64_t image_bytes;
    uint64_t unclaimed_bytes; /* of the image, which no inode has used yet */
    uint64_t inodes_at;
    uint64_t seconds, nanoseconds; /* the time of short inodes */
    uint8_t copy[COPY_BYTES];
    uint8_t blocks[EROFS_DEPTH_MAX + 1][BLOCK_BYTES]; /* one for each open directory */
};

/* The first head_bytes of the content are at head_at, and the rest is at tail_at. */
struct inode {
    mode_t mode;
    bool linked;
    uint64_t bytes, head_bytes, head_at, tail_at;
    struct timespec times[2];
};

static uint64_t number(const uint8_t *at, size_t size)
{
    uint64_t value = 0;
    while (size-- > 0) {
        value = value << 8 | at[size];
    }
    return value;
}

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static struct status corrupt(struct unpacker *u, const char *what)
{
    return status_fail(u->msg, STATUS_CORRUPT, "not a valid erofs image: %s", what);
}

static struct status unsupported(struct unpacker *u)
{
    return status_fail(u->msg, STATUS_UNSUPPORTED,
                       "it has features of erofs that need a mount, such as compression");
}

static struct status written(struct unpacker *u, bool good)
{
    if (good) {
        return status_ok();
    }
    return errno == EEXIST
               ? corrupt(u, "a name is repeated")
               : status_fail(u->msg, errno == ENOSPC || errno == EDQUOT ? STATUS_LIMIT : STATUS_IO,
                             "write its files: %s", strerror(errno));
}

/* ---- Reading ---- */

static struct status image_read(struct unpacker *u, uint64_t at, uint8_t *out, size_t size)
{
    const ssize_t count = size == 0 ? 0 : file_read_at(u->how.image, out, size, at);
    if (count < 0) {
        return file_error(u->msg, "read", "the image");
    }
    return (size_t)count == size ? status_ok() : corrupt(u, "data lies beyond its end");
}

static struct status content_read(struct unpacker *u, const struct inode *n, uint64_t at,
                                  uint8_t *out, size_t size)
{
    const size_t head = at < n->head_bytes ? least(size, n->head_bytes - at) : 0;
    TRY(image_read(u, n->head_at + at, out, head));
    return head == size
               ? status_ok()
               : image_read(u, n->tail_at + at + head - n->head_bytes, out + head, size - head);
}

static struct status inode_read(struct unpacker *u, uint64_t id, struct inode *n)
{
    uint8_t raw[LONG_BYTES];
    if (id > u->image_bytes / SHORT_BYTES) {
        return corrupt(u, "an inode lies beyond its end");
    }
    const uint64_t at = u->inodes_at + id * SHORT_BYTES;
    TRY(image_read(u, at, raw, SHORT_BYTES));
    const bool is_long = (raw[0] & 1) != 0;
    const unsigned layout = raw[0] >> 1 & 7U;
    TRY(is_long ? image_read(u, at, raw, LONG_BYTES) : status_ok());
    if (layout != LAYOUT_BLOCKS && layout != LAYOUT_INLINE_TAIL) {
        return unsupported(u);
    }
    const uint64_t xattrs = number(raw + INODE_XATTRS, 2);
    const uint64_t bytes = number(raw + INODE_SIZE, is_long ? 8 : 4);
    const uint64_t seconds =
        is_long ? number(raw + LONG_SECONDS, 8) : u->seconds + number(raw + SHORT_SECONDS, 4);
    const uint64_t nanoseconds = is_long ? number(raw + LONG_NANOSECONDS, 4) : u->nanoseconds;
    const struct timespec changed = {(time_t)seconds, (long)(nanoseconds % 1000000000)};
    *n = (struct inode){
        .mode = (mode_t)number(raw + INODE_MODE, 2),
        .linked = (is_long ? number(raw + LONG_LINKS, 4) : number(raw + SHORT_LINKS, 2)) != 1,
        .bytes = bytes,
        .head_bytes =
            layout == LAYOUT_BLOCKS || bytes == 0 ? bytes : (bytes - 1) / BLOCK_BYTES * BLOCK_BYTES,
        .head_at = number(raw + INODE_BLOCK, 4) * BLOCK_BYTES,
        .tail_at = at + (is_long ? LONG_BYTES : SHORT_BYTES) + (xattrs > 0 ? 8 + 4 * xattrs : 0),
        .times = {changed, changed},
    };
    return status_ok();
}

/* Inodes do not share content, so this also ends a cycle of directories, and bounds the entries. */
static struct status inode_claim(struct unpacker *u, const struct inode *n)
{
    if (u->unclaimed_bytes < SHORT_BYTES || n->bytes > u->unclaimed_bytes - SHORT_BYTES) {
        return corrupt(u, "its files are larger than the image");
    }
    u->unclaimed_bytes -= SHORT_BYTES + n->bytes;
    return status_ok();
}

/* ---- Writing ---- */

/* Even an empty file counts as a block, since it takes an inode. */
static struct status space_admit(struct unpacker *u, size_t size)
{
    const uint64_t blocks = size == 0 ? 1 : (size - 1) / BLOCK_BYTES + 1;
    return u->how.admit(u->how.data, blocks * BLOCK_BYTES, u->msg);
}

static struct status file_make(struct unpacker *u, const struct inode *n, int parent,
                               const char *name)
{
    AUTO_CLOSE int fd = openat(parent, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    TRY(written(u, fd >= 0));
    for (uint64_t at = 0; at == 0 || at < n->bytes; at += COPY_BYTES) {
        const size_t size = least(n->bytes - at, COPY_BYTES);
        TRY(space_admit(u, size));
        TRY(content_read(u, n, at, u->copy, size));
        TRY(written(u, file_write(fd, bytes_of(u->copy, size))));
    }
    return written(u, fchmod(fd, (n->mode & 0777) | S_IRUSR) == 0 && futimens(fd, n->times) == 0);
}

static struct status symlink_make(struct unpacker *u, const struct inode *n, int parent,
                                  const char *name)
{
    if (n->bytes == 0 || n->bytes >= PATH_MAX) {
        return corrupt(u, "a symbolic link is empty or too long");
    }
    TRY(space_admit(u, n->bytes));
    TRY(content_read(u, n, 0, u->copy, n->bytes));
    u->copy[n->bytes] = '\0';
    return written(u, symlinkat((const char *)u->copy, parent, name) == 0 &&
                          utimensat(parent, name, n->times, AT_SYMLINK_NOFOLLOW) == 0);
}

static struct status directory_fill(struct unpacker *u, const struct inode *n, int fd,
                                    unsigned depth);

static struct status entry_make(struct unpacker *u, uint64_t id, int parent, const char *name,
                                unsigned depth)
{
    struct inode n = {0};
    TRY(inode_read(u, id, &n));
    if (S_ISDIR(n.mode)) {
        TRY(written(u, mkdirat(parent, name, 0700) == 0));
        AUTO_CLOSE int fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
        TRY(written(u, fd >= 0));
        return directory_fill(u, &n, fd, depth + 1);
    }
    if (!S_ISREG(n.mode) && !S_ISLNK(n.mode)) {
        return status_ok();
    }
    char alias[24];
    (void)snprintf(alias, sizeof alias, "%" PRIu64, id);
    if (n.linked && linkat(u->how.links, alias, parent, name, 0) == 0) {
        return status_ok();
    }
    TRY(written(u, !n.linked || errno == ENOENT));
    TRY(inode_claim(u, &n));
    TRY(S_ISREG(n.mode) ? file_make(u, &n, parent, name) : symlink_make(u, &n, parent, name));
    return written(u, !n.linked || linkat(parent, name, u->how.links, alias, 0) == 0);
}

/* A directory's block has its entries first, and then their names without separators. */
static struct status block_unpack(struct unpacker *u, size_t size, int fd, unsigned depth)
{
    const uint8_t *block = u->blocks[depth];
    const size_t count = size < ENTRY_BYTES ? 0 : number(block + ENTRY_NAME, 2) / ENTRY_BYTES;
    if (count == 0 || count * ENTRY_BYTES > size) {
        return corrupt(u, "a directory is malformed");
    }
    for (size_t k = 0; k < count; k++) {
        const uint8_t *entry = block + k * ENTRY_BYTES;
        const size_t from = number(entry + ENTRY_NAME, 2);
        const size_t to = k + 1 < count ? number(entry + ENTRY_BYTES + ENTRY_NAME, 2) : size;
        const size_t length =
            from < to && to <= size ? strnlen((const char *)block + from, to - from) : 0;
        if (length == 0 || length > NAME_MAX || memchr(block + from, '/', length) != NULL) {
            return corrupt(u, "a name is malformed");
        }
        char name[NAME_MAX + 1] = "";
        memcpy(name, block + from, length);
        if (strcmp(name, ".") != 0 && strcmp(name, "..") != 0) {
            TRY(entry_make(u, number(entry, 8), fd, name, depth));
        }
    }
    return status_ok();
}

static struct status directory_fill(struct unpacker *u, const struct inode *n, int fd,
                                    unsigned depth)
{
    if (depth > EROFS_DEPTH_MAX) {
        return status_fail(u->msg, STATUS_UNSUPPORTED, "it has more than %d levels of directories",
                           EROFS_DEPTH_MAX);
    }
    TRY(n->bytes > 0 && S_ISDIR(n->mode) ? inode_claim(u, n)
                                         : corrupt(u, "a directory is malformed"));
    for (uint64_t at = 0; at < n->bytes; at += BLOCK_BYTES) {
        const size_t size = least(n->bytes - at, BLOCK_BYTES);
        TRY(space_admit(u, size));
        TRY(content_read(u, n, at, u->blocks[depth], size));
        TRY(block_unpack(u, size, fd, depth));
    }
    return written(u, fchmod(fd, (n->mode & 01777) | S_IRWXU) == 0 && futimens(fd, n->times) == 0);
}

static struct status all_unpack(struct unpacker *u)
{
    uint8_t super[SUPER_BYTES];
    struct stat st;
    if (fstat(u->how.image, &st) != 0) {
        return file_error(u->msg, "read", "the image");
    }
    TRY(image_read(u, SUPER_AT, super, sizeof super));
    if (number(super, 4) != MAGIC) {
        return corrupt(u, "it has no superblock");
    }
    if (super[SUPER_BLOCK_BITS] != BLOCK_BITS ||
        number(super + SUPER_FEATURES, 4) > FEATURE_PADDING) {
        return unsupported(u);
    }
    u->image_bytes = u->unclaimed_bytes = (uint64_t)st.st_size;
    u->inodes_at = number(super + SUPER_INODES, 4) * BLOCK_BYTES;
    u->seconds = number(super + SUPER_SECONDS, 8);
    u->nanoseconds = number(super + SUPER_NANOSECONDS, 4);
    struct inode root = {0};
    TRY(inode_read(u, number(super + SUPER_ROOT, 2), &root));
    return directory_fill(u, &root, u->how.root, 0);
}

struct status erofs_unpack(const struct erofs_unpacking *how, struct errmsg *msg)
{
    struct unpacker *u = mem_zalloc(1, sizeof *u);
    if (u == NULL) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    u->how = *how;
    u->msg = msg;
    const struct status s = all_unpack(u);
    mem_free(u);
    return s;
}
