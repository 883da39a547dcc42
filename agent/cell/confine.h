/* Takes from skep-cell, once its cell runs, the rights that it no longer needs: all capabilities
 * (but for one that may sleep), new privileges, and by Landlock every file outside its folder, that
 * of its secrets, and its control groups.
 *
 * Thread: the only one of skep-cell. */
#ifndef AGENT_CELL_CONFINE_H
#define AGENT_CELL_CONFINE_H

#include "agent/cell/common/cgroup.h"

/* secrets_fd -1: the cell has no such folder. `kept` is the set of capabilities that stay permitted
 * but not effective. A kernel without Landlock (before 5.13, or switched off) leaves that part out:
 * it is the second line. `owner`, unless 0, becomes the effective user, except for files. IO. */
struct status confine(int folder_fd, int secrets_fd, const struct cgroup *g, uint64_t kept,
                      uid_t owner, struct errmsg *msg);

/* Makes the kept capabilities effective: for the removal of the control groups, at the very end. */
void confine_wake(uint64_t kept);

#endif
