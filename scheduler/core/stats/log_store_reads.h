/* Answers a log stream's requests from the stored logs, as an agent does from its own
 * (agent/instance/log_index.h). The stream thus reads the store as one more node. Pure.
 *
 * Thread: the owner's. */
#ifndef SCHEDULER_CORE_STATS_LOG_STORE_READS_H
#define SCHEDULER_CORE_STATS_LOG_STORE_READS_H

#include "scheduler/core/stats/log_store.h"

/* Tells the logs that their node still serves, which are left out. */
struct log_filter {
    const void *data;
    bool (*skips)(const void *data, const struct log_entry *e);
};

/* For a request with `list`. *out borrows from the store, and from `extents`, which the caller
 * closes. */
void log_store_list(const struct log_store *s, const struct logs *request,
                    const struct log_filter *filter, struct buffer *extents, struct log_data *out);
/* For a request with `max_bytes`. *out borrows from the store. */
void log_store_read(const struct log_store *s, const struct logs *request, struct log_data *out);

#endif
