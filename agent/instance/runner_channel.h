/* The agent's end of one runner's channel: a non-blocking SOCK_SEQPACKET socket on the loop.
 * Packets are received in batches and sent at once; what the socket does not take waits in a
 * bounded queue. So do invocations that are gathered for a bundle, until the loop's turn ends.
 *
 *     runner_channel_open -> on_frame ... -> on_end -> runner_channel_close
 *
 * Thread: the loop's. Callbacks come from the loop and from runner_channel_drain; on_sent for what
 * was gathered also from a later send and from runner_channel_close. */
#ifndef AGENT_INSTANCE_RUNNER_CHANNEL_H
#define AGENT_INSTANCE_RUNNER_CHANNEL_H

#include "agent/instance/packet_batch.h"
#include "common/runner/runner_frames.h"

#include <uv.h>

enum {
    RUNNER_CHANNEL_QUEUE_BYTES_MAX = 16 << 20, /* waiting for the runner to read */
    RUNNER_CHANNEL_GATHER_BYTES_MAX = 4 << 10, /* of a frame's data; copies of more cost too much */
};

struct runner_channel_frame;

struct runner_channel_events {
    void *data;
    /* One whole frame, borrowed for the call. */
    void (*on_frame)(void *data, const struct runner_frame *frame);
    /* The last packet of a frame whose beginning a former agent has read. */
    void (*on_cut)(void *data, uint8_t type, uint64_t id);
    /* The socket has taken all packets of a frame that had to wait. */
    void (*on_sent)(void *data, uint8_t type, uint64_t id);
    /* The runner's end is closed; nothing comes any more. */
    void (*on_end)(void *data);
};

struct runner_channel {
    uv_poll_t poll;
    int polled;     /* the events that poll waits for */
    uv_idle_t turn; /* active while invocations are gathered */
    unsigned handles_open;
    int fd; /* owned; -1 when closed */
    bool ended;
    bool closing; /* the handles' close is under way */
    struct id128 instance;
    struct packet_batch *batch;
    struct runner_frames frames;
    struct runner_channel_events events;
    struct runner_channel_frame *queue; /* oldest first */
    uint64_t queue_bytes;
    uint64_t packets_bad, receives;
    void (*closed)(void *data);
};

/* Takes fd on success. *c must stay in place until closed. IO. */
struct status runner_channel_open(struct runner_channel *c, uv_loop_t *loop, int fd,
                                  struct id128 instance, struct packet_batch *batch,
                                  const struct runner_channel_events *events, struct errmsg *msg);
/* Closes the channel. `closed` is called from the loop, once, with the events' data; no event
 * follows this call. Never call it for a channel that was not opened (all zeros, or
 * runner_channel_open failed). */
void runner_channel_close(struct runner_channel *c, void (*closed)(void *data));

/* Sends, or queues a copy; *queued says which. LIMIT when the queue is full or the data is over
 * RUNNER_FRAME_BYTES_MAX, UNAVAILABLE when the runner is gone, NOMEM. */
struct status runner_channel_send(struct runner_channel *c, const struct runner_frame *frame,
                                  bool *queued);
/* The same for an INVOKE to a runner that takes bundles. The first of a turn is sent at once, and
 * so tells of a runner that is gone. Small ones behind it are queued, and leave together before
 * the loop polls again, before any other frame, and before the channel closes. */
struct status runner_channel_gather(struct runner_channel *c, const struct runner_frame *frame,
                                    bool *queued);

/* Receives the packets that have arrived, without waiting for the loop. */
void runner_channel_drain(struct runner_channel *c);

#endif
