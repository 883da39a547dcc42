/* Backups, as users and the schedule ask for them (docs/operate/backup.md).
 *
 * A user's, in order: backup_get at offset 0 -> the state is pinned and written to a stream
 * (backup_make.h), or a named backup is fetched (backup_fetch.h) -> backup_data, piece by piece at
 * the user's pull.
 * Failures: too many at once; not the leader, unless stale is set; the connection closes or is idle
 * for BACKUP_IDLE_MS.
 *
 * A restore, in order: the user has put code and payloads -> backup_data with a piece of the state
 * -> command_restore -> ... -> the last piece replaces the empty state
 * (scheduler/core/cluster/backup_restore.h).
 *
 * Scheduled ones (backup_schedule.c): the leader looks at the target now and then: the newest there
 * is too old -> writes a backup there -> removes those beyond `keep`, and their objects. The next
 * leader needs no more than the target's own list to go on.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_ARCHIVE_BACKUPS_H
#define SCHEDULER_SERVER_ARCHIVE_BACKUPS_H

#include "scheduler/server/base/server_internal.h"

enum {
    BACKUPS_MAX = 2, /* users' at once */
    BACKUP_IDLE_MS = 120 * 1000,
    BACKUP_PIN_MS = 30 * 1000, /* how long a backup waits for another pin to end */
};

struct status backups_open(struct server *s, struct errmsg *msg);
/* Ends running backups, then calls `stopped`, perhaps from inside. */
void backups_stop(struct server *s, void (*stopped)(struct server *s));
void backups_close(struct server *s); /* after stopped */
/* Handles backup_get, and backup_data as a piece to restore. */
void backups_receive(struct server *s, struct session *from, const struct message *m);
/* The leader of a new cluster records that it begins now (backup.since). */
void backups_founded(struct server *s);
/* Backups from before this Unix time are of another cluster of the same name; 0: none is. */
uint64_t backups_since_ms(const struct server *s);
void backups_session_closed(struct server *s, uint64_t handle);
void backups_tick(struct server *s, uint64_t now_us);

#endif
