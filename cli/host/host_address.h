/* The address by which other machines reach a daemon on this host. Nothing here sends a packet,
 * except to resolve a name.
 *
 * Thread: one, blocking. */
#ifndef CLI_HOST_HOST_ADDRESS_H
#define CLI_HOST_HOST_ADDRESS_H

#include "common/config/config.h"

enum { HOST_LOOPBACK_BYTES = sizeof "127.0.0.1:65535" };

struct host_address {
    char host[CONFIG_ADDRESS_BYTES_MAX + 1];    /* IPv6 in brackets */
    char text[CONFIG_ADDRESS_BYTES_MAX + 16];   /* HOST:PORT */
    char listen[CONFIG_ADDRESS_BYTES_MAX + 16]; /* all interfaces, unless the host is loopback */
};

/* Takes HOST or HOST:PORT. INVALID. */
struct status host_address_parse(const char *text, uint16_t port, struct host_address *out,
                                 struct errmsg *msg);
/* Where this host reaches its own daemon, whatever becomes of the host's address. False unless the
 * daemon listens on all interfaces. */
bool host_address_loopback(const char *listen, char out[HOST_LOOPBACK_BYTES]);
/* This host's address on the route to a peer, given as HOST:PORT. UNAVAILABLE. */
struct status host_address_towards(const char *peer, uint16_t port, struct host_address *out,
                                   struct errmsg *msg);
/* The IPv4 address of the default route's interface, or else the only one besides loopback.
 * INVALID, asking for --address. */
struct status host_address_default(uint16_t port, struct host_address *out, struct errmsg *msg);
/* False when another program has the port of a listen address. */
bool host_address_is_free(const char *listen);

#endif
