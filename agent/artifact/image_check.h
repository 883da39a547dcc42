/* Verifies the complete file of an image against its digest, in slices. The file does not say which
 * kind its digest is (common/store/image_name.h), so there are three passes:
 *
 *     DIGEST.chunks gives the digest? -- yes -> CHUNKS: each chunk must match
 *       no -> FILE: its SHA-256 is the digest? -- no -> CUT: cut it as a deploy does
 *
 * The last pass recovers an intact layer whose DIGEST.chunks is missing or damaged, and writes that
 * file again.
 *
 * Thread: any, blocking; one at a time for each check. */
#ifndef AGENT_ARTIFACT_IMAGE_CHECK_H
#define AGENT_ARTIFACT_IMAGE_CHECK_H

#include "common/store/digest.h"
#include "common/store/image_map.h"

enum image_check_pass {
    IMAGE_CHECK_NEW,
    IMAGE_CHECK_CHUNKS,
    IMAGE_CHECK_FILE,
    IMAGE_CHECK_CUT,
    IMAGE_CHECK_PASSED,
};

/* Zeros are a check that has not begun. */
struct image_check {
    enum image_check_pass pass;
    uint64_t offset; /* in this pass */
    uint32_t index;  /* of the next chunk */
    bool cuts_evenly;
    struct digester whole;
    struct image_map map;
};

/* Reads about 16 MiB more of a file of that size. Only the file's start stays in the page cache.
 * CORRUPT, NOT_FOUND, IO, NOMEM; the check can then only be closed. */
struct status image_check_step(struct image_check *c, const char *folder,
                               const struct digest *image, uint64_t bytes, struct errmsg *msg);
/* Runs all steps. */
struct status image_check_all(const char *folder, const struct digest *image, uint64_t bytes,
                              struct errmsg *msg);
/* The next step begins again. */
void image_check_close(struct image_check *c);

#endif
