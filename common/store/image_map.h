/* How an image file is divided into chunks. The chunks are named in list chunks, and the image's
 * record names the lists. There are two forms:
 *
 *     fixed-size        chunks of 256 KiB; a list entry is a digest. At most IMAGE_FIXED_BYTES_MAX
 *     content-defined   chunks of 32 to 256 KiB that end where the content says so, so that the
 *                       versions of an image share them; an entry is a digest and a 32-bit
 *                       little-endian size
 *
 * New images have content-defined chunks. Records from before cluster version 21 may have
 * fixed-size lists, alone or beside those.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_STORE_IMAGE_MAP_H
#define COMMON_STORE_IMAGE_MAP_H

#include "common/buffer.h"
#include "common/function/image_ref.h"

enum {
    IMAGE_CONTENT_BYTES_MIN = 32 << 10,
    IMAGE_CONTENT_ENTRY_BYTES = DIGEST_BYTES + 4,
    IMAGE_CONTENT_LIST_CHUNKS = IMAGE_CHUNK_BYTES / IMAGE_CONTENT_ENTRY_BYTES,
    IMAGE_CONTENT_CHUNKS_MAX = (int)(IMAGE_BYTES_MAX / IMAGE_CHUNK_BYTES),
    IMAGE_CONTENT_LISTS_MAX = IMAGE_CONTENT_CHUNKS_MAX / IMAGE_CONTENT_LIST_CHUNKS + 1,
};

/* One form of an image, as its record describes it. */
struct image_lists {
    uint64_t bytes;
    uint32_t content_chunks; /* 0: the chunks have a fixed size */
    struct bytes digests;    /* of the list chunks; borrowed */
};

/* The form in which an image is stored, from the fields of its record. */
struct image_lists image_lists_stored(uint64_t bytes, struct bytes fixed, struct bytes content,
                                      uint32_t content_chunks);
uint32_t image_lists_chunks(const struct image_lists *l);
/* Whether the size, the number of chunks and the number of lists agree. LIMIT, INVALID. */
struct status image_lists_check(const struct image_lists *l, struct errmsg *msg);

struct image_chunk {
    struct digest digest;
    uint64_t offset;
    uint64_t size;
};

struct image_map {
    uint64_t bytes;
    bool by_content;
    struct image_chunk *chunks;
    uint32_t count;
};

/* Reads a map: open, take each list in any order, then finish. LIMIT, INVALID, NOMEM. */
struct status image_map_open(struct image_map *m, const struct image_lists *l);
/* CORRUPT when the list has the wrong length. */
struct status image_map_take_list(struct image_map *m, uint32_t index, struct bytes list);
/* Computes the offsets. CORRUPT when a size is out of range or the sum is not the image's size. */
struct status image_map_finish(struct image_map *m);
void image_map_close(struct image_map *m);

uint32_t image_map_lists(const struct image_map *m);
/* Replaces what out holds by a list chunk. NOMEM. */
struct status image_map_list(const struct image_map *m, uint32_t index, struct buffer *out);
/* The index of the chunk that holds the byte at offset, which is within the image. */
uint32_t image_map_find(const struct image_map *m, uint64_t offset);

/* Returns the size of the content-defined chunk at the start of data. data holds
 * IMAGE_CHUNK_BYTES or more, or the whole rest of the file. */
size_t image_content_cut(struct bytes data);

#endif
