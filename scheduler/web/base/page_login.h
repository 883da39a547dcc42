/* Single sign-on for a browser at a web function's URL. The provider knows only the dashboard's
 * address, so the login runs there (serve_logins.c), and the function's host gets a ticket:
 *
 *     function's host: a cookie with a secret; -> dashboard, with the secret's digest (the proof)
 *     dashboard: logs in, and draws a ticket;  -> PAGE_LOGIN_PATH at the function's host
 *     function's host: a cookie with the secret and the ticket; -> the page
 *
 * The leader knows the hash of PROOF.TICKET@HOST. So the URLs are useless without the secret, the
 * secret is useless without the ticket, and the cookie is useless at any other host. At its own
 * host, a page can act as its visitor anyway, and a service worker can learn a cookie's value.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_WEB_BASE_PAGE_LOGIN_H
#define SCHEDULER_WEB_BASE_PAGE_LOGIN_H

#include "common/function/web_address.h"
#include "common/http/http.h"
#include "common/pki/login_request.h"

#define PAGE_LOGIN_PATH "/.skep/login"
/* Asks for a token as the password instead. */
#define PAGE_PASSWORD_QUERY "skep-password"
/* Browsers accept the prefix __Host- only from that very host, over HTTPS. */
#define PAGE_COOKIE_PREFIX "__Host-skep-login"
#define PAGE_COOKIE_ATTRIBUTES "; Path=/; Secure; HttpOnly; SameSite=Lax; Max-Age="
#define PAGE_COOKIE_CLEARED PAGE_COOKIE_PREFIX "=" PAGE_COOKIE_ATTRIBUTES "0"

enum {
    PAGE_CREDENTIAL_BYTES = 2 * LOGIN_HEX_BYTES + WEB_HOST_BYTES_MAX + 1,
    PAGE_TARGET_BYTES_MAX = 2048, /* of a path and its query; a longer one returns to "/" */
};

struct page_redirect {
    char cookie[2 * LOGIN_HEX_BYTES + 128];
    char location[PAGE_TARGET_BYTES_MAX + 1024];
};

/* Returns the value of the first cookie of that name, up to the end of its header; "" if there is
 * none. name has its '='. */
const char *page_cookie_find(const struct http_request *r, const char *name);

/* Hosts are in lower case, without a port. */
void page_credential_format(const char *proof, const char *ticket, const char *host,
                            char out[PAGE_CREDENTIAL_BYTES]);
/* False: the request has no cookie of a finished login. */
bool page_credential_find(const struct http_request *r, const char *host,
                          char out[PAGE_CREDENTIAL_BYTES]);

/* Sends the browser to the dashboard at that URL. IO. */
struct status page_login_begin(const struct http_request *r, const char *host,
                               const char *dashboard, struct page_redirect *out,
                               struct errmsg *msg);
/* Answers a request for PAGE_LOGIN_PATH. INVALID. */
struct status page_login_finish(const struct http_request *r, struct page_redirect *out,
                                struct errmsg *msg);

#endif
