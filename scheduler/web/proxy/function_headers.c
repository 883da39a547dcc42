#include "scheduler/web/proxy/function_headers.h"
#include "common/hash.h"
#include "common/http/header_tokens.h"
#include "common/runner/upload.h"
#include "proto/sandbox_link.h"
#include "scheduler/web/base/page_login.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#define BLANKS " \t"
#define SUFFIX_MARK ".skep-"

enum {
    OPTIONS_BYTES = 256,
    LOCAL_BYTES = sizeof "http://localhost:65535",
    ADDED_BYTES_MAX = 320,    /* the fixed texts of a head, and its content-length */
    HIDDEN_COOKIES_MAX = 180, /* as many as a browser keeps for a host */
};

/* CGI and WSGI turn '-' into '_', so a client could forge x-forwarded-for as x_forwarded_for. A
 * pattern that ends with '-' is a prefix. */
static bool name_is(const char *name, const char *pattern)
{
    for (; *pattern != '\0'; pattern++, name++) {
        if (*name != *pattern && (*name != '_' || *pattern != '-')) {
            return false;
        }
    }
    return *name == '\0' || pattern[-1] == '-';
}

static bool name_is_among(const char *name, const char *const *patterns)
{
    for (; *patterns != nullptr; patterns++) {
        if (name[0] == (*patterns)[0] && name_is(name, *patterns)) {
            return true;
        }
    }
    return false;
}

/* These describe one connection or its framing, or are Skep's own. */
static bool is_local(const char *name)
{
    static const char *const names[] = {
        "connection", "content-length", "keep-alive",        "proxy-connection", "skep-",
        "te",         "trailer",        "transfer-encoding", "upgrade",          nullptr};
    return name_is_among(name, names);
}

/* Joins the Connection headers into one list. Every other header is looked up in that list, so a
 * value that does not fit is ignored: the headers that it names then pass. */
static void options_join(const struct http_header *h, size_t count, char out[OPTIONS_BYTES])
{
    size_t size = 0;
    for (size_t i = 0; i < count; i++) {
        if (h[i].name[0] == 'c' && strcmp(h[i].name, "connection") == 0 &&
            size + strlen(h[i].value) + sizeof "," <= OPTIONS_BYTES) {
            size += (size_t)snprintf(out + size, OPTIONS_BYTES - size, "%s,", h[i].value);
        }
    }
    out[size] = '\0';
}

/* Is this "NAME=VALUE", perhaps with blanks, of that name? */
static bool pair_is_named(const char *pair, const char *name)
{
    pair += strspn(pair, BLANKS);
    size_t size = strlen(name);
    return strncasecmp(pair, name, size) == 0 && pair[size + strspn(pair + size, BLANKS)] == '=';
}

/* name: function_header_rules.own_cookie. */
static bool cookie_is_own(const char *pair, const char *name)
{
    return strncasecmp(pair + strspn(pair, BLANKS), PAGE_COOKIE_PREFIX,
                       strlen(PAGE_COOKIE_PREFIX)) == 0 ||
           (name != nullptr && pair_is_named(pair, name));
}

void function_header_rules_share_host(struct function_header_rules *rules, uint16_t port,
                                      const char *function)
{
    const uint64_t h = hash_fnv1a(HASH_FNV1A, function, strlen(function));
    (void)snprintf(rules->cookie_suffix, sizeof rules->cookie_suffix, SUFFIX_MARK "%u-%08x", port,
                   (unsigned)(h >> 32));
}

/* pair: without leading blanks. */
static size_t cookie_name_size(const char *pair)
{
    size_t size = strcspn(pair, "=;");
    while (size > 0 && strchr(BLANKS, pair[size - 1]) != nullptr) {
        size--;
    }
    return size;
}

/* On a shared host: whether the cookie has a function's suffix, or is of function_affinity.h. */
static bool cookie_is_reserved(const char *pair)
{
    static const char *const starts[] = {"skep-instance-", "skep-release-"};
    return strncmp(pair, starts[0], strlen(starts[0])) == 0 ||
           strncmp(pair, starts[1], strlen(starts[1])) == 0 ||
           memmem(pair, cookie_name_size(pair), SUFFIX_MARK, strlen(SUFFIX_MARK)) != nullptr;
}

/* Every file of an image or a layer has this date (cli/image/image.c), so a validator that a server
 * derives from it stays the same when the file changes. */
