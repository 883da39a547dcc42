/* The memory snapshots of this node, one a revision: which there are, which of them are open, and
 * why others are not.
 *
 *     none -> MAKING -> OFFERED -> QUARANTINED -> none, after a while
 *                    -> REFUSED    OFFERED -> STALE, when the node has changed
 *
 * An offered one lies sealed on the disk (agent/snapshot/store/store.h) and, from its first use on,
 * open in two memory files, from which all instances of the revision map their memory. It is closed
 * when the leader's plan says so, or when all together are over memory_bytes_max
 * (agent/core/snapshot_cache.h).
 *
 * Thread: the loop's; callbacks come from the loop. What blocks runs on libuv's thread pool. */
#ifndef AGENT_SNAPSHOT_SNAPSHOTS_H
#define AGENT_SNAPSHOT_SNAPSHOTS_H

#include "agent/cell/common/cell_client.h"
#include "agent/disk/disk_budget.h"
#include "agent/snapshot/store/key.h"
#include "proto/message.h"

#include <string.h>
#include <uv.h>

enum {
    /* from a failure for lack of memory to the next try to open the snapshot */
    SNAPSHOT_REFUSED_MS = 5000,
    SNAPSHOT_AGAIN_MS = 10 * 60 * 1000, /* from a failure to the next try, doubled each time */
    /* failures of the function's restore hook in a row that put a snapshot into quarantine */
    SNAPSHOT_HOOK_FAILURES_MAX = 3,
    /* since all clones share the layout of their addresses */
    SNAPSHOT_RENEW_MS = 24 * 60 * 60 * 1000,
    /* from one check of the node to the next: docs/guides/cold-starts.md promises a minute */
    SNAPSHOT_LOOK_MS = 50 * 1000,
    SNAPSHOT_IDENTITY_BYTES = sizeof "65535" * (2 + CELL_GROUPS_MAX),
    SNAPSHOT_LOOK_NICE = 10,
    /* how long starts wait for the first one; then they are cold */
    SNAPSHOT_FIRST_LOOK_MS = 2000,
};

struct snapshots;

/* Whether the function's instances run under gVisor. */
static inline bool spec_is_gvisors(const struct function_spec *s)
{
    return s->isolation != nullptr && strcmp(s->isolation, "gvisor") == 0;
}

/* Texts are borrowed for the module's life. */
struct snapshots_config {
    uv_loop_t *loop;
    const char *data; /* snapshots/ is made below it, and snapshots.key where it is needed */
    const char *node;
    const char *runners; /* folder of the runners: part of the key */
    const char *root;    /* of cells, or NULL: the machine's own programs are part of the key */
    uint64_t disk_bytes_max;
    uint64_t memory_bytes_max;
    /* The first look at the node's programs happens on the thread pool: they may be many. No
     * snapshot is offered, restored or made until it is over. */
    bool look_later;
    void *gone_data;
    /* Called when the snapshot of that revision is gone or replaced: do not use instances made from
     * it. May be called from inside any function here. */
    void (*gone)(void *data, const struct digest *revision);
    /* Called with gone_data when a snapshot from another node is offered. May be NULL. */
    void (*came)(void *data, const struct digest *revision);
    /* Called with gone_data. Returns whether the start gets a writable root on this node, and then
     * writes its user, group and supplementary groups. May be NULL. */
    bool (*identity)(void *data, const struct start *s, char out[SNAPSHOT_IDENTITY_BYTES]);
};

/* Opens the module, and looks at the node for the first time, which blocks unless look_later says
 * otherwise. Snapshots are only in memory until snapshots_secrets. NOMEM, IO; LIMIT: too many files
 * to look at. */
struct status snapshots_open(struct snapshots **out, const struct snapshots_config *config,
                             struct errmsg *msg);
/* Calls no more callbacks. The memory is freed once the work on the thread pool has ended: run the
 * loop until it is empty. NULL is fine. */
void snapshots_close(struct snapshots *t);
/* Lets the budget admit and evict the snapshots on the disk. */
void snapshots_use_budget(struct snapshots *t, struct disk_budget *budget);

/* Sets the secrets that seal snapshots, as the leader sends them. The first call opens the store on
 * the disk, and blocks; a store that cannot be used is replaced by an empty one, and the log says
 * so. Without a secret of the cluster the node uses one of its own, from a file. Later calls
 * replace the secret, and all snapshots stay in use. Wipes the secrets in m, which is all it does
 * when t is NULL. */
