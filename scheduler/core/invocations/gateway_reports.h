/* What only a gateway has seen of its calls: those that it has failed itself, and the times in
 * which they waited for a silent node or for a leader.
 *
 * A report changes figures only. An attempt keeps its slot until its agent or its node ends it. */
#ifndef SCHEDULER_CORE_INVOCATIONS_GATEWAY_REPORTS_H
#define SCHEDULER_CORE_INVOCATIONS_GATEWAY_REPORTS_H

#include "scheduler/core/base/parts.h"

/* Takes the failures and the stalls of a web_report. It does not answer. */
void gateway_reports_take(struct core *c, struct core_time now, uint64_t peer,
                          const struct web_report *report);

#endif
