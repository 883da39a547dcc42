/* Durable invocations on their way from a lane to an instance. */
#ifndef SCHEDULER_CORE_INVOCATIONS_DURABLE_H
#define SCHEDULER_CORE_INVOCATIONS_DURABLE_H

#include "scheduler/core/base/parts.h"

/* No durable attempt of a function starts for so long after one was refused. */
enum { REFUSED_PAUSE_US = 100000 };

void durable_init(struct core *c);
/* Frees w, whose attempt is over; its job stays busy. */
void durable_leave(struct core *c, struct attempt *w);
/* Queues the job again, first in its lane, and frees w; the attempt does not count. */
void durable_back(struct core *c, struct core_time now, struct attempt *w);
/* Called when the agent refused the attempt before it ran: queues the job again, last in its lane,
 * and pauses the function's durable work. */
void durable_refused(struct core *c, struct core_time now, struct attempt *w);
/* Starts the next durable invocation on a free instance. False when none may start at the
 * moment. */
bool durable_run(struct core *c, struct core_time now, struct function_state *f);
/* Takes over an attempt that an agent reports as running. False: it is not taken over. */
bool durable_adopt(struct core *c, struct core_time now, struct instance *i,
                   const struct attempt_report *r);
/* Notes a reported attempt that is not taken over, such as that of a node which was lost. Its
 * success still counts, so it is canceled only once its invocation has finished. Returns whether
 * it has been canceled now. */
bool durable_stray_note(struct core *c, const struct node *n, const struct attempt_report *r);
/* After each applied command. Returns the invocation that it made ready to run, or NULL; sets
 * *invocation to that of a command_spawn. */
const struct job *durable_applied(struct core *c, const struct command *cmd,
                                  enum status_code outcome, struct id128 *invocation);
void durable_role_lost(struct core *c, struct core_time now);
void durable_tick(struct core *c, struct core_time now);
/* Whether this invocation waits for the end of a hold. */
bool durable_is_held(const struct core *c, const struct job *j);

#endif