void snapshots_secrets(struct snapshots *t, const struct agent_secrets *m);
/* Call it when the disk works again. Stores the snapshots that are only in memory, and ends the
 * backoff of those that have failed. */
void snapshots_retry(struct snapshots *t);

/* Sets gVisor's platform and version on this node, or "" (gvisor_sandbox). Snapshots of instances
 * under another one become stale. */
void snapshots_gvisor(struct snapshots *t, const char *sandbox);

/* Checks the node's programs and libraries, on the thread pool, if that was not done for
 * SNAPSHOT_LOOK_MS. Snapshots that were made with other versions become stale. */
void snapshots_look(struct snapshots *t);
/* Erases what functions wrote in the reasons that are older than age_ms. */
void snapshots_expire_reasons(struct snapshots *t, uint64_t age_ms);
/* Whether the first look is over: before, nothing can be made. */
bool snapshots_known(const struct snapshots *t);

/* Takes the leader's plan for when the snapshot is open. */
void snapshots_keep(struct snapshots *t, const struct snapshot_keep *m);
/* Opens and closes snapshots by their plans. Call it every second or so. */
void snapshots_tick(struct snapshots *t);

/* A start that waits for a snapshot to be opened. Stays in place until `done` is called, or until
 * snapshots_forget. */
struct snapshot_wait {
    void (*done)(void *data);
    void *data;
    struct snapshot_wait *prev, *next;
};

enum snapshot_answer {
    SNAPSHOT_ANSWER_USE, /* the caller closes *files */
    /* it is being opened, or the node is still looked at: ask again when done is called */
    SNAPSHOT_ANSWER_WAIT,
    SNAPSHOT_ANSWER_COLD, /* there is no snapshot to use: `why` has the reason */
};

/* Says how to start an instance of the revision. Counts as a use of the snapshot. */
enum snapshot_answer snapshots_get(struct snapshots *t, const struct digest *revision,
                                   struct snapshot_wait *wait, struct cell_restore *files,
                                   char why[SNAPSHOT_TEXT_BYTES]);
void snapshots_forget(struct snapshots *t, const struct digest *revision,
                      struct snapshot_wait *wait);

/* Shares the files of an open snapshot; the caller closes them, and no use is counted. False: there
 * is no snapshot, it has been closed, or it is only now being opened: ask again later. */
bool snapshots_share(struct snapshots *t, const struct digest *revision,
                     struct cell_restore *files);
/* Counts a use that snapshots_get did not see. */
void snapshots_used(struct snapshots *t, const struct digest *revision);

/* Called when an instance made age_ms ago from that snapshot has served its first invocation; pid
 * is its process 1. The first such call records which pages were written to until then: later
 * instances get copies of them from the start. */
void snapshots_served(struct snapshots *t, const struct digest *revision, int pid, uint64_t age_ms);

/* Returns the devices that the key of an offered snapshot names, borrowed until the next call of
 * any function here; NULL: no snapshot is offered. */
const char *snapshots_gpus(const struct snapshots *t, const struct digest *revision);
/* Marks the snapshot as stale, since the node's driver has changed: no start gets it, and a new one
 * is wanted. */
void snapshots_stale(struct snapshots *t, const struct digest *revision, const char *why);

/* The same after a file in a volume has changed. The next snapshot is made here, not fetched: that
 * of another node may expect the same old file. */
void snapshots_outdated(struct snapshots *t, const struct digest *revision, const char *why);

/* Puts the snapshot into quarantine with that reason, after a restore has failed: no start gets
 * it. */
void snapshots_failed(struct snapshots *t, const struct digest *revision, const char *reason);
/* Counts a failure of the function's restore hook in an instance that began at begun_us (of
 * uv_hrtime). Instances that started together count once: they have met the same outage. */
void snapshots_hook_failed(struct snapshots *t, const struct start *s, uint64_t begun_us,
                           const char *reason);
/* Notes that a restore hook has succeeded: failures are counted from zero again. moved: the
 * instance has other GPUs than the snapshot. */
void snapshots_resumed(struct snapshots *t, const struct digest *revision, bool moved);
/* Whether the leader has had the snapshot quarantined, because restored instances fail. */
bool snapshots_is_rejected(const struct snapshots *t, const struct digest *revision);
/* Ends the restores of this snapshot on other GPUs than its own, where it stays in use. The first
 * reason counts. It must not quote the function. */
