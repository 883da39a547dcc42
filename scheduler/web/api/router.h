/* From a request to its route: the path, the token's form and the parameters are checked with the
 * head, before a body is gathered. Whether a token is good is the leader's to say.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_WEB_API_ROUTER_H
#define SCHEDULER_WEB_API_ROUTER_H

#include "scheduler/web/api/exchange.h"

/* The callbacks and headers of a server whose data is the front. */
struct http_config router_config(struct front *f);

#endif
