#include "tests/fuzz/archives/archive_maker.h"

#include "common/check.h"

#include <archive.h>
#include <archive_entry.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

enum {
    BLOCK_BYTES = 512,
    NAME_BYTES = 400,
    ENTRIES_MAX = 64,
    WORDS_MAX = 10,
    HEAD_BYTES = 64,
    PACK_MARGIN = 4096
};

/* Where the parts of a ustar header lie. */
enum { AT_MODE = 100, AT_SIZE = 124, AT_SUM = 148, AT_TYPE = 156, AT_LINK = 157, AT_MAGIC = 257 };

static const char *const words[] = {
    "a",         "b",        "c",  "/",    "/", ".",       "..",  ".wh.", ".wh..wh..opq",
    ".wh..wh.x", "\xc3\xa9", "\n", "\xff", " ", "0123456", "a/b", "a/../"};

struct entry {
    enum archive_kind kind;
    unsigned mode;
    char name[NAME_BYTES], link[NAME_BYTES];
    uint8_t size;
};

static void name_read(struct reader *in, char out[NAME_BYTES])
{
    unsigned count = reader_u8(in) % (WORDS_MAX + 1);
    size_t used = 0;
    out[0] = '\0';
    for (unsigned i = 0; i < count; i++) {
        const char *word = words[reader_u8(in) % (countof(words))];
        used += (size_t)snprintf(out + used, NAME_BYTES - used, "%s", word);
        CHECK(used < NAME_BYTES);
    }
}

static void append(struct buffer *out, const void *data, size_t size)
{
    CHECK(status_is_ok(buffer_append(out, data, size)));
}

static void content_put(struct buffer *out, const void *data, size_t size)
{
    static const char zeros[BLOCK_BYTES];
    append(out, data, size);
    append(out, zeros, (BLOCK_BYTES - size % BLOCK_BYTES) % BLOCK_BYTES);
}

/* The checksum counts its own field as blanks. */
static void header_put(struct buffer *out, char header[BLOCK_BYTES])
{
    unsigned sum = 0;
    memset(header + AT_SUM, ' ', 8);
    for (size_t i = 0; i < BLOCK_BYTES; i++) {
        sum += (unsigned char)header[i];
    }
    (void)snprintf(header + AT_SUM, 8, "%06o", sum);
    append(out, header, BLOCK_BYTES);
}

static void header_fill(char header[BLOCK_BYTES], char type, const struct entry *e, size_t size)
{
    memset(header, 0, BLOCK_BYTES);
    (void)snprintf(header, AT_MODE, "%s", e->name);
    (void)snprintf(header + AT_MODE, 8, "%07o", e->mode & 07777777);
    (void)snprintf(header + AT_SIZE, 12, "%011o", (unsigned)size);
    header[AT_TYPE] = type;
    (void)snprintf(header + AT_LINK, 100, "%s", e->link);
    memcpy(header + AT_MAGIC,
           "ustar\0"
           "00",
           8);
}

static void entry_put(struct buffer *out, char type, const struct entry *e, const void *content,
                      size_t size)
{
    char header[BLOCK_BYTES];
    header_fill(header, type, e, size);
    header_put(out, header);
    content_put(out, content, size);
}

/* "LENGTH KEY=VALUE\n", where LENGTH counts itself. */
static void pax_put(struct buffer *out, const struct entry *e)
{
    static const char *const keys[] = {
        "path",           "linkpath",   "size",           "GNU.sparse.name", "GNU.sparse.realsize",
        "GNU.sparse.map", "hdrcharset", "SCHILY.filetype"};
    char body[NAME_BYTES + 32], record[NAME_BYTES + 40];
    const char *value = e->size < 128 ? e->link : e->size % 2 == 0 ? "8589934592" : "0,512";
    int rest = snprintf(body, sizeof body, " %s=%s\n", keys[e->size % 8], value);
    int length = rest + 1;
    while (snprintf(record, sizeof record, "%d%s", length, body) != length) {
        length++;
    }
    entry_put(out, 'x', &(struct entry){.name = "pax", .mode = 0644}, record, (size_t)length);
}

static void head_put(struct reader *in, struct buffer *out, const struct entry *e)
{
    char header[BLOCK_BYTES];
    struct bytes head = reader_bytes(in, HEAD_BYTES < in->rest.size ? HEAD_BYTES : in->rest.size);
    header_fill(header, '0', e, e->size);
    if (head.size > 0) { /* from the mode on, with size, type and the link's beginning */
        memcpy(header + AT_MODE, head.data, head.size);
    }
    header_put(out, header);
}

static void one_make(struct reader *in, struct buffer *out, const struct entry *e)
{
    static const char types[KIND_COUNT_] = {
        [KIND_FILE] = '0',   [KIND_FOLDER] = '5', [KIND_LINK] = '2',      [KIND_HARD_LINK] = '1',
        [KIND_DEVICE] = '3', [KIND_PIPE] = '6',   [KIND_LONG_NAME] = '0', [KIND_LONG_LINK] = '2'};
    static const char content[UINT8_MAX];
    const struct entry before = {.name = "././@LongLink"};
    char type = types[e->kind];
    if (e->kind == KIND_HEADER) {
        head_put(in, out, e);
        return;
    }
    if (e->kind == KIND_LONG_NAME || e->kind == KIND_LONG_LINK) {
        const char *text = e->kind == KIND_LONG_NAME ? e->name : e->link;
        entry_put(out, e->kind == KIND_LONG_NAME ? 'L' : 'K', &before, text, strlen(text) + 1);
    } else if (e->kind == KIND_PAX) {
        pax_put(out, e);
        type = '0';
    }
    entry_put(out, type, e, content, type == '0' ? e->size : 0);
}

void archive_make(struct reader *in, struct buffer *out)
{
    static const char end[2 * BLOCK_BYTES];
    for (unsigned i = 0; i < ENTRIES_MAX && in->rest.size > 0; i++) {
        struct entry e = {.kind = reader_u8(in) % KIND_COUNT_};
        if (e.kind == KIND_END) {
            break;
        }
        e.mode = reader_u16(in);
        name_read(in, e.name);
        name_read(in, e.link);
        e.size = reader_u8(in);
        one_make(in, out, &e);
    }
    append(out, end, sizeof end);
}

void archive_pack(enum archive_packing how, struct bytes plain, struct buffer *out)
{
    if (how == PACKING_NONE) {
        append(out, plain.data, plain.size);
        return;
    }
    struct archive *a = archive_write_new();
    struct archive_entry *e = archive_entry_new();
    size_t used = 0;
    CHECK(a != nullptr && e != nullptr);
    CHECK(status_is_ok(buffer_reserve(out, plain.size + PACK_MARGIN)));
    CHECK(archive_write_set_format_raw(a) == ARCHIVE_OK);
    CHECK((how == PACKING_GZIP ? archive_write_add_filter_gzip(a)
                               : archive_write_add_filter_zstd(a)) == ARCHIVE_OK);
    CHECK(archive_write_set_bytes_in_last_block(a, 1) == ARCHIVE_OK);
    CHECK(archive_write_open_memory(a, out->data + out->size, out->capacity - out->size, &used) ==
          ARCHIVE_OK);
    archive_entry_set_filetype(e, AE_IFREG);
    CHECK(archive_write_header(a, e) == ARCHIVE_OK);
    CHECK(archive_write_data(a, plain.data, plain.size) == (la_ssize_t)plain.size);
    CHECK(archive_write_close(a) == ARCHIVE_OK);
    out->size += used;
    archive_entry_free(e);
    (void)archive_write_free(a);
}
