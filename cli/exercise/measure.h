/* The load of an exercise: spawns and calls of the probe function at fixed rates, and afterwards
 * the check of everything that the cluster acknowledged.
 *
 *     measure_start -> measure_window, any number of times -> measure_finish -> measure_close
 *
 * Thread: the conductor's. Spawns and calls each have a thread and connections of their own. */
#ifndef CLI_EXERCISE_MEASURE_H
#define CLI_EXERCISE_MEASURE_H

#include "cli/exercise/findings.h"
#include "cli/exercise/probe.h"

struct measure;
struct exercise_stage;

struct measure_window {
    struct measure_counts spawns, calls;
    uint64_t last_ok_us; /* of the whole load */
};

/* Deploys the probe, waits for a first success, and starts the exercise's load. The stage is
 * borrowed until measure_close. */
struct status measure_start(struct measure **out, struct exercise_stage *stage, struct errmsg *msg);
/* Counts the requests that were planned in [from_us, to_us) of trial_now_us. */
void measure_window(struct measure *m, uint64_t from_us, uint64_t to_us,
                    struct measure_window *out);
/* Whether spawns or calls do not succeed at the end of the span, and still may within rto. m may be
 * NULL. */
bool measure_may_recover(struct measure *m, struct span span);
/* Stops the load, asks for everything again, and calls findings_apply. Takes at most 80 s. */
void measure_finish(struct measure *m, struct exercise_trial *t);
/* After measure_finish; borrowed until measure_close. NULL for NULL. */
const struct findings *measure_findings(const struct measure *m);
/* Removes the probe. NULL is fine. */
void measure_close(struct measure *m);

#endif
