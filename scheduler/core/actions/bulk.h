/* Cancels, redrives, purges or releases the durable invocations of a function.
 *
 * The leader proposes one batch of commands at a time, so a request costs the same per turn
 * whatever the backlog. A request handles one batch. With the argument `all`, batches follow each
 * other until as many invocations are handled as there were at the start. */
#ifndef SCHEDULER_CORE_ACTIONS_BULK_H
#define SCHEDULER_CORE_ACTIONS_BULK_H

#include "scheduler/core/base/parts.h"

enum { BULK_BATCH_MAX = 1000 };

/* Proposes the command for each invocation of the function in m that it applies to, and answers the
 * peer with the counts. The command's own invocation is ignored. */
void bulk_start(struct core *c, struct core_time now, uint64_t peer, const struct message *m,
                const struct command *cmd);

#endif
