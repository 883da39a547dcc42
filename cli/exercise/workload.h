/* What a run judges beside its probe: the user's checks and functions, and the load through a
 * gateway. Each of these is a subject with its own recovery time.
 *
 * Thread: the trial's. */
#ifndef CLI_EXERCISE_WORKLOAD_H
#define CLI_EXERCISE_WORKLOAD_H

#include "cli/exercise/samples.h"
#include "cli/exercise/trial.h"

enum subject_kind { SUBJECT_CHECK, SUBJECT_FUNCTION, SUBJECT_GATEWAY };

struct subject {
    enum subject_kind kind;
    const char *name;
    const char *detail;   /* a check's command; "" otherwise */
    const char *excuse;   /* why it is not judged; NULL: it is */
    struct bound limit;   /* of the recovery time, in ms. A check without one may never fail. */
    bool is_strict;       /* the same holds for it */
    uint64_t ok, failed;  /* from the first fault on */
    struct outage outage; /* the longest */
};

/* Adds a subject that has had no outage. Borrowed until the next call. */
struct subject *workload_add(struct trial *t, enum subject_kind kind, const char *name);
/* Takes the counts and the outage from requests that were sent every interval_us. */
void subject_measure(struct subject *s, const struct trial *t, const struct samples *samples,
                     uint64_t interval_us);

const char *workload_kind_name(enum subject_kind kind);
/* NONE: it is excused, or has no limit. NOT_MEASURED: the run ended before it had recovered. */
enum verdict subject_verdict(const struct subject *s);
/* Describes the first subjects that have the verdict; "" if there is none. */
const char *workload_with(struct trial *t, enum verdict v);
/* Whether the run passed its faults without a check or a function to judge. */
bool workload_is_platform_only(const struct trial *t);
/* Raises the value of the criterion rto to the worst subject that has this limit. */
void workload_apply(struct trial *t);

#endif
