/* How the agent's messages share a connection to a scheduler or a gateway. Those of calls, uploads,
 * and the metrics of functions' servers take turns (common/net/fair_queue.h). Most others overtake
 * them, so that no output delays a heartbeat.
 *
 * Thread: the loop's. */
#ifndef AGENT_LINK_MESSAGE_OUT_H
#define AGENT_LINK_MESSAGE_OUT_H

#include "common/net/fair_queue.h"
#include "proto/message.h"

/* For a fair_queue_pool. Twice as much fits into a link's queue, so a fair queue can be
 * flushed. */
enum { MESSAGE_OUT_POOL_BYTES = 24 << 20 };

/* Sends m, and uses scratch to encode it. function: whose call or metrics the message carries; may
 * be NULL. False: it is not sent; unless the link is closing or memory is short, on_writable
 * follows. */
bool message_out_send(struct fair_queue *q, const char *function, const struct message *m,
                      struct buffer *scratch);

#endif
