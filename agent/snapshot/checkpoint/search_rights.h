/* Which directories the frozen instance may enter. skep-checkpoint runs as root, and so finds files
 * that neither the instance nor its restore can look up.
 *
 * Thread: the one that froze the processes. */
#ifndef AGENT_SNAPSHOT_CHECKPOINT_SEARCH_RIGHTS_H
#define AGENT_SNAPSHOT_CHECKPOINT_SEARCH_RIGHTS_H

#include "agent/layer/host_ids.h"
#include "common/status.h"

#include <stddef.h>
#include <sys/stat.h>
#include <sys/types.h>

enum { SEARCH_GROUPS_MAX = 256 }; /* more than a cell can have */

/* All IDs are the host's. */
struct search_rights {
    uid_t user;
    gid_t group;
    gid_t groups[SEARCH_GROUPS_MAX];
    size_t groups_count;
    bool has_capabilities;
    struct host_ids ids; /* zero: the cell has one user */
};

/* Reads the rights of the process. IO, and the errors of proc_read. */
struct status search_rights_read(struct search_rights *r, pid_t pid, struct host_ids ids,
                                 struct errmsg *msg);
/* Whether the file belongs to a user and a group of a cell with several users. The cell's user 0
 * and its sentry may enter each such directory. */
bool search_rights_is_of_cell(const struct search_rights *r, const struct stat *file);
/* Whether the instance may look up names in the directory. fd may have O_PATH. */
bool search_rights_allow(const struct search_rights *r, int fd, const struct stat *directory);

#endif
