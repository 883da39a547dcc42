/* Requests to the ports of sandboxes. Each shows a link (proto/sandbox_link.h), which only the
 * leader can verify. The pages may be hostile, so a browser gets them only on the port's own host,
 * and only after the link has moved from the address into a cookie that scripts cannot read.
 *
 *     PORT-HOLD.DOMAIN        the setting sandboxes.domain
 *     PORT-HOLD.localhost     without TLS: skep dev, skep dashboard, and forwarded connections
 *     127.0.0.1               skep dev and forwarded connections; pages are redirected
 *
 * A tunnel (proto/sandbox_tunnel.h) needs no link, since its host or its connection has the secret:
 *
 *     PORT-HOLD-SECRET.DOMAIN
 *     either loopback host, on a forwarded connection whose handshake had that label
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_WEB_PROXY_SANDBOX_VISITS_H
#define SCHEDULER_WEB_PROXY_SANDBOX_VISITS_H

#include "scheduler/web/base/front.h"

/* From on_head. domain: the setting; NULL: it has not arrived yet. False: the request is no
 * visit. */
bool sandbox_visits_take(struct front *f, struct http_request *r, const char *domain,
                         bool behind_proxy);
/* From on_head, for the API's hosts. False: the request does not begin a forwarded connection. */
bool sandbox_visits_forward(struct http_request *r);

#endif
