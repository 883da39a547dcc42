/* Lists this node's logs for a leader, which then reads what it needs
 * (scheduler/core/cluster/log_stream.h).
 *
 *     logs with list      -> log_data with the extents of the selected logs, ended ones too;
 *                            with follow, another whenever an extent is new or has changed
 *     logs with max_bytes -> one log_data with the bytes from that offset on
 *
 * A list selects by instance, or else by function (selector) and invocation. The first answer's
 * offset is the Unix time before which the node may have deleted logs to stay in its limits.
 *
 * Thread: the loop's. */
#ifndef AGENT_INSTANCE_LOG_INDEX_H
#define AGENT_INSTANCE_LOG_INDEX_H

#include "agent/instance/log_server.h"

enum {
    LOG_WATCHES_MAX = 8192,
    LOG_LOOKS_TICK_MAX = 2048, /* further watches wait for the next tick */
};

struct log_index;

/* The arguments are borrowed. NULL without memory. */
struct log_index *log_index_new(const struct instance_table *instances,
                                const struct log_server_env *env);
void log_index_free(struct log_index *x);
void log_index_receive(struct log_index *x, uint64_t peer, const struct message *m);
/* Ends that request of the peer; request 0: all of them. */
void log_index_stop(struct log_index *x, uint64_t peer, uint64_t request);
/* Reports changes. False: nobody follows. */
bool log_index_tick(struct log_index *x);
/* Whether the last tick did so little that ticks may be frequent. */
bool log_index_is_light(const struct log_index *x);

#endif
