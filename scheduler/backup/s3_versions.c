#include "scheduler/backup/s3_versions.h"

#include "common/dates.h"
#include "common/units.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define DAY_MS (UINT64_C(24) * 3600 * 1000)

static bool contains(struct bytes in, const char *text)
{
    return in.size > 0 && memmem(in.data, in.size, text, strlen(text)) != nullptr;
}

static struct bytes text_of(struct bytes in, const char *element)
{
    struct bytes text = bytes_of("", 0);
    (void)s3_element_find(in, element, &text);
    return text;
}

static uint64_t number_of(struct bytes in, const char *element)
{
    const struct bytes text = text_of(in, element);
    uint64_t n;
    return status_is_ok(unit_parse(UNIT_COUNT, (const char *)text.data, text.size, &n, nullptr))
               ? n
               : 0;
}

/* Finds an element, and advances *rest past its text. */
static bool element_next(struct bytes *rest, const char *element, struct bytes *out)
{
    if (!s3_element_find(*rest, element, out)) {
        return false;
    }
    const uint8_t *end = out->data + out->size;
    *rest = bytes_of(end, rest->size - (size_t)(end - rest->data));
    return true;
}

/* ---- Lifecycle rules ---- */

/* Skep's files have no tags. */
static bool rule_applies(struct bytes rule, const char *key_prefix)
{
    const struct bytes prefix = text_of(rule, "Prefix");
    return contains(rule, "<Status>Enabled<") && text_of(rule, "Key").size == 0 &&
           prefix.size <= strlen(key_prefix) && memcmp(prefix.data, key_prefix, prefix.size) == 0;
}

/* A rule that selects by size may miss backups. */
static bool rule_covers(struct bytes rule, const char *key_prefix)
{
    return rule_applies(rule, key_prefix) && number_of(rule, "ObjectSizeGreaterThan") == 0 &&
           number_of(rule, "ObjectSizeLessThan") == 0;
}

uint64_t s3_versions_expiry_ms(struct bytes lifecycle, const char *key_prefix)
{
    uint64_t least = UINT32_MAX;
    struct bytes rule;
    while (element_next(&lifecycle, "Rule", &rule)) {
        const uint64_t days = number_of(text_of(rule, "Expiration"), "Days");
        least = days > 0 && days < least && rule_applies(rule, key_prefix) ? days : least;
    }
    return least == UINT32_MAX ? UINT64_MAX : least * DAY_MS;
}

uint32_t s3_versions_rule_days(struct bytes lifecycle, const char *key_prefix)
{
    uint64_t least = UINT32_MAX;
    struct bytes rule;
    while (element_next(&lifecycle, "Rule", &rule)) {
        const struct bytes expiration = text_of(rule, "NoncurrentVersionExpiration");
        const uint64_t days = number_of(expiration, "NoncurrentDays");
        /* A backup has a single version, so a rule that keeps the newest versions removes
         * nothing. */
        if (days > 0 && days < least && number_of(expiration, "NewerNoncurrentVersions") == 0 &&
            rule_covers(rule, key_prefix)) {
            least = days;
        }
    }
    return least == UINT32_MAX ? 0 : (uint32_t)least;
}

/* S3 rounds an expiry up to midnight UTC. Any rule is in time for a backup without invocations. */
static bool is_removed_in_time(const struct s3_versions *v, const struct target_entry *e,
                               uint64_t deleted_ms)
{
    const uint64_t removed_ms = (deleted_ms / DAY_MS + v->rule_days + 1) * DAY_MS;
    const uint64_t due_ms = e->spawned_ms + v->limit_ms;
    return v->rule_days > 0 &&
           (e->spawned_ms == 0 || (removed_ms <= due_ms && v->now_ms <= due_ms));
}

/* ---- Versions ---- */

static bool backup_parse(const struct s3_versions *v, struct bytes row, const char *prefix,
                         struct target_entry *out)
{
    const struct bytes key = text_of(row, "Key");
    const size_t head = strlen(prefix);
    return key.size > head && memcmp(key.data, prefix, head) == 0 &&
           target_name_parse(v->cluster, (const char *)key.data + head, key.size - head, out);
}

