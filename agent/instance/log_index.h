/* Lists this node's logs for a leader, which then reads what it needs
 * (scheduler/core/cluster/log_stream.h).
 *
 *     logs with list      -> log_data with the extents of the selected logs, ended ones too;
 *                            with follow, another whenever an extent is new or has changed
 *     logs with max_bytes -> one log_data with the bytes from that offset on
 *     logs with stop      -> ends the list that has this request number
 *
 * A list selects by instance, or else by function (selector) and invocation. The first answer's
 * offset is the Unix time before which the node may have deleted logs to stay in its limits.
 *
 * Thread: the loop's. */
#ifndef AGENT_INSTANCE_LOG_INDEX_H
#define AGENT_INSTANCE_LOG_INDEX_H

#include "agent/instance/instance_table.h"
#include "proto/message.h"

#include <uv.h>

enum {
    LOG_WATCHES_MAX = 8192,
    LOG_LOOKS_TICK_MAX = 2048, /* further watches wait for the next tick */
    LOGS_TICK_MS = 100,
    LOGS_LIGHT_TICK_MS = 20,        /* while few logs are followed */
    LOGS_QUEUE_BYTES_MAX = 4 << 20, /* a peer with more than this waiting gets nothing new */
};

struct log_index;

struct log_index_env {
    void *data;
    bool (*send)(void *data, uint64_t peer, const struct message *m);
    uint64_t (*queued)(void *data, uint64_t peer);
};

/* instances is borrowed, and env is copied. NOMEM. */
struct status log_index_open(struct log_index **out, uv_loop_t *loop,
                             const struct instance_table *instances,
                             const struct log_index_env *env);
/* Frees the index once the loop has closed its timer. NULL is fine. */
void log_index_close(struct log_index *x);
/* Handles a logs message. */
void log_index_receive(struct log_index *x, uint64_t peer, const struct message *m);
/* Ends all requests of the peer. */
void log_index_peer_close(struct log_index *x, uint64_t peer);

#endif
