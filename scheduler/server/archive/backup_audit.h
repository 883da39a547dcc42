/* The audit log in a backup: the records up to the pinned state, and a head as an export has it.
 * A restore does not load them, since the new cluster has a chain of its own. `skep audit export
 * --backup` reads them.
 *
 * Thread: backup_audit_open on the loop's; then the backup's, blocking. */
#ifndef SCHEDULER_SERVER_ARCHIVE_BACKUP_AUDIT_H
#define SCHEDULER_SERVER_ARCHIVE_BACKUP_AUDIT_H

#include "common/audit/audit_head.h"
#include "common/backup/backup.h"
#include "scheduler/server/archive/audit_shelf.h"

#include <stdatomic.h>

struct server;

/* Each backup has its own copy, so older files are left out. That is about 1 GiB of lines. */
enum { BACKUP_AUDIT_RECORDS_MAX = 3000000 };

/* All zeros is closed. */
struct backup_audit {
    const char *folder;
    struct keyring *ring;
    struct audit_shelf shelf; /* only the files to write */
    struct buffer newest;     /* the lines that follow them */
    struct audit_head head;
};

/* Notes what the log has now, which must be one record or more. The caller closes *b in any case.
 * UNAVAILABLE until the scheduler has looked at its files; NOMEM. */
struct status backup_audit_open(struct backup_audit *b, struct server *s, struct errmsg *msg);
/* A file that cannot be read is logged and left out: the backup must not fail for it, and the
 * verification of an export names the gap. CANCELED, and the writer's errors. */
struct status backup_audit_write(const struct backup_audit *b, struct backup_writer *w,
                                 const atomic_bool *canceled, struct errmsg *msg);
/* Writes the head, after the lines. */
struct status backup_audit_sign(const struct backup_audit *b, struct backup_writer *w,
                                const char *cert_pem, const char *key_pem, struct errmsg *msg);
void backup_audit_close(struct backup_audit *b);

#endif
