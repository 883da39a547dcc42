#include "scheduler/backup/instance_role.h"

#include "common/dates.h"
#include "common/mem.h"
#include "scheduler/backup/curl_lib.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ENDPOINT_VARIABLE "AWS_EC2_METADATA_SERVICE_ENDPOINT"
#define ENDPOINT_DEFAULT "http://169.254.169.254"
#define ROLES_PATH "/latest/meta-data/iam/security-credentials/"

enum {
    RESPONSE_BYTES_MAX = 32 << 10,
    WORD_BYTES_MAX = 1024, /* of the service's token and the role's name */
    REQUEST_S = 3,
    EARLY_MS = 5 * 60 * 1000, /* EC2 has new credentials at least this long before the expiry. */
    RETRY_MS = 30 * 1000,
};

struct metadata {
    CURL *curl;
    const char *endpoint;
    char header[WORD_BYTES_MAX + 64];
    char response[RESPONSE_BYTES_MAX + 1];
    size_t size;
};

/* Whether the text can go into a header or a URL. */
static bool is_word(const char *text, size_t bytes_max)
{
    size_t size = 0;
    while (text[size] > ' ' && text[size] <= '~') {
        size++;
    }
    return size > 0 && size <= bytes_max && text[size] == '\0';
}

struct status instance_role_parse(struct bytes document, struct s3_credentials *out,
                                  uint64_t *expires_ms, struct errmsg *msg)
{
    const char *key = "", *secret = "", *token = "", *expiration = "";
    json_t *root = json_loadb((const char *)document.data, document.size, 0, nullptr);
    const bool valid =
        json_unpack(root, "{s:s,s:s,s:s,s:s}", "AccessKeyId", &key, "SecretAccessKey", &secret,
                    "Token", &token, "Expiration", &expiration) == 0 &&
        is_word(key, S3_KEY_BYTES_MAX) && is_word(secret, S3_KEY_BYTES_MAX) &&
        is_word(token, S3_SESSION_BYTES_MAX) &&
        status_is_ok(date_parse(expiration, expires_ms, nullptr));
    if (valid) {
        (void)snprintf(out->access_key, sizeof out->access_key, "%s", key);
        (void)snprintf(out->secret_key, sizeof out->secret_key, "%s", secret);
        (void)snprintf(out->session_token, sizeof out->session_token, "%s", token);
    }
    json_decref(root);
    return valid ? status_ok()
                 : status_fail(msg, STATUS_CORRUPT,
                               "the response lacks a valid AccessKeyId, SecretAccessKey, Token or "
                               "Expiration");
}

static size_t on_response(char *data, size_t, size_t size, void *arg)
{
    struct metadata *m = arg;
    if (size > RESPONSE_BYTES_MAX - m->size) {
        return 0;
    }
    memcpy(m->response + m->size, data, size);
    m->size += size;
    return size;
}

