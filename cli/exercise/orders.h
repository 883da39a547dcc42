/* The requests by which the CLI conducts a run. Each is safe to repeat, and is repeated while the
 * cluster has no leader.
 *
 * Thread: the link's. */
#ifndef CLI_EXERCISE_ORDERS_H
#define CLI_EXERCISE_ORDERS_H

#include "cli/common/leader_link.h"
#include "cli/exercise/trial.h"

/* Whether the cluster's state refused a request, as opposed to the user's permissions. */
bool orders_is_refusal(struct status s, const struct errmsg *msg);

/* Asks whether each target would accept the step's fault. DENIED, UNSUPPORTED and the like come
 * from the cluster; CONFLICT names the first target that would not. */
struct status orders_check(struct leader_link *link, struct exercise_trial *t, size_t step,
                           struct errmsg *msg);
struct status orders_begin(struct leader_link *link, struct exercise_trial *t, struct errmsg *msg);
/* FAILED: a target refused the order. CONFLICT: the run is over. */
struct status orders_step(struct leader_link *link, struct exercise_trial *t, size_t step,
                          struct errmsg *msg);
/* How many attempts the leader has failed or slowed in the step; 0 when it does not say. */
uint64_t orders_count(struct leader_link *link, struct exercise_trial *t, size_t step);
/* Ends a fault that is held. The run goes on. */
struct status orders_release(struct leader_link *link, struct exercise_trial *t, size_t step,
                             struct errmsg *msg);
/* Records that the run could not begin. */
struct status orders_refuse(struct leader_link *link, struct exercise_trial *t, const char *why,
                            struct errmsg *msg);
/* Records the verdict, and ends the faults. Once the run has ended, it adds the subjects' verdicts.
 * report may be NULL. CONFLICT for a pass that came after the run was stopped or abandoned. */
struct status orders_end(struct leader_link *link, struct exercise_trial *t, enum verdict verdict,
                         const struct digest *report, uint32_t within_ms, struct errmsg *msg);

/* Sends `stop` to all schedulers at once; an empty run means every run. Succeeds if any scheduler
 * takes it, and msg then has that scheduler's answer. *taken and *asked count schedulers. */
struct status orders_stop(const struct client *c, const char *run, size_t *taken, size_t *asked,
                          struct errmsg *msg);

#endif
