/* A `drill` message, validated: which fault, for how long, and towards which peers.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_INJECTOR_FAULT_ORDER_H
#define COMMON_INJECTOR_FAULT_ORDER_H

#include "common/fault_kind.h"
#include "common/pki/identity.h"
#include "proto/message.h"

enum {
    FAULT_PAUSE_MS_MAX = 30000, /* shorter than other faults, since nothing can stop a pause */
    FAULT_DELAY_MS_MAX = 10000,
    FAULT_PEERS_MAX = 256,
};

struct fault_peer {
    enum role role;
    struct name name; /* "": every peer of the role */
    bool except;
};

struct fault_order {
    enum fault_kind kind;
    uint32_t hold_ms;
    uint32_t delay_ms; /* of net.slow and disk.slow */
    struct fault_peer peers[FAULT_PEERS_MAX];
    size_t peers_count;
    bool cuts_clients; /* of net.cut: a gateway also loses its HTTP clients */
};

/* INVALID or LIMIT, naming the argument. *out is undefined after a failure. */
struct status fault_order_parse(const struct drill *d, struct fault_order *out, struct errmsg *msg);
/* Whether a network fault applies to this peer. It never applies to users. */
bool fault_order_affects(const struct fault_order *o, const struct identity *peer);

#endif
