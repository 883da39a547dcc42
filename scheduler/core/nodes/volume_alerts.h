/* The alerts about shared volumes and directories, from what agents report. */
#ifndef SCHEDULER_CORE_NODES_VOLUME_ALERTS_H
#define SCHEDULER_CORE_NODES_VOLUME_ALERTS_H

#include "scheduler/core/base/parts.h"

void volume_alerts_raise(struct core *c, struct core_time now, const struct node *n);

/* Returns the qualified name of the volume that the alert volumes_full is about, or an empty name
 * if the asker may not learn it. The alert's own text names only the namespace, because it reaches
 * webhooks, the log and support bundles. */
struct volume_alert_name {
    char text[2 * (NAME_BYTES_MAX + 1)];
};
struct volume_alert_name volume_alerts_largest(const struct core *c);

#endif
