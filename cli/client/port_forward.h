/* Forwards a local port to skep-web, for visits to sandboxes (proto/sandbox_link.h). The bytes pass
 * unchanged, and skep-web checks the link of each request.
 *
 * Thread: one, blocking. Each connection gets a thread of its own. */
#ifndef CLI_CLIENT_PORT_FORWARD_H
#define CLI_CLIENT_PORT_FORWARD_H

#include "cli/client/https.h"

/* Checks that skep-web forwards, and listens on 127.0.0.1. *port may be 0, and gets the port. The
 * caller closes *fd. */
struct status port_forward_open(const struct https_target *target, uint16_t *port, int *fd,
                                struct errmsg *msg);
/* Serves until a signal ends the process. */
_Noreturn void port_forward_serve(const struct https_target *target, int fd);

#endif
