/* The disk budget of a node. Code, images, memory snapshots and volumes may fill a disk down to a
 * floor of free space. The budget measures the disk, lists the items of all stores, and carries out
 * the decisions of eviction.h. Stores on different filesystems do not evict each other's items.
 *
 *     disk_budget_admit -> evict... -> (disk_budget_must_wait -> resume)... -> the store writes
 *
 * A store without a budget passes NULL, and is not limited.
 *
 * Thread: the loop's. */
#ifndef AGENT_DISK_DISK_BUDGET_H
#define AGENT_DISK_DISK_BUDGET_H

#include "agent/disk/eviction.h"
#include "common/buffer.h"
#include "proto/message.h"

#include <uv.h>

struct disk_budget;

/* A store's description of itself. */
struct disk_listing {
    struct buffer *items;  /* Filled by disk_listing_add. */
    const char *directory; /* On the disk that holds the items. Preset to the data directory. */
    uint64_t bytes_max, count_max;
    bool sparse; /* The items allocate no space ahead, so only their cap limits them. */
};

struct disk_store {
    void *data;
    void (*list)(void *data, struct disk_listing *out);
    /* Begins to delete an idle item. The store lists the item as leaving until it is gone. */
    void (*evict)(void *data, const struct disk_item *item);
    /* Continues the work that waits for space. Called from the loop, also after evictions. */
    void (*resume)(void *data);
};

/* Takes the item's namespace and last use from item.use where the store gives none. */
void disk_listing_add(struct disk_listing *l, struct disk_item item);
/* Records that the function, which may be NULL, uses the item now. */
void disk_use_note(struct disk_use *use, const char *function);

/* Borrows the path of the data directory. NOMEM. */
struct status disk_budget_open(struct disk_budget **out, uv_loop_t *loop, const char *data);
/* Calls no store any more. The loop frees the memory. NULL is fine. */
void disk_budget_close(struct disk_budget *b);
void disk_budget_attach(struct disk_budget *b, enum stored_kind kind, struct disk_store store);
/* Sets whether namespaces are limited to their shares. */
void disk_budget_share(struct disk_budget *b, bool shared);

/* Precedes a start, and counts its code and images as used, so that its own requests for space
 * evict them last. LIMIT: the disk is full. */
struct status disk_budget_expect(struct disk_budget *b, const struct digest *ids, size_t count,
                                 struct errmsg *msg);

/* The share never refuses a namespace's first code, so that its small functions can start. */
enum { DISK_CODE_ALLOWANCE_BYTES = 16 << 20 };

struct disk_request {
    enum stored_kind kind;
    const char *function;
    uint64_t bytes, capped_bytes; /* In addition to what the store lists; see disk_item. */
};
/* Evicts until the request fits. A store also calls this when an idle item comes into use, because
 * the item then counts toward the namespace's share. LIMIT; nothing is evicted then. */
struct status disk_budget_admit(struct disk_budget *b, const struct disk_request *request,
                                struct errmsg *msg);
/* Whether admitted writes must wait, because the space of deleted items has not returned yet. */
bool disk_budget_must_wait(const struct disk_budget *b, enum stored_kind kind);
/* Whether so many more bytes fit without an eviction. */
bool disk_budget_has_spare(const struct disk_budget *b, enum stored_kind kind, uint64_t bytes);
/* Whether data in use has recently left too little space, so that the function's standby instances
 * must end. */
bool disk_budget_is_pressed(const struct disk_budget *b, const char *function);

/* Restores the floor and the caps, and updates the statistics. Call it about once a second. */
void disk_budget_tick(struct disk_budget *b);

struct disk_budget_stats {
    struct disk_report report;
    uint64_t evictions, refusals;
};
struct disk_budget_stats disk_budget_stats(const struct disk_budget *b);

/* Returns the items of all stores, valid until a store changes. The caller closes `memory`. */
struct disk_item *disk_budget_items(const struct disk_budget *b, struct buffer *memory,
                                    size_t *count);
/* Begins to delete an idle item. */
void disk_budget_evict(struct disk_budget *b, const struct disk_item *item);

#endif
