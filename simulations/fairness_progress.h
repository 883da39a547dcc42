/* Judges the cluster over time: who waits and for how long, what the leader's claims and sums
 * hold, and where steady backlogs come to rest. */
#ifndef SIMULATIONS_FAIRNESS_PROGRESS_H
#define SIMULATIONS_FAIRNESS_PROGRESS_H

#include "simulations/fairness_evictions.h"

/* All zeros at first. */
struct fairness_progress {
    int64_t started_us; /* the last start */
    int64_t upset_us;   /* the last event after which capacity may move again */
    int64_t starts;     /* since the load has settled */
};

/* Each is called before the ledger records the event. */
void progress_start(struct fairness_progress *p, const struct shares *l);
void progress_eviction(struct fairness_progress *p, struct shares *l,
                       const struct eviction_group *e);
/* An instance stops for another reason than an eviction. */
void progress_stop(struct fairness_progress *p, const struct shares *l);
/* Called a few times a second. */
void progress_sample(struct fairness_progress *p, struct shares *l);
void progress_end(const struct fairness_progress *p, struct shares *l);

#endif