static bool has_image_date(const struct http_header *h, size_t count, const char *name)
{
    for (size_t i = 0; i < count; i++) {
        if (h[i].name[0] == name[0] && strcmp(h[i].name, name) == 0) {
            return strcmp(h[i].value, "Wed, 02 Jan 1980 00:00:00 GMT") == 0;
        }
    }
    return false;
}

/* ---- The request ---- */

/* The caller has reserved the room. */
static void put(struct buffer *out, const void *data, size_t size)
{
    if (size > 0) {
        memcpy(out->data + out->size, data, size);
        out->size += size;
    }
}

static void text_put(struct buffer *out, const char *text)
{
    put(out, text, strlen(text));
}

static void header_put(struct buffer *out, const char *name, const char *value)
{
    text_put(out, name);
    text_put(out, ": ");
    text_put(out, value);
    text_put(out, "\r\n");
}

/* The names, without the suffix, of the function's own HttpOnly cookies in a request. */
struct hidden_cookies {
    struct bytes names[HIDDEN_COOKIES_MAX];
    size_t count;
};

static bool name_has_suffix(const char *name, size_t name_size, const char *suffix)
{
    const size_t size = strlen(suffix);
    return size > 0 && name_size > size && memcmp(name + name_size - size, suffix, size) == 0;
}

static void hidden_cookies_find(const char *list, const char *suffix, struct hidden_cookies *out)
{
    out->count = 0;
    while (suffix[0] != '\0' && *list != '\0' && out->count < HIDDEN_COOKIES_MAX) {
        const char *name = list + strspn(list, BLANKS), *end = list + strcspn(list, ";");
        const size_t name_size = cookie_name_size(name);
        if (name_has_suffix(name, name_size, suffix)) {
            out->names[out->count++] = bytes_of(name, name_size - strlen(suffix));
        }
        list = end + (*end == ';');
    }
}

/* Any function on the host can set a cookie without a suffix. An app that got it beside its own
 * cookie of that name might take it for the session. Some frameworks ignore the case of names. */
static bool cookie_shadows(const struct hidden_cookies *hidden, const char *name, size_t name_size)
{
    for (size_t i = 0; i < hidden->count; i++) {
        if (hidden->names[i].size == name_size &&
            strncasecmp((const char *)hidden->names[i].data, name, name_size) == 0) {
            return true;
        }
    }
    return false;
}

static void cookies_put(struct buffer *out, const char *list,
                        const struct function_header_rules *rules)
{
    const size_t suffix_size = strlen(rules->cookie_suffix);
    struct hidden_cookies hidden;
    hidden_cookies_find(list, rules->cookie_suffix, &hidden);
    bool any = false;
    while (*list != '\0') {
        const char *name = list + strspn(list, BLANKS), *end = list + strcspn(list, ";");
        const size_t name_size = cookie_name_size(name);
        const char *rest = name + name_size;
        const bool suffixed = name_has_suffix(name, name_size, rules->cookie_suffix);
        const bool is_foreign =
            suffix_size > 0 && !suffixed &&
            (cookie_is_reserved(name) || cookie_shadows(&hidden, name, name_size));
        const bool has_token = header_tokens_found(bytes_of(name, (size_t)(end - name)));
        if (!has_token && !cookie_is_own(list, rules->own_cookie) && !is_foreign) {
            const char *begin = any ? list : name;
            text_put(out, any ? ";" : "cookie: ");
            put(out, begin, (size_t)(rest - begin) - (suffixed ? suffix_size : 0));
            put(out, rest, (size_t)(end - rest));
            any = true;
        }
        list = end + (*end == ';');
    }
    text_put(out, any ? "\r\n" : "");
}

const char *function_query_link(const char *query)
{
    if (strncmp(query, SANDBOX_LINK_NAME "=", strlen(SANDBOX_LINK_NAME "=")) == 0) {
        return query;
    }
    const char *at = strstr(query, "&" SANDBOX_LINK_NAME "=");
    return at != nullptr ? at + 1 : nullptr;
}

struct status function_query_write_without_link(const char *query, struct buffer *out)
{
    for (char separator = '?'; *query != '\0';) {
        const size_t size = strcspn(query, "&");
        if (!pair_is_named(query, SANDBOX_LINK_NAME)) {
            TRY(buffer_printf(out, "%c%.*s", separator, (int)size, query));
            separator = '&';
        }
        query += size + (query[size] == '&');
    }
    return status_ok();
}

