/* Makes a cell's link useless without the agent's nftables rules, so that a flush of all rules
 * fails closed, also while no agent runs.
 *
 * A filter of traffic control, which nftables cannot touch, labels each packet from the cell as
 * meant for another host. The kernel neither delivers nor forwards such a packet. The link's chain
 * in the agent's netdev table (egress_rules.h) runs next, and takes the label back. ARP is exempt,
 * so that traffic resumes as soon as the rules are back. The filter ends with its link.
 *
 * Thread: any, blocking. */
#ifndef AGENT_EGRESS_LINK_GUARD_H
#define AGENT_EGRESS_LINK_GUARD_H

#include "agent/egress/rtnl.h"

/* Guards the host's end of a pair. A link that has its guard is fine. The errors are the kernel's,
 * as for a missing module. */
struct status link_guard_add(struct rtnl *r, const char *link, struct errmsg *msg);

#endif
