#include "common/formats/layer_image.h"

#include "common/file.h"
#include "common/formats/erofs_layout.h"
#include "common/mem.h"

#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define MAGIC "SKEPLYR1"

/* erofs ignores the first 1,024 bytes. */
struct layer_image_header {
    char magic[8];
    uint64_t listing_at;
    uint32_t entries, text_bytes;
    uint8_t uuid[LAYER_UUID_BYTES];
};

enum { BLOCK = LAYER_BLOCK_BYTES };
enum { INODE_LONG = 1, INODE_INLINE = LAYOUT_INLINE_TAIL << 1 }; /* an inode's first byte */

/* What is computed for an entry. The body is a directory's names or a link's target. */
struct layer_image_node {
    uint64_t content_at;
    uint32_t inode_at, body_at, body_bytes; /* in the metadata */
    uint32_t first_child, children, links;
};

struct encoder {
    const struct layer_entry *entries;
    uint32_t count;
    const char *text;
    size_t text_bytes;
    struct layer_image_node *nodes;
    uint64_t listing_at, metadata_at, metadata_bytes, bytes;
    uint8_t *metadata;
    uint8_t head[BLOCK];
};

static uint64_t round_up(uint64_t value, uint64_t unit)
{
    return (value + unit - 1) / unit * unit;
}

static void number_put(uint8_t *at, size_t size, uint64_t value)
{
    for (size_t i = 0; i < size; i++) {
        at[i] = (uint8_t)(value >> 8 * i);
    }
}

uint64_t layer_image_place(uint64_t *end, uint64_t bytes)
{
    const uint64_t at = bytes / 4 >= LAYER_STRIDE_BYTES ? round_up(*end, LAYER_STRIDE_BYTES) : *end;
    *end = at + round_up(bytes, BLOCK);
    return at;
}

/* ---- The rules of a listing ---- */

/* The type in a directory's entry; 0: a layer has no such file. */
static uint8_t type_of(uint32_t mode)
{
    static const uint8_t types[16] = {[S_IFREG >> 12] = 1,  [S_IFDIR >> 12] = 2,
                                      [S_IFCHR >> 12] = 3,  [S_IFIFO >> 12] = 5,
                                      [S_IFSOCK >> 12] = 6, [S_IFLNK >> 12] = 7};
    return mode <= UINT16_MAX ? types[mode >> 12] : 0;
}

static bool is_name(const char *name, size_t size)
{
    return size > 0 && size <= NAME_MAX && memchr(name, '/', size) == nullptr &&
           (size > 2 || memcmp(name, "..", size) != 0);
}

/* Either a name in the same directory, or a path from the root. */
static bool is_redirect(const char *path)
{
    if (path[0] != '/') {
        return is_name(path, strlen(path));
    }
    for (size_t size; *path == '/'; path += 1 + size) {
        size = strcspn(path + 1, "/");
        if (!is_name(path + 1, size)) {
            return false;
        }
    }
    return true;
}

/* *text_left bounds the metadata, also if entries share their strings. */
static bool fields_are_valid(const struct encoder *c, uint32_t i, size_t *text_left)
{
    const struct layer_entry *e = &c->entries[i];
    if (e->name >= c->text_bytes || e->target >= c->text_bytes || type_of(e->mode) == 0 ||
        e->nanoseconds >= 1000000000 || e->opaque > (S_ISDIR(e->mode) ? 1U : 0U) ||
        e->bytes > (S_ISREG(e->mode) ? LAYER_CONTENT_BYTES_MAX : 0)) {
        return false;
    }
    const size_t name = strlen(c->text + e->name), target = strlen(c->text + e->target);
    if (name + target > *text_left || (i > 0 && !is_name(c->text + e->name, name))) {
        return false;
    }
    *text_left -= name + target;
    if (S_ISLNK(e->mode)) {
        return target > 0 && target < PATH_MAX;
    }
    return e->target == 0 || (S_ISDIR(e->mode) && target <= LAYER_REDIRECT_BYTES_MAX &&
                              is_redirect(c->text + e->target));
}

static bool place_is_valid(const struct encoder *c, uint32_t i)
{
    const struct layer_entry *e = &c->entries[i];
    if (i == 0) {
        return S_ISDIR(e->mode) && (e->parent | e->first | e->target | e->opaque) == 0;
    }
    if (e->parent >= i || e->first >= i || !S_ISDIR(c->entries[e->parent].mode)) {
        return false;
    }
    const struct layer_entry *first = &c->entries[e->first];
    if (e->first != 0 && (S_ISDIR(e->mode) || first->mode != e->mode || first->first != 0)) {
        return false;
    }
    return c->nodes[e->parent].children == 0 ||
           (e[-1].parent == e->parent && strcmp(c->text + e[-1].name, c->text + e->name) < 0);
}

