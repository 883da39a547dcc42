/* The directory for user data that must be plain files to run: code and images.
 *
 * Where the host encrypts the agent's data directory, or the operator states that, the vault is the
 * data directory. Elsewhere the agent prepares an encrypted filesystem (ephemeral_fs.h), and mounts
 * it below /run/skep-vault once it learns that the cluster has a key. That mount outlives the
 * agent, as instances do. Until then, and where the agent cannot make the filesystem, the vault is
 * the data directory and holds plaintext, if the node takes any (encryption_refusal).
 *
 * Thread: the loop's. */
#ifndef AGENT_ARTIFACT_VAULT_H
#define AGENT_ARTIFACT_VAULT_H

#include "common/status.h"

enum { VAULT_PATH_BYTES = 64 };

struct vault {
    const char *data;
    const char *host_method; /* how the host encrypts the data directory; NULL: it does not */
    int prepared_fd;         /* the filesystem until it is mounted; -1: none */
    bool mounted;
    struct errmsg why; /* why there is no filesystem */
    char path[VAULT_PATH_BYTES];
    char directory[VAULT_PATH_BYTES + 8];
};

/* Finds the mount of a former agent, or prepares a filesystem if the host does not encrypt. data
 * exists and is borrowed. stated: agent.yaml says that its disk is encrypted. Blocks for some tens
 * of milliseconds. */
void vault_init(struct vault *v, const char *data, bool stated);
/* Discards a prepared filesystem. A mounted filesystem stays. */
void vault_close(struct vault *v);

/* Mounts the prepared filesystem, if there is one. A failure leaves its reason in `why`. */
void vault_mount(struct vault *v);

/* Whether the vault needs a filesystem, and the attempt to make or mount one has failed. */
bool vault_lacks_filesystem(const struct vault *v);
/* Takes a filesystem of ephemeral_fs_make. Before the first mount, it becomes the prepared
 * filesystem. Afterwards it replaces the mounted filesystem at the same path, and takes over the
 * mounts of volumes. Instances keep what they have mounted of the old filesystem, whose space is
 * freed when the last of them ends. IO. */
struct status vault_take(struct vault *v, int mount_fd, struct errmsg *msg);

/* Where to create things now: the data directory, and from vault_mount on a directory in the
 * mount. */
const char *vault_directory(const struct vault *v);

/* Unmounts the filesystem of a data directory whose agent and instances have ended, with the mounts
 * in it. Its content is lost. OK when there is none. IO, DENIED. */
struct status vault_discard(const char *data, struct errmsg *msg);

#endif
