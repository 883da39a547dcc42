/* Refuses the snapshot of an instance in which a thread has changed its credentials.
 *
 * A restore gives every thread the credentials that the instance starts with. Restoring others
 * would not keep users apart: all processes map one memory file, and could read the rest of it.
 *
 * Thread: the one that froze the processes. */
#ifndef AGENT_SNAPSHOT_CHECKPOINT_CREDENTIALS_H
#define AGENT_SNAPSHOT_CHECKPOINT_CREDENTIALS_H

#include "agent/layer/host_ids.h"
#include "agent/snapshot/checkpoint/tree.h"

/* Returns what differs in the text of /proc/TID/status, such as "user", or NULL. `identity` is the
 * user, the group and the supplementary groups inside the cell, separated by spaces. */
const char *credentials_changed(const char *status, const char *identity, struct host_ids ids);

/* Checks all threads. UNSUPPORTED, IO. */
struct status credentials_check(const struct tree *t, const char *identity, struct host_ids ids,
                                struct errmsg *msg);

#endif
