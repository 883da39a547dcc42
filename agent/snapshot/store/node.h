/* The part of a snapshot's key that belongs to this node, not to the function
 * (agent/snapshot/store/key.h).
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_SNAPSHOT_STORE_NODE_H
#define AGENT_SNAPSHOT_STORE_NODE_H

#include "agent/snapshot/store/key.h"
#include "agent/snapshot/store/store.h"
#include "common/status.h"

/* runners: the folder of the runners. root: of cells, or NULL, when functions without an image see
 * the machine's own programs. IO, NOMEM. */
struct status snapshot_node_key(const char *runners, const char *root, struct snapshot_key *out,
                                struct errmsg *msg);
/* The parts that stay while an agent runs; the others are empty. Does not block. IO. */
struct status snapshot_node_machine(struct snapshot_key *out, struct errmsg *msg);
/* Reads the parts that change while an agent runs, since packages are upgraded. */
struct status snapshot_node_look(const char *runners, const char *root, struct snapshot_key *key,
                                 struct errmsg *msg);
/* Makes the whole key: the node's parts and those of a function. image: zero for none. */
void snapshot_key_of(const struct snapshot_key *node, const struct digest *revision,
                     const struct digest *image, struct snapshot_key *out);

/* Changes the key to that of an instance under gVisor. sandbox names it ("gVisor ptrace, ..."). */
void snapshot_key_gvisor(struct snapshot_key *key, const char *sandbox);
/* Whether the key is of a snapshot under gVisor. */
bool snapshot_key_is_gvisors(const struct snapshot_key *key);
/* Whether a snapshot made on this node at this moment would have another key than `made`. gvisor:
 * as above; "": not known. msg says why, as snapshot_key_differs. Devices are ignored: each start
 * judges them. */
bool snapshot_key_outdated(const struct snapshot_key *made, const struct snapshot_key *node,
                           const char *gvisor, struct errmsg *msg);
/* Whether the key's sandbox can restore an instance from that state. Errors as of
 * snapshot_state_check. */
struct status snapshot_key_restores(const struct snapshot_key *key, struct bytes state,
                                    struct errmsg *msg);

/* The id of a node's own secret. */
#define NODE_SECRET "node"

/* Reads the secret that seals this node's snapshots from the file, which is made if needed. DENIED
 * when others may read the file, CORRUPT, IO. */
struct status snapshot_secret_load(const char *path, struct snapshot_secret *out,
                                   struct errmsg *msg);

#endif
