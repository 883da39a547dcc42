/* The listeners on the ports of web functions. A port that cannot be opened harms no other, and is
 * reported to the leader.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_WEB_PROXY_PORT_LISTENERS_H
#define SCHEDULER_WEB_PROXY_PORT_LISTENERS_H

#include "common/http/http.h"
#include "scheduler/state/values/port_table.h"
#include "scheduler/web/proxy/route_table.h"

/* All zeros: no port is open. The HTTP server closes the listeners when it stops. */
struct port_listeners {
    struct port_set open;
    uint8_t blocked[2 * PORT_RANGE_MAX]; /* as web_gateway.blocked_ports */
    size_t blocked_size;
    struct errmsg blocked_why;
};

/* Opens and closes listeners, so that the wanted ports are open; NULL: none is wanted. Returns
 * whether `blocked` has changed. */
bool port_listeners_follow(struct port_listeners *l, struct http_server *http,
                           const struct port_set *wanted);

#endif
