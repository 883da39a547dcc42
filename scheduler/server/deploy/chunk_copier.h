/* Copies chunks from another scheduler over lanes. Each lane has a thread, which fetches, verifies,
 * encrypts and writes a run of chunks at a time. Copies take turns run by run. Lanes are added
 * while the runs are quick.
 *
 *     chunk_copier_add -> runs, on threads -> done, on the loop
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_CHUNK_COPIER_H
#define SCHEDULER_SERVER_DEPLOY_CHUNK_COPIER_H

#include "scheduler/server/base/server_internal.h"

enum chunk_copy_kind {
    CHUNK_COPY_DEPLOY,   /* A deploy waits for it, so it goes before the other kinds. */
    CHUNK_COPY_CATCH_UP, /* of chunks that the state names */
    CHUNK_COPY_AHEAD,    /* of an upload that is still running */
};

/* The owner's memory, from chunk_copier_add until `done`. The owner sets the members up to `data`,
 * and zeros the others. */
struct chunk_copy {
    enum chunk_copy_kind kind;
    const struct outbound *source;
    const struct digest *digests;
    size_t count;
    bool *held; /* for each digest: set once the chunk is renewed or stored; true skips the chunk */
    void (*done)(void *data); /* exactly once, later; it may add copies */
    void *data;

    size_t held_count;     /* that this copy has set so far */
    struct errmsg refusal; /* Not empty: the copy has ended for lack of space. */

    size_t begun;     /* so many digests, from the first on */
    unsigned running; /* threads */
    bool abandoned;
    struct chunk_copy *prev, *next;
};

struct status chunk_copier_open(struct server *s, struct errmsg *msg);
/* Ends all copies, and calls next once no thread runs. */
void chunk_copier_stop(struct server *s, void (*next)(struct server *s));
void chunk_copier_close(struct server *s);
void chunk_copier_tick(struct server *s);

/* Whether that member is connected and serves lanes, and the store knows how to write. After a lane
 * has failed, it is false for a while. */
bool chunk_copier_reaches(struct server *s, const struct outbound *source);
/* The source must be reached, and count must not be 0. */
void chunk_copier_add(struct server *s, struct chunk_copy *copy);
/* Begins no further run for the present copies of that kind. */
void chunk_copier_abandon(struct server *s, enum chunk_copy_kind kind);
/* The chunks of all copies of that kind. */
size_t chunk_copier_load(const struct server *s, enum chunk_copy_kind kind);

#endif
