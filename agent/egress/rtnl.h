/* The few requests of rtnetlink(7) that a cell's network needs. Each waits for its
 * acknowledgement, in the network namespace in which the socket was opened.
 *
 * Thread: any, blocking; a socket is its owner's. */
#ifndef AGENT_EGRESS_RTNL_H
#define AGENT_EGRESS_RTNL_H

#include "common/function/egress_rule.h"
#include "common/status.h"

enum { RTNL_NAME_BYTES = 16, RTNL_HARDWARE_BYTES = 6 };

struct rtnl;

/* Opens a socket in the calling thread's network namespace. IO, NOMEM. */
struct status rtnl_open(struct rtnl **out, struct errmsg *msg);
/* NULL is fine. */
void rtnl_close(struct rtnl *r);

/* Makes a pair: name here, peer in the namespace of peer_ns. EXISTS when the name is taken; IO,
 * DENIED. */
struct status rtnl_veth_add(struct rtnl *r, const char *name, const char *peer, int peer_ns,
                            struct errmsg *msg);
/* Deletes the link. NOT_FOUND when there is no such link. */
struct status rtnl_link_delete(struct rtnl *r, const char *name, struct errmsg *msg);
/* Brings the link up, without a link-local address. */
struct status rtnl_link_up(struct rtnl *r, const char *name, struct errmsg *msg);
/* Brings the link down. NOT_FOUND when there is no such link. */
struct status rtnl_link_down(struct rtnl *r, const char *name, struct errmsg *msg);
/* Sets the link's hardware address. The link must be down. */
struct status rtnl_hardware_set(struct rtnl *r, const char *name,
                                const uint8_t address[RTNL_HARDWARE_BYTES], struct errmsg *msg);
/* Adds the address with its prefix length, without duplicate address detection. */
struct status rtnl_address_add(struct rtnl *r, const char *name, const struct ip_range *address,
                               struct errmsg *msg);
/* Adds a default route through the gateway, one address. */
struct status rtnl_route_add(struct rtnl *r, const struct ip_range *gateway, struct errmsg *msg);
/* Runs a BPF program on each packet that the link receives, before nftables. A link that has such a
 * filter keeps it. program_fd is borrowed. */
struct status rtnl_ingress_filter_add(struct rtnl *r, const char *name, int program_fd,
                                      struct errmsg *msg);

#endif
