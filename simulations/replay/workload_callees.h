/* Turns the names in callees= into a graph of functions.
 *
 * Thread: the owner's. */
#ifndef SIMULATIONS_REPLAY_WORKLOAD_CALLEES_H
#define SIMULATIONS_REPLAY_WORKLOAD_CALLEES_H

#include "simulations/replay/workload.h"

/* Fills in each function's callees, once all files are read. INVALID or LIMIT, as FILE:LINE: what
 * is wrong, for a bad, unknown or repeated name, a cycle, or a chain that is too long. */
struct status workload_callees_resolve(struct workload *w, struct errmsg *msg);

#endif
