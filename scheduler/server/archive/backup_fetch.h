/* Fetching a scheduled backup from the target, on a thread of its own. The result has the form of
 * a backup that was just made (backup_make.h), with only status, why, fd and bytes.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_ARCHIVE_BACKUP_FETCH_H
#define SCHEDULER_SERVER_ARCHIVE_BACKUP_FETCH_H

#include "scheduler/server/archive/backup_make.h"

struct fetching;

/* NOT_FOUND without a schedule, or for a name that no backup of this cluster can have; NOMEM,
 * UNAVAILABLE. On failure `done` is not called. */
NODISCARD struct status fetching_start(struct server *s, const char *name, made_fn done, void *data,
                                       struct fetching **out, struct errmsg *msg);
/* Makes the fetch end soon; `done` is still called. */
void fetching_cancel(struct fetching *f);

#endif
