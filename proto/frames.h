/* Messages in the bodies of POST /api/v1/messages/NAME, between skep and skep-web.
 *
 * A frame is a size (u32, little-endian) and an encoded message. A request has up to FRAMES_MAX
 * frames of one message type. The response has their answers, under the same request numbers, in
 * the order in which they come. An empty frame fills each silence of FRAMES_KEEPALIVE_MS, so that
 * no proxy closes the connection.
 *
 * A `reply` with NOT_LEADER says that the request had no effect, or only reads: send it again.
 *
 * Thread: any; no shared state. */
#ifndef PROTO_FRAMES_H
#define PROTO_FRAMES_H

#include "proto/message.h"

#define FRAMES_PATH "/api/v1/messages/"
#define FRAMES_TYPE "application/skep-messages"
/* Headers of the response: the highest version that both skep-web and the leader read, and the
 * cluster's name. */
#define FRAMES_VERSION_HEADER "skep-version"
#define FRAMES_CLUSTER_HEADER "skep-cluster"

enum { FRAMES_MAX = 256, FRAME_BYTES_MAX = 6 << 20, FRAMES_KEEPALIVE_MS = 5000 };

/* Appends a frame; m NULL: an empty one. NOMEM; out is unchanged then. */
struct status frame_put(struct buffer *out, const struct message *m);

enum frame_state { FRAME_WHOLE, FRAME_INCOMPLETE, FRAME_TOO_LARGE };
/* With FRAME_WHOLE, *payload borrows the first frame of *rest, and *rest moves behind it. */
enum frame_state frame_take(struct bytes *rest, struct bytes *payload);

/* False for an answer after which more come under the same request number. */
bool frame_ends_request(const struct message *answer);

#endif
