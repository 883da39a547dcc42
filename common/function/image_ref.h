/* How an image is named: NAME (its newest version) or NAME@sha256:DIGEST (that one), with
 * NAMESPACE/ in front for an image of a namespace; and what bounds images everywhere.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_FUNCTION_IMAGE_REF_H
#define COMMON_FUNCTION_IMAGE_REF_H

#include "common/ids.h"
#include "common/status.h"

#include <stdint.h>

/* Of the erofs file. The number of its chunks is bounded too (common/store/image_map.h), so only a
 * file in chunks of the largest size reaches this. */
constexpr uint64_t IMAGE_BYTES_MAX = UINT64_C(256) << 30;
/* The same in a stored log before version 21. A file of this size never has too many chunks. */
constexpr uint64_t IMAGE_SMALL_BYTES_MAX = UINT64_C(32) << 30;
/* Of a file that has fixed-size chunks. */
constexpr uint64_t IMAGE_FIXED_BYTES_MAX = UINT64_C(4) << 30;

enum {
    IMAGE_CHUNK_BYTES = 256 << 10,
    IMAGE_LIST_CHUNKS = IMAGE_CHUNK_BYTES / DIGEST_BYTES, /* whose digests one list chunk holds */
    IMAGE_CHUNKS_MAX = (int)(IMAGE_FIXED_BYTES_MAX / IMAGE_CHUNK_BYTES),
    IMAGE_LISTS_MAX = (IMAGE_CHUNKS_MAX + IMAGE_LIST_CHUNKS - 1) / IMAGE_LIST_CHUNKS,
    IMAGE_REF_BYTES = NAME_BYTES_MAX + sizeof "@sha256:" + DIGEST_STRING_BYTES,
    IMAGE_ENV_MAX = 64,   /* variables of an image's configuration */
    IMAGE_WORDS_MAX = 64, /* of its entrypoint */
    IMAGE_TEXT_BYTES_MAX = 4096,
    IMAGE_STACK_MAX = 128, /* an image, and those that it lies on */
};

/* In skep.yaml: the node's own root. */
#define IMAGE_DEFAULT "default"

struct image_ref {
    struct name space; /* empty: none is given */
    struct name name;
    bool pinned; /* digest is given */
    struct digest digest;
};

/* INVALID, LIMIT; the message says what is wrong with the text. */
struct status image_ref_parse(const char *text, struct image_ref *out, struct errmsg *msg);
/* NAME@sha256:DIGEST */
void image_ref_format(const char *name, const struct digest *digest, char out[IMAGE_REF_BYTES]);

/* How many fixed-size chunks an image of so many bytes has. */
uint32_t image_chunks_count(uint64_t bytes);

#endif
