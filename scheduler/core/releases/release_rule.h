/* Decides what a canary release does next. Pure functions over a view of the release.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_CORE_RELEASES_RELEASE_RULE_H
#define SCHEDULER_CORE_RELEASES_RELEASE_RULE_H

#include "scheduler/core/releases/release_evidence.h"

#include <stddef.h>
#include <stdint.h>

enum {
    RELEASE_STEP_MIN_S = 5,
    /* These results end the first of several steps, or else RELEASE_FIRST_MAX_S does. */
    RELEASE_FIRST_RESULTS = 50,
    RELEASE_FIRST_MAX_S = 60,
    RELEASE_LATER_RESULTS = 200, /* the same for every other step */
    RELEASE_LATER_MAX_S = 120,
    /* The last step also waits for these results of all steps, up to RELEASE_TOTAL_MAX_S, unless
     * the traffic would not even bring RELEASE_SPARSE_RESULTS in that time. */
    RELEASE_TOTAL_RESULTS = 150,
    RELEASE_TOTAL_MAX_S = 900,
    RELEASE_SPARSE_RESULTS = 30,
    RELEASE_DOUBT_MAX_S = 300, /* the length of a step while the canary looks worse */
    RELEASE_LAST_DOUBT_MAX_S = 1800,
    RELEASE_UNPROVEN_MAX = 8, /* invocations that a canary gets at once without one success */
    RELEASE_COST_MAX = 10,    /* invocations that a canary may fail without one other result */
    RELEASE_FAILED_STARTS_MAX = 3,
    RELEASE_NEVER_FITS_S = 10,
    RELEASE_NO_CAPACITY_S = 120,
    RELEASE_PATIENCE_S = 600, /* and the function's timeout: the bound of every other wait */
};

struct release_view {
    bool shifting; /* the canary gets invocations; false: its first instance is not ready yet */
    bool first_step, last_step, hold;
    bool only_doubts; /* other comparisons decide when a step has enough results */
    const struct release_evidence *evidence;
    uint32_t tests;           /* comparisons that decide the release together; at least 1 */
    uint32_t weight;          /* the canary's share in this step, in thousandths */
    uint32_t running;         /* invocations on the canary */
    uint32_t ready, starting; /* its instances */
    uint32_t failed_starts;
    uint64_t old_roots; /* the old revision's results that were requests from outside */
    bool never_fits;
    uint64_t step_ms;    /* since the step began */
    uint64_t unready_ms; /* since the canary last had a ready instance */
    uint64_t lacking_ms; /* for which it has had no prospect of capacity for an instance */
    uint64_t timeout_ms; /* of its invocations */
    uint64_t boot_ms;    /* of a machine that a pool can add for it; 0: none */
};

enum release_verdict {
    RELEASE_WAIT_INSTANCE,
    RELEASE_WAIT_USER,
    RELEASE_WAIT_TIME,
    RELEASE_WAIT_RESULTS,
    RELEASE_WAIT_PROOF, /* the step would end, but what is known is not good */
    RELEASE_GO_STEP,
    RELEASE_GO_DONE,
    RELEASE_BACK_FAILURES,
    RELEASE_BACK_STARTS,
    RELEASE_BACK_UNREADY,
    RELEASE_BACK_CAPACITY,
    RELEASE_BACK_UNTRIED, /* the old revision gets requests, and the canary none */
};

enum release_verdict release_rule_next(const struct release_view *v);

/* Whether the results so far call for a rollback. `tests` is as in the view. */
bool release_rule_is_worse(const struct release_evidence *e, uint32_t tests);
/* How many requests may be open, that is not yet counted, on the canary at a time. Each good result
 * allows one more, so a canary that fails slowly cannot take many requests. It is 0 while only
 * results of the old revision can tell whether those of the canary are bad. */
uint64_t release_rule_window(const struct release_evidence *e);

/* Writes the reason for RELEASE_BACK_FAILURES, for people. */
void release_rule_reason(const struct release_evidence *e, char *out, size_t size);
/* Writes the text after "waiting for", with a bound on the time. The verdict must be
 * RELEASE_WAIT_TIME, RELEASE_WAIT_RESULTS or RELEASE_WAIT_PROOF. */
void release_rule_waits_for(const struct release_view *v, char *out, size_t size);

#endif
