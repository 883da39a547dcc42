/* The files beside the log of an instance that has ended: its times, its spans, and the name of its
 * function, by which the leader authorizes readers.
 *
 * Thread: any; no shared state. */
#ifndef AGENT_INSTANCE_ENDED_LOG_H
#define AGENT_INSTANCE_ENDED_LOG_H

#include "common/ids.h"

#define ENDED_LOG_FUNCTION_SUFFIX ".function"

/* Stores the function's name beside the log at that path. A failure leaves the log without a name,
 * and so does an empty name. */
void ended_log_label(const char *path, const char *function);
/* Empty: the log has no valid name. */
struct name ended_log_function(const char *path);
/* Removes the log and the files beside it. False: the log was not removed. */
bool ended_log_remove(const char *path);

#endif
