/* Deletes the builders of build steps once they are idle, since they keep secrets and layers in
 * use. A build that needs such a builder again has it created again. Also ends the waiting holds
 * that killed deploys leave behind.
 *
 * Thread: the core's, on the leader. */
#ifndef SCHEDULER_CORE_CLUSTER_STEP_BUILDERS_H
#define SCHEDULER_CORE_CLUSTER_STEP_BUILDERS_H

#include "scheduler/core/base/parts.h"

enum { STEP_BUILDERS_PERIOD_MS = 5000 }; /* also the least age of a deleted builder */

void step_builders_tick(struct core *c, struct core_time now);

#endif
