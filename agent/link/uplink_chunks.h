/* Sends a builder's chunks on lanes, because a builder has no network. A chunk_put with a ticket is
 * taken off the link to the leader, and the answer on the lane becomes the leader's reply.
 *
 * Thread: the loop's. */
#ifndef AGENT_LINK_UPLINK_CHUNKS_H
#define AGENT_LINK_UPLINK_CHUNKS_H

#include "common/net/lane_puts.h"
#include "proto/message.h"

/* The owner sets the members up to `data`, and zeros the others. */
struct uplink_chunks {
    uv_loop_t *loop;
    struct link_hub *hub;
    void (*reply)(void *data, uint64_t peer, const struct message *m); /* from the loop */
    void *data;
    struct lane_puts *puts;
};

/* False: the message must go over the link. address is the peer's. */
bool uplink_chunks_take(struct uplink_chunks *c, uint64_t peer, const char *address,
                        const struct message *m);
/* Call it right after link_hub_close, as lane_puts_close asks. No reply follows. */
void uplink_chunks_close(struct uplink_chunks *c);

#endif
