/* The networks of instances as things of this machine, by blocking calls: for each instance a
 * network namespace, a veth pair out of it, and its rules.
 *
 *     DATA/netns/ID             the namespace, bound; skep-cell and skep-gvisor enter it
 *     DATA/netns/ID.nft         its rules, should somebody flush them
 *     DATA/netns/resolv.conf    for cells, where there is a resolver
 *     DATA/netns/asked          where running cells were told to ask for names before
 *     DATA/netns/open_ports     the leader's last list, which holds while there is no leader
 *     DATA/netns/table          the table's name, while there is one
 *
 * Which pair belongs to a namespace is read from the hardware address inside, which holds the IPv4
 * address and which nobody inside can change; gVisor takes the IPv4 address itself off the link.
 * Nothing of an instance's network is worked out from the present address ranges, which may be
 * others than when it was made.
 *
 * The table is this agent's alone: whoever else touches it, the agent makes all of it again, in one
 * transaction, from the files; and the kernel forgets connections that began in the meantime and
 * that the rules refuse. After a flush of all rules, nothing leaves a cell until then
 * (link_guard.h).
 *
 * The table and the forwarding come with the first network and go with the last one of an agent
 * that ends. net.ipv4.ip_forward is never touched: while it is 0, the links forward by settings of
 * their own, and for cells alone; once somebody has set it, the table leaves others' packets alone.
 *
 * Thread: one at a time, but for egress_host_remove, which may run beside egress_host_add of
 * another instance and egress_host_watch; blocking. The network namespace of the calling thread is
 * the agent's. */
#ifndef AGENT_EGRESS_EGRESS_HOST_H
#define AGENT_EGRESS_EGRESS_HOST_H

#include "agent/egress/egress_rules.h"
#include "agent/egress/shield.h"
#include "common/ids.h"

enum { EGRESS_PATH_BYTES_MAX = 4096, EGRESS_SCHEDULERS_MAX = SHIELD_MAX };

struct egress_host;

/* Makes DATA/netns, and writes what running cells see of the resolver. network is borrowed. NOMEM,
 * IO. */
struct status egress_host_open(struct egress_host **out, const char *data, const char *node,
                               const struct config_network *network, struct errmsg *msg);
/* Frees the module; namespaces and rules stay. NULL is fine. */
void egress_host_close(struct egress_host *h);

/* Checks that this process can make networks: tries all of it in a namespace that is gone
 * afterwards. */
struct status egress_host_probe(const struct egress_host *h, struct errmsg *msg);

/* Begins to watch the table for changes by others; without it egress_host_watch only sees whether
 * there is a table. *fd, the module's, is readable when somebody may have changed something. Once.
 * NOMEM, IO, DENIED. */
struct status egress_host_listen(struct egress_host *h, int *fd, struct errmsg *msg);

/* Keeps all cells from these schedulers, those that run at once. A name that is not found keeps the
 * addresses that it had. UNAVAILABLE: some names have no address; the others are refused. NOMEM,
 * IO: nothing has changed. */
struct status egress_host_schedulers(struct egress_host *h, char *const *addresses, size_t count,
                                     const struct shield_found *found, struct errmsg *msg);

/* Takes over the open ports of a former agent, and returns their digest. Call it once, before any
 * rules are made. */
uint64_t egress_host_ports_load(struct egress_host *h);
/* Replaces the open ports (open_ports.h), also for running cells and their connections. INVALID,
 * LIMIT, NOMEM, IO. */
struct status egress_host_ports(struct egress_host *h, struct bytes text, struct errmsg *msg);

struct egress_request {
    int netns_fd; /* the network namespace that the cell has already, or -1 */
    struct name space;
    char *const *rules; /* canonical texts */
    size_t count;
};

/* Makes an instance's network. Nothing is left on failure. UNSUPPORTED
 * (an IPv6 rule where nothing forwards IPv6), LIMIT (the address range is used up), INVALID,
 * EXISTS, IO, NOMEM. */
struct status egress_host_add(struct egress_host *h, const char *id,
                              const struct egress_request *request, struct errmsg *msg);
/* Removes an instance's network, and the kernel's entries of its connections. A missing network is
 * fine. IO. */
struct status egress_host_remove(struct egress_host *h, const char *id, struct errmsg *msg);
/* Calls fn for each instance that has a network, or had one when its agent died. */
void egress_host_each(const struct egress_host *h, void (*fn)(void *arg, const char *id),
                      void *arg);

/* Makes the table as this agent wants it, with the rules of adopted networks. Call it at the start,
 * when instances of a former agent have networks. After a failure egress_host_watch tries again.
 * IO, NOMEM. */
struct status egress_host_adopt(struct egress_host *h, struct errmsg *msg);

/* Puts the rules back when somebody else has touched them since the last call: egress_host_listen's
 * fd says when to look. *restored tells whether that was so. IO, NOMEM: the next call tries again.
 */
struct status egress_host_look(struct egress_host *h, bool *restored, struct errmsg *msg);
/* Looks, whether or not anything was told, and follows the machine's own forwarding setting.
 * *refused: packets refused since the table was made. As egress_host_look. */
struct status egress_host_watch(struct egress_host *h, uint64_t *refused, bool *restored,
                                struct errmsg *msg);

/* Removes the table and the forwarding, a former agent's too, unless instances have networks. */
void egress_host_end(struct egress_host *h);

/* Removes all networks of a data folder whose agent has ended, with the table. IO. */
struct status egress_host_clear(const char *data, struct errmsg *msg);

#endif
