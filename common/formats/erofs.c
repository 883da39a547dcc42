#include "common/formats/erofs.h"

#include "common/file.h"
#include "common/formats/erofs_layout.h"
#include "common/mem.h"

#include <endian.h>
#include <limits.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>

static uint64_t number(const uint8_t *at, size_t size)
{
    uint64_t value = 0;
    while (size-- > 0) {
        value = value << 8 | at[size];
    }
    return value;
}

struct status erofs_corrupt(const struct erofs *e, const char *what)
{
    return status_fail(e->msg, STATUS_CORRUPT, "not a valid erofs image: %s", what);
}

static struct status unsupported(const struct erofs *e)
{
    return status_fail(e->msg, STATUS_UNSUPPORTED,
                       "it has features of erofs that need a mount, such as compression");
}

static struct status image_read(const struct erofs *e, uint64_t at, uint8_t *out, size_t size)
{
    const ssize_t count = size == 0 ? 0 : file_read_at(e->fd, out, size, at);
    if (count < 0) {
        return file_error(e->msg, "read", "the image");
    }
    return (size_t)count == size ? status_ok() : erofs_corrupt(e, "data lies beyond its end");
}

struct status erofs_content_read(const struct erofs *e, const struct erofs_inode *n, uint64_t at,
                                 uint8_t *out, size_t size)
{
    const size_t head = at < n->head_bytes ? MIN(size, n->head_bytes - at) : 0;
    TRY(image_read(e, n->head_at + at, out, head));
    return head == size
               ? status_ok()
               : image_read(e, n->tail_at + at + head - n->head_bytes, out + head, size - head);
}

static struct status inode_read(const struct erofs *e, uint64_t id, struct erofs_inode *n)
{
    uint8_t raw[LONG_BYTES];
    if (id > e->bytes / SHORT_BYTES) {
        return erofs_corrupt(e, "an inode lies beyond its end");
    }
    const uint64_t at = e->inodes_at + id * SHORT_BYTES;
    TRY(image_read(e, at, raw, SHORT_BYTES));
    const bool is_long = (raw[0] & 1) != 0;
    const unsigned layout = raw[0] >> 1 & 7U;
    TRY(is_long ? image_read(e, at, raw, LONG_BYTES) : status_ok());
    if (layout != LAYOUT_BLOCKS && layout != LAYOUT_INLINE_TAIL) {
        return unsupported(e);
    }
    const size_t id_bytes = is_long ? 4 : 2;
    const uint64_t xattrs = number(raw + INODE_XATTRS, 2);
    const uint64_t bytes = number(raw + INODE_SIZE, is_long ? 8 : 4);
    const uint64_t seconds =
        is_long ? number(raw + LONG_SECONDS, 8) : e->seconds + number(raw + SHORT_SECONDS, 4);
    const uint64_t nanoseconds = is_long ? number(raw + LONG_NANOSECONDS, 4) : e->nanoseconds;
    const struct timespec changed = {(time_t)seconds, (long)(nanoseconds % 1000000000)};
    *n = (struct erofs_inode){
        .mode = (mode_t)number(raw + INODE_MODE, 2),
        .uid = (uint32_t)number(raw + INODE_UID, id_bytes),
        .gid = (uint32_t)number(raw + INODE_UID + id_bytes, id_bytes),
        .is_long = is_long,
        .at = at,
        .linked = (is_long ? number(raw + LONG_LINKS, 4) : number(raw + SHORT_LINKS, 2)) != 1,
        .bytes = bytes,
        .head_bytes = layout == LAYOUT_BLOCKS || bytes == 0
                          ? bytes
                          : (bytes - 1) / EROFS_BLOCK_BYTES * EROFS_BLOCK_BYTES,
        .head_at = number(raw + INODE_BLOCK, 4) * EROFS_BLOCK_BYTES,
        .tail_at = at + (is_long ? LONG_BYTES : SHORT_BYTES) + (xattrs > 0 ? 8 + 4 * xattrs : 0),
        .times = {changed, changed},
    };
    return status_ok();
}