/* Returns the path of a URL that has this authority; NULL: it has another. */
static const char *path_at(const char *url, const char *authority)
{
    const char *at = url + strcspn(url, ":/?");
    const size_t size = strlen(authority);
    return strncmp(at, "://", 3) == 0 && strncasecmp(at + 3, authority, size) == 0 &&
                   (at[3 + size] == '/' || at[3 + size] == '\0')
               ? at + 3 + size
               : nullptr;
}

/* For Origin and Referer of a visit. */
static void source_put(struct buffer *out, const struct http_header *h, const char *host,
                       const char *local)
{
    const char *path = path_at(h->value, host);
    if (strstr(h->value, SANDBOX_LINK_NAME "=") != nullptr ||
        header_tokens_found(bytes_of(h->value, strlen(h->value)))) {
        return;
    }
    text_put(out, h->name);
    text_put(out, path != nullptr ? ": http://" : ": ");
    text_put(out, path != nullptr ? local : "");
    text_put(out, path != nullptr ? path : h->value);
    text_put(out, "\r\n");
}

static bool request_header_passes(const struct http_header *h,
                                  const struct function_header_rules *rules)
{
    /* CGI turns `proxy` into HTTP_PROXY, which programs obey. */
    static const char *const never[] = {
        "expect", "host", "http2-settings", "proxy", "proxy-authorization", nullptr};
    static const char *const forwarded[] = {"forwarded", "x-forwarded-", "x-real-ip", nullptr};
    if (rules->stateless && strcmp(h->name, "cookie") == 0) {
        return false;
    }
    if (name_is_among(h->name, forwarded)) {
        return rules->behind_proxy && strchr(h->name, '_') == nullptr &&
               strcmp(h->name, "x-forwarded-for") != 0;
    }
    return !is_local(h->name) && !name_is_among(h->name, never);
}

static void forwarded_put(struct buffer *out, const struct http_request *r, bool behind_proxy)
{
    text_put(out, "x-forwarded-for: ");
    for (size_t i = 0; i < r->headers_count && behind_proxy; i++) {
        if (strcmp(r->headers[i].name, "x-forwarded-for") == 0) {
            text_put(out, r->headers[i].value);
            text_put(out, ", ");
        }
    }
    const char *address = r->address + (r->address[0] == '[');
    put(out, address, strcspn(address, address == r->address ? ":" : "]"));
    text_put(out, "\r\n");
    if (!behind_proxy || http_header_find(r, "x-forwarded-proto") == nullptr) {
        header_put(out, "x-forwarded-proto", r->secure ? "https" : "http");
    }
    if (!behind_proxy || http_header_find(r, "x-forwarded-host") == nullptr) {
        header_put(out, "x-forwarded-host", r->host);
    }
}

bool function_request_upgrades(const struct http_request *r)
{
    const char *upgrade = http_header_find(r, "upgrade");
    char options[OPTIONS_BYTES];
    options_join(r->headers, upgrade != nullptr ? r->headers_count : 0, options);
    return upgrade != nullptr && r->version == 1 && !r->old && strcmp(r->method, "GET") == 0 &&
           http_list_has(upgrade, "websocket") && http_list_has(options, "upgrade");
}

/* Some servers answer 411 to a POST without a length, and others refuse a GET with one. */
static bool needs_length(const struct http_request *r)
{
    return r->body.size > 0 || r->method[0] == 'P' ||
           http_header_find(r, "content-length") != nullptr;
}

static size_t request_bytes_max(const struct http_request *r)
{
    size_t bytes = ADDED_BYTES_MAX + strlen(r->method) + strlen(r->path) + strlen(r->query) +
                   2 * strlen(r->host) + strlen(r->address) + r->body.size;
    for (size_t i = 0; i < r->headers_count; i++) {
        bytes += strlen(r->headers[i].name) + strlen(r->headers[i].value) + strlen(": \r\n");
    }
    return bytes;
}

