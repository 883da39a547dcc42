/* Uploads chunks with several in flight, so that the scheduler writes them in batches.
 *
 * Thread: the client's. */
#ifndef CLI_DEPLOY_CHUNK_UPLOAD_H
#define CLI_DEPLOY_CHUNK_UPLOAD_H

#include "cli/client/client.h"
#include "common/buffer.h"

enum { CHUNK_UPLOAD_WINDOW = 16 };

struct chunk_upload {
    struct bytes digests; /* of the chunks to send, concatenated */
    const char *function; /* whose code the chunks are; NULL: of an image */
    uint64_t upload;      /* see reservation.h; 0: no space is reserved */
    void *data;
    /* Replaces what out holds by the chunk. */
    struct status (*read)(void *data, const struct digest *digest, struct buffer *out,
                          struct errmsg *msg);
    void (*stored)(void *data, size_t count, size_t all); /* after each chunk; may be NULL */
};

/* False: the first failure was printed, with *code set. */
bool chunk_upload_run(struct client *c, const struct chunk_upload *upload, int *code);

#endif
