/* Payloads outside the log: inputs and outputs of durable invocations that are larger than
 * SPAWN_INLINE_BYTES_MAX, or sensitive (data_class phi) whatever their size.
 *
 * In:  a SPAWN or RESULT with such a payload -> the core checks it -> its digest -> stored here and
 *      put to the other schedulers -> a majority of the voters has it on disk -> the core receives
 *      the message with payload_ref (output_ref) instead of the bytes. Failures of a SPAWN: too
 *      much in flight, or stores are full -> LIMIT; no majority in time -> UNAVAILABLE; leadership
 *      was lost -> NOT_LEADER; the client went away -> nothing. Of a RESULT: env.output_waits; its
 *      agent keeps it and sends it again.
 *      A PART_PUT is treated as a SPAWN, and is refused with a REPLY.
 * Out: an INVOKE or OUTCOME of the core that names a payload -> read, or fetched from another
 *      scheduler -> sent with the bytes. Failures: nobody that can be reached has it -> the core is
 *      given a RESULT with UNAVAILABLE for that attempt; the user an OUTCOME with UNAVAILABLE. No
 *      scheduler has it -> env.input_lost for that attempt.
 * Kept: what the state names. What it names and is missing here is fetched in the background; what
 *      it names no longer is deleted, key first, once no backup needs it. A payload that was put
 *      for a command not applied yet is pledged: it is not deleted meanwhile. If that command is
 *      refused or never proposed, the payload is deleted here and on the other schedulers.
 *
 * Thread: the loop's; files are read and written on libuv's threads. Written against an
 * environment, so that tests run it without a server. */
#ifndef SCHEDULER_PAYLOADS_PAYLOADS_H
#define SCHEDULER_PAYLOADS_PAYLOADS_H

#include "proto/message.h"
#include "scheduler/payloads/payload_store.h"

#include <uv.h>

enum {
    PAYLOADS_OTHERS_MAX = 9,
    /* The limits of jobs and loads are those of a lone namespace (common/share.h). */
    PAYLOAD_JOBS_MAX = 256,            /* payloads on their way in */
    PAYLOAD_JOB_BYTES_MAX = 256 << 20, /* of them; half of it for spawns */
    PAYLOAD_PUT_BYTES_MAX = 128 << 20, /* put by others, not on disk yet */
    PAYLOAD_ROOM_BYTES = 16 << 20,     /* on their way to one peer */
    PAYLOAD_LOADS_MAX = 16384,         /* messages that wait for their payload */
    PAYLOAD_READS_MAX = 4,             /* at once */
    /* Payloads asked of others at once, so that one scheduler can send all of them; the second
     * limit is for payloads that nobody waits for. */
    PAYLOAD_FETCHES_MAX = PAYLOAD_ROOM_BYTES / PAYLOAD_STORE_BYTES_MAX,
    PAYLOAD_FETCHES_MISSING_MAX = PAYLOAD_FETCHES_MAX / 2,
    PAYLOAD_CACHE_BYTES_MAX = 64 << 20,
    PAYLOAD_SPAWN_MS = 10 * 1000,  /* until a majority must have it */
    PAYLOAD_RESULT_MS = 60 * 1000, /* likewise, for a result */
    PAYLOAD_LOAD_MS = 10 * 1000,   /* until a message's payload must be there */
    PAYLOAD_ASK_MS = 5 * 1000,     /* for one other scheduler to answer */
    PAYLOAD_RETRY_MS = 500,        /* what LIMIT and UNAVAILABLE tell clients */
};

/* Another scheduler; peer 0: not connected. */
struct payloads_other {
    uint64_t member, peer;
    bool voter;
};

enum payloads_class { PAYLOADS_UNKNOWN, PAYLOADS_ORDINARY, PAYLOADS_SENSITIVE };

/* The other payloads on their way in: the bytes of all, and those of the namespace in question. */
struct payloads_storing {
    uint64_t bytes, own_bytes, own_spawns;
};

