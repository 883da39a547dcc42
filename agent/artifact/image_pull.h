/* Fills an image's part file over lanes. Each of a few threads takes the next run of chunks, copies
 * what the node has already, and asks for, verifies and writes the others:
 *
 *     from the source, an agent -> once that has failed, lied or lagged: from the schedulers
 *
 * A further thread watches the source's pace (source_pace.h). Chunks that no lane has given stay
 * missing, and are no failure.
 *
 * Thread: image_pull_run blocks. Any thread may call the other functions meanwhile. */
#ifndef AGENT_ARTIFACT_IMAGE_PULL_H
#define AGENT_ARTIFACT_IMAGE_PULL_H

#include "agent/artifact/image_part.h"
#include "common/config/config.h"
#include "common/net/lane.h"

enum {
    IMAGE_PULL_LANES_MIN = 2, /* One lane receives while the other lane writes. */
    IMAGE_PULL_LANES_MAX = 8, /* Together they write faster than a file system takes one file. */
    IMAGE_PULL_SCHEDULERS_MAX = 8,
    IMAGE_PULL_RUN_CHUNKS = 32,
};

struct image_sender {
    struct name name; /* empty: there is no such sender */
    char address[CONFIG_ADDRESS_BYTES_MAX + 1];
};

/* Where a pull can get chunks. */
struct image_senders {
    struct lanes *lanes; /* a reference; NULL: only the node's own files are used */
    struct image_sender source;
    /* The followers come first, so that the leader is spared. */
    struct image_sender schedulers[IMAGE_PULL_SCHEDULERS_MAX];
    uint32_t schedulers_count, followers_count;
};

struct image_pull {
    struct image_part *part;
    struct image_senders senders;
    uint32_t lanes_count;

    atomic_uint next_chunk; /* the first that no thread has taken */
    atomic_bool is_stopped, has_left_source;
    atomic_bool has_left_scheduler[IMAGE_PULL_SCHEDULERS_MAX];
    atomic_uint source_chunks;
    _Atomic uint64_t source_bytes;
    atomic_uint waiting;      /* threads that wait for the source */
    atomic_bool source_waits; /* It has said so since the last review. */

    pthread_mutex_t lock; /* of the rest */
    pthread_cond_t ended;
    uint32_t running, unretired; /* workers */
    struct status failure;
    struct errmsg why;
};

/* Takes senders->lanes. The pull may not move in memory. */
void image_pull_init(struct image_pull *p, struct image_part *part,
                     const struct image_senders *senders, uint32_t lanes_count);
void image_pull_close(struct image_pull *p);

/* CANCELED, NOMEM, and the disk's errors of image_part_put. */
struct status image_pull_run(struct image_pull *p, struct errmsg *msg);
void image_pull_cancel(struct image_pull *p);
/* The name of the agent that sends the chunks; "": the schedulers do. */
const char *image_pull_source(const struct image_pull *p);

#endif
