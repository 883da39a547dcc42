/* A backup's state on its way into an empty cluster, as replicated state: command_restore brings
 * it in pieces, in order; the last one replaces the state on every replica at once.
 *
 *     nothing -> collecting (pieces so far) -> restored | refused -> nothing
 *
 * scheduler/state/catalog_restore.h combines the backup with the new cluster. Restored invocations
 * keep their order and stand before whatever is spawned later.
 *
 * The last piece may bring a hold (the setting work.hold): it is part of the state that it
 * restores, so that no leader ever has the one without the other.
 *
 * The pieces are part of snapshots (frames behind the last job's), so that a replica that catches
 * up by one can apply the rest. A command that makes the state not empty ends a restore that is
 * under way: it could never finish.
 *
 * Thread: the core's, but for restore_pin_encode. */
#ifndef SCHEDULER_CORE_CLUSTER_BACKUP_RESTORE_H
#define SCHEDULER_CORE_CLUSTER_BACKUP_RESTORE_H

#include "common/parts.h"
#include "common/status.h"
#include "proto/message.h"

enum {
    RESTORE_BYTES_MAX = 1984 << 20,    /* of all pieces, which a Raft snapshot must hold */
    RESTORE_SMALL_BYTES_MAX = 1 << 30, /* the same before cluster version 10 */
    RESTORE_PIECE_BYTES_MAX = 512 << 10,
};

struct core;
struct core_time;
struct restore_piece;

/* All zeros: no restore is under way. */
struct backup_restore {
    struct id128 id;
    uint64_t total, size; /* of the whole, of the pieces so far */
    struct restore_piece *first, *last;
};

/* Applies a piece. offset 0 begins a restore, and ends one that is under way; the last piece may
 * come again; total 0 abandons the restore. CONFLICT (the state is not empty, or the piece is not
 * the next one), LIMIT, INVALID, DENIED, CORRUPT (the backup's state cannot be read: nothing is
 * changed). */
struct status restore_apply(struct core *c, struct core_time now, const struct command *cmd,
                            struct errmsg *msg);
/* Ends a restore that can no longer finish. Call it after any other command. */
void restore_check(struct core *c);
void restore_close(struct backup_restore *r);

/* The pieces for a state snapshot. They stay readable until restore_unpin. */
struct restore_pin;
/* Pins the pieces. NULL without any. */
struct restore_pin *restore_pin(const struct backup_restore *r);
/* Any thread: appends a frame (u32 size | an encoded command_restore) a piece. */
struct status restore_pin_encode(const struct restore_pin *p, struct parts *out);
void restore_unpin(struct restore_pin *p); /* NULL is fine */
/* Takes the frames that follow the jobs of a snapshot, replacing what r holds. CORRUPT. */
struct status restore_load(struct backup_restore *r, struct bytes frames, struct errmsg *msg);

#endif
