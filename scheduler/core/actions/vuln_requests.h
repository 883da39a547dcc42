/* What agents and users send about inventories and vulnerabilities, and what the leader tells of
 * them. The handlers of queries and actions are declared by access_rows.h. */
#ifndef SCHEDULER_CORE_ACTIONS_VULN_REQUESTS_H
#define SCHEDULER_CORE_ACTIONS_VULN_REQUESTS_H

#include "scheduler/core/base/parts.h"

void vuln_requests_inventory(struct core *c, struct core_time now, uint64_t peer,
                             const struct message *m);
void vuln_requests_report(struct core *c, struct core_time now, uint64_t peer,
                          const struct message *m);

/* query/query_vulns.c */
void vuln_alerts(struct core *c, struct core_time now);

#endif
