/* Counts the results of both sides of a release, for each function and for the roots of all.
 *
 * A response counts at its end. One that stays open counts while open, and again if it then fails.
 * Results with one cause count once: those of a crash, a batch or a lost node, those of one
 * parent's children, and the 4xx of one browser. */
#ifndef SCHEDULER_CORE_RELEASES_RELEASE_RESULTS_H
#define SCHEDULER_CORE_RELEASES_RELEASE_RESULTS_H

#include "scheduler/core/base/parts.h"
#include "scheduler/state/values/release_tag.h"

struct release_group;

/* An attempt on the canary's side is open until it is counted, or leaves its instance. */
void release_results_close(struct attempt *a);

/* These count an attempt of a member of a release, before the attempt leaves its instance. */
void release_results_end(struct core *c, struct core_time now, struct attempt *a,
                         enum status_code code, const char *message);
void release_results_caller_left(struct core *c, struct core_time now, struct attempt *a);
/* Counts a call with that tag that was lost with its node. The function may have no release. */
void release_results_lost(struct core *c, struct core_time now, struct function_state *f,
                          struct release_tag tag, uint64_t duration_us);
/* Called each round. Counts the responses that have been open for long. */
void release_results_tick(struct core *c, struct core_time now, struct release_group *g);

#endif
