/* Uploads chunks with several in flight, so that the scheduler writes them in batches. Many chunks
 * get a ticket from the leader, with which the client or a builder's agent sends them on lanes.
 *
 * Thread: the client's. */
#ifndef CLI_DEPLOY_CHUNK_UPLOAD_H
#define CLI_DEPLOY_CHUNK_UPLOAD_H

#include "cli/client/client.h"
#include "common/buffer.h"

struct chunk_upload {
    struct bytes digests; /* of the chunks to send, concatenated */
    const char *function; /* whose code the chunks are; NULL: of an image */
    uint64_t upload;      /* see reservation.h; 0: no space is reserved */
    void *data;
    /* Replaces what out holds by the chunk. */
    struct status (*read)(void *data, const struct digest *digest, struct buffer *out,
                          struct errmsg *msg);
    void (*stored)(void *data, size_t count, size_t all); /* after each chunk; may be NULL */
    /* Makes the reservation again, which a new leader lacks. False as below. May be NULL. */
    bool (*reserve)(void *data, int *code);
};

/* False: the first failure was printed, with *code set. */
bool chunk_upload_run(struct client *c, const struct chunk_upload *upload, int *code);

#endif
