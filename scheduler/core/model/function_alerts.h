/* The alerts whose object is a function, for the metric skep_function_alert. The only header of
 * alerts.c that the server includes.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_MODEL_FUNCTION_ALERTS_H
#define SCHEDULER_CORE_MODEL_FUNCTION_ALERTS_H

#include "scheduler/core/core.h"

/* Calls fn for each such alert that `skep alerts` lists, as the last pass found them. */
void function_alerts_each(const struct core *c, struct core_time now,
                          void (*fn)(void *data, const char *function, const char *kind),
                          void *data);

#endif
