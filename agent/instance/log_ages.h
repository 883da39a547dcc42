/* The age of the lines in a node's logs, of instances that live and of those that have ended. A
 * function may print its input, so its lines go in time, too (docs/concepts/retention.md).
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_INSTANCE_LOG_AGES_H
#define AGENT_INSTANCE_LOG_AGES_H

#include "common/ids.h"
#include "common/leftovers.h"
#include "common/status.h"

struct log_keys;

enum { LOG_DELETIONS_MAX = 64 };

/* A deleted namespace. Instances that start later belong to a new namespace of the same name. */
struct log_deletion {
    struct name space; /* empty: unused */
    uint64_t before_ms;
};

struct log_ages {
    const char *data;      /* the agent's folder */
    uint64_t keep_ms;      /* logs.keep */
    uint64_t retention_ms; /* the cluster's setting; 0: it has none */
    uint64_t now_ms;       /* Unix */
    struct log_deletion deletions[LOG_DELETIONS_MAX];
};

/* How old a line may get: as the cluster's setting says; without one 7 days, or, except in the
 * log of a phi function, logs.keep where that is longer. */
uint64_t log_ages_limit_ms(const struct log_ages *a, bool phi);
/* Erases the lines that would pass their limit before the next call but one: call it every step of
 * the sweep. An ended log that has no younger line, or whose namespace was deleted, goes as a
 * whole. Failures are logged. */
void log_ages_trim(const struct log_ages *a);
/* Counts the logs that have lines, and finds the one that is nearest to its limit. */
void log_ages_survey(const struct log_ages *a, struct finding *f);
/* Counts the unencrypted logs below the agent's data directory that have lines or may get some. */
size_t log_ages_count_plain(const char *data);
/* Calls log_keys_rewrap for every log there, on the thread that owns the keys. */
void log_ages_rewrap(const char *data, struct log_keys *keys);
/* Writes a marker as the log of an instance that has just ended. */
struct status log_ages_mark(const struct log_ages *a, const char *marker, struct errmsg *msg);

#endif
