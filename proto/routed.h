/* Routed calls: a gateway exchanges the bytes of a call with the agent itself, and the leader
 * learns of the call from the agent's records. docs/internals/routing.md explains the messages. */
#ifndef PROTO_ROUTED_H
#define PROTO_ROUTED_H

#include "common/silence.h"
#include "proto/message.h"

#define OFFLINE_SETTING "calls.offline_for"

enum {
    ROUTED_GATEWAYS_MAX = 32, /* that route; further gateways relay through the leader */
    ROUTE_INSTANCES_MAX = 64,
    ROUTED_NEWS_MS = 100, /* between two messages of the leader to a gateway */
    /* that an agent runs a call whose link has closed, or that it has adopted */
    ROUTED_RESUME_MS = 15000,
    ROUTED_OFFLINE_MS_DEFAULT = 3600 * 1000,
    ROUTED_PERMITS_MAX = 64, /* in one request */
};

/* In Call.routing. */
enum routing {
    ROUTING_NONE,      /* the leader relays the call */
    ROUTING_ASK,       /* the call has no payload, and is answered with a SlotGrant */
    ROUTING_ASK_AGAIN, /* the same after an agent has refused its slot, so it goes first */
};

/* In CallRecord.events. One record may have several. */
enum call_event {
    CALL_BEGUN = 1 << 0,
    /* with BEGUN: it had no slot from a leader, so no leader has audited it */
    CALL_TRIED = 1 << 1,
    CALL_STREAMS = 1 << 2,    /* its first item is out */
    CALL_LASTS = 1 << 3,      /* with STREAMS: a WebSocket or an event stream */
    CALL_BODY_ASKED = 1 << 4, /* the handler waits for an upload */
    CALL_BODY_DONE = 1 << 5,
    CALL_LEFT = 1 << 6, /* its caller has canceled it */
    CALL_ENDED = 1 << 7,
    CALL_ITEMS = 1 << 8, /* alone: `count` items of routed calls have passed */
    /* The HTTP response has a head, and no byte of its body yet. A record without this follows the
     * first such byte. */
    CALL_HEAD_ONLY = 1 << 9,
};

/* A new session goes to the instance with the highest score (rendezvous hashing). */
static inline uint64_t session_score(uint64_t session, struct id128 instance)
{
    uint64_t x = (session ^ instance.low) * UINT64_C(0x9e3779b97f4a7c15) + instance.high;
    x = (x ^ x >> 32) * UINT64_C(0xd6e8feb86659fd93);
    return x ^ x >> 32;
}

#endif
