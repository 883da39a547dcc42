/* Serves the logs of instances. A leader lists and reads them (log_index.h). A leader before
 * LOG_LIST_VERSION has one log sent: the kept text, and new text while it follows.
 *
 *     logs message -> log_data (at most LOGS_CHUNK_BYTES each) ... -> log_data with end
 *
 * Thread: the loop's. */
#ifndef AGENT_INSTANCE_LOG_SERVER_H
#define AGENT_INSTANCE_LOG_SERVER_H

#include "agent/instance/instance_table.h"
#include "proto/message.h"

#include <uv.h>

enum {
    LOGS_FOLLOWERS_MAX = 256,
    LOGS_CHUNK_BYTES = 64 << 10,
    LOGS_MARKS_MAX = 4 << 10, /* of a chunk */
    LOGS_TICK_MS = 100,
    LOGS_LIGHT_TICK_MS = 20,        /* while few logs are followed */
    LOGS_CHUNKS_TICK_MAX = 16,      /* sent to one follower at a tick */
    LOGS_QUEUE_BYTES_MAX = 4 << 20, /* a peer with more than this waiting gets nothing new */
};

struct log_server;

struct log_server_env {
    void *data;
    bool (*send)(void *data, uint64_t peer, const struct message *m);
    uint64_t (*queued)(void *data, uint64_t peer);
};

/* node is borrowed. NOMEM. */
NODISCARD struct status log_server_open(struct log_server **out, uv_loop_t *loop,
                                        const struct instance_table *instances, const char *node,
                                        const struct log_server_env *env);
/* Frees the server once the loop has closed the timer. */
void log_server_close(struct log_server *l);
/* Handles a logs message: begins to send a log, or ends the sending that its request number
 * names. */
void log_server_receive(struct log_server *l, uint64_t peer, const struct message *m);
/* Ends everything that is sent to this peer. */
void log_server_peer_close(struct log_server *l, uint64_t peer);

#endif
