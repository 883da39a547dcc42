/* Readiness of a daemon for its service manager (Type=notify; sd_notify(3) has the datagram).
 *
 * A daemon is ready once its configuration, keys and data are open and it listens. Readiness never
 * depends on another host, so that hosts can start in any order.
 *
 * Thread: the main thread. */
#ifndef COMMON_SERVICE_READY_H
#define COMMON_SERVICE_READY_H

/* Sends READY=1 to $NOTIFY_SOCKET, if that is set. A failure is logged. */
void service_ready(void);

#endif
