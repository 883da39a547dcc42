/* Each namespace's use of the shared resources against its bounds, for `skep namespace usage` and
 * the alert namespace_full. */
#ifndef SCHEDULER_CORE_CLUSTER_NAMESPACE_USAGE_H
#define SCHEDULER_CORE_CLUSTER_NAMESPACE_USAGE_H

#include "scheduler/core/base/parts.h"

/* For a pass of the alerts: the namespaces that are at a bound of the stored resources. */
void namespace_usage_alert(struct core *c, struct core_time now);

#endif
