/* What follows for an instance when its node reports one of its GPUs as unhealthy. The worst of its
 * devices counts, and a device that the driver no longer lists has failed.
 *
 *     degraded: the instance serves until a replacement is ready, and stays if the device recovers
 *     failed:   it takes no more work, whatever becomes of the device; a start is stopped
 *
 * scaling/leaving.h does the rest. A hold goes on in both cases: nothing can replace it, and its
 * owner may have files to save.
 *
 * All of it is soft state. A new leader learns it from the nodes' registrations. */
#ifndef SCHEDULER_CORE_NODES_GPU_HEALTH_H
#define SCHEDULER_CORE_NODES_GPU_HEALTH_H

#include "scheduler/core/base/parts.h"

/* Judges the instances of a registered node by the inventory that it has just reported. */
void gpu_health_follow(struct core *c, struct core_time now, struct node *n);
/* Names the instance's unhealthy device and the cause. False: it has none. */
bool gpu_health_explain(const struct instance *i, char out[REASON_BYTES_MAX]);

#endif