struct status erofs_open(struct erofs *e, int fd, struct erofs_inode *root, struct errmsg *msg)
{
    *e = (struct erofs){.fd = fd, .msg = msg};
    uint8_t super[SUPER_BYTES];
    struct stat st;
    if (fstat(e->fd, &st) != 0) {
        return file_error(e->msg, "read", "the image");
    }
    TRY(image_read(e, SUPER_AT, super, sizeof super));
    if (number(super, 4) != EROFS_MAGIC) {
        return erofs_corrupt(e, "it has no superblock");
    }
    if (super[SUPER_BLOCK_BITS] != BLOCK_BITS ||
        number(super + SUPER_FEATURES, 4) > FEATURE_PADDING) {
        return unsupported(e);
    }
    e->bytes = (uint64_t)st.st_size;
    e->inodes_at = number(super + SUPER_INODES, 4) * EROFS_BLOCK_BYTES;
    e->seconds = number(super + SUPER_SECONDS, 8);
    e->nanoseconds = number(super + SUPER_NANOSECONDS, 4);
    return inode_read(e, number(super + SUPER_ROOT, 2), root);
}

/* A directory's block has its entries first, and then their names without separators. */
static struct status block_list(const struct erofs *e, const uint8_t *block, size_t size,
                                erofs_visit visit, void *data)
{
    const size_t count = size < ENTRY_BYTES ? 0 : number(block + ENTRY_NAME, 2) / ENTRY_BYTES;
    if (count == 0 || count * ENTRY_BYTES > size) {
        return erofs_corrupt(e, "a directory is malformed");
    }
    for (size_t k = 0; k < count; k++) {
        const uint8_t *entry = block + k * ENTRY_BYTES;
        const size_t from = number(entry + ENTRY_NAME, 2);
        const size_t to = k + 1 < count ? number(entry + ENTRY_BYTES + ENTRY_NAME, 2) : size;
        const size_t length =
            from < to && to <= size ? strnlen((const char *)block + from, to - from) : 0;
        if (length == 0 || length > NAME_MAX || memchr(block + from, '/', length) != nullptr) {
            return erofs_corrupt(e, "a name is malformed");
        }
        char name[NAME_MAX + 1] = "";
        memcpy(name, block + from, length);
        if (strcmp(name, ".") != 0 && strcmp(name, "..") != 0) {
            struct erofs_inode n = {};
            TRY(inode_read(e, number(entry, 8), &n));
            TRY(visit(data, name, &n));
        }
    }
    return status_ok();
}

struct status erofs_list(const struct erofs *e, const struct erofs_inode *directory,
                         erofs_visit visit, void *data)
{
    uint8_t *block =
        mem_zalloc(1, EROFS_BLOCK_BYTES); /* Visits recurse, so it is not on the stack. */
    if (block == nullptr) {
        return status_fail(e->msg, STATUS_NOMEM, "out of memory");
    }
    struct status s = status_ok();
    for (uint64_t at = 0; at < directory->bytes && status_is_ok(s); at += EROFS_BLOCK_BYTES) {
        const size_t size = MIN(directory->bytes - at, EROFS_BLOCK_BYTES);
        s = erofs_content_read(e, directory, at, block, size);
        s = status_is_ok(s) ? block_list(e, block, size, visit, data) : s;
    }
    mem_free(block);
    return s;
}

struct status erofs_owner_write(const struct erofs *e, const struct erofs_inode *n, uint16_t uid,
                                uint16_t gid, mode_t permissions)
{
    const uint16_t mode = htole16((uint16_t)((n->mode & S_IFMT) | permissions));
    const uint16_t narrow[] = {htole16(uid), htole16(gid)};
    const uint32_t wide[] = {htole32(uid), htole32(gid)};
    const struct bytes ids =
        n->is_long ? bytes_of(wide, sizeof wide) : bytes_of(narrow, sizeof narrow);
    return file_write_at(e->fd, bytes_of(&mode, sizeof mode), n->at + INODE_MODE) &&
                   file_write_at(e->fd, ids, n->at + INODE_UID)
               ? status_ok()
               : file_error(e->msg, "write", "the image");
}
