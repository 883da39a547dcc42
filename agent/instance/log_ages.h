/* The age of the lines in a node's logs, of instances that live and of those that have ended. A
 * function may print its input, so its lines go in time, too (docs/concepts/retention.md).
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_INSTANCE_LOG_AGES_H
#define AGENT_INSTANCE_LOG_AGES_H

#include "common/leftovers.h"
#include "common/status.h"

struct log_ages {
    const char *data;      /* the agent's folder */
    uint64_t keep_ms;      /* logs.keep */
    uint64_t retention_ms; /* the cluster's setting; 0: it has none */
    uint64_t now_ms;       /* Unix */
};

/* How old a line may get: as the cluster's setting says; without one 7 days, or in a log that is
 * not sealed logs.keep where that is longer. */
uint64_t log_ages_limit_ms(const struct log_ages *a, bool sealed);
/* Erases the lines that would pass their limit before the next call but one: call it every step of
 * the sweep. An ended log that has no younger line goes as a whole. Failures are logged. */
void log_ages_trim(const struct log_ages *a);
/* Counts the logs that have lines, and finds the one that is nearest to its limit. */
void log_ages_survey(const struct log_ages *a, struct finding *f);
/* Writes a marker as the log of an instance that has just ended. */
NODISCARD struct status log_ages_mark(const struct log_ages *a, const char *marker,
                                      struct errmsg *msg);

#endif
