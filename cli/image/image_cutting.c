#include "cli/image/image_cutting.h"

#include "common/file.h"
#include "common/mem.h"
#include "common/store/digest.h"

#include <string.h>

enum { WINDOW_BYTES = 16 * IMAGE_CHUNK_BYTES };

static uint64_t end_of(const struct image_map *m)
{
    if (m->chunks == NULL) {
        return m->bytes; /* The image does not have this form. */
    }
    return m->count == 0 ? 0 : m->chunks[m->count - 1].offset + m->chunks[m->count - 1].size;
}

/* Adds the chunks whose ends the window decides. It holds the file from offset on. */
static struct status chunks_add(struct image_map *m, uint64_t offset, struct bytes window)
{
    const uint64_t end = offset + window.size;
    for (uint64_t at;
         (at = end_of(m)) < end && (end - at >= IMAGE_CHUNK_BYTES || end == m->bytes);) {
        struct bytes data = bytes_of(window.data + (at - offset), (size_t)(end - at));
        data.size = m->by_content                   ? image_content_cut(data)
                    : data.size < IMAGE_CHUNK_BYTES ? data.size
                                                    : IMAGE_CHUNK_BYTES;
        struct image_chunk *c = &m->chunks[m->count++];
        *c = (struct image_chunk){.offset = at, .size = data.size};
        TRY(digest_of(&data, 1, &c->digest));
    }
    return status_ok();
}

/* Each window begins with the first chunk that the one before has left open. */
static struct status windows_read(struct image_built *b, struct digester *whole,
                                  struct buffer *window, struct errmsg *msg)
{
    for (uint64_t hashed = 0; hashed < b->bytes;) {
        const uint64_t content = end_of(&b->content), fixed = end_of(&b->fixed);
        const uint64_t offset = content < fixed ? content : fixed;
        const size_t size =
            b->bytes - offset < WINDOW_BYTES ? (size_t)(b->bytes - offset) : WINDOW_BYTES;
        TRY(file_range_read(b->fd, offset, size, window, "the image", msg));
        TRY(digester_add(
            whole, bytes_of(window->data + (hashed - offset), (size_t)(offset + size - hashed))));
        hashed = offset + size;
        TRY(chunks_add(&b->content, offset, bytes_of(window->data, size)));
        TRY(chunks_add(&b->fixed, offset, bytes_of(window->data, size)));
    }
    return digester_finish(whole, &b->digest);
}

struct status image_cutting_run(struct image_built *b, struct errmsg *msg)
{
    const bool small = b->bytes <= IMAGE_FIXED_BYTES_MAX;
    const size_t entry = sizeof(struct image_chunk);
    struct digester whole = {0};
    struct buffer window = {0};
    b->content = (struct image_map){
        .bytes = b->bytes,
        .by_content = true,
        .chunks = mem_zalloc((size_t)(b->bytes / IMAGE_CONTENT_BYTES_MIN) + 1, entry)};
    b->fixed = (struct image_map){
        .bytes = b->bytes,
        .chunks = small ? mem_zalloc((size_t)image_chunks_count(b->bytes) + 1, entry) : NULL};
    const struct status s = b->content.chunks == NULL || (small && b->fixed.chunks == NULL)
                                ? status_of(STATUS_NOMEM)
                                : windows_read(b, &whole, &window, msg);
    digester_close(&whole);
    buffer_close(&window);
    return s.code == STATUS_NOMEM ? status_fail(msg, STATUS_NOMEM, "out of memory") : s;
}
