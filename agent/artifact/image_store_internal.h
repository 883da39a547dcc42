/* What the files of the image store share. All functions run on the loop. */
#ifndef AGENT_ARTIFACT_IMAGE_STORE_INTERNAL_H
#define AGENT_ARTIFACT_IMAGE_STORE_INTERNAL_H

#include "agent/artifact/image_check.h"
#include "agent/artifact/image_fetch.h"
#include "agent/artifact/image_file.h"
#include "agent/artifact/image_store.h"
#include "common/config/config.h"
#include "common/mem.h"

#define HASH_NONFATAL_OOM 1
#define uthash_malloc(size) mem_alloc(size)
#define uthash_free(p, size) mem_free(p)
#include <uthash.h>

/* KEPT (a file, not mounted) -> FETCHING -> MOUNTING -> MOUNTED -> UNMOUNTING -> KEPT.
 * A complete file is not fetched. A failure leads back to KEPT. A fetch or unpacking that waits
 * for disk space or for its turn is PAUSED. An evicted image goes from KEPT or MOUNTED to
 * REMOVING. */
enum image_state {
    IMAGE_KEPT,
    IMAGE_PAUSED,
    IMAGE_FETCHING,
    IMAGE_MOUNTING,
    IMAGE_MOUNTED,
    IMAGE_UNMOUNTING,
    IMAGE_REMOVING
};

/* What is known of the file. An earlier agent's file is FOUND, and SCRUBBING from its first use,
 * unless it is so small that it is checked before its mount. */
enum file_state { FILE_INCOMPLETE, FILE_FOUND, FILE_SCRUBBING, FILE_CHECKED, FILE_DAMAGED };

enum work_kind { WORK_MOUNT, WORK_UNMOUNT, WORK_SCRUB, WORK_REMOVE };

struct image {
    struct digest id;
    struct image_store *store;
    enum image_state state;
    enum file_state file;
    uint64_t bytes;
    uint64_t removed_bytes; /* what the running removal frees */
    struct disk_use use;
    uint32_t refs; /* A damaged image may be held while it is not mounted. */
    bool stays_mounted;
    struct image_copy copy; /* 0 bytes: it is not unpacked */
    struct image_wait *waits;
    /* From the last start that waited for it; lists is empty before. */
    struct buffer lists;
    uint32_t content_chunks;
    char source[NAME_BYTES_MAX + 1];
    char address[CONFIG_ADDRESS_BYTES_MAX + 1];
    struct image_fetch *fetch;
    uint64_t number; /* of the fetch */
    bool again;      /* the file was here, and could not be mounted */
    uint64_t scrub_since_ms, scrub_bytes;
    struct image_check scrub;
    UT_hash_handle hh;
};

struct work {
    uv_work_t work;
    enum work_kind kind;
    struct image *image;
    uint64_t until; /* SCRUB: the file's size. MOUNT: the size to check first; 0: none */
    struct status status;
    struct errmsg msg;
};

struct image_store {
    uv_loop_t *loop;
    struct image_env env;
    /* One of the next two. Other threads may still read the first after the move. */
    const char *folder;
    char data_folder[IMAGE_STORE_PATH_BYTES], vault_folder[IMAGE_STORE_PATH_BYTES];
    struct image_relay relay;
    uint64_t bytes_max;
    struct disk_budget *budget;
    struct image *images;
    uint32_t works; /* on the pool, and fetches */
    uint64_t number_last;
    struct image *scrubbed; /* a slice of it is on the pool */
    bool starting;
    bool unpacks; /* the next image probably cannot be mounted */
    struct image_watcher watcher;
    bool closing;
};

/* ---- image_store.c ---- */

struct image *image_store_find(const struct image_store *s, const struct digest *id);
/* Adds a KEPT image with an incomplete file. NULL: out of memory. */
struct image *image_store_add(struct image_store *s, const struct digest *id, uint64_t bytes);
/* Queues a task on the thread pool. Errors: NOMEM. */
struct status image_store_work_start(struct image *i, enum work_kind kind, uint64_t until);
/* Makes the image KEPT, and provides it again if a start waits or the file is damaged. */
void image_store_keep(struct image *i);
void image_store_maybe_unmount(struct image *i);
/* Retries the paused images. `data` is the store. */
void image_store_resume(void *data);

/* ---- image_store_scrub.c ---- */

/* Begins to verify a file that an earlier agent has left. */
void image_store_scrub_want(struct image *i);
void image_store_slice_ended(struct image *i, const struct work *w);

/* ---- image_store_budget.c ---- */

/* Whether the image is being fetched, or a start waits for it. */
bool image_store_is_coming(const struct image *i);
/* The function that brings an image into use is charged for it. i is NULL for a new image. */
struct status image_store_admit(struct image_store *s, struct image *i,
                                const struct image_wanted *w, struct errmsg *msg);

#endif
