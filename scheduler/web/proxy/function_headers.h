/* Which headers pass between a client and a web function. Both heads are written anew from parsed
 * parts, so neither side's framing reaches the other. No token of Skep passes, in any header.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_WEB_PROXY_FUNCTION_HEADERS_H
#define SCHEDULER_WEB_PROXY_FUNCTION_HEADERS_H

#include "common/http/http.h"
#include "common/http/response.h"

struct function_header_rules {
    bool behind_proxy; /* the client is a configured proxy: its forwarded headers are kept */
    /* A cookie that the function neither gets nor sets, besides those of page_login.h; or NULL. */
    const char *own_cookie;
    /* Not 0: the request is a visit to this port of a sandbox. Development servers accept only
     * their local name, so localhost:PORT takes the place of the port's own origin. */
    uint16_t sandbox_port;
    const char *query_link; /* the visit's link, if the query had it: a local redirect keeps it */
    bool stateless; /* other servers share the host, so a browser's cookies and cache stay out */
    char cookie_suffix[sizeof ".skep-65535-01234567"]; /* see below; may be empty */
};

/* For a function that shares its host name with the functions on other ports. Browsers send all
 * cookies of a host to each of its ports. So the function's HttpOnly cookies get a suffix on their
 * way to the browser, and reach only that function again. Other cookies keep their names, because
 * scripts read them, but are dropped beside an HttpOnly cookie of the same name. */
void function_header_rules_share_host(struct function_header_rules *rules, uint16_t port,
                                      const char *function);

/* Finds the first parameter that carries a link to a sandbox; NULL: there is none. */
const char *function_query_link(const char *query);
/* Appends '?' and the other parameters, if there are any. NOMEM. */
struct status function_query_write_without_link(const char *query, struct buffer *out);

/* Is it the handshake of a WebSocket? */
bool function_request_upgrades(const struct http_request *r);

/* Appends the request with its body as HTTP/1.1; of an upload, only the head. NOMEM. */
struct status function_request_write(const struct http_request *r,
                                     const struct function_header_rules *rules, struct buffer *out);

/* Fills `out`, which holds HTTP_RESPONSE_HEADERS_MAX headers, with those that the client gets.
 * They borrow from the response and from `text`, which is overwritten. NOMEM. */
struct status function_response_headers(const struct http_response *response,
                                        const struct function_header_rules *rules,
                                        struct buffer *text, struct http_header *out,
                                        size_t *count);

#endif
