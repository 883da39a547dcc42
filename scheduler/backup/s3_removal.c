/* The part of s3.h that deals with a bucket's versions: it deletes a file with its versions, and
 * asks which versions stay and when lifecycle rules remove them. s3_versions.h decodes the answers.
 *
 * Thread: one at a time, blocking. */
#include "common/log.h"
#include "common/mem.h"
#include "scheduler/backup/s3_internal.h"
#include "scheduler/backup/s3_versions.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

enum { PAGES_MAX = 100 };

/* ---- Removal ---- */

/* Appends NAME=VALUE& unless the value is empty. */
static void parameter_add(const struct s3 *s, char url[S3_URL_BYTES], const char *name,
                          const char *value)
{
    if (value[0] != '\0') {
        char *escaped = mem_must(curl_lib.easy_escape(s->curl, value, 0));
        const size_t used = strlen(url);
        (void)snprintf(url + used, S3_URL_BYTES - used, "%s=%s&", name, escaped);
        curl_lib.free(escaped);
    }
}

/* Leaves a page of ListObjectVersions in s->answer. The markers are empty for the first page. */
static struct status versions_page_get(struct s3 *s, const char *key_prefix, const char *next_key,
                                       const char *next_version, struct errmsg *msg)
{
    char url[S3_URL_BYTES];
    (void)snprintf(url, sizeof url, "%s?", s->base);
    parameter_add(s, url, "key-marker", next_key);
    parameter_add(s, url, "prefix", key_prefix);
    parameter_add(s, url, "version-id-marker", next_version);
    (void)snprintf(url + strlen(url), sizeof url - strlen(url), "versions=");
    s3_prepare(s, url);
    return s3_send(s, "list the bucket's versions", msg);
}

static size_t on_delete_header(char *line, size_t, size_t size, void *arg)
{
    static const char marker[] = "x-amz-delete-marker: true";
    bool *versioned = arg;
    *versioned =
        *versioned || (size >= sizeof marker && strncasecmp(line, marker, sizeof marker - 1) == 0);
    return size;
}

/* With versioning, this only creates a delete marker, even for a missing object, and sets
 * *versioned. */
static struct status current_remove(struct s3 *s, const char *name, bool *versioned,
                                    struct errmsg *msg)
{
    char url[S3_URL_BYTES], what[TARGET_PATH_BYTES + 16];
    (void)snprintf(url, sizeof url, "%s/%s%s", s->base, s->prefix, name);
    (void)snprintf(what, sizeof what, "DELETE %s", name);
    s3_prepare(s, url);
    s->method = "DELETE";
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_HEADERFUNCTION, on_delete_header);
    (void)curl_lib.easy_setopt(s->curl, CURLOPT_HEADERDATA, versioned);
    const struct status st = s3_send(s, what, msg);
    return st.code == STATUS_NOT_FOUND ? status_ok() : st;
}

/* Deletes the page's elements of that key, up to the first failure. */
static struct status listed_remove(struct s3 *s, struct bytes page, const char *element,
                                   const char *key, struct errmsg *msg)
{
    char url[S3_URL_BYTES], id[S3_TOKEN_BYTES_MAX];
    while (s3_versions_next(&page, element, key, id)) {
        s3_unescape(id);
        char *escaped = mem_must(curl_lib.easy_escape(s->curl, id, 0));
        const int size = snprintf(url, sizeof url, "%s/%s?versionId=%s", s->base, key, escaped);
        curl_lib.free(escaped);
        if (size < 0 || (size_t)size >= sizeof url) {
            return status_fail(msg, STATUS_LIMIT, "delete a version: its URL is too long");
        }
        s3_prepare(s, url);
        s->method = "DELETE";
        TRY(s3_send(s, "delete a version", msg));
    }
    return status_ok();
}

/* The delete markers go last: without them, a version that stays would be current again. */
static struct status versions_remove(struct s3 *s, const char *name, struct errmsg *msg)
{
    char key[sizeof s->prefix + TARGET_PATH_BYTES];
    (void)snprintf(key, sizeof key, "%s%s", s->prefix, name);
    TRY(versions_page_get(s, key, "", "", msg));
    struct buffer listing = s->answer;
    s->answer = (struct buffer){};
    const struct bytes page = bytes_of(listing.data, listing.size);
    char truncated[sizeof "true"];
    s3_element(page, "IsTruncated", truncated, sizeof truncated);
    struct status st = listed_remove(s, page, "Version", key, msg);
    if (status_is_ok(st) && strcmp(truncated, "true") != 0) {
        st = listed_remove(s, page, "DeleteMarker", key, msg);
    }
    buffer_close(&listing);
    return st;
}

