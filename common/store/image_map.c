#include "common/store/image_map.h"

#include "common/check.h"
#include "common/mem.h"

#include <inttypes.h>
#include <string.h>

enum {
    /* erofs moves data by whole blocks, so only the ends of blocks are candidates for a cut. */
    BLOCK_BYTES = 4096,
    SAMPLE_EVERY_BYTES = 64,
    CUT_BITS = 5, /* A cut follows one block in 32. */
};

struct image_lists image_lists_stored(uint64_t bytes, struct bytes fixed, struct bytes content,
                                      uint32_t content_chunks)
{
    return (struct image_lists){bytes, content_chunks, content_chunks > 0 ? content : fixed};
}

uint32_t image_lists_chunks(const struct image_lists *l)
{
    return l->content_chunks > 0 ? l->content_chunks : image_chunks_count(l->bytes);
}

static uint32_t per_list(bool by_content)
{
    return by_content ? IMAGE_CONTENT_LIST_CHUNKS : IMAGE_LIST_CHUNKS;
}

static uint32_t lists_for(uint32_t chunks, bool by_content)
{
    return (chunks + per_list(by_content) - 1) / per_list(by_content);
}

struct status image_lists_check(const struct image_lists *l, struct errmsg *msg)
{
    const bool by_content = l->content_chunks > 0;
    const uint64_t max = by_content ? IMAGE_BYTES_MAX : IMAGE_FIXED_BYTES_MAX;
    if (l->bytes == 0 || l->bytes > max) {
        return status_fail(msg, STATUS_LIMIT, "bytes: %" PRIu64 " is not between 1 and %" PRIu64,
                           l->bytes, max);
    }
    if (by_content && (l->content_chunks < image_chunks_count(l->bytes) ||
                       l->content_chunks - 1 > (l->bytes - 1) / IMAGE_CONTENT_BYTES_MIN)) {
        return status_fail(msg, STATUS_INVALID,
                           "content_chunks: %" PRIu32 " do not fit %" PRIu64 " bytes",
                           l->content_chunks, l->bytes);
    }
    if (l->content_chunks > IMAGE_CONTENT_CHUNKS_MAX) {
        return status_fail(msg, STATUS_LIMIT,
                           "an image of %" PRIu64 " GiB has %" PRIu32
                           " chunks, and the limit is %d; divide its files between several layers",
                           l->bytes >> 30, l->content_chunks, IMAGE_CONTENT_CHUNKS_MAX);
    }
    if (l->digests.size != (size_t)lists_for(image_lists_chunks(l), by_content) * DIGEST_BYTES) {
        return status_fail(msg, STATUS_INVALID, "%slists: %zu bytes do not fit %" PRIu64 " bytes",
                           by_content ? "content_" : "", l->digests.size, l->bytes);
    }
    return status_ok();
}

struct status image_map_open(struct image_map *m, const struct image_lists *l)
{
    TRY(image_lists_check(l, nullptr));
    struct image_chunk *chunks = mem_zalloc(image_lists_chunks(l), sizeof *chunks);
    if (chunks == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    *m = (struct image_map){l->bytes, l->content_chunks > 0, chunks, image_lists_chunks(l)};
    return status_ok();
}

void image_map_close(struct image_map *m)
{
    mem_free(m->chunks);
    *m = (struct image_map){};
}

uint32_t image_map_lists(const struct image_map *m)
{
    return lists_for(m->count, m->by_content);
}

static uint32_t list_count(const struct image_map *m, uint32_t index)
{
    CHECK(index < image_map_lists(m));
    const uint32_t left = m->count - index * per_list(m->by_content);
    return left < per_list(m->by_content) ? left : per_list(m->by_content);
}

struct status image_map_take_list(struct image_map *m, uint32_t index, struct bytes list)
{
    const size_t entry_bytes = m->by_content ? IMAGE_CONTENT_ENTRY_BYTES : DIGEST_BYTES;
    if (list.size != list_count(m, index) * entry_bytes) {
        return status_of(STATUS_CORRUPT);
    }
    struct image_chunk *c = &m->chunks[(size_t)index * per_list(m->by_content)];
    struct reader entries = reader_of(list);
    for (size_t at = 0; at < list.size; at += entry_bytes, c++) {
        memcpy(c->digest.v, reader_bytes(&entries, DIGEST_BYTES).data, DIGEST_BYTES);
        c->size = m->by_content ? reader_u32(&entries) : IMAGE_CHUNK_BYTES;
    }
    return status_ok();
}

struct status image_map_finish(struct image_map *m)
{
    uint64_t offset = 0;
    for (uint32_t i = 0; i < m->count; i++) {
        struct image_chunk *c = &m->chunks[i];
        const bool last = i + 1 == m->count;
        c->offset = offset;
        c->size = last && !m->by_content ? m->bytes - offset : c->size;
        if (c->size < (last ? 1 : IMAGE_CONTENT_BYTES_MIN) || c->size > IMAGE_CHUNK_BYTES) {
            return status_of(STATUS_CORRUPT);
        }
        offset += c->size;
    }
    return status_of(offset == m->bytes ? STATUS_OK : STATUS_CORRUPT);
}

struct status image_map_list(const struct image_map *m, uint32_t index, struct buffer *out)
{
    const uint32_t count = list_count(m, index);
    const struct image_chunk *c = &m->chunks[(size_t)index * per_list(m->by_content)];
    out->size = 0;
    for (uint32_t i = 0; i < count; i++, c++) {
        TRY(buffer_append(out, c->digest.v, DIGEST_BYTES));
        TRY(m->by_content ? buffer_put_u32(out, (uint32_t)c->size) : status_ok());
    }
    return status_ok();
}

uint32_t image_map_find(const struct image_map *m, uint64_t offset)
{
    CHECK(offset < m->bytes);
    uint32_t low = 0, high = m->count;
    while (high - low > 1) {
        const uint32_t middle = low + (high - low) / 2;
        *(m->chunks[middle].offset <= offset ? &low : &high) = middle;
    }
    return low;
}

/* Readers do not depend on this hash, but a change makes every image share nothing with its
 * earlier versions. */
static bool cut_follows(const uint8_t *block)
{
    uint64_t hash = 1;
    for (size_t at = 0; at < BLOCK_BYTES; at += SAMPLE_EVERY_BYTES) {
        struct reader sample = reader_of(bytes_of(block + at, sizeof(uint32_t)));
        hash = (hash ^ hash >> 29 ^ reader_u32(&sample)) * UINT64_C(0x9e3779b97f4a7c15);
    }
    return hash >> (64 - CUT_BITS) == 0;
}

size_t image_content_cut(struct bytes data)
{
    const size_t max = data.size < IMAGE_CHUNK_BYTES ? data.size : IMAGE_CHUNK_BYTES;
    for (size_t end = IMAGE_CONTENT_BYTES_MIN; end < max; end += BLOCK_BYTES) {
        if (cut_follows(data.data + end - BLOCK_BYTES)) {
            return end;
        }
    }
    return max;
}
