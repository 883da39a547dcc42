/* web.affinity in the gateway. A cookie names the instance that has answered the client last. For a
 * client that returns no cookie, and when the named instance has gone, the call also carries a
 * session number. During a canary release, another cookie keeps any client on its side. The gateway
 * stores nothing, so any gateway can take any request.
 *
 * Thread: any; no state. */
#ifndef SCHEDULER_WEB_PROXY_FUNCTION_AFFINITY_H
#define SCHEDULER_WEB_PROXY_FUNCTION_AFFINITY_H

#include "common/http/http.h"
#include "common/ids.h"
#include "proto/message.h"

enum { AFFINITY_COOKIE_BYTES = 128, AFFINITY_RELEASES_MAX = 32 };

struct function_affinity {
    struct id128 instance; /* zero: the request names none */
    uint64_t session;      /* 0: the request may go to any instance */
};

/* credential may be NULL. behind_proxy: the client's address is in X-Forwarded-For. */
struct function_affinity function_affinity_of(const struct http_request *r, const char *function,
                                              const char *credential, bool behind_proxy);
/* Returns a hash of the client's address, never 0. */
uint64_t function_affinity_client(const struct http_request *r, bool behind_proxy);
/* Writes the value of the Set-Cookie header that names the instance. */
void function_affinity_cookie(const struct http_request *r, const char *function,
                              struct id128 instance, char out[AFFINITY_COOKIE_BYTES]);

/* Sets release_tokens, which then points to `tokens`, and opens_page. */
void function_affinity_releases(const struct http_request *r,
                                uint64_t tokens[AFFINITY_RELEASES_MAX], struct call *out);
/* Writes the value of the Set-Cookie header that holds a release_token. */
void function_affinity_release_cookie(const struct http_request *r, uint64_t token,
                                      char out[AFFINITY_COOKIE_BYTES]);

#endif
