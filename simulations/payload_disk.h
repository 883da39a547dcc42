/* What a scheduler's payloads (scheduler/payloads) run on: a disk, threads, and a loop that wakes
 * them, under the world's clock. The simulator compiles the real code with these functions in the
 * place of libuv's and of payload_store's (CMakeLists.txt has the names).
 *
 *     payload_disk_new -> (payloads_new .. payloads_close, payload_disk_end)* -> payload_disk_free
 *
 * The disk outlives the process. An operation takes a while and then happens as a whole; when the
 * process ends before, it has happened or not. Deletions that were not synced may be undone then.
 *
 * Thread: one. */
#ifndef SIMULATIONS_PAYLOAD_DISK_H
#define SIMULATIONS_PAYLOAD_DISK_H

#include "scheduler/payloads/payload_store.h"
#include "simulations/network.h"

#include <uv.h>

/* struct payload_store is the disk. */
struct payload_store *payload_disk_new(struct world *w, const struct endpoint *process);
void payload_disk_free(struct payload_store *d);
void payload_disk_erase(struct payload_store *d);
/* For payloads_new. */
uv_loop_t *payload_disk_loop(struct payload_store *d);
/* The process has ended, after payloads_close: what was given to threads comes back at once. */
void payload_disk_end(struct payload_store *d);

/* Takes nothing more, or does again. */
void payload_disk_full(struct payload_store *d, bool full);
/* Of a thousand payloads so many are lost, or damaged. Calls harmed for each. */
void payload_disk_harm(struct payload_store *d, uint32_t permille, bool damaged,
                       void (*harmed)(struct world *w, struct bytes payload));
/* Is it there, and whole? NULL: anything else. */
const struct buffer *payload_disk_find(const struct payload_store *d, const struct digest *digest);
/* Calls fn with what each file holds, also where its deletion was not synced. */
void payload_disk_each(const struct payload_store *d, void (*fn)(void *data, struct bytes payload),
                       void *data);

/* ---- In the place of libuv's ---- */
int sim_queue_work(uv_loop_t *loop, uv_work_t *req, uv_work_cb work, uv_after_work_cb after);
int sim_async_init(uv_loop_t *loop, uv_async_t *async, uv_async_cb cb);
int sim_async_send(uv_async_t *async);
void sim_close(uv_handle_t *handle, uv_close_cb cb);

/* ---- In the place of payload_store's ---- */
struct status sim_store_put(struct payload_store *d, const struct digest *digest, struct bytes data,
                            struct errmsg *msg);
struct status sim_store_get(struct payload_store *d, const struct digest *digest,
                            struct buffer *out, struct errmsg *msg);
bool sim_store_has(const struct payload_store *d, const struct digest *digest);
struct status sim_store_delete(struct payload_store *d, const struct digest *digest,
                               struct errmsg *msg);
struct status sim_store_sync(struct payload_store *d, struct errmsg *msg);
struct status sim_store_each(struct payload_store *d,
                             bool (*fn)(void *data, const struct digest *digest, uint64_t bytes,
                                        int64_t written_s),
                             void *data, struct errmsg *msg);
/* Files have no names here. */
struct status sim_store_rename(struct payload_store *d, struct errmsg *msg);
void sim_store_key_names(struct payload_store *d);
struct payload_store_stats sim_store_stats(struct payload_store *d);

#endif
