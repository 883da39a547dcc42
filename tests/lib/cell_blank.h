/* Starts a cell as the agent's pool does, where the environment says CELL_BLANK=1: a blank cell
 * that is no more than like what is asked for, which then becomes that. So that every test of cells
 * can run both ways.
 *
 * Thread: any. */
#ifndef TESTS_LIB_CELL_BLANK_H
#define TESTS_LIB_CELL_BLANK_H

#include "agent/cell/common/cell_client.h"

/* Where a cell of this kind cannot come from a pool, or the environment does not ask for it, the
 * same as cell_start with standard error as the log. */
struct status cell_blank_or_start(const char *program, const struct cell_order *order,
                                  const struct cell_spec *spec, struct cell_process *process,
                                  struct cell_client *client, struct errmsg *msg);

#endif
