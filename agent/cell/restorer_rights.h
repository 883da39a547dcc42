/* Lends CAP_CHECKPOINT_RESTORE, in the cell's user namespace, to skep-restore. That program sets
 * /proc/self/exe with it, and each of its threads drops it before the function's code continues.
 * The capability is never in the bounding set, so no later program regains it.
 *
 * Thread: process 1 of a cell, before its exec. The functions return 0 or an errno. */
#ifndef AGENT_CELL_RESTORER_RIGHTS_H
#define AGENT_CELL_RESTORER_RIGHTS_H

#include <stdint.h>

/* Symbolic links in an image or a snapshot can make this path lead to any program. The cell
 * therefore executes the restorer through a descriptor of the directory's mount. */
#define RESTORER_FOLDER "/opt/skep"
#define RESTORER_NAME "skep-restore"

/* Makes the capability inheritable and ambient. Call it before the securebits are locked and the
 * bounding set is reduced, when a pre-warmed cell does not know its program yet. */
int restorer_rights_reserve(void);

/* Drops all capabilities but the mask `kept`, and if `restores`, the restorer's. */
int restorer_rights_settle(uint32_t kept, bool restores);

#endif