static struct status request(struct metadata *m, bool put, const char *path, struct errmsg *msg)
{
    char url[CONFIG_ADDRESS_BYTES_MAX + 2 * WORD_BYTES_MAX];
    const bool slash = m->endpoint[strlen(m->endpoint) - 1] == '/';
    (void)snprintf(url, sizeof url, "%s%s", m->endpoint, slash ? path + 1 : path);
    struct curl_slist header = {.data = m->header};
    CURL *c = m->curl;
    curl_lib.easy_reset(c);
    (void)curl_lib.easy_setopt(c, CURLOPT_URL, url);
    (void)curl_lib.easy_setopt(c, CURLOPT_NOSIGNAL, 1L);
    (void)curl_lib.easy_setopt(c, CURLOPT_PROXY, ""); /* A proxy would return its own role. */
    (void)curl_lib.easy_setopt(c, CURLOPT_TIMEOUT, (long)REQUEST_S);
    (void)curl_lib.easy_setopt(c, CURLOPT_HTTPHEADER, &header);
    (void)curl_lib.easy_setopt(c, CURLOPT_WRITEFUNCTION, on_response);
    (void)curl_lib.easy_setopt(c, CURLOPT_WRITEDATA, m);
    if (put) {
        (void)curl_lib.easy_setopt(c, CURLOPT_POSTFIELDS, "");
        (void)curl_lib.easy_setopt(c, CURLOPT_CUSTOMREQUEST, "PUT");
    }
    m->size = 0;
    const CURLcode rc = curl_lib.easy_perform(c);
    m->response[m->size] = '\0';
    if (rc != CURLE_OK) {
        return status_fail(msg, STATUS_UNAVAILABLE, "%s: %s", path,
                           rc == CURLE_WRITE_ERROR ? "the response is too large"
                                                   : curl_lib.easy_strerror(rc));
    }
    long http = 0;
    (void)curl_lib.easy_getinfo(c, CURLINFO_RESPONSE_CODE, &http);
    return http == 200 ? status_ok()
                       : status_fail(msg, STATUS_UNAVAILABLE, "%s: HTTP %ld%s", path, http,
                                     http == 404 && !put ? "; attach a role to the instance" : "");
}

/* Leaves the response's first line in m->response. */
static struct status word_request(struct metadata *m, bool put, const char *path,
                                  struct errmsg *msg)
{
    TRY(request(m, put, path, msg));
    m->response[strcspn(m->response, "\r\n")] = '\0';
    return is_word(m->response, WORD_BYTES_MAX)
               ? status_ok()
               : status_fail(msg, STATUS_CORRUPT, "%s: the response is empty or malformed", path);
}

static struct status fetch(struct metadata *m, struct s3_credentials *out, uint64_t *expires_ms,
                           struct errmsg *msg)
{
    char path[sizeof ROLES_PATH + WORD_BYTES_MAX];
    (void)snprintf(m->header, sizeof m->header, "X-aws-ec2-metadata-token-ttl-seconds: 60");
    TRY(word_request(m, true, "/latest/api/token", msg));
    (void)snprintf(m->header, sizeof m->header, "X-aws-ec2-metadata-token: %.*s", WORD_BYTES_MAX,
                   m->response);
    TRY(word_request(m, false, ROLES_PATH, msg));
    (void)snprintf(path, sizeof path, ROLES_PATH "%.*s", WORD_BYTES_MAX, m->response);
    TRY(request(m, false, path, msg));
    return instance_role_parse(bytes_of(m->response, m->size), out, expires_ms, msg);
}

struct status instance_role_refresh(struct instance_role *r, uint64_t now_ms,
                                    struct s3_credentials *c, struct errmsg *msg)
{
    if (now_ms < r->refresh_ms) {
        return status_ok();
    }
    const char *endpoint = getenv(ENDPOINT_VARIABLE);
    endpoint = endpoint != nullptr ? endpoint : ENDPOINT_DEFAULT;
    TRY(status_prefix(msg, backup_endpoint_check(endpoint, msg), ENDPOINT_VARIABLE));
    struct metadata m = {.curl = curl_lib.easy_init(), .endpoint = endpoint};
    const struct status s = m.curl != nullptr ? fetch(&m, c, &r->expires_ms, msg)
                                              : status_fail(msg, STATUS_NOMEM, "out of memory");
    curl_lib.easy_cleanup(m.curl);
    mem_wipe(&m, sizeof m);
    const uint64_t left_ms = r->expires_ms > now_ms ? r->expires_ms - now_ms : 0;
    if (left_ms > EARLY_MS) {
        r->refresh_ms = r->expires_ms - EARLY_MS;
    } else if (left_ms / 2 > RETRY_MS) {
        r->refresh_ms = now_ms + RETRY_MS;
    }
    return left_ms > 0 ? status_ok()
                       : status_prefix(msg, s, "get the instance role from %s", endpoint);
}
