/* What a run judges beside its probe: the user's checks, functions and URLs, and the load through
 * a gateway. Each of these is a subject. subject_verdict is the only definition of "passed":
 *
 *     it was down for longer than its limit, or failed where it may not     failed
 *     a fault hit it, and it was seen to serve while each such fault lasted passed
 *     otherwise                                                             not measured
 *
 * Thread: the trial's. */
#ifndef CLI_EXERCISE_WORKLOAD_H
#define CLI_EXERCISE_WORKLOAD_H

#include "cli/exercise/samples.h"
#include "cli/exercise/trial.h"

enum subject_kind { SUBJECT_CHECK, SUBJECT_FUNCTION, SUBJECT_GATEWAY, SUBJECT_URL };

/* A set of steps has this bit for each member. */
#define STEP_BIT(step) (UINT32_C(1) << (step))
static_assert(EXERCISE_STEPS_MAX <= 32, "a set of steps has 32 bits");

struct subject {
    enum subject_kind kind;
    const char *name;
    const char *detail;   /* a check's command; "" otherwise */
    const char *excuse;   /* why it is not judged; NULL: it is */
    struct bound limit;   /* of the recovery time, in ms. A check without one may never fail. */
    bool is_strict;       /* the same holds for it */
    bool is_named;        /* a step aims at the function, so the run needs its verdict */
    uint64_t ok, failed;  /* from the first fault on */
    struct outage outage; /* the longest that was seen */
    uint32_t hit;         /* the steps whose fault hit it */
    uint32_t served;      /* the steps at whose end it served */
    const char *spared;   /* why no fault hit it; may be NULL */
    bool was_down;        /* at the end of a fault */
    bool is_blind;        /* nobody saw it at the end of a fault */
    uint64_t unseen_us;   /* its outage may have been this much longer */
    bool lacks_steps;     /* some fault was not reached, or took no effect */
    bool fails_too_often; /* by abort.user_errors */
    enum verdict retries; /* of the function that calls.fail hits, by `dead`; NONE otherwise */

    const struct trial_callees *callees; /* of a check; may be NULL */

    /* Of a URL: */
    const char *users;  /* who has it */
    const char *doubt;  /* why its success proves nothing; may be NULL */
    const char *remedy; /* NULL unless it was not served */
};

/* ---- One subject ---- */

/* NONE only for a gateway's load without a limit, which the criterion `cut` judges, and for a URL
 * without a limit. */
enum verdict subject_verdict(const struct subject *s);
/* Why the verdict is NOT_MEASURED; NULL for the other verdicts. */
const char *subject_doubt(const struct subject *s);
/* Takes counts, outage and service from requests that were sent every interval_us. */
void subject_measure(struct subject *s, const struct exercise_trial *t,
                     const struct samples *samples, uint64_t interval_us);
/* Whether such requests do not succeed at the end of the span, and still may within the limit. */
bool subject_may_recover(const struct samples *samples, struct span span, struct bound limit,
                         uint64_t interval_us);
/* How the cluster's record names the subject (proto/drill.h). */
const char *subject_key(struct exercise_trial *t, const struct subject *s);

/* ---- The subjects of a run ---- */

/* Adds a subject that has had no outage. Borrowed until the next call. */
struct subject *workload_add(struct exercise_trial *t, enum subject_kind kind, const char *name);
const char *workload_kind_name(enum subject_kind kind);
/* Leaves out the faults that took no effect, and raises the value of the criterion rto to the worst
 * subject that has this limit. */
void workload_apply(struct exercise_trial *t);

/* These describe their first subjects, or return "". */
const char *workload_failed(struct exercise_trial *t);
/* The subjects that were not measured, and without which the run cannot pass. */
const char *workload_missing(struct exercise_trial *t);
/* All checks and functions that were not measured. */
const char *workload_unproven(struct exercise_trial *t);

/* Whether the run passed its faults, but proves nothing about any function of a user. */
bool workload_is_platform_only(const struct exercise_trial *t);
/* The name of the run's verdict, or EXERCISE_PLATFORM_ONLY. */
const char *workload_verdict_name(const struct exercise_trial *t);

#endif
