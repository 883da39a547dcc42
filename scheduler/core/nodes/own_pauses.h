/* A scheduler that stands still hears nobody: its process or its virtual machine is paused, or its
 * event loop is blocked. So the timers that measure someone else's absence leave that time out.
 * Timeouts, deadlines and the leases of attempts keep counting, since other machines count them
 * too.
 *
 * The first core_config.pause_ms of a pause still count. So a dead node is lost after a bounded
 * number of pauses, however briefly the leader runs between them. */
#ifndef SCHEDULER_CORE_NODES_OWN_PAUSES_H
#define SCHEDULER_CORE_NODES_OWN_PAUSES_H

#include "scheduler/core/base/parts.h"

/* Notes that the scheduler runs, and postpones those timers if it has been paused. Call it before
 * an event that can find someone absent. Only a pause makes it visit all nodes and instances. */
void own_pauses_note(struct core *c, struct core_time now);

#endif