/* Checks the entries, counts children and links, and places the contents. */
static bool tree_read(struct encoder *c)
{
    size_t text_left = c->text_bytes;
    c->listing_at = LAYER_STRIDE_BYTES;
    for (uint32_t i = 0; i < c->count; i++) {
        const struct layer_entry *e = &c->entries[i];
        if (!fields_are_valid(c, i, &text_left) || !place_is_valid(c, i)) {
            return false;
        }
        c->nodes[e->first != 0 ? e->first : i].links += S_ISDIR(e->mode) ? 2 : 1;
        if (e->first == 0 && e->bytes > 0) {
            c->nodes[i].content_at = layer_image_place(&c->listing_at, e->bytes);
        }
        if (i > 0) {
            struct layer_image_node *parent = &c->nodes[e->parent];
            parent->first_child = i - parent->children++;
            parent->links += S_ISDIR(e->mode) ? 1 : 0;
        }
    }
    return c->listing_at <= LAYER_CONTENT_BYTES_MAX;
}

/* ---- Encoding: a function that gets no `out` only returns the size ---- */

/* Walks through a directory in the order of its names, with "." and "..". */
struct cursor {
    uint32_t directory, child, dots;
};

/* Returns the next name and its inode's entry, or NULL. */
static const char *cursor_next(const struct encoder *c, struct cursor *at, uint32_t *entry)
{
    const struct layer_image_node *n = &c->nodes[at->directory];
    const uint32_t child = n->first_child + at->child;
    const char *name = at->child < n->children ? c->text + c->entries[child].name : nullptr;
    const char *dot = at->dots == 0 ? "." : "..";
    if (at->dots < 2 && (name == nullptr || strcmp(dot, name) < 0)) {
        *entry = at->dots++ == 0 ? at->directory : c->entries[at->directory].parent;
        return dot;
    }
    if (name != nullptr) {
        *entry = c->entries[child].first != 0 ? c->entries[child].first : child;
        at->child++;
    }
    return name;
}

/* A directory's block has its entries first, and then their names without separators. */
static size_t block_encode(const struct encoder *c, struct cursor *at, uint8_t *out)
{
    struct cursor ahead = *at;
    size_t count = 0, size = 0;
    uint32_t entry = 0;
    const char *name;
    while ((name = cursor_next(c, &ahead, &entry)) != nullptr &&
           size + ENTRY_BYTES + strlen(name) <= BLOCK) {
        size += ENTRY_BYTES + strlen(name);
        count++;
    }
    size_t text_at = count * ENTRY_BYTES;
    for (size_t k = 0; k < count && (name = cursor_next(c, at, &entry)) != nullptr; k++) {
        const size_t length = strlen(name);
        if (out != nullptr) {
            uint8_t *row = out + k * ENTRY_BYTES;
            number_put(row, 8, c->nodes[entry].inode_at / SHORT_BYTES);
            number_put(row + ENTRY_NAME, 2, text_at);
            row[ENTRY_TYPE] = type_of(c->entries[entry].mode);
            memcpy(out + text_at, name, length);
        }
        text_at += length;
    }
    return size;
}

static size_t body_encode(const struct encoder *c, uint32_t i, uint8_t *out)
{
    const struct layer_entry *e = &c->entries[i];
    size_t size = S_ISLNK(e->mode) ? strlen(c->text + e->target) : 0;
    if (out != nullptr) {
        memcpy(out, c->text + e->target, size);
    }
    struct cursor at = {.directory = i};
    while (S_ISDIR(e->mode) && (at.dots < 2 || at.child < c->nodes[i].children)) {
        size = round_up(size, BLOCK);
        size += block_encode(c, &at, out != nullptr ? out + size : nullptr);
    }
    return size;
}

/* An opaque directory needs no redirect, so there is at most one attribute. */
static size_t xattrs_encode(const struct encoder *c, uint32_t i, uint8_t *out)
{
    const struct layer_entry *e = &c->entries[i];
    if (!S_ISDIR(e->mode) || (e->opaque == 0 && e->target == 0)) {
        return 0;
    }
    const char *name = e->opaque != 0 ? "overlay.opaque" : "overlay.redirect";
    const char *value = e->opaque != 0 ? "y" : c->text + e->target;
    const size_t name_bytes = strlen(name), value_bytes = strlen(value);
    if (out != nullptr) {
        uint8_t *row = out + XATTRS_HEAD_BYTES;
        row[0] = (uint8_t)name_bytes;
        row[1] = XATTR_TRUSTED;
        number_put(row + 2, 2, value_bytes);
        memcpy(mempcpy(row + XATTR_HEAD_BYTES, name, name_bytes), value, value_bytes);
    }
    return XATTRS_HEAD_BYTES + round_up(XATTR_HEAD_BYTES + name_bytes + value_bytes, 4);
}

