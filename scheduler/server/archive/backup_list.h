/* Answers the query `backups`. Each request lists the schedule's target on its own thread, so a
 * long upload, a sweep or a former target cannot block the answer.
 *
 * A request first waits briefly for a running backup (schedule_delays_list), because scripts name
 * `latest` right after they set a schedule.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_ARCHIVE_BACKUP_LIST_H
#define SCHEDULER_SERVER_ARCHIVE_BACKUP_LIST_H

#include "scheduler/server/base/server_internal.h"

struct backup_listing;

/* Starts listings, and ends those that are late or whose client has disconnected. */
void backup_listings_tick(struct server *s, uint64_t now_us);
/* Cancels all listings. Each running listing then calls backups_ended. */
void backup_listings_stop(struct server *s);

#endif
