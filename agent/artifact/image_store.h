/* The images of this node: fetched in chunks from another agent or from the schedulers, checked,
 * mounted once, shared by all instances that hold them.
 *
 *     get: fetched (image_fetch.h) -> mounted -> all who wait are told
 *     the last one lets go -> unmounted; the file stays until the disk budget evicts it
 *
 * A layer stays mounted while it is idle, so that a start from zero waits for no mounts.
 * A node that cannot mount an image unpacks it. The copy counts as the mount, and stays too.
 *
 * A file that an earlier agent process left is mounted at once, or taken over as it is mounted,
 * and then scrubbed: read in the background and compared with its digest. If it is damaged, its
 * holders are told, it is unmounted, and the damaged chunks are fetched again. A small file is
 * checked before its mount instead.
 *
 * Thread: the loop's; files are worked on by libuv's thread pool. Callbacks come from the loop. */
#ifndef AGENT_ARTIFACT_IMAGE_STORE_H
#define AGENT_ARTIFACT_IMAGE_STORE_H

#include "agent/artifact/fetch_progress.h"
#include "agent/disk/disk_budget.h"
#include "common/buffer.h"
#include "common/function/image_ref.h"
#include "common/ids.h"
#include "common/status.h"
#include "common/store/image_map.h"
#include "proto/message.h"

#include <uv.h>

enum {
    IMAGE_STORE_WINDOW = 32,              /* requests of one fetch on links, at a time */
    IMAGE_STORE_TRIES_MAX = 16,           /* failed questions in a row, of one fetch */
    IMAGE_STORE_YIELD_MS_MAX = 60 * 1000, /* for which a scrub leaves the disk to starts */
    IMAGE_STORE_SMALL_BYTES = 64 << 20,   /* A check before the mount delays a start little. */
    IMAGE_STORE_FETCHES_MAX = 4,          /* at a time, for one start */
    IMAGE_STORE_UNPACKS_MAX = 2,          /* at a time; each occupies a thread of the pool */
    IMAGE_STORE_IDLE_MOUNTS_MAX = 128,    /* Each new sandbox copies the node's mounts. */
    IMAGE_STORE_IMAGES_MAX = 1024,
    IMAGE_STORE_PATH_BYTES = 4096,
};

struct image_relay;
struct image_senders;
struct image_store;

struct image_env {
    void *data;
    /* Asks a scheduler for one chunk; image_store_chunk answers it, later. turn selects the
     * scheduler: 0 a follower, 1 the leader, and then each in turn. UNAVAILABLE without any. */
    struct status (*ask)(void *data, const struct digest *digest, uint64_t ticket, uint32_t turn);
    /* Adds the lanes and the schedulers to `senders`, and may clear its source. NULL: there are no
     * lanes. */
    void (*senders)(void *data, struct image_senders *senders);
};

/* A start that waits for an image. Stays in place until `done` is called, or until
 * image_store_forget. */
struct image_wait {
    void (*done)(void *data, struct status s, const char *message);
    void *data;
    const void *start; /* the same for all images of one start */
    struct image_wait *prev, *next;
};

/* The image to get, as struct start names it. */
struct image_wanted {
    struct digest digest;
    struct image_lists lists;
    const struct pair *source; /* an agent that has or fetches the image; NULL: none is known */
    const char *function;      /* is charged for the space */
    bool stays_mounted;        /* while it is idle, with its page cache */
};

/* Opens DATA/images. bytes_max is the cap in the disk budget. IO, DENIED, LIMIT, NOMEM. */
struct status image_store_open(struct image_store **out, uv_loop_t *loop, const char *data,
                               uint64_t bytes_max, const struct image_env *env, struct errmsg *msg);
/* Calls no more `done`; mounts stay, for the instances. The memory is freed once the work on the
 * pool has ended: run the loop until it is empty. NULL is fine. */
void image_store_close(struct image_store *s);
/* Lets the budget admit and evict images. */
void image_store_use_budget(struct image_store *s, struct disk_budget *budget);

/* Whether nothing is being fetched, mounted or unmounted. */
bool image_store_is_idle(const struct image_store *s);
/* Continues in the mounted vault's directory (vault.h), with the images that are there. The store
 * is idle, and the directory is the same each time. It forgets the images that it had and all holds
 * on them, and leaves their files and mounts to the caller. */
void image_store_move(struct image_store *s, const char *directory);

/* Writes the path where the image is mounted. */
void image_store_root(const struct image_store *s, const struct digest *image,
                      char out[IMAGE_STORE_PATH_BYTES]);

/* Whether the image's file is complete, for image_file_read in image_store_folder. */
bool image_store_has(const struct image_store *s, const struct digest *image);
const char *image_store_folder(const struct image_store *s);
/* Serves the store's images on lanes. Close those lanes before the store. */
struct image_relay *image_store_relay(struct image_store *s);

/* Fetches and mounts the image if needed, and holds it until image_store_put. *here: the image is
 * there, and `done` is not called. INVALID, LIMIT (no room for it beside images in use), NOMEM. */
struct status image_store_get(struct image_store *s, const struct image_wanted *wanted,
                              struct image_wait *wait, bool *here, struct errmsg *msg);
/* The progress of an image_store_get whose `done` has not been called. */
struct fetch_progress image_store_progress(const struct image_store *s, const struct digest *image);
/* Cancels an image_store_get whose `done` has not been called: the image is not held. */
void image_store_forget(struct image_store *s, const struct digest *image, struct image_wait *wait);
/* Holds an image that an adopted instance runs in. NOT_FOUND when it is not mounted. */
struct status image_store_hold(struct image_store *s, const struct digest *image,
                               const char *function);
void image_store_put(struct image_store *s, const struct digest *image);
/* Unmounts images that nobody holds. Call it once all adopted instances hold theirs. */
void image_store_settle(struct image_store *s);

/* Goes on with the scrubs; call it about once a second. starting: instances are starting. `damaged`
 * is called from the loop, and must end whatever runs on the image; its holds are put as usual. */
struct image_watcher {
    void *data;
    void (*damaged)(void *data, const struct digest *image);
    /* Must release the copies of the image's mount, which keep its space. May be NULL. */
    void (*evicted)(void *data, const struct digest *image);
};
void image_store_tick(struct image_store *s, bool starting, struct image_watcher watcher);
/* Whether the image's file may still turn out to be damaged. */
bool image_store_is_scrubbing(const struct image_store *s, const struct digest *image);

/* Answers an `ask` with a chunk, or with a status that says why there is none. */
void image_store_chunk(struct image_store *s, uint64_t ticket, struct status status,
                       struct bytes data, const char *message);

struct image_store_stats {
    uint32_t files, mounted;
    uint64_t bytes; /* of all files */
};
struct image_store_stats image_store_stats(const struct image_store *s);

#endif
