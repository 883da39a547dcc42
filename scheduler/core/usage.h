/* How much each function is used: totals for metrics, and the last 15 minutes in steps of 10 s for
 * the questions of query_recent.c. Only the leader has them, and a new one begins at zero.
 *
 *     none -> (a call, an attempt, a queue, an instance) active -> (15 minutes of nothing) quiet
 *
 * An active function has steps. A quiet one keeps its totals, until another needs the place; one
 * that has no totals of its own leaves nothing. Without memory, nothing is counted. */
#ifndef SCHEDULER_CORE_USAGE_H
#define SCHEDULER_CORE_USAGE_H

#include "scheduler/core/parts.h"
#include "scheduler/core/usage_totals.h"

enum {
    USAGE_STEP_US = 10000000,
    USAGE_STEPS = 90,
    USAGE_SPREAD_BUCKETS = 240, /* eight for each doubling, up to 71 minutes */
};

/* How durations are spread, for percentiles that are at most 1/16 off. */
struct usage_spread {
    uint32_t counts[USAGE_SPREAD_BUCKETS];
    uint64_t count;
};

struct usage_step {
    uint32_t calls, failures; /* that ended in it, durable attempts among them */
    uint32_t cold_starts;
    uint32_t queued, instances; /* the most that a round saw */
    uint32_t p50_us, p99_us;    /* 0: nothing was timed */
};

struct usage_steps {
    uint64_t last;              /* the number of the newest step: mono_us / USAGE_STEP_US */
    uint32_t queued, instances; /* as the last round saw them: they hold for later steps */
    struct usage_spread spread; /* of the newest step */
    struct usage_step ring[USAGE_STEPS];
    /* The last failure; 0: none. Its words are the caller's, and are not kept. */
    uint64_t failed_ms;
    enum status_code failed_code;
};

/* How many functions of a namespace have totals of their own. */
struct usage_share {
    struct name space;
    uint32_t named;
    UT_hash_handle hh;
};

struct usage {
    struct function_state *function;
    struct usage_steps *steps; /* NULL: quiet */
    struct usage_share *named; /* its namespace; NULL: it is counted with the others */
    struct usage_totals totals;
    struct web_usage *web;     /* web_usage.h; NULL until its first HTTP request */
    struct usage *prev, *next; /* of usages.active or usages.quiet */
};

/* All zeros is the beginning. */
struct usages {
    struct usage *active, *quiet; /* the longest untouched first */
    uint32_t named;
    struct usage_share *shares;
    struct usage_totals others;
    struct web_totals others_web;
    bool others_used;
};

/* A call or a durable attempt has ended, or a call was refused (LIMIT) without being timed. */
struct usage_end {
    enum status_code code;
    uint64_t since_us;
    bool durable, refused;
};
void usage_ended(struct core *c, struct core_time now, struct function_state *f,
                 const struct usage_end *end);
void usage_started(struct core *c, struct core_time now, struct function_state *f);
/* Counts HTTP requests that a skep-web has reported. */
void usage_requests(struct core *c, struct core_time now, struct function_state *f,
                    const struct web_count *count);
/* A round looks at the function's queue and instances. They change only while it is awake. */
void usage_look(struct core *c, struct core_time now, struct function_state *f);
/* Frees the steps of a few functions that have become quiet. */
void usage_tick(struct core *c, struct core_time now);
/* The function's state is about to be freed. */
void usage_forget(struct core *c, struct function_state *f);

/* The step of that number, which is one of the last USAGE_STEPS. */
struct usage_step usage_step_get(const struct usage_steps *s, uint64_t number);

void usage_spread_add(struct usage_spread *s, uint64_t us, uint32_t times);
/* 0 when it is empty, and at least 1 otherwise. */
uint32_t usage_spread_percentile(const struct usage_spread *s, unsigned percent);

#endif
