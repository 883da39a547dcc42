/* Decides which files of the kernel a cell may open. Landlock cannot confine the sentry, because a
 * process of one domain may not inspect a process of another, so the sentry applies these rules
 * itself. It judges the file that it has opened, and not the path that the process named.
 *
 * Thread: the sentry's only one. */
#ifndef AGENT_CELL_SENTRY_KERNEL_FILES_H
#define AGENT_CELL_SENTRY_KERNEL_FILES_H

#include "agent/cell/sentry/guest.h"

/* Tells whether fd, a file of the cell's /proc, is the name of a thread. That is the only file
 * there that a cell may write. The kernel accepts the write only from the thread's own process. */
bool kernel_files_is_thread_name(const struct guest *g, int fd);

/* Tells whether fd is a file or directory of sysfs that the cell may not read. Only a cell with
 * GPUs has parts of sysfs, so the check costs other cells nothing. */
bool kernel_files_is_hidden(const struct guest *g, int fd);
/* Tells whether a cell with GPUs may read this path of sysfs, which has no symbolic links. Pure. */
bool kernel_files_sysfs_allows(const char *path);

#endif
