/* The volumes of this node: caches and scratch disks (volume_fs.h), and the directories of
 * agent.yaml (directory_watch.h).
 *
 *     DATA/volumes/ID/disk     the filesystem
 *                     record   of a cache: its name and size
 *
 *     volume_store_get -> (evict, make, mount, grow) -> wait.done -> volume_store_put
 *
 * A cache is known by its name and the creation time of its namespace. Mounts outlive the agent,
 * as instances do. When the vault is mounted, new instances get only encrypted volumes, and the
 * plain ones are removed with their last user.
 *
 * Thread: the loop's; callbacks come from the loop. What blocks runs on libuv's thread pool. */
#ifndef AGENT_VOLUME_VOLUME_STORE_H
#define AGENT_VOLUME_VOLUME_STORE_H

#include "agent/artifact/vault.h"
#include "agent/disk/disk_budget.h"
#include "agent/volume/volume_fs.h"
#include "common/buffer.h"
#include "common/config/config.h"
#include "proto/volumes.h"

#include <uv.h>

enum { VOLUME_PREFIX = 'd' };   /* of an ID */
enum { CACHES_KEPT_MAX = 256 }; /* Beyond these, unused caches are evicted. */

struct volume_store;

/* Everything is borrowed for the store's life. */
struct volume_store_config {
    uv_loop_t *loop;
    const struct agent_config *agent;
    const struct vault *vault;
    const char *cell_program;
    struct disk_budget *budget;
};

/* The caches of an instance in the order of its manifest, then its scratch disk. */
struct volume_ids {
    struct id128 all[VOLUMES_MAX + 1];
    size_t count;
};

/* Stays in place until `done` is called, or until volume_store_forget. */
struct volume_wait {
    void (*done)(void *data, struct status s, const char *message);
    void *data;
    struct volume_ids ids;
    struct volume_wait *prev, *next;
};

/* Nothing on the disk is read before volume_store_load. NOMEM. */
struct status volume_store_open(struct volume_store **out,
                                const struct volume_store_config *config);
/* Finds what a former agent left; the vault is initialized by now. NOMEM. */
struct status volume_store_load(struct volume_store *t);
/* Holds the volumes of an adopted instance. NOT_FOUND: one is not mounted; then none is held. */
struct status volume_store_hold(struct volume_store *t, const struct volume_ids *ids);
/* Ends the adoption: what is left without a name or a user is removed. */
void volume_store_settle(struct volume_store *t);
/* Starts no more work. `closed` comes from the loop or from inside this call; the store then still
 * takes volume_store_put and volume_store_forget, until volume_store_free. */
void volume_store_close(struct volume_store *t, void (*closed)(void *data), void *data);
void volume_store_free(struct volume_store *t);

/* Holds the start's caches and a new scratch disk, and checks its directories. counted: the leader
 * has placed it. LIMIT: the disk is too full; UNAVAILABLE: a directory cannot be used; UNSUPPORTED,
 * INVALID, NOMEM. Nothing is held then. */
struct status volume_store_get(struct volume_store *t, const struct start *s, bool counted,
                               struct volume_ids *out, struct errmsg *msg);
/* Call it right after volume_store_get. False: all are ready, and `done` is not called. */
bool volume_store_await(struct volume_store *t, struct volume_wait *wait);
void volume_store_forget(struct volume_store *t, struct volume_wait *wait);
void volume_store_put(struct volume_store *t, const struct volume_ids *ids);

/* Returns why an instance that holds these volumes is to stop, or NULL: a volume is damaged, or a
 * larger cache has replaced it and may wait for its space. */
const char *volume_store_why_obsolete(const struct volume_store *t, const struct volume_ids *ids);
/* Writes the path of a held volume's files. */
void volume_store_path(const struct volume_store *t, struct id128 id, char *out, size_t size);
/* The path of a directory that volume_store_get has accepted. */
const char *volume_store_directory(const struct volume_store *t, const char *name);
/* As directory_watch_bound and directory_watch_share. */
bool volume_store_share(struct volume_store *t, const char *root, uint64_t bound_bytes,
                        const struct cluster_id *cluster);
/* As directory_watch_mount. */
uint64_t volume_store_directory_mount(const struct volume_store *t, const char *name);

/* Forgets the cache; its files go with their last user. NOT_FOUND. */
struct status volume_store_delete(struct volume_store *t, const struct cache_delete *m);

/* A mounted volume, for a check on another thread. */
struct volume_mount {
    struct id128 id;
    char path[VOLUME_PATH_BYTES];
};
/* Appends a struct volume_mount for each volume in use that is not known to be damaged. NOMEM. */
struct status volume_store_mounts(const struct volume_store *t, struct buffer *out);
/* Gives up a volume whose check has failed, unless it has been removed or repaired since. */
void volume_store_damaged(struct volume_store *t, struct id128 id);
/* Whether no volume is being made, mounted or removed. */
bool volume_store_is_idle(const struct volume_store *t);
/* Probes again whether the node can make volumes, if it could not. */
void volume_store_retry(struct volume_store *t);

/* Call it every second or so, and when the vault has been mounted. */
void volume_store_tick(struct volume_store *t);
/* Whether the node can have scratch disks, and functions have used volumes under this agent. */
bool volume_store_is_used(const struct volume_store *t);
/* Returns the inventory, at the same address for the store's life. *news: it is to be reported. */
struct volume_inventory *volume_store_inventory(struct volume_store *t, bool *news);

/* Unmounts the volumes of a data directory whose agent and instances have ended, and removes all
 * but the caches that can be mounted again. Follows vault_discard. */
struct status volumes_discard(const char *data, struct errmsg *msg);

#endif
