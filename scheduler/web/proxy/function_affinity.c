#include "scheduler/web/proxy/function_affinity.h"

#include "common/hash.h"

#include <endian.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Several releases can share a host, so the first half of a token names its cookie. */
#define RELEASE_COOKIE "skep-release-"

enum { NAME_BYTES = 32, HALF_DIGITS = 8, RELEASE_COOKIE_S = 86400 };

static uint64_t text_hash(uint64_t h, const char *text, size_t size)
{
    return hash_fnv1a(hash_fnv1a(h, text, size), "", 1);
}

/* Several functions can share a host, so each has a cookie of its own. Includes the "=". */
static size_t cookie_name(const char *function, char out[NAME_BYTES])
{
    const uint64_t h = text_hash(HASH_FNV1A, function, strlen(function));
    return (size_t)snprintf(out, NAME_BYTES, "skep-instance-%08" PRIx32 "=", (uint32_t)(h >> 32));
}

static struct id128 cookie_find(const struct http_request *r, const char *function)
{
    char name[NAME_BYTES], value[ID_STRING_BYTES];
    const size_t name_size = cookie_name(function, name);
    struct id128 id = {};
    for (size_t i = 0; i < r->headers_count; i++) {
        const char *at = strcmp(r->headers[i].name, "cookie") == 0 ? r->headers[i].value : "";
        for (; *(at += strspn(at, "; ")) != '\0'; at += strcspn(at, ";")) {
            if (strncmp(at, name, name_size) == 0) {
                (void)snprintf(value, sizeof value, "%.*s", (int)strcspn(at + name_size, "; "),
                               at + name_size);
                (void)!status_is_ok(id_parse(value, INSTANCE_PREFIX, &id, nullptr));
            }
        }
    }
    return id;
}

/* Without its port. A proxy appends the address that it has seen. */
static uint64_t address_hash(uint64_t h, const struct http_request *r, bool behind_proxy)
{
    for (size_t i = behind_proxy ? r->headers_count : 0; i-- > 0;) {
        if (strcmp(r->headers[i].name, "x-forwarded-for") == 0) {
            const char *list = r->headers[i].value, *comma = strrchr(list, ',');
            const char *last = comma == nullptr ? list : comma + 1 + strspn(comma + 1, " ");
            return text_hash(h, last, strlen(last));
        }
    }
    const char *port = strrchr(r->address, ':');
    return text_hash(h, r->address,
                     port == nullptr ? strlen(r->address) : (size_t)(port - r->address));
}

uint64_t function_affinity_client(const struct http_request *r, bool behind_proxy)
{
    const uint64_t h = address_hash(HASH_FNV1A, r, behind_proxy);
    return h != 0 ? h : 1;
}

/* Over plain HTTP, browsers send no Sec-Fetch-Dest. */
static bool opens_page(const struct http_request *r)
{
    const char *destination = http_header_find(r, "sec-fetch-dest");
    const char *accept = http_header_find(r, "accept");
    return strcmp(r->method, "GET") == 0 &&
           (destination != nullptr ? strcmp(destination, "document") == 0
                                   : accept != nullptr && strncmp(accept, "text/html,", 10) == 0);
}

/* A browser that opens a page returns the cookie from then on. It needs no session, so an office
 * behind one address is still spread over the instances. */
struct function_affinity function_affinity_of(const struct http_request *r, const char *function,
                                              const char *credential, bool behind_proxy)
{
    struct function_affinity a = {.instance = cookie_find(r, function)};
    if (!opens_page(r)) {
        const char *who = credential != nullptr ? credential : "";
        const uint64_t h = address_hash(text_hash(HASH_FNV1A, who, strlen(who)), r, behind_proxy);
        a.session = hash_fnv1a(h, &a.instance, sizeof a.instance);
        a.session += a.session == 0;
    }
    return a;
}

void function_affinity_cookie(const struct http_request *r, const char *function,
                              struct id128 instance, char out[AFFINITY_COOKIE_BYTES])
{
    char name[NAME_BYTES], id[ID_STRING_BYTES];
    (void)cookie_name(function, name);
    id_format(instance, INSTANCE_PREFIX, id);
    (void)snprintf(out, AFFINITY_COOKIE_BYTES, "%s%s; Path=/; HttpOnly; SameSite=Lax%s", name, id,
                   r->secure ? "; Secure" : "");
}

static bool half_read(const char *at, uint64_t *out)
{
    char digits[HALF_DIGITS + 1];
    (void)snprintf(digits, sizeof digits, "%.8s", at);
    *out = *out << 32 | strtoull(digits, nullptr, 16);
    return strspn(digits, "0123456789abcdef") == HALF_DIGITS;
}

/* Browsers send their newest cookies last, so those are kept. A client that is no browser says
 * nothing about pages, and may move with any request. */
void function_affinity_releases(const struct http_request *r,
                                uint64_t tokens[AFFINITY_RELEASES_MAX], struct call *out)
{
    const size_t name_size = strlen(RELEASE_COOKIE);
    size_t count = 0;
    for (size_t i = 0; i < r->headers_count; i++) {
        const char *at = strcmp(r->headers[i].name, "cookie") == 0 ? r->headers[i].value : "";
        for (; *(at += strspn(at, "; ")) != '\0'; at += strcspn(at, ";")) {
            uint64_t token = 0;
            if (strncmp(at, RELEASE_COOKIE, name_size) == 0 && half_read(at + name_size, &token) &&
                at[name_size + HALF_DIGITS] == '=' &&
                half_read(at + name_size + HALF_DIGITS + 1, &token)) {
                tokens[count++ % AFFINITY_RELEASES_MAX] = htole64(token);
            }
        }
    }
    count = count < AFFINITY_RELEASES_MAX ? count : AFFINITY_RELEASES_MAX;
    out->release_tokens = bytes_of(tokens, count * sizeof tokens[0]);
    out->opens_page =
        count > 0 && (opens_page(r) || (http_header_find(r, "sec-fetch-dest") == nullptr &&
                                        http_header_find(r, "referer") == nullptr));
}

void function_affinity_release_cookie(const struct http_request *r, uint64_t token,
                                      char out[AFFINITY_COOKIE_BYTES])
{
    (void)snprintf(
        out, AFFINITY_COOKIE_BYTES,
        RELEASE_COOKIE "%08" PRIx32 "=%08" PRIx32 "; Path=/; Max-Age=%d; HttpOnly; SameSite=Lax%s",
        (uint32_t)(token >> 32), (uint32_t)token, RELEASE_COOKIE_S, r->secure ? "; Secure" : "");
}
