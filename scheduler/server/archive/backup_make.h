/* Making a backup: the state is pinned on the loop, everything else happens on a thread of its own:
 *
 *     pin -> encode -> chunks, state and payloads go to a stream or to the target -> done
 *
 * Payloads that the pinned state names are kept until the file is written, whatever the state names
 * by then.
 *
 * Nothing is written to the scheduler's disk. The backup waits for chunks that are being fetched,
 * and goes without chunks and payloads that no scheduler has.
 *
 * Failures: another pin is held (a snapshot is being stored: try again soon), a chunk or payload
 * has not been fetched yet, the target fails, canceled.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_ARCHIVE_BACKUP_MAKE_H
#define SCHEDULER_SERVER_ARCHIVE_BACKUP_MAKE_H

#include "scheduler/backup/object_store.h"
#include "scheduler/server/archive/backup_stream.h"
#include "scheduler/server/base/server_internal.h"

/* The pointers are borrowed until `done` is called. */
struct making_order {
    bool idle;                    /* without invocations, and so without their inputs and outputs */
    bool without_images;          /* keeps their records, but not their data */
    struct backup_stream *stream; /* Gets one complete file. NULL: the backup goes to `target`. */
    const struct config_backup *target;
    const char *name;          /* in the target */
    struct object_actor actor; /* Its time is the backup's, also for a stream. */
};

struct made_backup {
    struct status status;
    const char *why; /* After a success, a warning or empty. */
    uint64_t bytes;  /* of the file and the new objects */
    uint64_t time_ms, index;
    struct backup_totals totals;
};

struct making;
/* Called once, on the loop. */
typedef void (*made_fn)(void *data, const struct made_backup *made);

/* Starts a backup. UNAVAILABLE: not possible for a moment; other failures last longer. On failure
 * `done` is not called. */
struct status making_start(struct server *s, const struct making_order *order, made_fn done,
                           void *data, struct making **out, struct errmsg *msg);
/* Makes the backup end soon; `done` is called all the same. */
void making_cancel(struct making *m);
/* Ends backups that still read the state, and waits until they stop reading. Call it before the
 * whole state is replaced. */
void makings_unpin(struct server *s);

/* Whether a backup that is being made may still read this payload. */
bool makings_name(const struct server *s, const struct digest *payload);

#endif
