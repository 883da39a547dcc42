/* Whose share of skep-web's memory a request's body takes (http_limits.bodies_bytes_max). A URL can
 * name any namespace, so a body counts for its token alone until the leader has answered whoami,
 * and then for the token's namespace.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_WEB_BASE_BODY_HOLDERS_H
#define SCHEDULER_WEB_BASE_BODY_HOLDERS_H

#include "common/http/http.h"
#include "proto/message.h"

uint64_t body_holder_of_token(const char *token);
/* named: the namespace in the URL, or "". It counts only for a token of the whole cluster.
 * UNAVAILABLE: the namespace is beyond its share, and the request must be refused. */
struct status body_charge(struct http_request *r, const struct records *whoami, const char *named,
                          struct errmsg *msg);

#endif
