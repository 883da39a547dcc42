/* Divides a scheduler's chunk store between namespaces, by share_fits_within.
 *
 * A namespace uses what its revisions refer to, or what it has uploaded and renewed in this period
 * and the last if that is more. So a chunk counts for as long as it is too young to be collected.
 * Older chunks that nothing refers to belong to nobody, and the leader has them collected when an
 * upload finds the store half full. Uploads stop counting earlier if a collection has removed their
 * unreferenced chunks.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_CLUSTER_UPLOADS_H
#define SCHEDULER_CORE_CLUSTER_UPLOADS_H

#include "scheduler/core/core.h"
#include "scheduler/state/namespace_limits.h"

/* Longer than an upload takes, whose chunks are named by nothing yet, and than clocks differ. */
enum { UPLOADS_GRACE_MS = 3600 * 1000 };

/* Bytes of chunks that a user puts or renews. */
struct upload {
    uint64_t peer;
    const char *function; /* as the user claims; may be empty */
    uint64_t bytes;
};

/* The Unix time at which the current period began. */
static inline uint64_t uploads_period_ms(struct core_time now)
{
    return now.unix_ms - now.unix_ms % UPLOADS_GRACE_MS;
}

/* Reports the bytes that are stored or reserved in the chunk store, and its capacity. */
void uploads_store(struct core *c, uint64_t bytes, uint64_t bytes_max);
/* Says whether those bytes are only a high estimate, which is no reason to evict layers. */
void uploads_store_estimated(struct core *c, bool is_estimate);
/* The free bytes of that report. */
uint64_t uploads_available(const struct core *c);
/* Judges and counts a user's chunks that the store lacks. LIMIT names the namespace and its bound;
 * NOT_LEADER. */
struct status uploads_admit(struct core *c, struct core_time now, const struct upload *upload,
                            struct errmsg *msg);
/* The same for stored chunks that were last put or renewed in an earlier period. False: they must
 * not be renewed. */
bool uploads_renew(struct core *c, struct core_time now, const struct upload *renewal);
/* Counts stored chunks that a deploy has renewed, even beyond the namespace's bound. With 0
 * bytes, notes a put or renewal that is counted already, and that a collection therefore spares. */
void uploads_charge(struct core *c, struct core_time now, const char *space, uint64_t bytes);
/* Takes back admitted bytes that were never sent. */
void uploads_refund(struct core *c, const char *space, uint64_t bytes);
/* Reports that no unreferenced chunk from before that Unix time is left. */
void uploads_collected(struct core *c, uint64_t before_ms);
/* The namespace that an upload counts against; empty for a shared image or a restore. */
struct access_scope uploads_namespace(struct core *c, struct core_time now,
                                      const struct upload *upload);
/* Whether a restore is being applied. Nothing refers to its chunks until its last piece. */
bool uploads_await_restore(const struct core *c);
/* The size that a revision's last chunk is counted with. The others count as full. */
uint64_t uploads_tail_bytes(const struct function_spec *spec);

struct stored_use uploads_use(const struct core *c, struct core_time now, const char *space);
/* Calls fn for each namespace whose last upload was refused a short time ago. */
void uploads_full(const struct core *c, struct core_time now,
                  void (*fn)(void *data, const char *space, const struct stored_use *use),
                  void *data);
void uploads_forget(struct core *c, const char *space);
void uploads_close(struct core *c);

/* On the leader: proposes the removal of old chunks, at most every 10 minutes. */
void uploads_collect(struct core *c, struct core_time now);
/* On the leader: proposes the eviction of unused layers, if that can make space for a refused
 * upload of the namespace. Returns whether an eviction is in progress. */
bool uploads_make_space(struct core *c, struct core_time now, const char *space, uint64_t bytes);
/* The same for so many bytes, of a namespace or (if empty) of any. */
bool uploads_evict(struct core *c, struct core_time now, const char *space, uint64_t bytes);
/* As images_put_check, and then image_quota_store_check with this scheduler's store. */
struct status uploads_save_check(const struct core *c, const struct image_spec *spec,
                                 struct errmsg *msg);
/* Notes that a build reuses the layer. The next tick writes that to the log. */
void uploads_note_hit(const struct core *c, struct core_time now,
                      const struct catalog_image *layer);
/* On the leader: records cache hits, and evicts unused layers from a store that is filling up. */
void uploads_tick(struct core *c, struct core_time now);

#endif
