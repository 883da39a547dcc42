/* The restore of a backup's state. The backup is loaded as a Raft snapshot is, so a new kind of
 * state comes back without code of its own. catalog_restore.c lists the exceptions: what belongs to
 * the new cluster, and what has to be combined with it.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_CATALOG_RESTORE_H
#define SCHEDULER_STATE_CATALOG_RESTORE_H

#include "scheduler/state/catalog.h"

/* The log stores these numbers. Each kind restores more than the kind before it. */
enum restore_kind {
    RESTORE_DATA,     /* of older logs: no access, node modes or active schedule */
    RESTORE_OTHER_CA, /* no credential of the backup is trusted, since its CA may be compromised */
    RESTORE_SAME_CA,
    RESTORE_KINDS
};

/* Checks the kind of a command_restore, and that its actor may use that kind. INVALID, DENIED. */
struct status catalog_restore_check(const struct catalog *c, const struct command *cmd,
                                    struct errmsg *msg);
/* Replaces a catalog that has neither functions nor secrets, as the command_restore says. The
 * caller loads the invocations. On success, msg may have a warning for the actor. CORRUPT, LIMIT;
 * CONFLICT if the backup would lock out the actor or a scheduler. A failure changes nothing. */
struct status catalog_restore(struct catalog *c, const struct state *backup,
                              const struct command *cmd, struct errmsg *msg);

#endif
