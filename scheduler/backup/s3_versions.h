/* In a bucket with versioning, a deleted backup can stay as an old version. This module decodes the
 * bucket's listing of versions and its lifecycle rules, and finds the versions that outlast the
 * retention limit, because the bucket has refused s3_remove their deletion. s3_removal.c sends
 * the requests.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_BACKUP_S3_VERSIONS_H
#define SCHEDULER_BACKUP_S3_VERSIONS_H

#include "scheduler/backup/s3.h"

struct s3_versions {
    /* Inputs. The other members start as zeros. */
    const struct name *cluster;
    uint64_t now_ms, limit_ms;

    uint32_t rule_days; /* after which a lifecycle rule removes old versions; 0: no rule does */
    bool rules_unread;  /* the bucket refuses to show its rules */
    bool unlisted;      /* the bucket has versioning, but refuses to list versions */
    uint64_t count;     /* of the versions that no rule removes in time */
    struct target_entry oldest; /* of these, by spawned_ms; zeros if none has invocations */

    /* The last delete marker of the listing, which precedes the versions that it hides. */
    char deleted[TARGET_NAME_BYTES];
    uint64_t deleted_ms;
    /* Where the next page begins, as XML text. next_key is empty after the last page. */
    char next_key[S3_TOKEN_BYTES_MAX], next_version[S3_TOKEN_BYTES_MAX];
};

/* Returns rule_days for all keys that begin with key_prefix, from a lifecycle configuration. */
uint32_t s3_versions_rule_days(struct bytes lifecycle, const char *key_prefix);
/* Returns the age at which a rule may delete such keys; UINT64_MAX if no rule does. */
uint64_t s3_versions_expiry_ms(struct bytes lifecycle, const char *key_prefix);
/* Adds a page of ListObjectVersions. prefix precedes the backups' names in keys. UNSUPPORTED for
 * another document; CORRUPT. */
struct status s3_versions_parse(struct s3_versions *v, struct bytes page, const char *prefix,
                                struct errmsg *msg);
/* Finds the next element ("Version" or "DeleteMarker") of exactly that key in a page of
 * ListObjectVersions, and advances *page past it. id is XML text. False: there is none. */
bool s3_versions_next(struct bytes *page, const char *element, const char *key,
                      char id[S3_TOKEN_BYTES_MAX]);
/* Writes the problem and its remedy, or an empty text if there is no problem. */
void s3_versions_explain(const struct s3_versions *v, char *out, size_t size);

#endif
