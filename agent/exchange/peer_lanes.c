#include "agent/exchange/peer_lanes.h"

#include "agent/artifact/image_relay.h"
#include "agent/exchange/snapshot_serve.h"
#include "common/net/lane.h"

static bool admits(void *, const struct identity *peer)
{
    return peer->role == ROLE_AGENT;
}

static struct status request_serve(struct peer_lanes *p, struct lane *l, struct buffer *scratch)
{
    struct lane_request request;
    TRY(lane_request_read(l, &request, scratch, nullptr));
    if (request.kind == LANE_GET_IMAGE) {
        return image_relay_answer(p->images, l, &request, scratch);
    }
    if (request.kind == LANE_GET_MANIFEST || request.kind == LANE_GET_SNAPSHOT) {
        return snapshot_serve(p->snapshots, l, &request, scratch);
    }
    return status_of(STATUS_INVALID);
}

static void serve(void *data, struct lane *l)
{
    struct buffer scratch = {};
    struct status s = status_ok();
    while (status_is_ok(s)) {
        s = request_serve(data, l, &scratch);
    }
    buffer_close(&scratch);
}

void peer_lanes_serve(struct peer_lanes *p, struct link_hub *hub)
{
    const struct lane_service service = {.data = p, .admits = admits, .serve = serve};
    link_hub_serve_lanes(hub, &service);
}
