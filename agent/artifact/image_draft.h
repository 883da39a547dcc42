/* Images that the node makes itself. A draft is a part file (image_file.h) with a random name,
 * which the disk budget counts like a running fetch.
 *
 * Thread: the loop's. */
#ifndef AGENT_ARTIFACT_IMAGE_DRAFT_H
#define AGENT_ARTIFACT_IMAGE_DRAFT_H

#include "agent/artifact/image_store.h"

/* Creates a draft if *draft is zero, and enlarges it to that size. The caller writes the file once
 * image_draft_must_wait is false. LIMIT, IO, NOMEM. */
struct status image_draft_reserve(struct image_store *s, struct digest *draft, const char *function,
                                  uint64_t bytes, struct errmsg *msg);
bool image_draft_must_wait(const struct image_store *s);
/* Makes the file an idle image with that digest and size, and discards the draft. IO, NOMEM. */
struct status image_draft_finish(struct image_store *s, struct digest *draft,
                                 const struct image_spec *image, struct errmsg *msg);
/* Removes the file, and zeros *draft. Zero is fine. */
void image_draft_discard(struct image_store *s, struct digest *draft);

#endif
