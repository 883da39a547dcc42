#include "scheduler/web/proxy/function_login.h"

#include "common/base64.h"
#include "common/mem.h"

#include <openssl/crypto.h>
#include <string.h>
#include <strings.h>

enum { BASIC_DIGITS_MAX = 512 };

static bool token_take(const char *text, char token[BROWSER_TOKEN_BYTES + 1])
{
    const bool is_token = token_form_matches(text);
    if (is_token) {
        memcpy(token, text, BROWSER_TOKEN_BYTES + 1);
    }
    return is_token;
}

/* Returns what follows the scheme; NULL for another scheme. */
static const char *credentials_of(const char *value, const char *scheme)
{
    const size_t size = strlen(scheme);
    return strncasecmp(value, scheme, size) == 0 && value[size] == ' '
               ? value + size + strspn(value + size, " ")
               : nullptr;
}

/* Takes whole groups of the standard alphabet, between blanks. Padding counts as zeros wherever it
 * stands, as it does for header_tokens_found. `pair` is all zeros before. */
static bool basic_decode(const char *text, char pair[BASIC_DIGITS_MAX])
{
    const char *digits = text + strspn(text, " \t");
    const size_t count = strcspn(digits, " \t\r\n-_");
    const char *rest = digits + count;
    if (strlen(text) > BASIC_DIGITS_MAX || count % 4 != 0 ||
        rest[strspn(rest, " \t\r\n-")] != '\0') {
        return false;
    }
    uint8_t groups[BASIC_DIGITS_MAX];
    for (size_t i = 0; i < count; i++) {
        groups[i] = (uint8_t)(digits[i] == '=' ? 'A' : digits[i]);
    }
    size_t size;
    const bool decoded = base64_decode(bytes_of(groups, count), (uint8_t *)pair, &size);
    mem_wipe(groups, count);
    return decoded;
}

/* The token may also be given as the user name. */
static bool basic_take(const char *digits, char token[BROWSER_TOKEN_BYTES + 1])
{
    char pair[BASIC_DIGITS_MAX] = "";
    char *colon = basic_decode(digits, pair) ? strchr(pair, ':') : nullptr;
    if (colon != nullptr) {
        *colon = '\0';
    }
    const bool found =
        colon != nullptr && (token_take(colon + 1, token) || token_take(pair, token));
    mem_wipe(pair, sizeof pair);
    return found;
}

enum login_way login_token_find(const struct http_request *r, char token[BROWSER_TOKEN_BYTES + 1])
{
    const char *own = http_header_find(r, "skep-token");
    const char *value = http_header_find(r, "authorization");
    const char *bearer = value != nullptr ? credentials_of(value, "bearer") : nullptr;
    const char *basic = value != nullptr ? credentials_of(value, "basic") : nullptr;
    return bearer != nullptr && token_take(bearer, token) ? LOGIN_BEARER
           : basic != nullptr && basic_take(basic, token) ? LOGIN_BASIC
           : own != nullptr && token_take(own, token)     ? LOGIN_HEADER
                                                          : LOGIN_NONE;
}

bool login_api_key_find(const struct http_request *r, char token[BROWSER_TOKEN_BYTES + 1])
{
    const char *value = http_header_find(r, "x-api-key");
    return value != nullptr && token_take(value, token);
}

/* Whether the pair, which ends at the separator, is that of the key. */
static bool pair_is_key(const char *pair, const char *separator, const char *key)
{
    static const char name[] = BROWSER_KEY_NAME "=";
    return strcspn(pair, separator) == strlen(name) + BROWSER_KEY_DIGITS &&
           strncmp(pair, name, strlen(name)) == 0 &&
           CRYPTO_memcmp(pair + strlen(name), key, BROWSER_KEY_DIGITS) == 0;
}

bool login_key_in_query(const struct http_request *r, const char *key, const char **rest)
{
    const char *end = r->query + strcspn(r->query, "&");
    *rest = *end == '&' ? end + 1 : end;
    return pair_is_key(r->query, "&", key);
}

bool login_key_in_cookie(const struct http_request *r, const char *key)
{
    for (size_t i = 0; i < r->headers_count; i++) {
        const char *at = strcmp(r->headers[i].name, "cookie") == 0 ? r->headers[i].value : "";
        for (; *(at += strspn(at, "; ")) != '\0'; at += strcspn(at, ";")) {
            if (pair_is_key(at, ";", key)) {
                return true;
            }
        }
    }
    return false;
}

bool login_is_navigation(const struct http_request *r)
{
    const char *destination = http_header_find(r, "sec-fetch-dest");
    return strcmp(r->method, "GET") == 0 && destination != nullptr &&
           strcmp(destination, "document") == 0;
}

/* A WebSocket handshake has only Origin. */
bool login_is_cross_origin(const struct http_request *r)
{
    const char *site = http_header_find(r, "sec-fetch-site");
    const char *origin = http_header_find(r, "origin");
    if (site != nullptr) {
        return strcmp(site, "same-origin") != 0 && strcmp(site, "none") != 0 &&
               !login_is_navigation(r);
    }
    const char *authority = origin != nullptr ? strstr(origin, "://") : nullptr;
    return origin != nullptr && (authority == nullptr || strcasecmp(authority + 3, r->host) != 0);
}
