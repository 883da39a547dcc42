/* What is announced about access: the alerts private_opened and review_overdue, and the notice that
 * tells an owner, who may not read alerts, of an opening. */
#ifndef SCHEDULER_CORE_ACCESS_ACCESS_ALERTS_H
#define SCHEDULER_CORE_ACCESS_ACCESS_ALERTS_H

#include "scheduler/core/base/parts.h"

struct peer;

/* For a pass of the alerts. */
void access_alerts_raise(struct core *c, struct core_time now);
/* Once per connection, tells the user of recent openings of the namespaces that they own. */
void access_alerts_tell(struct core *c, struct peer *p, const struct access_user *u,
                        uint64_t now_ms);

#endif
