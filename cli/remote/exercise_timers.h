/* Tells the cluster which exercises have a timer, so that it notices a timer that never runs.
 *
 * Thread: one, blocking. */
#ifndef CLI_REMOTE_EXERCISE_TIMERS_H
#define CLI_REMOTE_EXERCISE_TIMERS_H

#include "cli/remote/host_setup.h"

/* Also warns of each exercise that would be refused now. Prints failures as warnings. */
void exercise_timers_tell(struct cluster_view *v, const struct host_wishes *w);

#endif
