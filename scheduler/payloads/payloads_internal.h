/* State and functions that the files of this folder share. */
#ifndef SCHEDULER_PAYLOADS_PAYLOADS_INTERNAL_H
#define SCHEDULER_PAYLOADS_PAYLOADS_INTERNAL_H

#include "common/arena.h"
#include "common/check.h"
#include "common/hash.h"
#include "common/mem.h"
#include "scheduler/payloads/payload_io.h"
#include "scheduler/payloads/payloads.h"

enum { MAINTAIN_MS = 250 };

struct payload_job;
struct payload_load;
struct payload_read;
struct payload_feed;
struct payload_fetch;
struct payload_cached;
struct payload_pledge;
struct payload_doomed;
struct payload_missing;
struct payload_reconcile;

/* One namespace's part of the jobs and loads. */
struct payload_share {
    struct name space;
    uint64_t holders;
    uint64_t jobs, job_bytes, spawns; /* spawns: of the jobs */
    uint64_t loads;
    UT_hash_handle hh;
};

struct payloads {
    struct payloads_env env;
    struct payloads_config config;
    struct payload_store *store;
    struct payload_io *io;
    uv_async_t kick; /* wakes payloads_tick for work that cannot wait for it */
    uint64_t request_last;
    struct payload_share *shares;
    /* payloads.c: in */
    struct payload_job *jobs; /* oldest first */
    struct payload_job *jobs_by_id;
    size_t jobs_count;
    uint64_t job_bytes, put_bytes;
    uint64_t postponed_us; /* when it is logged again */
    /* payload_loads.c: out */
    struct payload_load *loads; /* oldest first */
    struct payload_load *loads_by_invocation, *loads_by_request;
    size_t loads_count, reads_count;
    struct payload_read *reads;
    struct payload_feed *feeds;
    struct payload_cached *cache, *cache_lru; /* by digest; least recently used first */
    uint64_t cache_bytes;
    /* payload_fetch.c */
    struct payload_fetch *fetches;
    size_t fetches_missing;
    /* payload_keep.c */
    uint64_t step_ms; /* of payloads_pace; 0: none */
    struct payload_pledge *pledges;
    struct payload_doomed *doomed;
    struct payload_missing *missing;
    struct payload_reconcile *reconcile; /* under way */
    uint64_t missing_count, maintained_us, unsettled_us, reconciled_us;
    uint64_t sync_us; /* no sync before this time */
    bool reconcile_due, reconciled, sync_due, syncing, names_keyed;
    struct payloads_stats stats;
    bool closing;
    unsigned closed; /* of the io and the handle: how many are closed */
    void (*on_closed)(void *data);
    void *on_closed_data;
};

static inline uint64_t payloads_after(const struct payloads *p, uint32_t ms)
{
    return p->env.now_us(p->env.data) + (uint64_t)ms * 1000;
}

/* Makes an operation in memory of its own, which its `done` frees. NULL when out of memory. */
struct payload_op *payload_op_new(enum payload_op_kind kind, const struct digest *digest,
                                  struct payload_blob *data, void (*done)(struct payload_op *op),
                                  void *owner);

/* payload_shares.c */
/* Finds or creates the share of the function's namespace, and keeps it until share_release. */
struct payload_share *share_hold(struct payloads *p, const char *function);
void share_release(struct payloads *p, struct payload_share *s);

/* payload_loads.c */
void loads_pump(struct payloads *p);
/* Sends the messages that wait for this payload; d is borrowed. */
void loads_have(struct payloads *p, const struct digest *digest, struct payload_blob *d);
/* Answers the messages that wait for this payload: no scheduler that can be reached has it; lost:
 * none of the others has it. */
void loads_lack(struct payloads *p, const struct digest *digest, bool lost);
void loads_close(struct payloads *p);
void cache_put(struct payloads *p, const struct digest *digest, struct payload_blob *d);
struct payload_blob *cache_find(struct payloads *p, const struct digest *digest); /* borrowed */
void cache_drop(struct payloads *p, const struct digest *digest);
/* Whether the peer's queue has room for so many bytes. */
bool peer_room(const struct payloads *p, uint64_t peer, uint64_t bytes);

/* payload_fetch.c */
/* Asks the other schedulers for a payload; loads_have or loads_lack follows, and keep_fetched.
 * False: too many are being asked for. missing: nobody waits for the payload. */
bool fetch_start(struct payloads *p, const struct digest *digest, bool missing);
void fetch_data(struct payloads *p, uint64_t peer, const struct message *m);
void fetches_tick(struct payloads *p);
void fetches_close(struct payloads *p);

/* payload_keep.c */
/* Notes that the payload was put for a command that is still to come: it is not deleted
 * meanwhile. */
void keep_pledge(struct payloads *p, const struct digest *digest);
/* Notes the result of the put. Call it once for each keep_pledge. */
void keep_put_ended(struct payloads *p, const struct payload_op *put);
/* Notes that no command will come for one of the puts. */
void keep_withdrawn(struct payloads *p, const struct digest *digest);
/* Notes that another scheduler has sent the payload, so that it is not lost. */
void keep_seen_elsewhere(struct payloads *p, const struct digest *digest);
/* Notes the end of a fetch. lost: every other scheduler has said that it lacks the payload. */
void keep_fetched(struct payloads *p, const struct digest *digest, bool found, bool lost);
/* Notes that a payload that the state names is not here, so that it is fetched. */
void keep_lacking(struct payloads *p, const struct digest *digest);
/* Another scheduler has asked for a payload that is not here. */
void keep_not_found(struct payloads *p, const struct digest *digest);
void keep_maintain(struct payloads *p);
void keep_close(struct payloads *p);

/* payload_serve.c */
void have_send(struct payloads *p, uint64_t peer, uint64_t request, const struct digest *digest,
               enum status_code code);
void serve_put(struct payloads *p, uint64_t peer, const struct message *m);
void serve_get(struct payloads *p, uint64_t peer, const struct message *m);

#endif