/* Advances through the delete markers up to the backup of that name, or to the end for NULL.
 * Markers and versions are each sorted by key, but not every service interleaves them. */
static void markers_advance(struct s3_versions *v, struct bytes *markers, const char *prefix,
                            const char *name)
{
    while (name == nullptr || strcmp(v->deleted, name) < 0) {
        struct bytes row;
        struct target_entry e;
        if (!element_next(markers, "DeleteMarker", &row)) {
            markers->size = 0;
            return;
        }
        if (contains(row, "<IsLatest>true<") && backup_parse(v, row, prefix, &e)) {
            char date[64];
            s3_element(row, "LastModified", date, sizeof date);
            memcpy(v->deleted, e.name, sizeof v->deleted);
            if (!status_is_ok(date_parse(date, &v->deleted_ms, nullptr))) {
                v->deleted_ms = v->now_ms;
            }
        }
    }
}

/* SeaweedFS calls a version from before versioning the latest, even behind a delete marker. */
static void version_count(struct s3_versions *v, struct bytes row, const struct target_entry *e)
{
    const bool deleted = strcmp(v->deleted, e->name) == 0;
    if ((!deleted && contains(row, "<IsLatest>true<")) ||
        is_removed_in_time(v, e, deleted ? v->deleted_ms : v->now_ms)) {
        return;
    }
    v->count++;
    if (e->spawned_ms != 0 && (v->oldest.spawned_ms == 0 || e->spawned_ms < v->oldest.spawned_ms)) {
        v->oldest = *e;
    }
}

struct status s3_versions_parse(struct s3_versions *v, struct bytes page, const char *prefix,
                                struct errmsg *msg)
{
    if (!contains(page, "VersionsResult")) {
        return status_fail(msg, STATUS_UNSUPPORTED, "the response is not a listing of versions");
    }
    v->next_key[0] = '\0';
    if (contains(page, "<IsTruncated>true<")) {
        s3_element(page, "NextKeyMarker", v->next_key, sizeof v->next_key);
        s3_element(page, "NextVersionIdMarker", v->next_version, sizeof v->next_version);
        if (v->next_key[0] == '\0') {
            return status_fail(msg, STATUS_CORRUPT,
                               "the listing of versions is truncated but has no NextKeyMarker");
        }
    }
    struct bytes markers = page, row;
    while (element_next(&page, "Version", &row)) {
        struct target_entry e;
        if (backup_parse(v, row, prefix, &e) && e.payloads) {
            markers_advance(v, &markers, prefix, e.name);
            version_count(v, row, &e);
        }
    }
    markers_advance(v, &markers, prefix, nullptr);
    return status_ok();
}

bool s3_versions_next(struct bytes *page, const char *element, const char *key,
                      char id[S3_TOKEN_BYTES_MAX])
{
    struct bytes row;
    while (element_next(page, element, &row)) {
        s3_element(row, "VersionId", id, S3_TOKEN_BYTES_MAX);
        if (id[0] != '\0' && bytes_equal(text_of(row, "Key"), bytes_of(key, strlen(key)))) {
            return true;
        }
    }
    return false;
}

void s3_versions_explain(const struct s3_versions *v, char *out, size_t size)
{
    const char *remedy = "delete them and allow s3:DeleteObjectVersion, or add a lifecycle rule "
                         "that expires noncurrent versions";
    if (v->rule_days > 0) {
        remedy = "its lifecycle rule is too late for the retention limit; delete them, and shorten "
                 "the rule, lower --keep or use --no-payloads";
    } else if (v->rules_unread) {
        remedy = "delete them, or add a lifecycle rule and allow s3:GetLifecycleConfiguration";
    }
    out[0] = '\0';
    if (v->count > 0) {
        (void)snprintf(out, size,
                       "the bucket keeps old versions of %" PRIu64 " deleted backup%s: %s",
                       v->count, v->count == 1 ? "" : "s", remedy);
    } else if (v->unlisted) {
        (void)snprintf(out, size,
                       "the bucket keeps old versions of deleted backups, and refuses to list "
                       "them: allow s3:ListBucketVersions and s3:DeleteObjectVersion");
    }
}
