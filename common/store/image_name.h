/* The digest of an image is one of two kinds:
 *
 *     of its file     SHA-256 of the whole file: imported images, build steps, and older layers
 *     of its lists    SHA-512/256 of its size, its number of chunks and the digests of its
 *                     content-defined lists: layers since cluster version 21
 *
 * The lists name each chunk with its size, so both kinds determine every byte. The second kind
 * needs no pass over the file. No record says which kind a digest is: a reader computes the second.
 *
 * The hash functions differ on purpose. Any bytes can be an image, so with one function a namespace
 * could store the hashed text as a file, under the digest of another namespace's layer.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_STORE_IMAGE_NAME_H
#define COMMON_STORE_IMAGE_NAME_H

#include "common/store/image_map.h"

/* Computes the digest of the second kind. The chunks must be content-defined. NOMEM. */
struct status image_name_of_map(const struct image_map *m, struct digest *out);
/* Whether the digest is that of these lists. */
bool image_name_is_of_lists(const struct digest *digest, const struct image_lists *l);

#endif
