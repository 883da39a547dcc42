/* What the calling thread's network namespace forwards. net.ipv4.ip_forward is the word of others:
 * of the operator, of Docker. While it is 0, each link forwards by a setting of its own.
 *
 * Thread: any, blocking. */
#ifndef AGENT_EGRESS_FORWARDING_H
#define AGENT_EGRESS_FORWARDING_H

#include "common/status.h"

/* Has somebody set ip_forward? */
bool forwarding_is_for_all(void);
/* Is IPv6 forwarded? There are no links with settings of their own. */
bool forwarding_has_v6(void);

/* Do new links forward IPv4? */
bool forwarding_links_are_on(void);
/* Has all links forward IPv4, those to come too. IO, DENIED. */
struct status forwarding_links_on(struct errmsg *msg);
/* Takes that back, unless ip_forward is set. IO, DENIED. */
struct status forwarding_links_off(struct errmsg *msg);

#endif
