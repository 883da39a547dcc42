/* Whether a function has waited for capacity, for replays. */
#ifndef SCHEDULER_CORE_SCALING_FUNCTION_WAITS_H
#define SCHEDULER_CORE_SCALING_FUNCTION_WAITS_H

#include "scheduler/core/core.h"

/* When no node last had capacity for an instance of the function; 0: never. A quota is no such
 * reason. */
uint64_t function_lacked_node_us(const struct core *c, const char *function);

#endif
