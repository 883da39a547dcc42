/* Runs the handler that the table of requests (access/access_rows.h) names for a query or an
 * action. The gate has authorized the request by the same row. */
#ifndef SCHEDULER_CORE_HANDLERS_H
#define SCHEDULER_CORE_HANDLERS_H

#include "scheduler/core/base/parts.h"

/* A follower answers NOT_LEADER. */
void handlers_run(struct core *c, struct core_time now, uint64_t peer, const struct message *m);

#endif
