/* Whether a function's current revision fails most of its calls, or a share of them for minutes,
 * and whether its deploy is to blame. Only invocations that ran count, so a lack of capacity is no
 * failure here. The results are soft state: a new leader begins without any. */
#ifndef SCHEDULER_CORE_HEALTH_FAILING_CALLS_H
#define SCHEDULER_CORE_HEALTH_FAILING_CALLS_H

#include "scheduler/core/base/parts.h"

/* The results of one revision, since it became current. */
struct call_results {
    struct digest revision;
    uint64_t count, failed;
};

/* Consecutive minutes with too many failures, counted from a failure. All zeros: none has begun. */
struct failing_minutes {
    uint64_t since_us; /* of the open minute */
    uint32_t count, failed;
    uint32_t last_count, last_failed; /* of the minute before it */
    uint32_t ended;                   /* how many minutes came before it */
};

/* All zeros: nothing has run. */
struct failing_calls {
    struct call_results current;
    struct call_results before; /* of the last revision that was not blamed itself */
    uint64_t recent;            /* a bit for each result, the newest lowest; 1: it failed */
    uint32_t recent_count;
    bool raised; /* most of `recent` had failed, and the calls have not recovered since */
    struct failing_minutes minutes;
    uint64_t succeeded_us, failed_us; /* the last of each; 0: none */
    enum status_code failed_code;     /* OK: the response had an HTTP status of 500 or more */
};

/* Counts the attempt, which has ended with that code in that instance. */
void failing_calls_note(struct core_time now, const struct attempt *a, const struct instance *i,
                        enum status_code code);
/* Counts a call that was sent to an instance and got no answer. Its revision is not to blame. */
void failing_calls_note_lost(struct core_time now, struct function_state *f, enum status_code code);
/* Called when another revision has become the function's current one, or none. */
void failing_calls_changed(struct function_state *f);

/* None of the texts quotes the function. */
struct calls_verdict {
    uint32_t failures;
    char text[REASON_BYTES_MAX];
    char command[REASON_BYTES_MAX];
    const struct catalog_revision *rollback; /* NULL: the deploy is not to blame */
};

bool failing_calls_found(struct core_time now, const struct function_state *f);
/* The same, and fills `out` if so. */
bool failing_calls_explain(const struct core *c, struct core_time now,
                           const struct function_state *f, struct calls_verdict *out);

#endif