struct status s3_remove(struct s3 *s, const char *name, struct errmsg *msg)
{
    bool versioned = false;
    TRY(current_remove(s, name, &versioned, msg));
    if (!versioned) {
        return status_ok();
    }
    /* Object Lock or a policy may refuse this on purpose, so the removal does not fail, and
     * s3_versions_find reports the backups that stay. A sweep can meet the same refusal for
     * thousands of objects, so only the first is logged. */
    struct errmsg why = {.text = ""};
    const struct status st = versions_remove(s, name, &why);
    if (!status_is_ok(st) && st.code != STATUS_CANCELED && !s->version_failure_logged) {
        s->version_failure_logged = true;
        LOG_WARN("cannot delete the versions of a file in the bucket", LOG_STR("file", name),
                 LOG_STR("why", why.text));
    }
    return status_ok();
}

/* ---- Old versions ---- */

static struct status lifecycle_get(struct s3 *s, struct errmsg *msg)
{
    char url[S3_URL_BYTES];
    (void)snprintf(url, sizeof url, "%s?lifecycle=", s->base);
    s3_prepare(s, url);
    return s3_send(s, "get the lifecycle rules", msg);
}

struct status s3_expiry_ms(struct s3 *s, const char *start, uint64_t *ms, struct errmsg *msg)
{
    char key_prefix[sizeof s->prefix + TARGET_PATH_BYTES];
    (void)snprintf(key_prefix, sizeof key_prefix, "%s%s", s->prefix, start);
    const struct status st = lifecycle_get(s, msg);
    if (status_is_ok(st)) {
        *ms = s3_versions_expiry_ms(bytes_of(s->answer.data, s->answer.size), key_prefix);
    }
    return s3_is_refusal(s, st) ? status_ok() : st;
}

static struct status rules_get(struct s3 *s, const char *key_prefix, struct s3_versions *v,
                               struct errmsg *msg)
{
    const struct status st = lifecycle_get(s, msg);
    if (status_is_ok(st)) {
        v->rule_days = s3_versions_rule_days(bytes_of(s->answer.data, s->answer.size), key_prefix);
    }
    v->rules_unread = st.code == STATUS_DENIED;
    return s3_is_refusal(s, st) ? status_ok() : st;
}

static struct status versions_list(struct s3 *s, const char *key_prefix, struct s3_versions *v,
                                   struct errmsg *msg)
{
    for (unsigned page = 0; page < PAGES_MAX; page++) {
        TRY(versions_page_get(s, key_prefix, v->next_key, v->next_version, msg));
        TRY(s3_versions_parse(v, bytes_of(s->answer.data, s->answer.size), s->prefix, msg));
        if (v->next_key[0] == '\0') {
            return status_ok();
        }
        s3_unescape(v->next_key);
        s3_unescape(v->next_version);
    }
    return v->count > 0 ? status_ok()
                        : status_fail(msg, STATUS_LIMIT,
                                      "the listing of versions has over %d pages", PAGES_MAX);
}

struct status s3_versions_find(const struct config_backup *config, const atomic_bool *canceled,
                               struct s3_versions *v, struct errmsg *msg)
{
    struct s3 *s = nullptr;
    struct status st = s3_open(&s, config, canceled, msg);
    if (s == nullptr) {
        return st;
    }
    char key_prefix[sizeof s->prefix + sizeof v->cluster->text + 1];
    (void)snprintf(key_prefix, sizeof key_prefix, "%s%s-", s->prefix, v->cluster->text);
    st = rules_get(s, key_prefix, v, msg);
    st = status_is_ok(st) ? versions_list(s, key_prefix, v, msg) : st;
    if (s3_is_refusal(s, st)) {
        st = config->without_payloads ? status_ok()
                                      : current_remove(s, S3_PROBE_NAME, &v->unlisted, msg);
    }
    s3_close(s);
    return st;
}
