/* What the two files for TCP sockets share: tcp.c and tcp_connections.c.
 *
 * Thread: the one that froze the process. */
#ifndef AGENT_SNAPSHOT_CHECKPOINT_TCP_H
#define AGENT_SNAPSHOT_CHECKPOINT_TCP_H

#include "agent/snapshot/checkpoint/descriptors.h"

#include <netinet/in.h>

union tcp_address {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

/* Whether every cell has the address. That of an instance's own network differs in each. */
bool tcp_address_is_local(const union tcp_address *a);
uint16_t tcp_address_port(const union tcp_address *a);

/* Describes the socket fd, which is borrowed from d and bound to `address`. Its buffer sizes and
 * timeouts go into the row of d. */
struct status tcp_socket_read(const struct descriptors *all, struct descriptor *d, int fd,
                              const union tcp_address *address, struct snapshot_tcp_socket *out,
                              struct errmsg *msg);

#endif
