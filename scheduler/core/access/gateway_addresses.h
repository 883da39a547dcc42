/* Where clients reach each gateway. The leader sends the list to the gateways, which repeat it in
 * their responses (proto/gateway_header.h). */
#ifndef SCHEDULER_CORE_ACCESS_GATEWAY_ADDRESSES_H
#define SCHEDULER_CORE_ACCESS_GATEWAY_ADDRESSES_H

#include "proto/gateway_header.h"
#include "scheduler/core/access/gateways.h"

/* Returns the IP address that leads to this gateway alone, as the host of a URL, whose port is
 * g->said.port. NULL: the gateway has no certificate yet. Borrowed from g. */
const char *gateway_own_host(const struct gateway *g);

/* Writes the header's value: each connected gateway's own address, and then their names. What does
 * not fit is left out. Empty if no gateway has reported an address. */
void gateway_addresses_list(const struct core *c, char out[GATEWAY_HEADER_BYTES]);

#endif
