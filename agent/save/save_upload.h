/* Uploads a packed layer to the leader. For each batch of chunks, it asks which the leader lacks,
 * and sends those. The chunk lists come last.
 *
 * Thread: the loop's; libuv's thread pool reads the file. */
#ifndef AGENT_SAVE_SAVE_UPLOAD_H
#define AGENT_SAVE_SAVE_UPLOAD_H

#include "agent/save/save_pack.h"
#include "agent/save/saver.h"

enum { SAVE_UPLOAD_BATCH = 256, SAVE_UPLOAD_WINDOW = 16 };

/* The owner sets the members up to `request`, and zeros the others. */
struct save_upload {
    const struct saver_config *config;
    const struct save_pack *pack;
    uv_async_t *wake; /* is signaled after each read */
    uint64_t peer, number;
    uint64_t request; /* of all its messages */

    struct status status; /* of the first refusal */
    struct errmsg msg;
    uint32_t asked;  /* the number of chunks that the answered queries have covered */
    uint32_t stored; /* the number that the leader has; a new try may begin with both set to this */
    uint32_t missing[SAVE_UPLOAD_BATCH], missing_count, sent;
    uint32_t unanswered;
    bool querying;
    bool reading; /* The struct must stay in place meanwhile. */
    uv_work_t work;
    struct status read_status;
    struct buffer chunk; /* missing[sent], once it has been read; the owner closes it */
};

/* Sends what the window and the connection allow. Call it after each answer and each read, and
 * periodically. True: the upload has ended, with `status`. */
bool save_upload_step(struct save_upload *u);
/* Takes a reply or a chunk_missing that has the upload's request number. */
void save_upload_answer(struct save_upload *u, const struct message *m);

#endif
