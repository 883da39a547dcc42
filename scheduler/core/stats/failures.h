/* A function's last failed calls and attempts, for `skep function failures`.
 *
 * Every function keeps FAILURES_ASSURED of them. It keeps up to FAILURES_MAX while its namespace is
 * within its share (common/share.h) of FAILURES_SHARED_MAX.
 *
 * A call's message is a quote (quotes.h), and the entry expires with it. The message of a durable
 * attempt is not kept here: it is in the invocation, and goes with that. */
#ifndef SCHEDULER_CORE_STATS_FAILURES_H
#define SCHEDULER_CORE_STATS_FAILURES_H

#include "scheduler/core/base/parts.h"

enum { FAILURES_ASSURED = 5, FAILURES_MAX = 100, FAILURES_SHARED_MAX = 10000 };

struct failure_entry {
    struct failure failure; /* its texts follow; time_ms is the cluster's */
    struct failure_entry *prev, *next;
    char texts[];
};

/* All zeros is an empty list. */
struct failures {
    struct failure_entry *entries; /* the oldest first */
    uint32_t count;
    uint32_t unsent; /* of the newest: the followers do not have them yet */
    struct failure_share *share;
};

struct failure_shares {
    struct failure_share *namespaces;
    uint64_t count;
};

/* Copies the failure, and cuts its texts. Without memory, it is lost. */
void failures_add(struct failure_shares *all, struct failures *own, const char *function,
                  const struct failure *failure);
void failures_clear(struct failure_shares *all, struct failures *own);
void failures_expire(struct core *c, struct core_time now, struct failures *own);

struct usage_end;
/* Records the end of a call or an attempt of f. i: where it ran; may be NULL. */
void failures_note(struct core *c, struct core_time now, const struct function_state *f,
                   const struct instance *i, const struct usage_end *end);
uint64_t usage_end_us(struct core_time now, const struct usage_end *end);

#endif
