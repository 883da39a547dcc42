/* What the leader has counted of each function since it began to lead, for metrics, and its flush.
 * The one header of usage.c that the edge includes.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_STATS_USAGE_TOTALS_H
#define SCHEDULER_CORE_STATS_USAGE_TOTALS_H

#include "scheduler/core/core.h"

enum usage_outcome {
    USAGE_OK,
    USAGE_FAILED,
    USAGE_TIMEOUT,
    USAGE_LIMIT,
    USAGE_CRASHED,
    USAGE_UNKNOWN,
    USAGE_OUTCOMES,
};

enum {
    USAGE_NAMED_MAX = 500, /* functions with totals of their own, divided as common/share.h says */
    USAGE_ROWS_MAX = 2 * USAGE_NAMED_MAX,
    USAGE_BOUNDS = 16,
    USAGE_STATUSES_MAX = 16, /* HTTP statuses of a function that are counted apart */
};

/* Stands for all functions without totals of their own. No function can have this name. */
#define USAGE_OTHERS "(others)"

/* The upper bounds of usage_totals.durations, inclusive. */
extern const uint64_t usage_bounds_us[USAGE_BOUNDS];

struct usage_totals {
    uint64_t calls[USAGE_OUTCOMES];
    uint64_t attempts[USAGE_FAILED + 1]; /* of durable invocations */
    uint64_t cold_starts;
    uint64_t durations[USAGE_BOUNDS + 1]; /* each of its own range; the last is over all bounds */
    uint64_t duration_us;
};

/* HTTP requests, as skep-web saw them. */
struct web_totals {
    struct {
        uint32_t status; /* 0: the entry is free */
        uint64_t count;
    } statuses[USAGE_STATUSES_MAX];
    uint64_t other_statuses;
    uint64_t durations[USAGE_BOUNDS + 1];
    uint64_t duration_us;
};

struct usage_row {
    const char *function;
    struct usage_totals totals;
    const struct web_totals *web; /* NULL: it has had no HTTP request */
    uint64_t calls_queued, durable_queued, instances;
};

/* Writes a row for each function that has totals of its own, and one for the others if any was
 * used; returns how many. The names are good until the core's next event. */
unsigned usage_rows(const struct core *c, struct usage_row out[USAGE_ROWS_MAX]);

/* Before a planned change of the leader: proposes the usage that is not committed yet, and records
 * the open steps of the statistics. */
void usage_flush(struct core *c, struct core_time now);
/* Whether a proposal of usage is open or due. A failed proposal ends the flush. */
bool usage_is_flushing(const struct core *c);

#endif
