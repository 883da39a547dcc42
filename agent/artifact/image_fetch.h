/* One fetch of an image, into its part file:
 *
 *     the lists of chunks -> the part file -> chunks that the file or another image has already,
 *     and beside that the others from the network, each checked -> the digest of the whole, which
 *     follows the chunks through the file -> the file gets its name
 *
 * The lists come from schedulers. The first chunk that the other agent does not give, or gives
 * wrong, is the last one it is asked for: schedulers have the rest. A chunk that one scheduler does
 * not have or that does not fit its digest is asked of another one.
 *
 * Thread: the loop's; files are worked on by libuv's thread pool. */
#ifndef AGENT_ARTIFACT_IMAGE_FETCH_H
#define AGENT_ARTIFACT_IMAGE_FETCH_H

#include "agent/artifact/image_store.h"

struct image_fetch;

struct image_fetch_config {
    uv_loop_t *loop;
    struct image_env env;
    const char *folder; /* borrowed until `done` */
    const char *disk;   /* likewise: a directory on the disk below a vault; NULL outside one */
    uint64_t number;    /* of no other fetch; see image_fetch_number */
    void *data;
    /* Called once, from the loop. The fetch is freed by then. */
    void (*done)(void *data, struct status s, const char *message);
};

/* wanted is copied. UNAVAILABLE without a scheduler, INVALID, LIMIT, NOMEM. */
NODISCARD struct status image_fetch_start(struct image_fetch **out,
                                          const struct image_fetch_config *config,
                                          const struct image_wanted *wanted, struct errmsg *msg);
/* `done` follows, at once if nothing runs on the pool. Nothing more is asked. */
void image_fetch_cancel(struct image_fetch *f);

/* The number of the fetch that a ticket belongs to. */
uint64_t image_fetch_number(uint64_t ticket);
/* As image_store_chunk. May call `done`. */
void image_fetch_answer(struct image_fetch *f, uint64_t ticket, struct status status,
                        struct bytes data, const char *message);
/* Grows as long as any step of the fetch gets on. */
uint64_t image_fetch_done_bytes(const struct image_fetch *f);
/* Whether the fetch has allocated its disk space, or is doing so. */
bool image_fetch_has_space(const struct image_fetch *f);

#endif
