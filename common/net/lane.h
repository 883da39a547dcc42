/* A lane is a connection that carries only chunks (lane_wire.h), with a blocking thread at each
 * end, so that bulk bytes pass no event loop. It uses a hub's port, certificate and mutual TLS 1.3,
 * and asks for a lane by its TLS server name.
 *
 *     client: lane_dial -> (lane_request_write+ -> lane_answer_read+)* -> lane_close
 *     server: admits, on the loop -> serve, on a new thread: (lane_request_read ->
 *     lane_answer_write)*
 *
 * The hub's loop reviews all its lanes, dialled and accepted, every LANE_REVIEW_MS. It ends a lane
 * whose peer the hub's `allow` no longer accepts, and applies the network fault of an exercise. A
 * hub that closes ends its lanes, and waits for the threads that serve them.
 *
 * After any failure of a read or a write, the lane can only be closed. Those failures are: TIMEOUT
 * (the peer was silent), UNAVAILABLE (the connection ended), DENIED (a certificate was refused or
 * revoked), CANCELED, INVALID (the peer broke the protocol), NOMEM.
 *
 * Thread: a lane belongs to one thread at a time, which is never the loop's. */
#ifndef COMMON_NET_LANE_H
#define COMMON_NET_LANE_H

#include "common/net/lane_wire.h"
#include "common/pki/identity.h"

#include <stdatomic.h>

enum {
    LANES_SERVED_MAX = 512,   /* by one hub; users get at most half of them */
    LANES_OF_PEER_MAX = 64,   /* served to one role and name */
    LANE_IDLE_MS = 30 * 1000, /* of a client's silence, until the server closes the lane */
    LANE_REVIEW_MS = 100,
};

struct lane;
struct link_hub;

/* ---- Dialling ---- */

/* A hub's lanes, through which other threads dial with the hub's current certificate. */
struct lanes;

/* Call it on the hub's thread. The reference stays valid after the hub has closed; lane_dial then
 * fails. If the hub has an `allow` function, its loop must run while other threads dial. */
struct lanes *link_hub_lanes(struct link_hub *hub);
/* On any thread. NULL is fine. */
void lanes_release(struct lanes *lanes);

struct lane_target {
    const char *address;         /* HOST:PORT */
    struct identity expect;      /* the role, and the name unless it is empty */
    uint32_t silence_ms;         /* for which any step waits for the peer */
    const atomic_bool *canceled; /* ends any wait once it is true; outlives the lane; may be NULL */
};

/* Blocks. Also UNSUPPORTED: the peer has too many lanes, or serves none to us. */
struct status lane_dial(struct lane **out, struct lanes *lanes, const struct lane_target *target,
                        struct errmsg *msg);
/* For dialled lanes. NULL is fine. */
void lane_close(struct lane *l);

/* Queues a request, which leaves at the latest with the next read. `chunk` is empty except for
 * LANE_PUT. The peer reads no request while it cannot send an answer, so keep at most a few hundred
 * requests unanswered. */
struct status lane_request_write(struct lane *l, const struct lane_request *request,
                                 struct bytes chunk, struct errmsg *msg);
/* Reads the next answer. If answer->code is OK, the chunk replaces what `chunk` holds. Otherwise
 * msg has the peer's text, and the lane stays usable. */
struct status lane_answer_read(struct lane *l, struct lane_answer *answer, struct buffer *chunk,
                               struct errmsg *msg);

/* ---- Serving ---- */

struct lane_service {
    void *data;
    /* On the loop: whether this peer may have a lane. Asked after `allow`, and at each review. */
    bool (*admits)(void *data, const struct identity *peer);
    /* On the lane's own thread, which has a lower priority than the loop. Returns when a read or a
     * write fails, or to end the lane. Whatever it uses must stay valid until the hub has
     * closed. */
    void (*serve)(void *data, struct lane *l);
};

/* Call it on the loop, before the hub listens. The service is copied. */
void link_hub_serve_lanes(struct link_hub *hub, const struct lane_service *service);

/* Reads the next request. The chunk of a LANE_PUT replaces what `chunk` holds. */
struct status lane_request_read(struct lane *l, struct lane_request *request, struct buffer *chunk,
                                struct errmsg *msg);
/* Whether bytes of a further request have arrived, so that a server can work in batches. */
bool lane_has_request(const struct lane *l);
/* Sends the answer at once. `body` is the chunk, or for a failure a text shorter than
 * ERRMSG_BYTES_MAX. */
struct status lane_answer_write(struct lane *l, enum status_code code, enum lane_wait wait,
                                struct bytes body, struct errmsg *msg);

const struct identity *lane_peer(const struct lane *l);

#endif
