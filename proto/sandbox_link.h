/* A link opens one port of one sandbox until a time. The leader signs it with a key of the hold, so
 * nothing is stored for it. Its text is PORT-HOLD.UNTIL.SIGNATURE.FUNCTION, and PORT-HOLD is also
 * the first label of the port's host name.
 *
 * Thread: any; no state. */
#ifndef PROTO_SANDBOX_LINK_H
#define PROTO_SANDBOX_LINK_H

#include "common/ids.h"

/* The query parameter and the header that carry a link. */
#define SANDBOX_LINK_NAME "skep-link"
/* A WebSocket handshake at this path turns its connection into one for visits, in plain HTTP. */
#define SANDBOX_FORWARD_PATH "/api/v1/forward"
/* Has the link for `skep-web forward`, since other users can read a command line. */
#define SANDBOX_LINK_VARIABLE "SKEP_SANDBOX_LINK"
#define SANDBOXES_DOMAIN_SETTING "sandboxes.domain"
#define SANDBOX_LINK_REFUSAL "this link has expired or is not valid, or its sandbox has ended"

enum {
    SANDBOX_LINK_BYTES = 160, /* with the NUL */
    SANDBOX_SIGNATURE_BYTES = 16,
    /* A larger body is an upload, so that requests cannot fill the memory of the runner. */
    SANDBOX_BODY_BYTES_MAX = 64 << 10,
};

struct sandbox_link {
    uint16_t port;
    struct id128 hold;
    uint64_t until_ms; /* cluster time */
    uint8_t signature[SANDBOX_SIGNATURE_BYTES];
    struct name function;
};

void sandbox_link_format(const struct sandbox_link *l, char out[SANDBOX_LINK_BYTES]);
/* Accepts only what sandbox_link_format writes. text may be NULL. */
bool sandbox_link_parse(const char *text, struct sandbox_link *out);
/* The size of PORT-HOLD, if that and a dot begin the host name or link; otherwise 0. */
size_t sandbox_link_label_size(const char *text);

#endif
