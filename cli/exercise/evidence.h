/* Decides whether a step's fault took effect, from views of the cluster and from traffic. What the
 * targets confirm does not count.
 *
 * Thread: one. */
#ifndef CLI_EXERCISE_EVIDENCE_H
#define CLI_EXERCISE_EVIDENCE_H

#include "cli/exercise/trial.h"
#include "cli/exercise/view.h"

struct latency {
    uint64_t p50_us, p99_us; /* 0: no requests */
};

/* What callers saw during the fault, and their latency before the first fault. */
struct traffic {
    uint64_t limited, failed;
    struct latency before, during;
};

struct sighting;

struct evidence {
    struct exercise_trial *trial;
    struct trial_step *step;
    struct name leader; /* when the step began */
    uint64_t term;
    struct name new_leader; /* of the first later term */
    uint64_t new_term;
    uint64_t commit, since_us;
    size_t peers_away; /* from the leader, when the step began */
    bool lost_peers;
    bool takes_quorum; /* the other schedulers are no majority */
    uint32_t views, leaderless;
    struct sighting *sightings; /* of each target */
};

/* `before` is the last view before the order. */
void evidence_init(struct evidence *e, struct exercise_trial *t, size_t step,
                   const struct view *before);
void evidence_observe(struct evidence *e, const struct view *v, uint64_t now_us);
/* Whether the views alone show the effect on every target. */
bool evidence_is_complete(const struct evidence *e);
/* Sets the step's took_effect and evidence. */
void evidence_judge(const struct evidence *e, const struct traffic *traffic);

#endif
