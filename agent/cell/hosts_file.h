/* Completes a cell's /etc/hosts with localhost and the cell's host name. In a read-only root, a
 * completed copy is mounted over the file. In a writable root it stays an ordinary file, so that
 * programs can replace it and a snapshot keeps their changes, and /etc/hostname gets the name too.
 * A build step has both files as mounts, or else they stay as they are.
 *
 * A read-only image also gets completed copies of /etc/passwd and /etc/group, if they do not name
 * the cell's user. Libraries such as PyTorch ask for that name.
 *
 * Thread: process 1, in the cell's root, while it has its capabilities. */
#ifndef AGENT_CELL_HOSTS_FILE_H
#define AGENT_CELL_HOSTS_FILE_H

#include "agent/cell/common/cell.h"

#define HOSTS_FILE "/etc/hosts"

struct hosts_file {
    int fd, name_fd; /* -1: the root has no place for the file */
};

/* Call this before /proc is mounted, through which an image's link could lead to the host.
 * sources_fd is as in system_files.h. The descriptors that stay open are at least lowest_fd.
 * Returns 0 or an errno. */
int hosts_file_open(struct hosts_file *h, const struct cell_spec *spec, int sources_fd,
                    int lowest_fd);
/* Adds the name and closes the files. In a root that is full, the name stays missing. */
void hosts_file_finish(const struct hosts_file *h, const char *name);

#endif
