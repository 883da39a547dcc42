/* Decides which ports of the cluster's own hosts a namespace may reach, and keeps the agents' lists
 * current. A port is open to a namespace if its setting namespace.NAME.egress names exactly that
 * address and port, and no daemon of the cluster uses the port's number.
 *
 *     a heartbeat names another list -> open_port_list -> the agent changes its rules at once */
#ifndef SCHEDULER_CORE_NODES_HOST_PORTS_H
#define SCHEDULER_CORE_NODES_HOST_PORTS_H

#include "scheduler/core/base/parts.h"

struct egress_rule;
struct node;

/* Soft state. All zeros: the list has not been computed. */
struct host_ports {
    uint64_t digest;
    uint64_t until_us; /* The list is then computed again. */
    bool is_withheld;  /* until the ports of all gateways are known */
};

/* Sends the list, unless it is empty, to a node that is about to get its first instances. */
void host_ports_register(struct core *c, struct core_time now, const struct node *n);
/* Sends the list to a node whose last heartbeat named another list. */
void host_ports_heartbeat(struct core *c, struct core_time now, const struct node *n);

/* Whether any daemon of the cluster listens on this port, or may do so by default. */
bool host_port_is_own(const struct core *c, uint16_t port);
/* Whether the rule allows a port that is open to the function's namespace. */
bool host_port_is_open(const struct core *c, const char *function, const struct egress_rule *rule);

#endif