/* A body follows its inode if both fit into one block, and otherwise has its own blocks. */
static void metadata_place(struct encoder *c)
{
    uint64_t at = LONG_BYTES; /* Programs skip the inode number 0. */
    for (uint32_t i = 0; i < c->count; i++) {
        if (c->entries[i].first != 0) {
            continue;
        }
        struct layer_image_node *n = &c->nodes[i];
        const size_t inode = LONG_BYTES + xattrs_encode(c, i, nullptr);
        n->body_bytes = (uint32_t)body_encode(c, i, nullptr);
        const bool fits = inode + n->body_bytes < BLOCK;
        if (at % BLOCK + inode + (fits ? n->body_bytes : 0) >= BLOCK) {
            at = round_up(at, BLOCK);
        }
        n->inode_at = (uint32_t)at;
        n->body_at = (uint32_t)round_up(at + inode, fits ? 1 : BLOCK);
        at = round_up((uint64_t)n->body_at + n->body_bytes, fits ? SHORT_BYTES : BLOCK);
    }
    c->metadata_bytes = round_up(at, BLOCK);
    c->metadata_at = round_up(c->listing_at + c->count * sizeof *c->entries + c->text_bytes, BLOCK);
    c->bytes = round_up(c->metadata_at + at, LAYER_STRIDE_BYTES) + LAYER_STRIDE_BYTES;
}

static void inode_encode(const struct encoder *c, uint32_t i)
{
    const struct layer_entry *e = &c->entries[i];
    const struct layer_image_node *n = &c->nodes[i];
    uint8_t *out = c->metadata + n->inode_at;
    const size_t xattrs = xattrs_encode(c, i, out + LONG_BYTES);
    const size_t body = body_encode(c, i, c->metadata + n->body_at);
    const bool is_inline = body > 0 && n->body_at % BLOCK != 0;
    const uint64_t data_at = body > 0 && !is_inline ? c->metadata_at + n->body_at : n->content_at;
    out[0] = is_inline ? INODE_LONG | INODE_INLINE : INODE_LONG;
    number_put(out + INODE_XATTRS, 2, xattrs == 0 ? 0 : 1 + (xattrs - XATTRS_HEAD_BYTES) / 4);
    number_put(out + INODE_MODE, 2, e->mode);
    number_put(out + INODE_SIZE, 8, e->bytes + body);
    number_put(out + INODE_BLOCK, 4, data_at / BLOCK);
    number_put(out + INODE_NUMBER, 4, i + 1);
    number_put(out + INODE_UID, 4, e->user);
    number_put(out + LONG_GID, 4, e->group);
    number_put(out + LONG_SECONDS, 8, (uint64_t)e->seconds);
    number_put(out + LONG_NANOSECONDS, 4, e->nanoseconds);
    number_put(out + LONG_LINKS, 4, n->links);
}

static void head_encode(struct encoder *c, const uint8_t *uuid)
{
    struct layer_image_header h = {
        .listing_at = c->listing_at, .entries = c->count, .text_bytes = (uint32_t)c->text_bytes};
    memcpy(h.magic, MAGIC, sizeof h.magic);
    memcpy(h.uuid, uuid, sizeof h.uuid);
    memcpy(c->head, &h, sizeof h);
    uint8_t *super = c->head + SUPER_AT;
    number_put(super, 4, EROFS_MAGIC);
    super[SUPER_BLOCK_BITS] = BLOCK_BITS;
    number_put(super + SUPER_ROOT, 2, c->nodes[0].inode_at / SHORT_BYTES);
    number_put(super + SUPER_COUNT, 8, c->count);
    number_put(super + SUPER_BLOCKS, 4, c->bytes / BLOCK);
    number_put(super + SUPER_INODES, 4, c->metadata_at / BLOCK);
    memcpy(super + SUPER_UUID, uuid, LAYER_UUID_BYTES);
}

static struct status corrupt(struct errmsg *msg, const char *what)
{
    return status_fail(msg, STATUS_CORRUPT, "the layer is damaged: %s", what);
}

static void encoder_close(struct encoder *c)
{
    mem_free(c->nodes);
    mem_free(c->metadata);
}

