/* What the files behind volume_store.h share.
 *
 *     volume_store.c   who holds which volume, its disk space, and the work on the thread pool
 *     volume_files.c   the records on the disk, and what a former agent left
 *     volume_report.c  the inventory for the leader
 *
 * Thread: the loop's. */
#ifndef AGENT_VOLUME_VOLUME_INTERNAL_H
#define AGENT_VOLUME_VOLUME_INTERNAL_H

#include "agent/volume/directory_watch.h"
#include "agent/volume/volume_fs.h"
#include "agent/volume/volume_store.h"
#include "common/arena.h"

#include <utlist.h>

struct volume {
    struct id128 id;
    struct name space;
    /* The qualified name of a cache. Empty for a scratch disk and for a deleted cache, which are
     * removed with their last user. */
    struct name name;
    uint64_t namespace_ms;
    uint64_t bytes;      /* that it is to have */
    uint64_t made_bytes; /* that it has; 0: it does not exist yet */
    uint64_t used_ms, used_bytes;
    uint32_t users;
    struct disk_use use;
    bool encrypted, mounted;
    bool sparse;    /* as in volume_fs; it stays so after the cache has lost its name */
    bool uncounted; /* the scratch disk of an instance that the leader does not know */
    bool failed;    /* it could not be made, and never will be */
    bool damaged;   /* its filesystem refuses writes, so its instances are to stop */
    bool outgrown;  /* a larger cache has replaced it, so its instances are to stop */
    /* The outgrown cache whose space counts toward this one until this one is made; or zero. */
    struct id128 replaces;
    struct volume *prev, *next;
};

struct volume_store {
    struct volume_store_config config;
    char folder[VOLUME_PATH_BYTES]; /* DATA/volumes */
    uint64_t capacity_bytes;
    struct errmsg why; /* as in volume_inventory */
    struct volume *all;
    struct volume_wait *waits;
    struct directory_watch *directories; /* NULL once it has closed */
    bool settled;                        /* the adoption is over */
    bool used;                           /* see volume_store_is_used */

    /* One piece of work at a time, so that space is freed before it is taken again. */
    struct volume *working;
    struct volume_work {
        uv_work_t request;
        struct volume_fs fs;
        bool removes, makes, grows;
        bool broken; /* the failure is not only that it could not grow */
        struct status status;
        struct errmsg msg;
    } work;

    bool changed; /* since the last report */
    uint64_t measured_ms, reported_ms;
    struct arena arena;
    struct volume_inventory inventory;

    void (*closed)(void *data);
    void *closed_data;
};

static inline bool volume_is_named(const struct volume *v)
{
    return v->name.text[0] != '\0';
}

static inline bool cache_is_sparse(const char *name)
{
    return volume_fs_is_sized() && cache_is_of_steps(name);
}

/* ---- volume_files.c ---- */
void volume_fs_of(const struct volume_store *t, const struct volume *v, struct volume_fs *out);
/* Writes the record of a cache, by which the next agent knows it. Its time is the last use. */
void volume_record_write(const struct volume_store *t, const struct volume *v);
void volume_record_touch(const struct volume_store *t, const struct volume *v);
void volume_record_remove(const struct volume_store *t, const struct volume *v);
/* Adds the volumes that are on the disk to t->all. NOMEM. */
struct status volumes_find(struct volume_store *t);

#endif
