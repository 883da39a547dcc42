/* Checks that this scheduler can list and write a backup target, before a schedule uses the target.
 *
 * Thread: the loop's; each probe works on a thread of its own. */
#ifndef SCHEDULER_SERVER_ARCHIVE_BACKUP_PROBE_H
#define SCHEDULER_SERVER_ARCHIVE_BACKUP_PROBE_H

#include "scheduler/backup/target.h"
#include "scheduler/server/base/server_internal.h"

/* found: the backups in the target. */
typedef void (*backup_probe_fn)(void *data, struct status status, const char *why,
                                const struct target_list *found);

struct backup_probe;

/* Borrows the target until `done` is called. LIMIT, UNAVAILABLE; `done` is not called then. */
struct status backup_probe_start(struct server *s, const struct config_backup *target,
                                 backup_probe_fn done, void *data, struct errmsg *msg);
/* Cancels the probes whose deadline has passed; UINT64_MAX cancels all. */
void backup_probes_tick(struct server *s, uint64_t now_us);

#endif
