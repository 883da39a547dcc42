/* Room for the packets of one receive from a runner, shared by all channels of a loop.
 *
 * A packet that an agent has received is gone from the socket, also when the agent is killed before
 * it looks at the packet. So the kernel writes each packet's header into a small mapped file, where
 * the next agent sees which frames it must not wait for. No data of a packet gets into that file.
 *
 * Thread: the loop's; one process at a time. */
#ifndef AGENT_INSTANCE_PACKET_BATCH_H
#define AGENT_INSTANCE_PACKET_BATCH_H

#include "common/runner/runner_protocol.h"

enum { PACKET_BATCH_MAX = 16 }; /* packets of one receive */

/* Private to this module: the file. Any content is sound: zeros and rubbish name no instance. */
struct packet_heads {
    struct id128 instance;
    uint8_t head[PACKET_BATCH_MAX][RUNNER_HEADER_BYTES]; /* zeros: no packet */
};

/* All zeros is a valid closed one. */
struct packet_batch {
    uint8_t *memory;
    struct packet_heads *heads;
    struct packet_heads former; /* a copy: adopting one instance may receive from it */
};

struct packet {
    struct bytes bytes; /* borrowed until the next receive; empty: the other end is closed */
    bool descriptors;   /* came with it, and were closed */
};

/* Opens or makes the file at path. A disk that takes no file is logged, and stops nothing.
 * NOMEM. */
struct status packet_batch_open(struct packet_batch *b, const char *path);
/* Safe on zeroed memory and twice; the file stays. */
void packet_batch_close(struct packet_batch *b);

/* Receives what waits in the channel of that instance. Returns a count, or -1 and errno. */
int packet_batch_receive(struct packet_batch *b, int fd, struct id128 instance,
                         struct packet out[PACKET_BATCH_MAX]);
/* Returns how many frames of that instance the former agent's last receive ended, and their
 * headers. */
size_t packet_batch_former(const struct packet_batch *b, struct id128 instance,
                           struct runner_header out[PACKET_BATCH_MAX]);

#endif
