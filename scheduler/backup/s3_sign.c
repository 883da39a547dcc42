#include "scheduler/backup/s3_sign.h"

#include "common/check.h"
#include "common/dates.h"
#include "common/hex.h"
#include "common/mem.h"

#include <ctype.h>
#include <openssl/hmac.h>
#include <openssl/sha.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ALGORITHM "AWS4-HMAC-SHA256"

enum { HEADERS_MAX = 16, NAME_BYTES = 64, HEX_BYTES = 2 * SHA256_DIGEST_LENGTH + 1 };

struct header {
    char name[NAME_BYTES]; /* in lowercase */
    const char *value;
};

struct signing {
    char day[16], time[32], scope[128];
    struct buffer canonical, names;
};

static struct status header_append(struct curl_slist **headers, const char *name, const char *value)
{
    char line[NAME_BYTES + S3_SESSION_BYTES_MAX];
    (void)snprintf(line, sizeof line, "%s: %s", name, value);
    struct curl_slist *longer = curl_lib.slist_append(*headers, line);
    mem_wipe(line, sizeof line);
    *headers = longer == nullptr ? *headers : longer;
    return status_of(longer == nullptr ? STATUS_NOMEM : STATUS_OK);
}

static const char *host_of(const char *url)
{
    return url + strcspn(url, "/") + strlen("//");
}

/* A proxy may drop a default port, which would invalidate the signature. */
static struct status host_append(struct curl_slist **headers, const char *url)
{
    char host[CONFIG_ADDRESS_BYTES_MAX + 1];
    (void)snprintf(host, sizeof host, "%.*s", (int)strcspn(host_of(url), "/"), host_of(url));
    char *port = strrchr(host, ':');
    if (port != nullptr &&
        strcmp(port, strncmp(url, "https", strlen("https")) == 0 ? ":443" : ":80") == 0) {
        *port = '\0';
    }
    return header_append(headers, "Host", host);
}

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct header *)a)->name, ((const struct header *)b)->name);
}

static size_t headers_sort(const struct curl_slist *list, struct header out[HEADERS_MAX])
{
    size_t count = 0;
    for (; list != nullptr; list = list->next, count++) {
        const size_t size = strcspn(list->data, ":");
        CHECK(count < HEADERS_MAX && size < NAME_BYTES);
        out[count] = (struct header){.value = list->data + size + strlen(": ")};
        for (size_t i = 0; i < size; i++) {
            out[count].name[i] = (char)tolower((unsigned char)list->data[i]);
        }
    }
    qsort(out, count, sizeof *out, by_name);
    return count;
}

static struct status canonical_write(struct signing *g, const struct s3_request *r,
                                     const struct curl_slist *list)
{
    struct header headers[HEADERS_MAX];
    const size_t count = headers_sort(list, headers);
    const char *host = host_of(r->url), *path = host + strcspn(host, "/");
    const size_t size = strcspn(path, "?");
    TRY(buffer_printf(&g->canonical, "%s\n%.*s\n%s\n", r->method, (int)size, path,
                      path[size] == '?' ? path + size + 1 : ""));
    for (size_t i = 0; i < count; i++) {
        TRY(buffer_printf(&g->canonical, "%s:%s\n", headers[i].name, headers[i].value));
        TRY(buffer_printf(&g->names, "%s%s", i > 0 ? ";" : "", headers[i].name));
    }
    TRY(buffer_put_u8(&g->names, 0));
    return buffer_printf(&g->canonical, "\n%s\n%s", (const char *)g->names.data, r->body_digest);
}

/* Each HMAC is the key of the next, and the last is the signature. */
static struct status signature_compute(const struct signing *g, const char *region,
                                       const char *secret, char hex[HEX_BYTES])
{
    uint8_t digest[SHA256_DIGEST_LENGTH] = {};
    char key[S3_KEY_BYTES_MAX + sizeof "AWS4"], text[256];
    bool ok = SHA256(g->canonical.data, g->canonical.size, digest) != nullptr;
    hex_format(bytes_of(digest, sizeof digest), hex);
    (void)snprintf(text, sizeof text, ALGORITHM "\n%s\n%s\n%s", g->time, g->scope, hex);
    const char *const inputs[] = {g->day, region, "s3", "aws4_request", text};
    int key_size = snprintf(key, sizeof key, "AWS4%s", secret);
    for (size_t i = 0; ok && i < countof(inputs); i++) {
        ok = HMAC(EVP_sha256(), key, key_size, (const uint8_t *)inputs[i], strlen(inputs[i]),
                  digest, nullptr) != nullptr;
        memcpy(key, digest, sizeof digest);
        key_size = sizeof digest;
    }
    mem_wipe(key, sizeof key);
    hex_format(bytes_of(digest, sizeof digest), hex);
    return status_of(ok ? STATUS_OK : STATUS_NOMEM);
}

static struct status sign(struct signing *g, const struct s3_request *r,
                          const struct s3_credentials *c, struct curl_slist **headers)
{
    char signature[HEX_BYTES], value[S3_KEY_BYTES_MAX + HEADERS_MAX * NAME_BYTES + 512];
    TRY(host_append(headers, r->url));
    TRY(header_append(headers, "x-amz-content-sha256", r->body_digest));
    TRY(header_append(headers, "x-amz-date", g->time));
    if (c->session_token[0] != '\0') {
        TRY(header_append(headers, "x-amz-security-token", c->session_token));
    }
    TRY(canonical_write(g, r, *headers));
    TRY(signature_compute(g, r->region, c->secret_key, signature));
    (void)snprintf(value, sizeof value,
                   ALGORITHM " Credential=%s/%s, SignedHeaders=%s, Signature=%s", c->access_key,
                   g->scope, (const char *)g->names.data, signature);
    return header_append(headers, "Authorization", value);
}

struct status s3_sign(const struct s3_request *r, const struct s3_credentials *c,
                      struct curl_slist **headers)
{
    struct signing g = {.day = ""};
    struct date d;
    date_of_unix(r->unix_ms / 1000, &d);
    (void)snprintf(g.day, sizeof g.day, "%04u%02u%02u", d.year, d.month, d.day);
    (void)snprintf(g.time, sizeof g.time, "%sT%02u%02u%02uZ", g.day, d.hour, d.minute, d.second);
    (void)snprintf(g.scope, sizeof g.scope, "%s/%s/s3/aws4_request", g.day, r->region);
    const struct status s = sign(&g, r, c, headers);
    buffer_close(&g.canonical);
    buffer_close(&g.names);
    return s;
}
