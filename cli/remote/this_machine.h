/* Tells whether an ssh destination is the machine that runs this program, and gets root there.
 *
 * Thread: one, blocking. */
#ifndef CLI_REMOTE_THIS_MACHINE_H
#define CLI_REMOTE_THIS_MACHINE_H

#include "common/status.h"

#define THIS_MACHINE "localhost"

/* False if the ssh configuration leads elsewhere, as for a forwarded port, or names another user
 * while sudo needs a password. The answer is remembered. */
bool this_machine_is(const char *destination);
/* Makes THIS_MACHINE this machine, whatever the ssh configuration says. */
void this_machine_claim(void);

/* Makes `sudo -n` work for children that share the terminal; sudo asks for a password there if it
 * must. DENIED. */
struct status this_machine_sudo(struct errmsg *msg);

#endif
