/* Sends many requests to the volume's function in one call, so that a directory of small files does
 * not wait a round trip for each. The function performs them in their order.
 *
 * Thread: one, blocking. */
#ifndef CLI_VOLUME_VOLUME_BATCH_H
#define CLI_VOLUME_VOLUME_BATCH_H

#include "cli/volume/volume_tool.h"

/* The owner sets the first four fields. */
struct volume_batch {
    struct volume_tool *tool;
    struct errmsg *msg;
    /* Gets each answer, which may be an error (volume_answer_status). It may use the tool, but not
     * the batch. A failure ends the flush, and leaves that request the first. */
    struct status (*answered)(void *data, const json_t *request, const json_t *answer,
                              struct bytes piece);
    void *data;

    json_t *requests; /* without an answer yet; NULL: none so far */
    struct buffer pieces;
    size_t bytes; /* at least what the call and its expected answer have */
};

/* Adds the request, after a flush if the batch is full. expected: the bytes of a file that its
 * answer will bring. INVALID for a path that is not UTF-8. */
struct status volume_batch_add(struct volume_batch *b, struct volume_request request,
                               size_t expected);
/* Returns when every request has been answered. The message names the path. */
struct status volume_batch_flush(struct volume_batch *b);
void volume_batch_close(struct volume_batch *b);

#endif
