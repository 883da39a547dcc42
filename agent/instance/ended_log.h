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
/* The disk space that the log and the files beside it take. */
uint64_t ended_log_bytes(const char *path);
/* The Unix time at which the log's instance ended; 0: there is no such log. */
uint64_t ended_log_time_ms(const char *path);
/* Records, and tells, that the function's logs before this log were evicted. */
void ended_log_mark_gap(const char *path);
bool ended_log_follows_gap(const char *path);
/* Removes the log and the files beside it. False: the log was not removed. */
bool ended_log_remove(const char *path);

#endif
