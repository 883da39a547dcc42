/* Verifies that the store has all chunks of an image, and that they are the file that its digest
 * and size name. Nodes keep images by digest and check only chunks, so a namespace that could claim
 * a digest would get another namespace's files, or give it its own.
 *
 * The chunks are read only if the digest is that of the file. A digest of the lists
 * (common/store/image_name.h) leaves only their sizes to check, which the quota relies on.
 *
 * Thread: the loop's, but a step may run on any thread. */
#ifndef SCHEDULER_SERVER_DEPLOY_IMAGE_PROOF_H
#define SCHEDULER_SERVER_DEPLOY_IMAGE_PROOF_H

#include "common/digests.h"
#include "common/store/chunks.h"
#include "proto/message.h"

struct image_proof;

/* Reads nothing. The spec must outlive the proof. NOMEM. */
struct status image_proof_new(const struct image_spec *spec, struct image_proof **out);
/* Before the first step: an earlier proof has shown that these lists give that file. */
void image_proof_hash_none(struct image_proof *p);
/* The proof renews the image's chunks. Before the first step: it adds the sizes of those that were
 * last used before that Unix time to *bytes, during its steps. */
void image_proof_count_renewals(struct image_proof *p, uint64_t before_ms, uint64_t *bytes);
void image_proof_free(struct image_proof *p); /* NULL is fine */

bool image_proof_is_complete(const struct image_proof *p);
/* Goes on for some tens of milliseconds. The first step only reads the lists. INVALID: the lists do
 * not fit the size, or the chunks are another file. NOT_FOUND or CORRUPT: see image_proof_chunk.
 * IO, NOMEM. */
struct status image_proof_step(struct image_proof *p, struct chunk_store *chunks,
                               struct errmsg *msg);
/* After the first step: the list chunks, and the chunks that the image is stored in. Empty from the
 * second call on. */
struct digests image_proof_take_digests(struct image_proof *p);
/* The chunk that the last step found missing or damaged. */
const struct digest *image_proof_chunk(const struct image_proof *p);

#endif