struct payloads_env {
    void *data;
    uint64_t (*now_us)(void *data);
    bool (*leader)(void *data);
    /* Whether the leader is transferring leadership, and so proposes no command. May be NULL. */
    bool (*transferring)(void *data);
    /* Whether the log known at start has been applied and a leader is known. Until then payloads
     * that the state does not name may still be needed. */
    bool (*settled)(void *data);
    uint64_t (*index)(void *data); /* of the last applied command */
    size_t (*majority)(void *data);
    size_t (*others)(void *data, struct payloads_other out[PAYLOADS_OTHERS_MAX]);
    bool (*peer_open)(void *data, uint64_t peer);
    uint64_t (*peer_queued)(void *data, uint64_t peer); /* bytes not sent yet */
    /* Those of the peer's OUTCOMEs for the function's namespace. NULL: as peer_queued. */
    uint64_t (*outcomes_queued)(void *data, uint64_t peer, const char *function);
    void (*send)(void *data, uint64_t peer, const struct message *m);
    /* To the core; never called from inside payloads_send, _dropped, _named or _restored. */
    void (*core)(void *data, uint64_t peer, const struct message *m);
    /* The core's INVOKE has been sent, with its payload. */
    void (*input_sent)(void *data, const struct message *m);
    /* As core, with the same RESULT: the attempt's input is lost for good. */
    void (*input_lost)(void *data, uint64_t peer, const struct message *m);
    /* As core, with a RESULT whose output is not stored yet; its agent sends it again. why: empty
     * while it is being stored. */
    void (*output_waits)(void *data, uint64_t peer, const struct message *m, const char *why);
    /* The stores are full or cannot be written. Called before the SPAWN is refused, or before
     * output_waits for the RESULT. May be NULL. */
    void (*no_space)(void *data, uint64_t peer, const struct message *m, const char *why);
    const char *(*leader_address)(void *data);
    enum payloads_class (*function_class)(void *data, const char *function);
    bool (*invocation_sensitive)(void *data, struct id128 invocation);
    /* Returns the invocation's function, borrowed; "": it is unknown. */
    const char *(*invocation_function)(void *data, struct id128 invocation);
    /* Whether the core would accept a SPAWN or RESULT that has payload_bytes (output_bytes) in
     * place of the payload. CONFLICT for a RESULT: nobody needs its output. */
    struct status (*check)(void *data, uint64_t peer, const struct message *m,
                           const struct payloads_storing *storing, struct errmsg *msg);
    bool (*is_named)(void *data, const struct digest *payload);
    /* Calls fn for each payload that the state names. */
    void (*each_named)(void *data, void (*fn)(void *arg, const struct digest *payload), void *arg);
    /* Whether the cluster's version has names of files that need the key. */
    bool (*names_keyed)(void *data);
    /* Whether a backup still reads this payload, so that it is deleted later. */
    bool (*in_use)(void *data, const struct digest *payload);
};

/* 0: the default. Times are for tests. */
struct payloads_config {
    uint64_t room_bytes;        /* PAYLOAD_ROOM_BYTES */
    uint32_t spawn_ms, load_ms; /* PAYLOAD_SPAWN_MS, PAYLOAD_LOAD_MS */
    uint32_t drop_ms;           /* from dropped to deleted; 0: 1000 */
    uint32_t settle_ms;         /* settled for so long before anything is deleted; 0: 5000 */
    /* a payload that was put this long ago and is not named is deleted; 0: 600000 */
    uint32_t orphan_ms;
    /* from a command that names a payload to the check that it is here; 0: 2000 */
    uint32_t check_ms;
    uint32_t reconcile_ms; /* between comparisons of state and store; 0: 600000 */
};

struct payloads_stats {
    uint64_t count, bytes, corrupt; /* of the store */
    uint64_t missing;               /* named by the state and not here */
    uint64_t storing, storing_bytes, loading;
    uint64_t stored, refused, fetched, deleted, load_failures;
};

struct payloads;

/* env is copied, the store borrowed. NULL when out of memory. */
struct payloads *payloads_new(uv_loop_t *loop, struct payload_store *store,
                              const struct payloads_env *env, const struct payloads_config *config);
/* Drops payloads on their way, then calls cb; p is freed by then. */
void payloads_close(struct payloads *p, void (*cb)(void *data), void *data);

/* A SPAWN or PART_PUT, a RESULT of an agent, or PAYLOAD_* of another scheduler. The first three go
 * on to env.core, now or later, or are answered. */
void payloads_receive(struct payloads *p, uint64_t peer, const struct message *m);
/* Returns the function of a SPAWN, PART_PUT or RESULT, borrowed; "": it is unknown. */
const char *payloads_function(const struct payloads *p, const struct message *m);
/* Takes a message of the core. True: the message names a payload, and leaves with its bytes. False:
 * the caller sends it. */
bool payloads_send(struct payloads *p, uint64_t peer, const struct message *m);
/* The OUTCOME that answers this request is not sent, if it still waits for its payload. */
void payloads_cancel(struct payloads *p, uint64_t peer, uint64_t request);
/* Called when a command that names this payload was applied. */
void payloads_named(struct payloads *p, const struct digest *payload);
/* Called when the state has refused a command that would have named this payload. The payload is
 * deleted three minutes after its last put, unless a command names it by then. */
void payloads_refused(struct payloads *p, const struct digest *payload);
/* Called when the state no longer names this payload: it is deleted. */
void payloads_dropped(struct payloads *p, const struct digest *payload);
/* Whether no scheduler has this payload, which the state names and which is not here. False also
 * while that is not known: the others are asked then. */
bool payloads_lost(struct payloads *p, const struct digest *payload);
/* Fills in the counts of payloads, and lowers complete_index to what the store has. */
void payloads_report(const struct payloads *p, struct member_report *r);
/* Called when the whole state was replaced. */
void payloads_restored(struct payloads *p);
/* No wait before a deletion is longer than step_ms from now on (common/retention.h). */
void payloads_pace(struct payloads *p, uint64_t step_ms);
/* Does the work that is due. Call it about every 10 ms. */
void payloads_tick(struct payloads *p);
struct payloads_stats payloads_stats(const struct payloads *p);

#endif
