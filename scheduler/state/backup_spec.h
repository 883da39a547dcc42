/* The cluster's backup schedule, a part of the catalog: at most one struct backup_spec.
 *
 * Credentials are stored as they are, like secrets: the log and Raft snapshots are encrypted as a
 * whole, and a scheduler without a cluster key accepts none. They never enter a backup, the audit
 * log, a query's answer or the digest.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_BACKUP_SPEC_H
#define SCHEDULER_STATE_BACKUP_SPEC_H

#include "common/arena.h"
#include "common/status.h"
#include "proto/message.h"

/* Begins the `by` of a command that copies a section, before the scheduler's name. */
#define BACKUP_SPEC_BY_SCHEDULER "scheduler/"

enum { BACKUP_SPEC_TEXT_BYTES_MAX = 64 << 10 }; /* of each text */

/* The state stores these numbers. */
enum backup_origin {
    BACKUP_BY_COMMAND, /* skep backup schedule; it overrides every scheduler's backup section */
    BACKUP_BY_SECTION, /* a copy of a scheduler's section, for leaders without a section */
    BACKUP_BY_RESTORE, /* what the restored cluster had; no backups are made from it */
    BACKUP_ORIGINS
};

struct catalog;

/* Wipes the credentials, and frees the schedule. */
void backup_spec_close(struct catalog *c);
/* Applies command_backup_schedule. INVALID, LIMIT; NOT_FOUND when there is no schedule to end;
 * CONFLICT when a section would replace or end the schedule of a command. */
struct status backup_spec_apply(struct catalog *c, const struct command *cmd, struct errmsg *msg);
/* The scheduler that `by` names; empty for a user. */
const char *backup_spec_scheduler(const char *by);
/* Whether both describe the same backups, regardless of who set them and when. */
bool backup_spec_equal(const struct backup_spec *a, const struct backup_spec *b);

/* As catalog_export and catalog_import. */
void backup_spec_export(const struct catalog *c, struct state *out);
struct status backup_spec_import(struct catalog *c, const struct state *s, struct errmsg *msg);
/* Continues catalog_digest. */
uint64_t backup_spec_digest(const struct catalog *c, uint64_t h);

#endif
