/* Follows the boundaries of the WebSocket frames (RFC 6455, section 5.2) that a function sends, so
 * that the gateway can add a close frame of its own.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_WEB_PROXY_WEBSOCKET_FRAMES_H
#define SCHEDULER_WEB_PROXY_WEBSOCKET_FRAMES_H

#include "common/buffer.h"

enum { WEBSOCKET_HEAD_BYTES_MAX = 14 };

/* All zeros: no byte has passed. */
struct websocket_frames {
    uint8_t head[WEBSOCKET_HEAD_BYTES_MAX];
    uint8_t head_size;
    bool closed;   /* a close frame has begun */
    uint64_t left; /* of the current frame's payload */
};

void websocket_frames_feed(struct websocket_frames *f, struct bytes data);
/* The close frame with code 1012, "service restart", which tells a client to reconnect. Empty if
 * no such frame can follow the bytes so far. */
struct bytes websocket_frames_restart(const struct websocket_frames *f);

#endif
