/* The placeholders of secrets in the cell that a snapshot is made of.
 *
 * Each is a dangling symbolic link, so the secret does not exist for the function. inotify has no
 * event for a lookup, but on a writable mount the kernel updates the access time of a link that it
 * follows, and of a directory that it lists. The supervisor clears those times and sends the
 * directory to the agent, which can read them even after the cell has ended.
 *
 * Thread: any; no shared state. */
#ifndef AGENT_CELL_COMMON_SECRET_LINKS_H
#define AGENT_CELL_COMMON_SECRET_LINKS_H

#include "agent/cell/common/secret_set.h"

/* Creates a link for each name of the set, and sends the directory and the names to the socket. */
struct status secret_links_make(int folder_fd, const struct secret_set *set, int socket_fd,
                                struct errmsg *msg);
/* Tells, from the other end of that socket, whether the cell has looked for a secret. *name is that
 * secret's, or empty after a listing of the directory. It does not block, and can be repeated. */
bool secret_links_used(int socket_fd, struct name *name);

#endif
