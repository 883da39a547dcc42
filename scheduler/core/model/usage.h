/* How much each function is used: totals for metrics, which a new leader begins at zero, and the
 * counts of the meters (meter.h).
 *
 *     none -> (a call, an attempt, a queue, an instance) active -> (15 minutes of nothing) quiet
 *
 * An active function has a meter. A quiet one keeps its totals, until another needs the place; one
 * that has no totals of its own leaves nothing. Without memory, nothing is counted. */
#ifndef SCHEDULER_CORE_MODEL_USAGE_H
#define SCHEDULER_CORE_MODEL_USAGE_H

#include "scheduler/core/base/parts.h"
#include "scheduler/core/stats/usage_spread.h"
#include "scheduler/core/stats/usage_totals.h"

enum { USAGE_QUIET_MS = 15 * 60 * 1000, USAGE_METERS_MAX = 4 };

/* How many functions of a namespace have totals of their own. */
struct usage_share {
    struct name space;
    uint32_t named;
    UT_hash_handle hh;
};

struct usage {
    struct function_state *function;
    struct meter *meter;       /* NULL: quiet */
    uint64_t used_ms;          /* when it was last active, to within a step */
    struct usage_share *named; /* its namespace; NULL: it is counted with the others */
    struct usage_totals totals;
    struct web_totals *web;    /* NULL until its first HTTP request */
    struct usage *prev, *next; /* of usages.active or usages.quiet */
    /* usage_accounts.h; NULL while it is quiet */
    struct usage_account *account;
};

/* All zeros is the beginning. */
struct usages {
    struct usage *active, *quiet; /* the longest untouched first */
    uint32_t named;
    struct usage_share *shares;
    struct usage_totals others;
    struct web_totals others_web;
    bool others_used;
    struct meter *cluster;
    struct meter *open;  /* the oldest step first */
    uint64_t now_ms;     /* the Unix time of the last tick or count */
    uint64_t settled_ms; /* since when this leader knows what runs; 0: it does not yet */
    /* usage_accounts.h; NULL unless this scheduler leads */
    struct usage_accounts *accounts;
};

/* A call or a durable attempt has ended, or a call was refused (LIMIT) without being timed. */
struct usage_end {
    enum status_code code;
    uint64_t since_us;
    bool durable, refused;
    const struct attempt *attempt; /* may be NULL, like the next */
    const char *message;
    uint32_t more;                           /* further calls that ended alike */
    uint32_t http_status;                    /* without an attempt */
    const struct reported_failure *reported; /* NULL unless a gateway has failed the call itself */
};
void usage_ended(struct core *c, struct core_time now, struct function_state *f,
                 const struct usage_end *end);
void usage_started(struct core *c, struct core_time now, struct function_state *f, struct node *n);
/* Counts HTTP requests that a skep-web has reported. count->count is not 0. */
void usage_requests(struct core *c, struct core_time now, struct function_state *f,
                    const struct web_count *count);
/* A round looks at the function's queue. It changes only while the function is awake. */
void usage_look(struct core *c, struct core_time now, struct function_state *f);
/* Closes steps, and frees the meters of a few functions that have become quiet. */
void usage_tick(struct core *c, struct core_time now);
/* The function's state is about to be freed. */
void usage_forget(struct core *c, struct function_state *f);
/* Frees the remaining meters, after the functions' states. */
void usage_role_lost(struct core *c);

/* Lists the meters that count what f does on n, which may be NULL. 0: there is no memory. */
size_t usage_meters(struct core *c, struct function_state *f, struct node *n,
                    struct meter *out[USAGE_METERS_MAX]);

#endif
