/* A tunnel opens a port that was declared when its sandbox was created, for as long as the sandbox
 * runs. It serves programs that cannot send a link (sandbox_link.h), so its credential is the first
 * label of its host name: PORT-HOLD-SECRET. The leader derives the secret from a key of the hold.
 *
 * A label has no space for the function's name, by which skep-web shares its capacity. So skep-web
 * first sends a Call with only the label in `link`, and gets a link as its output.
 *
 * Thread: any; no state. */
#ifndef PROTO_SANDBOX_TUNNEL_H
#define PROTO_SANDBOX_TUNNEL_H

#include "common/ids.h"

/* In the handshake of SANDBOX_FORWARD_PATH: the label for all requests of that connection. */
#define SANDBOX_TUNNEL_HEADER "skep-tunnel"

enum {
    SANDBOX_PORTS_MAX = 32,
    SANDBOX_TUNNEL_BYTES = 64,        /* the longest label of DNS, and a NUL */
    SANDBOX_TUNNEL_SECRET_BYTES = 14, /* as many as fit into that label */
};

struct sandbox_ports {
    uint16_t items[SANDBOX_PORTS_MAX];
    size_t count;
};

/* Reads distinct ports between commas, such as "8000,8080". NULL and "" have none. INVALID. */
struct status sandbox_ports_parse(const char *text, struct sandbox_ports *out, struct errmsg *msg);
bool sandbox_ports_has(const struct sandbox_ports *ports, uint16_t port);

struct sandbox_tunnel {
    uint16_t port;
    struct id128 hold;
    uint8_t secret[SANDBOX_TUNNEL_SECRET_BYTES];
};

void sandbox_tunnel_format(const struct sandbox_tunnel *t, char out[SANDBOX_TUNNEL_BYTES]);
/* Reads the text up to its first dot. Accepts only what sandbox_tunnel_format writes. */
bool sandbox_tunnel_parse(const char *text, struct sandbox_tunnel *out);
/* If the text begins with a label, in either case, overwrites its secret with stars. */
void sandbox_tunnel_mask(char *text);

#endif
