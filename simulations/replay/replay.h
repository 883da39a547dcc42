/* Plays a workload against the leader's core under a virtual clock. The agents are models
 * (model_agents.h), and a proposed command commits at once.
 *
 * Thread: the owner's. Running out of memory ends the process. */
#ifndef SIMULATIONS_REPLAY_REPLAY_H
#define SIMULATIONS_REPLAY_REPLAY_H

#include "scheduler/core/core.h"
#include "simulations/replay/model_pools.h"
#include "simulations/replay/tally.h"
#include "simulations/replay/workload.h"

#include <stdio.h>

/* One variant of a workload, and the sum of its seeds. */
struct replay_run {
    char label[64];
    char idle[UNIT_STRING_BYTES]; /* of every function; empty: as the workload says */
    size_t nodes_count;           /* the node lines keep their proportions */
    bool timers_as_calls;

    uint64_t seeds_count;
    double cpu_s, gpu_s; /* the capacity of the nodes in no pool, integrated over time */
    struct machine_sums machines;
    struct tally *tallies; /* by the functions' index */
};

/* Plays one seed and adds its counts to the run. warnings may be NULL. Fails, naming the file and
 * line, if the core refuses a function, a setting or an action. */
struct status replay_play(const struct workload *w, struct replay_run *run, uint64_t seed,
                          FILE *warnings, struct errmsg *msg);
/* Checks the run's manifests without playing it. */
struct status replay_check(const struct workload *w, const struct replay_run *run,
                           struct errmsg *msg);
void replay_run_close(struct replay_run *run);

#endif
