/* Where the backup that a user names comes from:
 *
 *     FILE                                    a local file; it wins over the other forms
 *     NAME, latest                            the schedule's target, through the leader
 *     s3://BUCKET/PREFIX[/NAME or /latest]    the same; with credentials, the bucket directly
 *
 * Thread: one, blocking. */
#ifndef CLI_COMMON_BACKUP_SOURCE_H
#define CLI_COMMON_BACKUP_SOURCE_H

#include "cli/common/backup_feed.h"
#include "cli/common/cli.h"
#include "scheduler/backup/target.h"

/* Whether any of a bucket's options is given. */
bool backup_has_bucket_options(const struct options *o);
/* Refuses a bucket's options where they would have no effect. Returns the exit code. */
int backup_source_usage(const struct cli *cli, const char *arg);
/* Whether the argument has one of the forms that name a backup in a target. */
bool backup_is_listed(const char *arg);
/* Finds which backup of the schedule's target such an argument means; c has found the leader.
 * False: a failure was printed, with *code set. */
bool backup_resolve(struct cli *cli, struct client *c, const char *arg, struct target_entry *out,
                    int *code);
/* Finds where such a backup can be read; the caller frees *feed. Returns the exit code; a failure
 * was printed. */
int backup_locate(struct cli *cli, const char *arg, struct target_entry *entry,
                  struct backup_feed **feed);

/* Reads these files into the texts of *out; each path may be NULL. The caller closes *out, also
 * after a failure. */
struct status backup_files_read(const char *credentials, const char *endpoint_ca,
                                struct config_backup *out, struct errmsg *msg);
/* Fills in a target from --credentials, --instance-role, --endpoint, --endpoint-ca and --region,
 * with the contents of the files, and checks it. The caller closes *out, also after a failure. */
struct status backup_target_read(const struct options *o, const char *to, struct config_backup *out,
                                 struct errmsg *msg);

#endif
