#include "cli/image/image_cutting.h"

#include "cli/image/meter.h"
#include "cli/image/parallel.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/store/digest.h"

#include <string.h>

enum { WINDOW_BYTES = 16 * IMAGE_CHUNK_BYTES };

static size_t passes(const struct image_built *b)
{
    return image_built_has_fixed(b) ? 3 : 2;
}

static uint64_t end_of(const struct image_map *m)
{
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

/* Each window begins with the first chunk that the one before has left open. Without a map, this
 * computes the digest of the whole file. */
static struct status windows_read(struct image_built *b, struct image_map *m,
                                  struct digester *whole, struct buffer *window, struct errmsg *msg)
{
    for (uint64_t offset = 0; offset < b->bytes;) {
        const size_t size =
            b->bytes - offset < WINDOW_BYTES ? (size_t)(b->bytes - offset) : WINDOW_BYTES;
        TRY(file_range_read(b->fd, offset, size, window, "the image", msg));
        const struct bytes data = bytes_of(window->data, size);
        TRY(m != NULL ? chunks_add(m, offset, data) : digester_add(whole, data));
        const uint64_t next = m != NULL ? end_of(m) : offset + size;
        meter_add((next - offset) / passes(b));
        offset = next;
    }
    return m != NULL ? status_ok() : digester_finish(whole, &b->digest);
}

static struct status pass_run(void *data, size_t index, struct errmsg *msg)
{
    struct image_built *b = data;
    struct image_map *const maps[] = {&b->content, NULL, &b->fixed};
    struct digester whole = {0};
    struct buffer window = {0};
    const struct status s = windows_read(b, maps[index], &whole, &window, msg);
    digester_close(&whole);
    buffer_close(&window);
    return s;
}

struct status image_cutting_run(struct image_built *b, struct errmsg *msg)
{
    const bool small = image_built_has_fixed(b);
    const size_t entry = sizeof(struct image_chunk);
    const size_t threads = b->bytes > WINDOW_BYTES ? parallel_cpus() : 1;
    b->content = (struct image_map){
        .bytes = b->bytes,
        .by_content = true,
        .chunks = mem_zalloc((size_t)(b->bytes / IMAGE_CONTENT_BYTES_MIN) + 1, entry)};
    b->fixed = (struct image_map){
        .bytes = b->bytes,
        .chunks = small ? mem_zalloc((size_t)image_chunks_count(b->bytes) + 1, entry) : NULL};
    const struct status s = b->content.chunks == NULL || (small && b->fixed.chunks == NULL)
                                ? status_of(STATUS_NOMEM)
                                : parallel_run(passes(b), threads, pass_run, b, msg);
    return s.code == STATUS_NOMEM ? status_fail(msg, STATUS_NOMEM, "out of memory") : s;
}
