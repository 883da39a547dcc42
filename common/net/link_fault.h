/* The network faults of an exercise: a cut or a delay between the calling thread's hubs and some
 * of their peers. A peer sees what a firewall that drops packets would show it: silence, and
 * handshakes that time out, but never a closed connection.
 *
 * Frames are held back in both directions, and released in order. The end of a connection is held
 * like a frame. A link that times out during a cut keeps its socket open until the peer has timed
 * out too. Outgoing frames count against the link's send queue, and a link stops reading while it
 * holds LINK_HOLD_BYTES_MAX of incoming frames.
 *
 * An affected link carries no messages that could stop the fault. So it polls the scheduler at its
 * other end with FRAME_FAULT_POLL, which the scheduler answers with FRAME_FAULT_STOP after
 * link_fault_recall. Neither frame is held, opens a link, or counts as a sign of life.
 *
 * Thread: the loop's. */
#ifndef COMMON_NET_LINK_FAULT_H
#define COMMON_NET_LINK_FAULT_H

#include "common/ids.h"
#include "common/net/link.h"

enum { LINK_HOLD_BYTES_MAX = 1 << 20 };

struct link_fault {
    struct id128 run;
    uint32_t delay_ms; /* in each direction; 0: a cut */
    void *data;
    bool (*affects)(void *data, const struct identity *peer);
    /* A scheduler says that the run was stopped. May call link_fault_end. */
    void (*on_recall)(void *data);
    int64_t started_ms; /* by the loop's clock */
    uint64_t frames;    /* counts the frames that were held */
};

/* Borrows the fault until link_fault_end. One fault is active at a time. */
void link_fault_start(struct link_fault *fault);
/* Held frames follow later, from the loop. Call it before the hubs are closed. */
void link_fault_end(void);
/* From now on, tells the peers that poll this hub to end the run's network faults that have
 * started by now. A run of zero means every run. */
void link_fault_recall(struct link_hub *hub, struct id128 run);

#endif
