/* The metrics of vulnerabilities. Only the leader has them, so that sums count a finding once.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_METRICS_VULN_METRICS_H
#define SCHEDULER_SERVER_METRICS_VULN_METRICS_H

#include "scheduler/core/core.h"

struct status vuln_metrics_print(const struct core *c, uint64_t now_ms, struct buffer *out);

#endif
