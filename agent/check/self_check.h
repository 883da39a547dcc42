/* The agent's checks of its own node. The node is ready after a cell has started, and offers a GPU
 * after a kernel has run on it in a cell (agent/gpu/usable.h). Failed checks are repeated.
 *
 * The cells belong to no function, and count against no capacity.
 *
 * Thread: the loop's. */
#ifndef AGENT_CHECK_SELF_CHECK_H
#define AGENT_CHECK_SELF_CHECK_H

#include "agent/check/check_cell.h"

enum { SELF_CHECK_GPUS_AT_ONCE = 4, SELF_CHECK_CELL_RETRY_MS = 5000 };

struct self_check;

/* All arguments are borrowed until self_check_free. runners: their directory. NOMEM. */
struct status self_check_new(struct self_check **out, struct instance_table *table,
                             struct agent_gpus *gpus, const char *runners);
/* Kills the running checks. Call it before the table closes. NULL is fine for both. */
void self_check_stop(struct self_check *s);
void self_check_free(struct self_check *s);

/* Collects results and starts the checks that are due. Call it about once a second, and when a
 * check's cell has ended. Returns true if the schedulers should hear of a change. */
bool self_check_step(struct self_check *s, uint64_t now_us);
/* Returns the check that an event of the instance table is about, or NULL. */
struct check_cell *self_check_find(struct self_check *s, struct id128 instance);
/* Returns no_cells of node_register. The text is updated in place for the life of s. */
const char *self_check_no_cells(const struct self_check *s);

#endif
