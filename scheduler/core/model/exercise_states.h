/* The soft state of the open runs of exercises, with the stops that are not committed yet.
 * cluster/exercise_runs.c acts on it. */
#ifndef SCHEDULER_CORE_MODEL_EXERCISE_STATES_H
#define SCHEDULER_CORE_MODEL_EXERCISE_STATES_H

#include "scheduler/core/base/parts.h"
#include "scheduler/state/exercises.h"

struct exercise_runs {
    struct call_fault *faults; /* call_faults.h */
    struct run_stop *stops;
    uint64_t look_us;        /* when the tick looks at the records next */
    uint64_t term, leads_us; /* the last term that this scheduler led in, and since when */
    uint32_t pending;        /* proposals */
};

/* Returns core.runs, which it creates on first use. */
struct exercise_runs *exercise_runs_of(struct core *c);
/* Whether the run is open, and no stop of it waits to be committed. */
bool exercise_runs_goes_on(const struct core *c, const struct state_exercise *e);
/* The user whose stop of that run is not committed yet; NULL: there is none. */
const char *exercise_runs_stopper(const struct core *c, struct id128 run);
/* Notes that the user `by` has stopped the run. */
void exercise_stop_note(struct core *c, const struct state_exercise *e, const char *by);
/* Forgets the stops of runs that have ended. all: also those of runs that are still open. */
void exercise_stops_prune(struct core *c, bool all);

#endif
