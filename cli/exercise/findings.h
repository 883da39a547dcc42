/* What the measuring client found in a run, and the values of criteria that follow from it. Times
 * are those of trial_now_us.
 *
 * Thread: the owner's. */
#ifndef CLI_EXERCISE_FINDINGS_H
#define CLI_EXERCISE_FINDINGS_H

#include "cli/exercise/samples.h"
#include "cli/exercise/trial.h"

enum {
    FINDINGS_GAPS_MAX = 64,
    STALL_US = 1000 * 1000,    /* the client did not run for so long */
    ISOLATION_US = 500 * 1000, /* the client reached no scheduler for so long */
};

/* A time in which the client could not observe the cluster. */
struct gap {
    uint64_t from_us, to_us;
    bool stalled; /* false: isolated */
};

/* The result of asking again for each acknowledged spawn. */
struct recheck {
    uint64_t acknowledged, done, dead, lost, twice;
    uint64_t unchecked; /* not finished, or not answered */
    bool complete;      /* each of them is accounted for */
};

struct findings {
    struct samples spawns, calls;
    uint64_t from_us, to_us; /* of the load */
    struct gap gaps[FINDINGS_GAPS_MAX];
    size_t gaps_count;
    bool overflowed;   /* requests or gaps were too many to record */
    size_t schedulers; /* of the cluster */
    struct recheck recheck;
    struct buffer journal;
    struct outage recovery[EXERCISE_STEPS_MAX]; /* of ordered faults, after findings_apply */
};

enum phase { PHASE_BEFORE, PHASE_DURING, PHASE_AFTER, PHASES };

const char *phase_name(enum phase p);
/* A phase that the run did not reach is empty. */
struct span findings_phase(const struct findings *f, const struct exercise_trial *t, enum phase p);

/* Extends a gap of the same kind that reaches from_us, or adds a gap. */
void findings_gap(struct findings *f, struct gap gap);
/* Gives the trial its values of rto, lost, twice, errors, call_errors and p99, and notes. If the
 * client stalled or was cut off, the verdict is "not measured", unless work was lost or finished
 * twice. */
void findings_apply(struct findings *f, struct exercise_trial *t);
void findings_close(struct findings *f);

#endif
