/* The network of a sandbox whose function may reach out: the namespace that the agent has made for
 * it, as for a cell (agent/egress/egress_host.h). runsc takes the addresses and routes off the link
 * inside and gives them to gVisor's own stack, which sends and receives whole frames on the link.
 * What holds the function to its rules is at the link's other end, on the machine.
 *
 * Thread: the only one of the process that becomes runsc. */
#ifndef AGENT_GVISOR_NETWORK_H
#define AGENT_GVISOR_NETWORK_H

/* Enters the namespace bound to the path, for good; the caller is alone in its mount namespace,
 * with a /proc of its own. False with errno. */
__attribute__((warn_unused_result)) bool network_enter(const char *netns);

#endif
