/* Credit on a hop between the sender of items and their final receiver.
 *
 * Thread: any; no shared state. */
#ifndef PROTO_ITEM_CREDIT_H
#define PROTO_ITEM_CREDIT_H

#include "common/runner/item_kind.h"

/* Takes a credit. True: pass item_flow_until on. A step smaller than item_flow_consume makes is
 * ignored, or a receiver could answer each byte with a message on connections that others share. */
static inline bool item_credit_relay(struct item_flow *f, uint64_t until)
{
    struct item_flow asked = *f;
    return item_flow_credit(&asked, until) && item_flow_consume(f, asked.consumed);
}

/* After a new credit, grows the window of that flow. Returns the extra to pass on.
 * request.consumed is filled in. */
static inline uint32_t item_credit_extra(struct item_flow *f, struct stream_window *w,
                                         struct window_request request)
{
    request.consumed = f->consumed;
    return item_flow_extend(f, stream_window_update(w, request));
}

#endif
