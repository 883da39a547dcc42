/* Deletes the saved sandboxes that have expired, through the log. Until then, requests treat them
 * as deleted.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_CLUSTER_SAVE_EXPIRY_H
#define SCHEDULER_CORE_CLUSTER_SAVE_EXPIRY_H

#include "scheduler/core/base/parts.h"

enum { SAVE_EXPIRY_EVERY_US = 5 * 1000000, SAVE_EXPIRY_BATCH_MAX = 16 };

/* For the leader's tick. */
void save_expiry_tick(struct core *c, struct core_time now);

#endif
