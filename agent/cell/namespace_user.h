/* The host user that owns a namespace's shared volumes.
 *
 * A filesystem without ID-mapped mounts, such as NFS, sees an instance's host ID. So all instances
 * that mount a namespace's volumes there need the same ID on every node. The filesystem records it:
 *
 *     ROOT/NAMESPACE.CREATED   has the ID as its owner. Where root is squashed, no node can give a
 *                              directory away, so only the group has the ID.
 *     ROOT/.skep-user-ID       is a symbolic link to that directory. Only one can be created, so no
 *                              two namespaces have the same ID. Skep never removes it.
 *
 * A namespace has no such user on an export that maps all users to one, and in a local directory
 * that belongs to a person. Its directory then has the owner of ROOT (volume_tree.c).
 *
 * Thread: the only one of its process, which is root and forks. */
#ifndef AGENT_CELL_NAMESPACE_USER_H
#define AGENT_CELL_NAMESPACE_USER_H

#include "common/status.h"

#include <stdint.h>

/* Gives a new directory `name` in `root` a user, if it can have one. *out is the ID that instances
 * must have on this node, or 0 if they keep their own. CONFLICT: another directory has the ID. */
struct status namespace_user_find(int root, const char *name, uint32_t *out, struct errmsg *msg);

/* Accesses files as that user and group from now on. Does nothing for 0. Both keep errno. */
void namespace_user_enter(uint32_t id);
void namespace_user_leave(uint32_t id);

#endif
