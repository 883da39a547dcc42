/* runsc as a command: what it inherits, and what it says.
 *
 * Thread: the only one of the program. */
#ifndef AGENT_GVISOR_RUNSC_H
#define AGENT_GVISOR_RUNSC_H

#include "common/status.h"

enum {
    RUNSC_FD = 3,
    RUNSC_SAID_BYTES = 64 << 10, /* runsc describes whole objects of its own before it says why */
};

/* Becomes runsc in a child: args is its command line, path first, and ends with NULL. Of all
 * descriptors it gets 0 to 2, and fd as RUNSC_FD (-1: none). When that fails the child ends with a
 * line on standard error. */
_Noreturn void runsc_exec(const char *const *args, int fd);

/* Runs such a command to its end; said gets the first line of its output, errors included. FAILED
 * when its exit code is not 0, with that line as the message; IO when it cannot be started. */
struct status runsc_ask(const char *const *args, int fd, char said[RUNSC_SAID_BYTES],
                        struct errmsg *msg);

#endif
