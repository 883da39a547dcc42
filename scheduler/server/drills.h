/* The orders of exercises, on their way to daemons:
 *
 *     exercise.step -> committed -> a drill to each target -> one answer, with a row per target
 *     exercise.check and exercise.status -> the same without the log
 *     exercise.stop, on any scheduler -> a drill to every daemon that this scheduler reaches
 *
 * While faults of a run that is over may last, every scheduler repeats the stop to its targets, so
 * that a target hears it over any connection that comes back. Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DRILLS_H
#define SCHEDULER_SERVER_DRILLS_H

#include "scheduler/server/base/server_internal.h"

/* Takes a drill of another scheduler, or a drill_state. */
void drills_receive(struct server *s, struct session *from, const struct message *m);
void drills_tick(struct server *s, struct core_time now);
/* Call it after the core is freed, which ends the steps that wait for the log. */
void drills_close(struct server *s);

#endif
