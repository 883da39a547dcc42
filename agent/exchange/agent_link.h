/* The messages that every link between two agents begins with.
 *
 * Thread: the loop's. */
#ifndef AGENT_EXCHANGE_AGENT_LINK_H
#define AGENT_EXCHANGE_AGENT_LINK_H

#include "common/buffer.h"
#include "common/status.h"
#include "proto/message.h"

#include <stdbool.h>

struct link;

enum { AGENT_LINK_MESSAGE_BYTES_MAX = 16 << 20 }; /* of a decoded message */

/* Sends a message. `encode` is the caller's buffer, used for one message after the other; a large
 * message frees its memory again. False when the message cannot be sent. */
bool agent_link_send(struct link *l, const struct message *m, struct buffer *encode);
/* Sends hello, the first message of either side. False when it cannot be sent. */
bool agent_link_greet(struct link *l, struct buffer *encode);
/* Checks the other agent's hello. UNSUPPORTED when no protocol version is common to both; msg says
 * what to upgrade. */
NODISCARD struct status agent_link_greeted(const struct link *l, const struct hello *h,
                                           struct errmsg *msg);

#endif