void snapshots_move_failed(struct snapshots *t, const struct digest *revision, const char *reason);
/* Returns why the snapshot is not restored on other GPUs, or "". Borrowed as by snapshots_gpus. */
const char *snapshots_why_unmovable(const struct snapshots *t, const struct digest *revision);
/* Called for each start. If its secrets differ from those of the last failure, ends the quarantine:
 * a new snapshot is wanted at once. */
void snapshots_check_rotation(struct snapshots *t, const struct start *s);
/* Called for each start, before it takes a standby instance or the snapshot. If the function was
 * restarted since, or gets another root or user, the snapshot is stale, and so is one that is being
 * made. t may be NULL. */
void snapshots_check_restart(struct snapshots *t, const struct start *s);

/* ---- Making them ---- */

/* Whether a snapshot should be made: there is none and no reason against one, or it is due for
 * renewal. */
bool snapshots_wanted(const struct snapshots *t, const struct digest *revision);
/* Notes that a snapshot is being made. An offered one stays in use meanwhile. how: an addition for
 * people, or "". NOMEM. */
struct status snapshots_making(struct snapshots *t, const struct start *s, const char *how);
/* Notes that the making has failed. refused: the process holds something that cannot be carried,
 * and the next try would fail in the same way; otherwise there is another try after a while. */
void snapshots_not_made(struct snapshots *t, const struct digest *revision, bool refused,
                        const char *why);
/* The same as snapshots_not_made, after the function's code or the trial has failed. This raises an
 * alert. */
void snapshots_trial_failed(struct snapshots *t, const struct digest *revision, const char *why);
/* Takes a snapshot that was made and tried: offers it at once, and writes it to the disk in the
 * background. gpus: the devices for its key (agent/gpu/parked.h), or "". NOMEM, IO; LIMIT when it
 * takes more than limits.snapshot_memory. */
struct status snapshots_put(struct snapshots *t, const struct start *s, const char *gpus,
                            struct cell_restore *files, struct errmsg *msg);

/* ---- Getting them from other nodes ---- */

/* Returns the store on the disk; NULL: not opened yet. Any thread may call this, and use the store
 * until snapshots_close. */
struct snapshot_store *snapshots_store(const struct snapshots *t);
/* Computes the name under which every node has a snapshot that fits this start here. INVALID,
 * NOMEM. */
struct status snapshots_name(const struct snapshots *t, const struct start *s, struct digest *name,
                             struct errmsg *msg);
/* Whether a snapshot of another node is welcome. It is not where one has failed: the other may be
 * the same. Nor under the node's own secret, which opens no other node's snapshots. */
bool snapshots_missing(const struct snapshots *t, const struct digest *revision);
/* Offers and opens a snapshot that was fetched into the store under that name. Call it after
 * snapshots_making. False: the snapshot had to give way, or does not fit this node. */
bool snapshots_fetched(struct snapshots *t, const struct digest *revision,
                       const struct digest *name);
/* Notes that fetching has failed: a snapshot may be made here at once. */
void snapshots_not_fetched(struct snapshots *t, const struct digest *revision, const char *why);

/* ---- What people see and ask for ---- */

/* Returns all snapshots, borrowed until the next call; NULL when nothing has changed since the last
 * one and !all. */
struct snapshot_inventory *snapshots_inventory(struct snapshots *t, bool all);

/* Carries out an order of a leader: delete, verify, renew or quarantine. `done` is called from the
 * loop, once, with NOT_FOUND, CORRUPT, INVALID (an unknown action) or another status; not after
 * snapshots_close. */
void snapshots_order(struct snapshots *t, const struct snapshot_order *order,
                     void (*done)(void *data, struct status s, const char *message), void *data);

struct snapshots_order_env {
    void *data;
    /* Sends to that connection; m is borrowed. Called once, also after snapshots_order_take has
     * returned. */
    bool (*send)(void *data, uint64_t peer, const struct message *m);
};
/* Carries out the order in m, and answers it through env. t may be NULL: the node has no snapshots,
 * and the answer is NOT_FOUND. */
void snapshots_order_take(struct snapshots *t, uint64_t peer, const struct message *m,
                          const struct snapshots_order_env *env);

struct snapshots_stats {
    uint64_t offered, refused, quarantined;
    uint64_t cached_bytes, stored_bytes;
    uint64_t made, failed, opened_by_plan, closed_by_plan; /* since the start */
};
struct snapshots_stats snapshots_stats(const struct snapshots *t);

#endif