struct status function_request_write(const struct http_request *r,
                                     const struct function_header_rules *rules, struct buffer *out)
{
    static const char *const sources[] = {"origin", "referer", nullptr};
    const bool visits = rules->sandbox_port != 0;
    char local[LOCAL_BYTES] = "";
    TRY(buffer_reserve(out, request_bytes_max(r) + (r->headers_count + 1) * LOCAL_BYTES));
    text_put(out, r->method);
    text_put(out, " ");
    text_put(out, r->path);
    if (visits) {
        (void)snprintf(local, sizeof local, "localhost:%u", rules->sandbox_port);
        TRY(function_query_write_without_link(r->query, out));
    } else {
        text_put(out, r->query[0] != '\0' ? "?" : "");
        text_put(out, r->query);
    }
    text_put(out, " HTTP/1.1\r\n");
    header_put(out, "host", visits ? local : r->host);
    const struct http_header *end = r->headers + r->headers_count;
    char options[OPTIONS_BYTES];
    options_join(r->headers, r->headers_count, options);
    static const char *const conditions[] = {"if-modified-since", "if-none-match", nullptr};
    const bool undated = has_image_date(r->headers, r->headers_count, "if-modified-since");
    for (const struct http_header *h = r->headers; h < end; h++) {
        if (!request_header_passes(h, rules) || http_list_has(options, h->name) ||
            (undated && name_is_among(h->name, conditions))) {
            continue;
        }
        if (strcmp(h->name, "cookie") == 0) {
            cookies_put(out, h->value, rules);
        } else if (visits && name_is_among(h->name, sources)) {
            source_put(out, h, r->host, local);
        } else {
            TRY(header_tokens_write_without(h, out));
        }
    }
    forwarded_put(out, r, rules->behind_proxy);
    if (function_request_upgrades(r)) {
        text_put(out, "connection: upgrade\r\nupgrade: websocket\r\n");
    }
    if (r->upload && r->length < 0) {
        text_put(out, UPLOAD_CHUNKED_HEADER);
    } else if (r->upload || needs_length(r)) {
        const size_t length = r->upload ? (size_t)r->length : r->body.size;
        TRY(buffer_printf(out, "content-length: %zu\r\n", length));
    }
    TRY(buffer_append(out, "\r\n", 2));
    return buffer_append(out, r->body.data, r->body.size);
}

/* ---- The response ---- */

/* Copies the value of Set-Cookie without its Domain, which could cover the API's host or another
 * namespace's. The cookie still works on the function's own host. The suffix follows its name. */
static const char *cookie_confine(struct buffer *text, const char *value, const char *suffix)
{
    const char *copy = (const char *)text->data + text->size;
    const size_t name_size = cookie_name_size(value);
    put(text, value, name_size);
    text_put(text, suffix);
    value += name_size;
    size_t size = strcspn(value, ";");
    put(text, value, size);
    for (value += size; *value == ';'; value += 1 + size) {
        size = strcspn(value + 1, ";");
        if (!pair_is_named(value + 1, "domain")) {
            put(text, value, 1 + size);
        }
    }
    put(text, "", 1);
    return copy;
}

/* Browsers store "=NAME=VALUE" as a cookie without a name, and send it back as "NAME=VALUE". */
static bool sets_cookie(const char *value, const char *name)
{
    return cookie_is_own(value + strspn(value, "=" BLANKS), name);
}

/* Returns what follows the name of the attribute, without blanks; NULL: the cookie lacks it. */
static const char *cookie_attribute(const char *value, const char *name)
{
    for (const char *at = strchr(value, ';'); at != nullptr; at = strchr(at, ';')) {
        at += 1 + strspn(at + 1, BLANKS);
        if (cookie_name_size(at) == strlen(name) && strncasecmp(at, name, strlen(name)) == 0) {
            return at + strlen(name) + strspn(at + strlen(name), "=" BLANKS);
        }
    }
    return nullptr;
}

/* Frameworks delete a cookie by a Max-Age of 0, or by an empty value or the year 1970 with
 * Expires. */
static bool cookie_is_deletion(const char *value)
{
    const char *age = cookie_attribute(value, "max-age");
    const char *expires = cookie_attribute(value, "expires");
    if (age != nullptr) {
        return age[0] == '0' || age[0] == '-';
    }
    return expires != nullptr && (strncmp(value + strcspn(value, "=;"), "=;", 2) == 0 ||
                                  memmem(expires, strcspn(expires, ";"), "1970", 4) != nullptr);
}

/* Writes the headers for one Set-Cookie, and returns their number. A deletion need not repeat
 * HttpOnly, so it gets a second header for the other name, if `spare` allows. */
