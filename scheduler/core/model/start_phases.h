/* What starts cost. */
#ifndef SCHEDULER_CORE_MODEL_START_PHASES_H
#define SCHEDULER_CORE_MODEL_START_PHASES_H

#include "scheduler/core/base/parts.h"

/* With the phases that only the leader sees. */
enum { STARTS_PHASES_MAX = START_PHASES_MAX + 4 };
/* The agent reports that the instance serves: records what the start cost. */
void start_ready(struct core *c, struct core_time now, struct instance *i,
                 const struct instance_report *r);
/* Writes the phases of the instance's start, except those before late_us, into out, which has room
 * for START_PHASES_MAX + 2. Returns how many. */
size_t start_phases(const struct instance *i, uint64_t late_us, struct start_phase *out);
/* "cold: no snapshot yet: it is being made", "restored from memory" */
void start_origin(const struct instance *i, char *out, size_t out_size);
/* "place 0.3 ms, cell 1.1 ms" */
void start_print(const struct start_phase *phases, size_t count, char *out, size_t out_size);
/* Called at the first result of an invocation that waited for its instance's start. Writes all
 * phases of the waiting into the journal and into out. Returns how many. */
size_t start_waited(struct core *c, struct core_time now, const struct attempt *w,
                    struct start_phase out[STARTS_PHASES_MAX]);

#endif