static struct status encode(struct encoder *c, const struct layer_listing *l, struct errmsg *msg)
{
    const size_t count = l->entries.size / sizeof *c->entries;
    c->entries = (const void *)l->entries.data;
    c->count = (uint32_t)count;
    c->text = (const char *)l->text.data;
    c->text_bytes = l->text.size;
    if (count == 0 || count > LAYER_ENTRIES_MAX || c->text_bytes == 0 ||
        c->text_bytes > LAYER_TEXT_BYTES_MAX || c->text[0] != '\0' ||
        c->text[c->text_bytes - 1] != '\0') {
        return corrupt(msg, "its listing is malformed");
    }
    c->nodes = mem_zalloc(count, sizeof *c->nodes);
    if (c->nodes == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    if (!tree_read(c)) {
        return corrupt(msg, "its listing has an invalid entry");
    }
    metadata_place(c);
    c->metadata = mem_zalloc(1, c->metadata_bytes);
    if (c->metadata == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    for (uint32_t i = 0; i < c->count; i++) {
        if (c->entries[i].first == 0) {
            inode_encode(c, i);
        }
    }
    head_encode(c, l->uuid);
    return status_ok();
}

/* ---- The file ---- */

struct status layer_image_write(int fd, const struct layer_listing *listing, struct errmsg *msg)
{
    __attribute__((cleanup(encoder_close))) struct encoder c = {};
    TRY(encode(&c, listing, msg));
    const struct bytes entries = bytes_of(c.entries, c.count * sizeof *c.entries);
    const bool written =
        file_write_at(fd, bytes_of(c.head, BLOCK), 0) && file_write_at(fd, entries, c.listing_at) &&
        file_write_at(fd, bytes_of(c.text, c.text_bytes), c.listing_at + entries.size) &&
        file_write_at(fd, bytes_of(c.metadata, c.metadata_bytes), c.metadata_at) &&
        ftruncate(fd, (off_t)c.bytes) == 0;
    return written ? status_ok() : file_error(msg, "write", "the layer");
}

/* Whether the file has these whole blocks at `from`, and then zeros up to `end`. */
static bool range_equals(int fd, uint64_t from, struct bytes expected, uint64_t end)
{
    static const uint8_t zeros[BLOCK];
    uint8_t block[BLOCK];
    for (uint64_t done = 0; from + done < end; done += BLOCK) {
        if (file_read_at(fd, block, BLOCK, from + done) != BLOCK ||
            memcmp(block, done < expected.size ? expected.data + done : zeros, BLOCK) != 0) {
            return false;
        }
    }
    return true;
}

static struct status listing_read(int fd, struct layer_listing *l, struct errmsg *msg)
{
    struct layer_image_header h;
    struct stat file;
    if (file_read_at(fd, &h, sizeof h, 0) != sizeof h || fstat(fd, &file) != 0 ||
        memcmp(h.magic, MAGIC, sizeof h.magic) != 0) {
        return corrupt(msg, "it has no header");
    }
    const size_t size = h.entries * sizeof(struct layer_entry);
    if (h.entries == 0 || h.entries > LAYER_ENTRIES_MAX || h.text_bytes == 0 ||
        h.text_bytes > LAYER_TEXT_BYTES_MAX || h.listing_at > LAYER_CONTENT_BYTES_MAX ||
        h.listing_at + size + h.text_bytes > (uint64_t)file.st_size) {
        return corrupt(msg, "its listing is out of bounds");
    }
    memcpy(l->uuid, h.uuid, sizeof h.uuid);
    TRY(file_range_read(fd, h.listing_at, size, &l->entries, "the layer", msg));
    return file_range_read(fd, h.listing_at + size, h.text_bytes, &l->text, "the layer", msg);
}

static struct status image_compare(int fd, const struct layer_listing *l, uint64_t *bytes,
                                   struct errmsg *msg)
{
    __attribute__((cleanup(encoder_close))) struct encoder c = {};
    TRY(encode(&c, l, msg));
    if (!range_equals(fd, 0, bytes_of(c.head, BLOCK), LAYER_STRIDE_BYTES) ||
        !range_equals(fd, c.metadata_at, bytes_of(c.metadata, c.metadata_bytes), c.bytes)) {
        return corrupt(msg, "its filesystem differs from its listing");
    }
    *bytes = c.bytes;
    return status_ok();
}

struct status layer_image_read(int fd, struct layer_listing *listing, uint64_t *bytes,
                               struct errmsg *msg)
{
    TRY(listing_read(fd, listing, msg));
    return image_compare(fd, listing, bytes, msg);
}

bool layer_image_is(int fd)
{
    char magic[sizeof MAGIC - 1];
    return file_read_at(fd, magic, sizeof magic, 0) == sizeof magic &&
           memcmp(magic, MAGIC, sizeof magic) == 0;
}

struct status layer_image_verify(int fd, uint64_t *bytes, struct errmsg *msg)
{
    struct layer_listing l = {};
    const struct status s = layer_image_read(fd, &l, bytes, msg);
    buffer_close(&l.entries);
    buffer_close(&l.text);
    return s;
}
