/* How namespaces share the logs of exited instances that a node keeps.
 *
 * A namespace keeps its newest ENDED_LOGS_NAMESPACE_MAX logs. Beyond ENDED_LOGS_TOTAL_MAX, the
 * namespace with the most logs loses its oldest log. A log without a function's name (ended_log.h)
 * counts for the namespace `default`.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_INSTANCE_ENDED_LOG_SHARES_H
#define AGENT_INSTANCE_ENDED_LOG_SHARES_H

#include <dirent.h>
#include <stddef.h>

enum { ENDED_LOGS_NAMESPACE_MAX = 128, ENDED_LOGS_TOTAL_MAX = 2 * ENDED_LOGS_NAMESPACE_MAX };

/* Removes those of the directory's logs that exceed the bounds. Does nothing when out of memory. */
void ended_log_shares_enforce(const char *folder, struct dirent *const *names, size_t count);

#endif
