/* Verifies that an image's chunks are the file that its digest and size name. Nodes keep images by
 * digest, so a namespace that could claim a digest would get another namespace's files.
 *
 * Thread: the loop's. Each step reads a few chunks. */
#ifndef SCHEDULER_SERVER_IMAGE_PROOF_H
#define SCHEDULER_SERVER_IMAGE_PROOF_H

#include "common/store/chunks.h"
#include "proto/message.h"

struct image_proof;

/* The spec must outlive the proof. NOMEM. */
NODISCARD struct status image_proof_new(const struct image_spec *spec, struct image_proof **out);
void image_proof_free(struct image_proof *p); /* NULL is fine */

/* 0: the image is verified. */
uint64_t image_proof_left_bytes(const struct image_proof *p);
/* INVALID: the chunks are another file. NOT_FOUND, CORRUPT, IO, NOMEM. */
NODISCARD struct status image_proof_step(struct image_proof *p, struct chunk_store *chunks,
                                         struct errmsg *msg);

#endif
