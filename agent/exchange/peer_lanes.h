/* Answers the requests of other agents on lanes. Any agent of the cluster that is not revoked may
 * ask, as it may ask the schedulers for any chunk.
 *
 * Thread: peer_lanes_serve runs on the loop, and each lane on a thread of its own. */
#ifndef AGENT_EXCHANGE_PEER_LANES_H
#define AGENT_EXCHANGE_PEER_LANES_H

struct image_relay;
struct link_hub;
struct snapshots;

/* What the lanes' threads use. It must stay valid until the hub has closed. */
struct peer_lanes {
    struct image_relay *images;
    const struct snapshots *snapshots; /* NULL: there are none */
};

/* Call it before the hub listens. */
void peer_lanes_serve(struct peer_lanes *p, struct link_hub *hub);

#endif
