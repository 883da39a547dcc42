/* Reads the ends of this node's logs for the leader, which stores them (proto/stored_log.h).
 *
 * Thread: the loop's. */
#ifndef AGENT_INSTANCE_LOG_HANDOVER_H
#define AGENT_INSTANCE_LOG_HANDOVER_H

#include "agent/instance/instance_table.h"

/* Fills *out, in the arena, with the logs of the next instances by ID. It leaves out empty and
 * unreadable logs, and those of phi functions. */
void log_handover_read(const struct instance_table *instances, struct id128 after, struct arena *a,
                       struct stored_logs *out);

#endif
