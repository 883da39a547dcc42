/* Decides what a canary release does next. Pure functions over a view of the release.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_CORE_SCALING_RELEASE_RULE_H
#define SCHEDULER_CORE_SCALING_RELEASE_RULE_H

#include <stdbool.h>
#include <stdint.h>

enum {
    RELEASE_STEP_MIN_S = 5,
    RELEASE_FIRST_RESULTS = 50, /* end the first step, or else RELEASE_FIRST_MAX_S does */
    RELEASE_FIRST_MAX_S = 60,
    RELEASE_LATER_RESULTS = 200,
    RELEASE_LATER_MAX_S = 120,
    RELEASE_UNPROVEN_MAX = 8, /* invocations that a canary gets without one success */
    RELEASE_FAILED_STARTS_MAX = 3,
    RELEASE_NEVER_FITS_S = 10,
    RELEASE_NO_CAPACITY_S = 120,
    RELEASE_PATIENCE_S = 600, /* and the function's timeout: the bound of every other wait */
};

struct release_count {
    uint64_t results, failures;
};

/* What both revisions did over the same time. */
struct release_counts {
    struct release_count canary, old;
};

struct release_view {
    bool shifting; /* the canary gets invocations; false: its first instance is not ready yet */
    bool first_step, last_step, hold;
    struct release_counts step, total;
    uint32_t running;         /* invocations on the canary */
    uint32_t ready, starting; /* its instances */
    uint32_t failed_starts;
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
    RELEASE_WAIT_PROOF, /* the step's time is up, but what little is known is not good */
    RELEASE_GO_STEP,
    RELEASE_GO_DONE,
    RELEASE_BACK_FAILURES,
    RELEASE_BACK_STARTS,
    RELEASE_BACK_UNREADY,
    RELEASE_BACK_CAPACITY,
};

enum release_verdict release_rule_next(const struct release_view *v);

/* Whether the canary fails more often than the old revision, beyond what chance explains. */
bool release_rule_is_worse(const struct release_counts *step, const struct release_counts *total);
/* How many invocations may run on the canary at a time. Each success allows one more, so a canary
 * that fails slowly cannot take many invocations before its first result. */
uint64_t release_rule_window(const struct release_count *canary);

#endif
