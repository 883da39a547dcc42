/* Making a backup: the state is pinned on the loop, everything else happens on a thread of its own:
 *
 *     pin -> encode, chunks, payloads -> a file that no folder names any more -> done
 *
 * Payloads that the pinned state names are kept until the file is written, whatever the state names
 * by then.
 *
 * Failures: another pin is held (a snapshot is being stored: try again soon), the disk is nearly
 * full, code or a payload that the state names is not here (yet), canceled. A payload that no
 * scheduler has is no failure: the backup goes without it.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_ARCHIVE_BACKUP_MAKE_H
#define SCHEDULER_SERVER_ARCHIVE_BACKUP_MAKE_H

#include "common/backup/backup.h"
#include "scheduler/server/base/server_internal.h"

#define BACKUP_TMP_FOLDER "backup-tmp"

/* The result of a backup. fd is the file, open for reading, and belongs to the callback; -1 after a
 * failure. */
struct made {
    struct status status;
    const char *why;
    int fd;
    uint64_t bytes, time_ms, index;
    struct backup_totals totals;
};

struct making;
/* Called once, on the loop. */
typedef void (*made_fn)(void *data, const struct made *made);

/* Starts a backup; idle: without invocations, and so without their inputs and outputs. UNAVAILABLE:
 * not possible for a moment; other failures last longer. On failure `done` is not called. */
NODISCARD struct status making_start(struct server *s, bool idle, made_fn done, void *data,
                                     struct making **out, struct errmsg *msg);
/* Makes the backup end soon; `done` is called all the same. */
void making_cancel(struct making *m);
/* Ends backups that still read the state, and waits for them. Call it before the whole state is
 * replaced. */
void makings_unpin(struct server *s);

/* Whether a backup that is being made may still read this payload. */
bool makings_name(const struct server *s, const struct digest *payload);

/* Makes the folder of temporary files and removes what a crash left there. */
NODISCARD struct status making_folder(const struct server *s, struct errmsg *msg);

#endif
