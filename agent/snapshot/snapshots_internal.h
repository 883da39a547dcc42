/* The table of snapshots: private to snapshots.c and the files snapshots_*.c. */
#ifndef AGENT_SNAPSHOT_SNAPSHOTS_INTERNAL_H
#define AGENT_SNAPSHOT_SNAPSHOTS_INTERNAL_H

#include "agent/core/keep_plan.h"
#include "agent/core/snapshot_cache.h"
#include "agent/snapshot/snapshots.h"
#include "agent/snapshot/store/store.h"
#include "common/arena.h"
#include "common/mem.h"

#include <limits.h>
#include <stdatomic.h>

#define HASH_NONFATAL_OOM 1
#define uthash_malloc(size) mem_alloc(size)
#define uthash_free(p, size) mem_free(p)
#include <uthash.h>
#include <utlist.h>

enum { BLOCK_BYTES = 512 }; /* the unit of st_blocks */

struct snapshots_entry {
    struct digest revision;
    struct snapshots *table;
    struct name function;
    uint32_t state; /* enum snapshot_state; 0: no snapshot, only failed tries */
    char why[SNAPSHOT_TEXT_BYTES];
    uint64_t why_ms; /* when it was set */
    bool making;     /* also a new one while the old is offered */
    bool renew;      /* asked for by an order */
    uint32_t tries;  /* failed ones */
    uint64_t again_ms;
    bool faulty;               /* as in snapshot_report */
    bool rejected;             /* it is quarantined by the leader's order */
    uint32_t quarantines;      /* of successive snapshots, each of which has passed its trial */
    uint64_t first_resumed_ms; /* when the first instance of this snapshot was restored, or 0 */
    bool moved;                /* its last restore was on other GPUs than its own */
    char unmovable[SNAPSHOT_TEXT_BYTES]; /* why it is no longer restored on other GPUs, or "" */
    uint32_t hook_failures;              /* in a row */
    uint64_t hook_failed_us;             /* the last that was counted, of uv_hrtime */
    struct digest secrets; /* of the last start that made the snapshot or whose hook failed */
    /* What the key's settings must be, by the function's last start here. */
    char settings[SNAPSHOT_KEY_PART_BYTES];
    struct snapshot_key key;
    struct snapshot_key node; /* as it was when the making began */
    struct digest name;       /* in the store; zero: not there */
    struct cell_restore files;
    char closed_peers[SNAPSHOT_TEXT_BYTES / 2]; /* of the state; known once it has been open */
    struct cached_snapshot cached;
    struct keep_plan plan; /* by the loop's time; the next use ends it */
    bool in_window;        /* of the plan, at the last look */
    bool closed;           /* by the limit or the plan: no standby instance opens it again */
    uint64_t memory_bytes, stored_bytes, made_ms, used_ms, uses;
    bool opening;
    bool put_paused;     /* it is admitted to the disk, and waits for the space */
    bool touched;        /* its working set is known, being read, or none: runsc reads all */
    uint64_t refused_ms; /* when memory was too short to open it: no try follows at once */
    unsigned works;      /* running on the thread pool for it */
    struct snapshot_wait *waits;
    UT_hash_handle hh; /* the longest unused first */
};

struct snapshots {
    struct snapshots_config config;
    struct snapshot_store *_Atomic store;     /* NULL: none on this node, or not yet */
    char sealed_by[SNAPSHOT_SECRET_ID_BYTES]; /* the newest secret's id; "": none yet */
    struct snapshot_key node_key;
    bool known;         /* the node has been looked at: before, nothing is offered or made */
    uint64_t opened_ms; /* of the loop */
    char gvisor[SNAPSHOT_KEY_PART_BYTES]; /* "": not known yet, or no gVisor */
    uv_work_t look;                       /* checks the node: writes the three fields below */
    struct snapshot_key looked_key;
    struct status looked;
    struct errmsg looked_why;
    bool looking;
    uint64_t look_ms; /* of the loop: no other one before */
    struct snapshots_entry *entries;
    struct snapshot_cache cache;
    struct disk_budget *budget;          /* may be NULL */
    struct snapshot_eviction *evictions; /* that run on the thread pool */
    char directory[PATH_MAX];
    struct arena arena; /* of the inventory */
    struct snapshot_inventory inventory;
    bool changed;
    bool closing;
    atomic_bool cancel;
    unsigned works;
    uint64_t made, failed, opened_by_plan, closed_by_plan;
};

