/* Where the messages of a call wait for their turn between an agent and its peers
 * (common/net/fair_queue.h).
 *
 * Thread: any; no shared state. */
#ifndef PROTO_CALL_LANE_H
#define PROTO_CALL_LANE_H

#include "common/net/fair_queue.h"
#include "proto/message.h"

/* What names a call. The end that runs it knows an invocation, and its caller a request. */
enum call_holder { CALL_BY_INVOCATION = 1, CALL_BY_REQUEST, CALL_BY_TYPE };

static inline uint64_t call_lane_number(struct id128 invocation)
{
    return invocation.low ^ invocation.high;
}

/* function may be NULL. False: the message belongs to no call, or is credit for an invocation,
 * which need not wait behind the items in the opposite direction. */
static inline bool call_lane_of(const struct message *m, const char *function,
                                struct fair_queue_lane *out)
{
    *out = (struct fair_queue_lane){
        .function = function, .holder = CALL_BY_REQUEST, .call = m->request, .kind = m->type};
    const struct id128 *invocation = nullptr;
    switch (m->type) {
    case MESSAGE_CALL:
    case MESSAGE_CALL_REPLY:
        return true;
    case MESSAGE_CALL_CANCEL:
        out->call = m->call_cancel.call;
        return true;
    case MESSAGE_CREDIT:
        return m->request != 0;
    case MESSAGE_ITEMS:
        invocation = m->request == 0 ? &m->items.invocation : nullptr;
        break;
    case MESSAGE_INVOKE:
        invocation = &m->invoke.invocation;
        break;
    case MESSAGE_CANCEL:
        invocation = &m->cancel.invocation;
        break;
    case MESSAGE_RESULT:
        invocation = &m->result.invocation;
        break;
    default:
        return false;
    }
    if (invocation != nullptr) {
        out->holder = CALL_BY_INVOCATION;
        out->call = call_lane_number(*invocation);
    }
    return true;
}

#endif
