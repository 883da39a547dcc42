/* What both sides of a canary release have answered, and how the sides compare.
 *
 * Results are compared only within a stratum: a set of requests of which the canary had one share.
 * The observed and the expected counts of all strata add up. So an outage that hits both sides in
 * a step with a large share does not count against the canary.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_CORE_RELEASES_RELEASE_EVIDENCE_H
#define SCHEDULER_CORE_RELEASES_RELEASE_EVIDENCE_H

#include <stdint.h>

enum release_outcome {
    RELEASE_SUCCESS,
    RELEASE_FAILURE,
    RELEASE_REJECTION, /* an HTTP status from 400 to 499 */
    /* The response had begun, and then hit its timeout, was left by its caller, or is still open
     * after 60 s. */
    RELEASE_UNFINISHED,
};

/* The results include the failures, rejections and unfinished responses, but not the repeats. */
struct release_count {
    uint64_t results, failures, rejections, unfinished, repeats;
};

static inline uint64_t release_count_successes(const struct release_count *c)
{
    return c->results - c->failures - c->rejections - c->unfinished;
}

/* What both revisions did over the same time. */
struct release_counts {
    struct release_count canary, old;
};

/* The results of both sides, and the bad ones among them. */
struct release_table {
    double canary, canary_bad, old, old_bad;
    double expected; /* bad results of the canary, if the sides are equal */
};

/* All zeros is the evidence of a release without results. */
struct release_evidence {
    struct release_counts step, total;
    struct release_counts recent, late;              /* the open strata */
    struct release_table closed[RELEASE_UNFINISHED]; /* the others, by bad outcome less one */
    bool borrows; /* `recent` has requests that the canary could not have taken */
};

/* Counts one response, once, at its end. */
void release_evidence_add(struct release_evidence *e, bool canary, enum release_outcome outcome);
/* The same for a request that was routed before the step began. Such requests are slow ones and
 * had another share, so among those of the step they would distort both rates. */
void release_evidence_add_late(struct release_evidence *e, bool canary,
                               enum release_outcome outcome);
/* The same for a request of this step that went to the old revision while the canary could not take
 * one, because its window was full or it was busy. While the canary's share grows, it has more fast
 * results than slow ones, so it is compared only with requests that it could have taken. */
void release_evidence_add_aside(struct release_evidence *e, enum release_outcome outcome);
/* Counts a further request that failed on the canary by the same event as an earlier one, such as
 * one crash or one batch. It narrows the window, but is no result and no evidence. */
void release_evidence_repeat(struct release_evidence *e);
/* Begins a new step. */
void release_evidence_step(struct release_evidence *e);

/* Sums the strata that have results of both sides, for an outcome other than a success. Failures
 * are bad in each table, so that a revision may turn a failure into a milder outcome. */
struct release_table release_evidence_table(const struct release_evidence *e,
                                            enum release_outcome outcome);
/* The G statistic of the hypothesis that the sides are equal, less the correction for `tests`
 * comparisons that decide together. It is at most 0 if the canary's rate is not clearly higher. */
double release_evidence_score(const struct release_evidence *e, enum release_outcome outcome,
                              uint32_t tests);

#endif
