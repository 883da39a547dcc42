/* Tells the logs of phi functions from other encrypted logs: stricter rules apply to their age and
 * to quoting them. An encrypted log is a phi log unless an empty file beside it says otherwise, so
 * a lost file and a log of an older agent get the stricter rules.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_INSTANCE_LOG_CLASS_H
#define AGENT_INSTANCE_LOG_CLASS_H

#include "agent/cell/common/logring.h"

#define LOG_CLASS_SUFFIX ".ordinary"

/* Marks the log that the instance in that directory will write. */
void log_class_set_ordinary(const char *folder);
/* ring was opened at path. */
bool log_class_is_phi(const struct logring *ring, const char *path);

#endif
