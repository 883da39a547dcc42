/* Retention for the texts that a function wrote and that the leader's soft state quotes. In such a
 * text, the quote is everything after the first ": ".
 *
 *     decisions (decisions.h)   the error of a failed attempt, the last log line of a failed start
 *     a function's trial        the same log line; alerts and queries copy it from there
 *     a canary release          the canary's last error
 *     an instance's origin      why its memory snapshot was not used
 *     failures (failures.h)     the whole error of a call; they expire with activities_tick
 *
 * A quote is erased when the state would drop an invocation of the same age. The error of an
 * attempt is erased with its invocation, and is never quoted for `data_class: phi`. */
#ifndef SCHEDULER_CORE_CLUSTER_QUOTES_H
#define SCHEDULER_CORE_CLUSTER_QUOTES_H

#include "scheduler/core/core.h"

/* Erases expired quotes, a slice at a time. A former leader has quotes too. */
void quotes_tick(struct core *c, struct core_time now);
/* For a retention scan: visits each quote, with its function and the time from which its age
 * counts. */
void core_quotes(const struct core *c,
                 void (*fn)(void *data, const char *function, uint64_t quoted_ms), void *data);

#endif
