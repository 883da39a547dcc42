/* Compares a run's figures with the want keys of its functions.
 *
 * Thread: the owner's. */
#ifndef SIMULATIONS_REPLAY_WANTS_H
#define SIMULATIONS_REPLAY_WANTS_H

#include "simulations/replay/replay.h"

enum wants_verdict { WANTS_NONE, WANTS_MET, WANTS_MISSED };

/* Both write a line for each missed want to `report`, which may be NULL. */
enum wants_verdict wants_check(const struct workload_function *f, const struct replay_run *run,
                               FILE *report);
/* Counts the functions that miss a want. */
size_t wants_missed(const struct workload *w, const struct replay_run *run, FILE *report);

#endif
