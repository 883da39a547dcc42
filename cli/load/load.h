/* The measuring client of exercises, benchmarks and chaos tests: sends spawns or calls, journals
 * what the cluster acknowledged, and checks a journal against the cluster.
 *
 * A spawn with a key is sent again until its answer is certain. A call, or a spawn without a key,
 * is sent again only if it was refused. The check asks for everything in a journal: each invocation
 * must have ended, with the outcome that was seen before, twice the same, and its key must give its
 * ID.
 *
 * Times are CLOCK_MONOTONIC.
 *
 * Thread: one at a time; load_run makes all callbacks. */
#ifndef CLI_LOAD_LOAD_H
#define CLI_LOAD_LOAD_H

#include "cli/load/load_journal.h"
#include "cli/load/load_link.h"
#include "common/histogram.h"

struct load;

enum load_mode {
    LOAD_SPAWN,
    LOAD_FINISH, /* spawns, and waits for each outcome */
    LOAD_CALL,
    LOAD_CHECK,
    LOAD_MODES
};

/* What happens to a request. */
enum load_news {
    LOAD_BEGUN,          /* at_us: when it was planned */
    LOAD_SUCCEEDED,      /* acknowledged or returned; at_us: when the answered attempt was sent */
    LOAD_LIMITED,        /* answered LIMIT; it is sent again */
    LOAD_ATTEMPT_FAILED, /* the function failed in an attempt */
    LOAD_FINISHED,       /* its invocation is done */
    LOAD_FAILED,         /* for good; also after SUCCEEDED, if its invocation is dead or canceled */
};

/* Each function may be NULL. */
struct load_observer {
    void *data;
    /* Requests begin in the order of their numbers, from 0. */
    void (*on_news)(void *data, uint64_t number, enum load_news news, uint64_t at_us);
    /* Every few milliseconds. isolated: see load_link_isolated. False ends the load. */
    bool (*on_tick)(void *data, uint64_t now_us, bool isolated);
};

/* All that it points to is borrowed until load_close. */
struct load_options {
    enum load_mode mode;
    const char *function;
    const char *keys; /* the prefix of idempotency keys; NULL: none */
    uint32_t outstanding, payload_bytes;
    uint64_t seconds, count; /* 0: no end */
    uint64_t delay_ms, ttl_ms;
    uint64_t grace_ms;    /* for what is outstanding at the end */
    uint64_t interval_ms; /* the least time between two requests */
    /* Requests in 1000 s, planned at fixed times whatever the cluster does. Latency counts from the
     * planned time, and a request fails LOAD_PATIENCE_MS after it. 0: whenever a slot is free. */
    uint64_t rate_milli;
    FILE *journal;                        /* to write to; may be NULL */
    const struct load_promises *promises; /* of LOAD_CHECK */
    struct load_observer observer;
};

enum { LOAD_PATIENCE_MS = 10000 };

struct load_totals {
    uint64_t started, open, start_us, end_us;
    struct histogram acknowledged_us, finished_us;
    uint64_t existing, done, dead, canceled;
    uint64_t refused, limited, unknown, lost_connection, late, stale;
    /* missing: the cluster does not know an ID. changed: a second, different outcome. other_id: a
     * key gave a second invocation. */
    uint64_t missing, changed, other_id, failed;
    char first_failure[ERRMSG_BYTES_MAX];
};

/* Begins to connect to the context's schedulers. */
struct status load_open(struct load **out, const struct context *context,
                        const struct load_options *options, struct errmsg *msg);
/* Returns when the load has ended, and nothing is outstanding or the grace period is over. */
void load_run(struct load *t);
/* Borrowed until load_close. */
const struct load_totals *load_totals(const struct load *t);
/* NULL is fine. */
void load_close(struct load *t);

#endif
