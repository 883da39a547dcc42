/* Puts the chunks of uploads on lanes (LANE_PUT), for an owner that runs an event loop. A few
 * threads start on demand, each with a lane.
 *
 *     lane_puts_add -> a thread sends the chunk, and reads the answer -> done, on the loop
 *
 * A chunk that fails gets no reason. Its ticket is then refused here, so the owner sends the chunk
 * again as a message, and the answer to that message has the reason.
 *
 * Thread: the loop's. */
#ifndef COMMON_NET_LANE_PUTS_H
#define COMMON_NET_LANE_PUTS_H

#include "common/net/lane.h"

#include <uv.h>

#define LANE_PUT_FAILED_TEXT "the chunk could not be sent to the leader"

enum { LANE_PUTS_MAX = 512 }; /* that are not done */

struct lane_puts;

/* Says whose chunk it is. */
struct lane_put_tag {
    uint64_t peer; /* the owner's number for the scheduler at the put's address */
    uint64_t request;
    struct id128 instance;
};

struct lane_put {
    const char *address; /* of the scheduler */
    struct digest ticket, digest;
    struct bytes chunk;
    struct lane_put_tag tag;
};

typedef void (*lane_put_done)(void *data, const struct lane_put_tag *tag, bool stored);

/* NULL: out of memory. */
struct lane_puts *lane_puts_open(uv_loop_t *loop, struct link_hub *hub, lane_put_done done,
                                 void *data);
/* Ends the threads, and calls `done` no more. The loop's next turn frees the rest. NULL is fine.
 * If the hub has an `allow` function, call link_hub_close first: a thread that dials would wait for
 * the loop, while the loop waits here. */
void lane_puts_close(struct lane_puts *p);

/* Copies the put. False: it is not taken, because its ticket or a recent dial has failed, or too
 * many chunks wait. */
bool lane_puts_add(struct lane_puts *p, const struct lane_put *put);
/* Lets that peer's chunks fail without waiting for the peer, whose link has ended. NULL is fine. */
void lane_puts_abandon(struct lane_puts *p, uint64_t peer);

#endif
