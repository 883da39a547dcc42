/* The durable invocations of a user's function that a fault has made fail. Their backoff may
 * outlast the run, so the dead letters can be counted only once they have ended.
 *
 * Thread: the link's, blocking. */
#ifndef CLI_EXERCISE_RETRIED_H
#define CLI_EXERCISE_RETRIED_H

#include "cli/common/leader_link.h"

/* Set the first three fields. */
struct retried {
    const char *function;
    uint64_t from_ms, to_ms; /* Unix time of the faults */
    uint64_t hit, unfinished;
};

/* Counts the invocations that existed during the faults and have had a failed attempt. Stops early
 * once some are unfinished. */
struct status retried_count(struct retried *r, struct leader_link *link, struct errmsg *msg);

#endif
