/* The part file of an image that is being fetched, and which of its chunks are there.
 *
 * Thread: any, blocking. After image_part_prepare, several threads may add different chunks. */
#ifndef AGENT_ARTIFACT_IMAGE_PART_H
#define AGENT_ARTIFACT_IMAGE_PART_H

#include "agent/artifact/image_sharing.h"

#include <pthread.h>
#include <stdatomic.h>

struct image_part {
    const char *folder;
    const char *disk; /* a directory on the disk below a vault; NULL outside a vault */
    struct digest id;
    struct image_map map; /* the owner fills it, before image_part_prepare */

    atomic_bool is_prepared; /* The map is complete, and the file exists. */
    atomic_bool *has;        /* for each chunk: it is verified and in the file */
    _Atomic uint64_t bytes;  /* of those chunks */
    atomic_uint reused;      /* chunks that the node had already */
    /* The fetch takes the chunks from another agent, which may be what slows it down. */
    atomic_bool waits_for_source;

    struct image_sharing sharing;
    bool is_resumed; /* The file was there before. */
    _Atomic uint64_t written_bytes;
    pthread_mutex_t reserve_lock;
    int reserve_fd; /* holds the space that the rest needs below a vault; -1: none */
    uint64_t reserved_bytes;

    struct image_part *prev, *next; /* image_relay.h */
};

/* The two texts are borrowed. The part may not move in memory. */
void image_part_init(struct image_part *p, const char *folder, const char *disk,
                     const struct digest *id);
/* The file stays, for a later fetch to resume. */
void image_part_close(struct image_part *p);

/* Creates the file, and takes its disk space. IO, LIMIT (the disk is full), NOMEM. */
struct status image_part_prepare(struct image_part *p, struct errmsg *msg);
/* Adds those of the chunks from `first` to before `end` that an earlier fetch has left in the file,
 * or that another image has. Call it for each range once, before its chunks are put. IO, LIMIT. */
struct status image_part_reuse(struct image_part *p, uint32_t first, uint32_t end,
                               struct buffer *scratch, struct errmsg *msg);
/* Verifies and writes a chunk. CORRUPT: the bytes are wrong, and the part is unharmed. IO,
 * LIMIT. */
struct status image_part_put(struct image_part *p, uint32_t index, struct bytes data,
                             struct errmsg *msg);
bool image_part_is_complete(const struct image_part *p);
/* Syncs the complete file, and gives it the image's name. IO, LIMIT. */
struct status image_part_finish(struct image_part *p, struct errmsg *msg);

#endif
