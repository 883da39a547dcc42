#include "scheduler/web/base/page_login.h"

#include <stdio.h>
#include <string.h>

#define PENDING_COOKIE PAGE_COOKIE_PREFIX "-pending"
#define PENDING_S "600"

enum { AGE_DIGITS_MAX = 5 };

const char *page_cookie_find(const struct http_request *r, const char *name)
{
    for (size_t i = 0; i < r->headers_count; i++) {
        const char *at = strcmp(r->headers[i].name, "cookie") == 0 ? r->headers[i].value : "";
        for (; *(at += strspn(at, "; ")) != '\0'; at += strcspn(at, ";")) {
            if (strncmp(at, name, strlen(name)) == 0) {
                return at + strlen(name);
            }
        }
    }
    return "";
}

static bool hex_take(const char *text, char out[LOGIN_HEX_BYTES])
{
    const bool is_hex = login_is_hex(text);
    (void)snprintf(out, LOGIN_HEX_BYTES, "%s", is_hex ? text : "");
    return is_hex;
}

void page_credential_format(const char *proof, const char *ticket, const char *host,
                            char out[PAGE_CREDENTIAL_BYTES])
{
    (void)snprintf(out, PAGE_CREDENTIAL_BYTES, "%.*s.%.*s@%.*s", LOGIN_HEX_DIGITS, proof,
                   LOGIN_HEX_DIGITS, ticket, WEB_HOST_BYTES_MAX, host);
}

bool page_credential_find(const struct http_request *r, const char *host,
                          char out[PAGE_CREDENTIAL_BYTES])
{
    char secret[LOGIN_HEX_BYTES], proof[LOGIN_HEX_BYTES];
    const char *value = page_cookie_find(r, PAGE_COOKIE_PREFIX "=");
    if (!hex_take(value, secret) || value[LOGIN_HEX_DIGITS] != '.' ||
        !login_is_hex(value + LOGIN_HEX_BYTES)) {
        return false;
    }
    login_digest(secret, proof);
    page_credential_format(proof, value + LOGIN_HEX_BYTES, host, out);
    return true;
}

/* Tabs that log in at the same time share the secret. The path is in the fragment, which no proxy
 * gets. */
struct status page_login_begin(const struct http_request *r, const char *host,
                               const char *dashboard, struct page_redirect *out, struct errmsg *msg)
{
    char secret[LOGIN_HEX_BYTES], proof[LOGIN_HEX_BYTES];
    if (!hex_take(page_cookie_find(r, PENDING_COOKIE "="), secret)) {
        TRY(login_secret_draw(secret, msg));
    }
    login_digest(secret, proof);
    const bool fits = strlen(r->path) + strlen(r->query) < PAGE_TARGET_BYTES_MAX;
    const char *query = fits ? r->query : "";
    (void)snprintf(out->cookie, sizeof out->cookie,
                   PENDING_COOKIE "=%s" PAGE_COOKIE_ATTRIBUTES PENDING_S, secret);
    (void)snprintf(out->location, sizeof out->location, "%s/#login=%s,%s,%s%s%s", dashboard, host,
                   proof, fits ? r->path : "/", query[0] != '\0' ? "?" : "", query);
    return status_ok();
}

/* Returns what follows the prefix; "" if the text does not begin with it. */
static const char *behind(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : "";
}

/* The query is ticket=HEX&max_age=SECONDS&to=/PATH, and the path may have a query of its own. */
struct status page_login_finish(const struct http_request *r, struct page_redirect *out,
                                struct errmsg *msg)
{
    char secret[LOGIN_HEX_BYTES], ticket[LOGIN_HEX_BYTES];
    const char *at = behind(r->query, "ticket=");
    const char *age = hex_take(at, ticket) ? behind(at + LOGIN_HEX_DIGITS, "&max_age=") : "";
    const size_t digits = strspn(age, "0123456789");
    const char *to = behind(age + digits, "&to=");
    if (digits == 0 || digits > AGE_DIGITS_MAX || to[0] != '/') {
        return status_fail(msg, STATUS_INVALID, "this is not the address of a login");
    }
    if (!hex_take(page_cookie_find(r, PENDING_COOKIE "="), secret)) {
        return status_fail(msg, STATUS_INVALID,
                           "this browser has not begun the login, or does not accept cookies; open "
                           "the function's address again");
    }
    (void)snprintf(out->cookie, sizeof out->cookie,
                   PAGE_COOKIE_PREFIX "=%s.%s" PAGE_COOKIE_ATTRIBUTES "%.*s", secret, ticket,
                   (int)digits, age);
    (void)snprintf(out->location, sizeof out->location, "https://%.*s%s", WEB_HOST_BYTES_MAX + 8,
                   r->host, strlen(to) <= PAGE_TARGET_BYTES_MAX ? to : "/");
    return status_ok();
}
