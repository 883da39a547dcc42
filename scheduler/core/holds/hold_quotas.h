/* Ends the holds that keep a namespace above its quota, or on a node that it may no longer use
 * (reserved_nodes.h), after a notice.
 *
 * scaling/quotas.c makes instances leave until those that stay fit the quota. Other leaving
 * instances stop when their work is done, but a held instance does not. So a leaving hold, such as
 * one of an old revision, goes on only while it fits beside those that stay. */
#ifndef SCHEDULER_CORE_HOLDS_HOLD_QUOTAS_H
#define SCHEDULER_CORE_HOLDS_HOLD_QUOTAS_H

#include "scheduler/core/base/parts.h"

/* Checks all holds once a second, and clears holds_run where none is left. */
void hold_quotas_tick(struct core *c, struct core_time now);

#endif
