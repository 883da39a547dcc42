/* Chooses the gateway and the host that URLs name. */
#ifndef SCHEDULER_CORE_ACCESS_GATEWAY_URLS_H
#define SCHEDULER_CORE_ACCESS_GATEWAY_URLS_H

#include "scheduler/core/access/gateways.h"

/* NULL: no gateway is connected. */
const struct gateway *gateway_for_urls(const struct core *c);
/* Returns the host in the URL of the gateway's API. NULL: none is known. */
const char *gateway_api_host(const struct gateway *g);
bool gateway_listens_on_loopback(const struct gateway *g);

#endif
