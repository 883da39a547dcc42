/* Readiness of a daemon for its service manager (Type=notify; sd_notify(3) has the datagram).
 *
 * A daemon is ready once its configuration, keys and data are open and it listens. Readiness never
 * depends on another host, so that hosts can start in any order.
 *
 * Thread: the main thread. */
#ifndef COMMON_SERVICE_READY_H
#define COMMON_SERVICE_READY_H

#include <sys/socket.h>

/* Sends READY=1 to $NOTIFY_SOCKET, if that is set. A failure is logged. */
void service_ready(void);

/* With $FDSTORE set, the service manager holds a daemon's one listening socket during a restart, so
 * that clients wait instead of being refused.
 *
 * The socket that the former process has stored, or -1. A socket of another address is closed. */
int service_socket_take(const struct sockaddr *address, socklen_t size);
/* Stores a new socket, in place of the former one. A failure is logged. */
void service_socket_store(int fd);

#endif
