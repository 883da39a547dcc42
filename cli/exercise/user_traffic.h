/* The leader's counters of the functions that users run, which an exercise must not harm unseen.
 *
 * Thread: the link's, blocking. */
#ifndef CLI_EXERCISE_USER_TRAFFIC_H
#define CLI_EXERCISE_USER_TRAFFIC_H

#include "cli/exercise/evidence.h"

/* A few calls count as 20, so that one failure is not a high share. */
uint64_t user_errors_share(uint64_t failures, uint64_t calls);
/* The failed share of the last minute's calls, without those of the probe, of a target and of
 * --except. */
struct status user_errors_read(struct leader_link *link, const struct exercise_trial *t,
                               uint32_t timeout_ms, uint64_t *share, struct errmsg *msg);
/* The dead letters of a function, or of all functions for NULL. */
struct status user_dead_read(struct leader_link *link, const char *function, uint64_t *count,
                             struct errmsg *msg);

/* The leader's current interval of a function's counters. */
struct traffic_mark {
    uint64_t time_ms, failures;
    struct latency latency; /* of the last interval with calls */
};
struct traffic_mark user_traffic_mark(struct leader_link *link, const char *function);
/* The function's failures and latency since the mark. */
struct traffic user_traffic_since(struct leader_link *link, const char *function,
                                  const struct traffic_mark *mark);

#endif