static inline bool entry_is_open(const struct snapshots_entry *e)
{
    return e->files.memory_fd >= 0;
}

/* ---- snapshots.c ---- */
uint64_t snapshots_now_ms(void);
/* Returns NULL when the table is full or memory is short. */
struct snapshots_entry *snapshots_entry_new(struct snapshots *t, const struct digest *revision);
void snapshots_entry_free(struct snapshots_entry *e);
void snapshots_info_take(struct snapshots_entry *e, const struct snapshot_info *info);
/* NULL: there is no entry. */
struct snapshots_entry *snapshots_find(const struct snapshots *t, const struct digest *revision);
/* Marks those as stale that would be others if they were made now. */
void snapshots_all_fit(struct snapshots *t);
/* Lets those ask again that wait for this snapshot. */
void snapshots_tell_waits(struct snapshots_entry *e);
void snapshots_free(struct snapshots *t);
void snapshots_state_set(struct snapshots_entry *e, uint32_t state, const char *why);
/* Marks the snapshot as stale if its key is outdated. Returns whether it is still offered. */
bool snapshots_still_fits(struct snapshots_entry *e);
/* Schedules the next attempt to create the snapshot, with exponential backoff. */
void snapshots_again_later(struct snapshots_entry *e);
void snapshots_files_take(struct snapshots_entry *e, struct cell_restore files);
/* Duplicates the descriptors of an open snapshot. The caller closes them. */
struct status snapshots_files_share(const struct snapshots_entry *e, struct cell_restore *out);
void snapshots_files_close(struct snapshots_entry *e);

/* ---- snapshots_budget.c ---- */
/* Writes the open snapshot to the disk, once the budget has made space for it. */
void snapshots_budget_put(struct snapshots_entry *e);

/* ---- snapshots_cache.c ---- */
/* Closes snapshots other than `spared` while all are over the limit. A snapshot that is not on the
 * disk is gone then. */
void snapshots_trim(struct snapshots *t, const struct snapshots_entry *spared);

/* ---- snapshots_disk.c ---- */
struct snapshot_work;
/* Queues a copy of *how, and takes its descriptors on success. NOMEM. */
struct status snapshots_work_start(struct snapshots_entry *e, const struct snapshot_work *how);
/* Begins to read the snapshot from the disk; false when that is not possible now. */
bool snapshots_open_begin(struct snapshots_entry *e);
/* Begins to write the open snapshot to the disk. */
void snapshots_disk_put(struct snapshots_entry *e);
/* Records why an offered snapshot is not on the disk. */
void snapshots_only_in_memory(struct snapshots_entry *e, const char *reason);
/* Begins to delete the stored snapshot of that name, which may differ from the entry's. */
void snapshots_disk_forget(struct snapshots_entry *e, const struct digest *name);

/* ---- snapshots_hooks.c ---- */
/* Returns a digest of the values of the start's secrets. */
struct digest snapshots_secrets_digest(const struct start *s);
/* Writes the part `settings` of the key that the start asks for. */
void snapshots_settings_of(const struct snapshots *t, const struct start *s,
                           char out[SNAPSHOT_KEY_PART_BYTES]);
/* Marks the snapshot as stale, because the settings in its key are no longer the entry's. */
void snapshots_settings_changed(struct snapshots_entry *e);

/* ---- snapshots_look.c ---- */
/* The node is still being looked at, for the first time and not for long: worth waiting for. */
bool snapshots_known_soon(const struct snapshots *t);

#endif
