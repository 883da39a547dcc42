/* Entries of the kernel's connection table (nfnetlink's conntrack), in the calling thread's network
 * namespace. The entry of a connection that nobody has closed stays for days.
 *
 * Thread: any, blocking. */
#ifndef AGENT_EGRESS_CONNTRACK_H
#define AGENT_EGRESS_CONNTRACK_H

#include "agent/egress/egress_rules.h"
#include "common/status.h"

/* Removes the entries of connections that were begun from this address; the length of `from` does
 * not matter. Reads the kernel's table once, which can take some ten milliseconds. IO, DENIED. */
struct status conntrack_forget(const struct ip_range *from, struct errmsg *msg);

/* Does the connection go? target is NULL when it is neither TCP nor UDP. */
typedef bool (*conntrack_judge)(void *arg, const struct ip_range *from,
                                const struct egress_target *target);
/* Asks about each IPv4 or IPv6 connection, and removes the entries of those that go. As
 * conntrack_forget. */
struct status conntrack_forget_some(bool v6, conntrack_judge judge, void *arg, struct errmsg *msg);

#endif
