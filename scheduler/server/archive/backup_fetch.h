/* Passes a scheduled backup's file, or its objects (OBJECT_REQUEST_INFIX), from the target to a
 * stream, on a thread of its own. The result (backup_make.h) has only status and why.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_ARCHIVE_BACKUP_FETCH_H
#define SCHEDULER_SERVER_ARCHIVE_BACKUP_FETCH_H

#include "scheduler/server/archive/backup_make.h"

struct fetching;

/* NOT_FOUND without a schedule, or for a name that no backup of this cluster can have; NOMEM,
 * UNAVAILABLE. On failure `done` is not called; otherwise it gets the stream's data. */
struct status fetching_start(struct server *s, const char *name, struct backup_stream *stream,
                             made_fn done, struct fetching **out, struct errmsg *msg);
/* Makes the fetch end soon; `done` is still called. */
void fetching_cancel(struct fetching *f);

#endif
