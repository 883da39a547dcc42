/* Removes the chunks that the catalog does not refer to, on a thread.
 *
 * A chunk's file has the time of its last put or renewal, and a collection spares what was used
 * since a given time. That time has two sources:
 *
 *   - After a deletion or a failed upload, the leader orders a collection. Each scheduler spares
 *     what was used since its oldest unfinished upload or deploy began, by its own clock: a
 *     follower reports its time when it first confirms chunks of a deploy, and the leader returns
 *     that time. The follower waits until it has applied what the leader had applied.
 *   - command_image_gc names a time an hour ago. It bounds how long an upload that never ends can
 *     keep other chunks.
 *
 * While an image's chunk list is missing, nothing is removed, unless all schedulers lack that list.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_CHUNK_COLLECTOR_H
#define SCHEDULER_SERVER_DEPLOY_CHUNK_COLLECTOR_H

#include "scheduler/core/core.h"

struct chunk_scan;
struct server;

/* Zeros: there is nothing to do. */
struct chunk_collector {
    /* As the leader. */
    bool requested;
    uint64_t requested_us; /* 0 once an order has covered all that was unused at that time */
    uint64_t orders;       /* how many it has given */
    /* On every scheduler. */
    uint64_t term;                         /* the highest of a leader's chunk query */
    uint64_t order_index, order_before_ms; /* of the order that waits; index 0: none */
    uint64_t gc_index;                     /* of the last command_image_gc that began a pass */
    uint64_t next_us;                      /* no thread starts before */
    struct chunk_scan *pins;               /* the states that running backups read */
    uint64_t before_ms;                    /* of the latest pass */
    bool repeat;                           /* that pass spared chunks for a backup */
    struct chunk_sweep *sweep;             /* the pass in progress */
    uint64_t removed_bytes;
    void (*stopped)(void *server);
};

static inline struct core_time chunk_collector_earlier(struct core_time a, struct core_time b)
{
    return (struct core_time){.mono_us = a.mono_us < b.mono_us ? a.mono_us : b.mono_us,
                              .unix_ms = a.unix_ms < b.unix_ms ? a.unix_ms : b.unix_ms};
}

/* Has all schedulers collect soon, or once this scheduler leads. */
void chunk_collector_request(struct server *s);
/* Requests a collection if the command may have left chunks unreferenced. */
void chunk_collector_applied(struct server *s, const struct command *cmd, struct status outcome);
/* Takes the term of a leader's query, and its order if it has one. */
void chunk_collector_hear(struct server *s, const struct chunk_query *query);
/* Spares the chunks of the scan's owners. The scan is borrowed until it is unpinned. */
void chunk_collector_pin(struct chunk_collector *g, struct chunk_scan *scan);
void chunk_collector_unpin(struct chunk_collector *g, struct chunk_scan *scan);
bool chunk_collector_is_busy(const struct chunk_collector *g);
/* Call it only once the log from before the start is applied. term is Raft's. */
void chunk_collector_tick(struct server *s, uint64_t term, uint64_t now_us);
/* Drops the pass, and calls `stopped` with the server once no thread runs. */
void chunk_collector_stop(struct server *s, void (*stopped)(void *server));

#endif
