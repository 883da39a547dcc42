/* The rules for the paths and names of a decoded specification, and between its fields.
 *
 * Thread: any; no shared state. */
#ifndef AGENT_CELL_COMMON_CELL_SPEC_CHECK_H
#define AGENT_CELL_COMMON_CELL_SPEC_CHECK_H

#include "agent/cell/common/cell.h"

/* INVALID with a message that names the key. */
struct status cell_spec_check(const struct cell_spec *spec, struct errmsg *msg);

#endif