static size_t cookie_headers(const struct http_header *h, const struct function_header_rules *rules,
                             bool spare, struct buffer *text, struct http_header *out)
{
    const char *suffix = rules->cookie_suffix;
    if (rules->stateless || sets_cookie(h->value, rules->own_cookie) ||
        (suffix[0] != '\0' && cookie_is_reserved(h->value + strspn(h->value, "=" BLANKS)))) {
        return 0;
    }
    const bool hidden = suffix[0] != '\0' && cookie_attribute(h->value, "httponly") != nullptr;
    out[0] = (struct http_header){h->name, cookie_confine(text, h->value, hidden ? suffix : "")};
    if (suffix[0] == '\0' || !spare || !cookie_is_deletion(h->value)) {
        return 1;
    }
    out[1] = (struct http_header){h->name, cookie_confine(text, h->value, hidden ? "" : suffix)};
    return 2;
}

/* A server of a sandbox builds its redirects from the local name. */
static const char *location_of(const char *url, uint16_t port)
{
    char local[LOCAL_BYTES];
    (void)snprintf(local, sizeof local, "localhost:%u", port);
    const char *path = path_at(url, local);
    return path == nullptr ? url : path[0] == '\0' ? "/" : path + strspn(path, "/") - 1;
}

/* Adds *link to a path on the same host, at most once. URL parsers take a backslash for a slash,
 * and skip tabs. */
static const char *location_link(struct buffer *text, const char *url, const char **link)
{
    if (*link == nullptr || url[0] != '/' || url[1] == '/' || strpbrk(url, "\\\t") != nullptr) {
        return url;
    }
    const char *copy = (const char *)text->data + text->size;
    const size_t size = strcspn(url, "#");
    put(text, url, size);
    text_put(text, memchr(url, '?', size) != nullptr ? "&" : "?");
    text_put(text, SANDBOX_LINK_NAME "=");
    text_put(text, *link);
    put(text, url + size, strlen(url + size) + 1);
    *link = nullptr;
    return copy;
}

struct status function_response_headers(const struct http_response *response,
                                        const struct function_header_rules *rules,
                                        struct buffer *text, struct http_header *out, size_t *count)
{
    const struct http_header *end = response->headers + response->headers_count;
    char options[OPTIONS_BYTES];
    options_join(response->headers, response->headers_count, options);
    text->size = 0;
    const bool shares_host = rules->cookie_suffix[0] != '\0';
    const size_t cookie_bytes =
        shares_host ? response->text.size + response->headers_count * sizeof rules->cookie_suffix
                    : 0;
    TRY(buffer_reserve(text, response->text.size + cookie_bytes + sizeof "?" SANDBOX_LINK_NAME "=" +
                                 SANDBOX_LINK_BYTES));
    const char *link = response->status / 100 == 3 ? rules->query_link : nullptr;
    size_t kept = 0;
    /* These reach beyond the origin, or would send its link to another server. */
    static const char *const far_reaching[] = {"alt-svc", "clear-site-data", "nel", "report-to",
                                               nullptr};
    static const char *const of_host[] = {"clear-site-data", "strict-transport-security", nullptr};
    const bool visits = rules->sandbox_port != 0;
    static const char *const validators[] = {"etag", "last-modified", nullptr};
    const bool undated =
        has_image_date(response->headers, response->headers_count, "last-modified");
    for (const struct http_header *h = response->headers; h < end; h++) {
        if ((undated && name_is_among(h->name, validators)) ||
            (visits && name_is_among(h->name, far_reaching)) ||
            (shares_host && name_is_among(h->name, of_host))) {
            continue;
        }
        if (strcmp(h->name, "set-cookie") == 0) {
            const bool spare = kept + (size_t)(end - h) < HTTP_RESPONSE_HEADERS_MAX;
            kept += cookie_headers(h, rules, spare, text, out + kept);
        } else if (visits && strcmp(h->name, "location") == 0) {
            const char *url = location_of(h->value, rules->sandbox_port);
            out[kept++] = (struct http_header){h->name, location_link(text, url, &link)};
        } else if ((response->status == 101 && strcmp(h->name, "upgrade") == 0) ||
                   !(is_local(h->name) || strcmp(h->name, "date") == 0 ||
                     http_list_has(options, h->name))) {
            out[kept++] = *h;
        }
    }
    *count = kept;
    return status_ok();
}
