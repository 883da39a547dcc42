/* One fetch of an image, into its part file:
 *
 *     the lists of chunks, over the schedulers' links -> the chunks, over lanes (image_pull.h)
 *     -> those that no lane has given, over the links -> the file gets its name
 *
 * Each chunk is verified by the lists, and each list by a digest from the leader. A request on a
 * link has a damaged chunk repaired. A chunk that one scheduler does not give is asked of another
 * scheduler.
 *
 * Thread: the loop's. The pull has a thread of its own; other file work runs on libuv's pool. */
#ifndef AGENT_ARTIFACT_IMAGE_FETCH_H
#define AGENT_ARTIFACT_IMAGE_FETCH_H

#include "agent/artifact/image_relay.h"
#include "agent/artifact/image_store.h"

struct image_fetch;

struct image_fetch_config {
    uv_loop_t *loop;
    struct image_env env;
    struct image_relay *relay; /* serves the fetched chunks to other agents */
    const char *folder;        /* borrowed until `done` */
    const char *disk; /* likewise: a directory on the disk below a vault; NULL outside a vault */
    uint64_t number;  /* of no other fetch; see image_fetch_number */
    uint32_t lanes_max;
    void *data;
    /* Called once, from the loop. The fetch is freed by then. */
    void (*done)(void *data, struct status s, const char *message);
};

/* wanted is copied. UNAVAILABLE without a scheduler, INVALID, LIMIT, NOMEM. */
struct status image_fetch_start(struct image_fetch **out, const struct image_fetch_config *config,
                                const struct image_wanted *wanted, struct errmsg *msg);
/* `done` follows, at once if no other thread works for the fetch. Nothing more is asked. */
void image_fetch_cancel(struct image_fetch *f);

/* The number of the fetch that a ticket belongs to. */
uint64_t image_fetch_number(uint64_t ticket);
/* As image_store_chunk. May call `done`. */
void image_fetch_answer(struct image_fetch *f, uint64_t ticket, struct status status,
                        struct bytes data, const char *message);
struct fetch_progress image_fetch_progress(const struct image_fetch *f);
/* Whether the fetch has allocated its disk space, or is doing so. */
bool image_fetch_has_space(const struct image_fetch *f);

#endif
