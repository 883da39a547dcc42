/* Holds a request to a tunnel (proto/sandbox_tunnel.h) while the leader exchanges the tunnel's
 * label for a link. The request's body arrives meanwhile. No link is cached.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_WEB_PROXY_TUNNEL_LOOKUP_H
#define SCHEDULER_WEB_PROXY_TUNNEL_LOOKUP_H

#include "proto/sandbox_tunnel.h"
#include "scheduler/web/base/front.h"

/* Must take the request over. link: a valid text, borrowed for the callback. */
typedef void tunnel_found(struct front *f, struct http_request *r, const char *link,
                          bool behind_proxy);

/* From on_head. Takes the request over, and answers every failure. */
void tunnel_lookup_start(struct front *f, struct http_request *r, const struct sandbox_tunnel *t,
                         bool behind_proxy, tunnel_found *found);

#endif
