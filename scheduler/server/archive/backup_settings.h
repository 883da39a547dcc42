/* Which backup schedule a scheduler follows, and the requests that show, set and end it. The first
 * of these applies:
 *
 *     1. the schedule of skep backup schedule, in the replicated state
 *     2. this scheduler's backup section
 *     3. the replicated copy of another scheduler's section
 *
 * A leader copies its section into the state. A follower sends its section to the leader while the
 * state has no schedule, or when the copy's source is no longer a member. The source also sends a
 * changed section, and the removal of its section, which ends the schedule until another scheduler
 * sends a section. Replacing the source ends nothing. A copy names the credentials file, not its
 * content.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_ARCHIVE_BACKUP_SETTINGS_H
#define SCHEDULER_SERVER_ARCHIVE_BACKUP_SETTINGS_H

#include "scheduler/server/base/server_internal.h"

#define BACKUP_SETTINGS_NONE "no scheduled backups are configured: run skep backup schedule TARGET"

/* Copies the schedule that applies, for use on any thread; out->to is NULL without a schedule. The
 * caller closes it with config_backup_close. */
void backup_settings_copy(const struct server *s, struct config_backup *out);
/* Whether such a copy is still what applies. */
bool backup_settings_are(const struct server *s, const struct config_backup *copy);
/* Keeps the replicated copy of the section current. */
void backup_settings_tick(struct server *s, uint64_t now_us);
/* Handles a follower's backup_section. */
void backup_settings_receive(struct server *s, struct session *from, const struct message *m);

#endif
