/* How functions and namespaces share the space for logs of exited instances on a node.
 *
 * In a namespace over its bound, the function that uses the most space loses its oldest log, and
 * the newest log of each function goes last. On a node over its bound, the namespace that uses the
 * most space loses logs in that order. A log without a function's name (ended_log.h) counts for the
 * namespace `default`.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_INSTANCE_ENDED_LOG_SHARES_H
#define AGENT_INSTANCE_ENDED_LOG_SHARES_H

#include <dirent.h>
#include <stddef.h>

enum {
    ENDED_LOGS_FUNCTION_MAX = 128, /* One request reads a function's logs from all nodes. */
    ENDED_LOGS_NAMESPACE_BYTES_MAX = 128 << 20,
    ENDED_LOGS_TOTAL_BYTES_MAX = 256 << 20,
    /* What a smaller log counts as. This bounds the number of files that a search opens. */
    ENDED_LOG_BYTES_MIN = 128 << 10,
};

/* Removes those of the directory's logs that exceed the bounds. Does nothing when out of memory. */
void ended_log_shares_enforce(const char *folder, struct dirent *const *names, size_t count);

#endif
