#include "scheduler/server/deploy/chunk_lanes.h"

#include "common/net/lane.h"
#include "scheduler/server/base/roles.h"
#include "scheduler/server/base/server_internal.h"
#include "scheduler/server/deploy/upload_lanes.h"

static bool admits(void *data, const struct identity *peer)
{
    struct server *s = data;
    return roles_may_send(peer->role, MESSAGE_CHUNK_GET) ||
           upload_tickets_held_by(s->upload_tickets, peer);
}

/* The peer verifies the chunk. If the chunk is damaged, the peer asks again over its link, and that
 * read has the chunk repaired. */
static struct status stored_answer(struct server *s, struct lane *l,
                                   const struct lane_request *request, struct buffer *chunk)
{
    const struct status read =
        chunk_store_read_unverified(s->chunks, &request->chunk, chunk, nullptr);
    if (!status_is_ok(read)) {
        return lane_answer_write(l, read.code, LANE_WAIT_NONE, bytes_of(nullptr, 0), nullptr);
    }
    return lane_answer_write(l, STATUS_OK, LANE_WAIT_NONE, bytes_of(chunk->data, chunk->size),
                             nullptr);
}

static struct status request_serve(struct server *s, struct lane *l, struct buffer *chunk)
{
    struct lane_request request;
    TRY(lane_request_read(l, &request, chunk, nullptr));
    if (request.kind == LANE_PUT) {
        return upload_lanes_serve(s->upload_tickets, s->chunks, l, &request,
                                  bytes_of(chunk->data, chunk->size));
    }
    if (request.kind != LANE_GET_STORED || !roles_may_send(lane_peer(l)->role, MESSAGE_CHUNK_GET)) {
        return status_of(STATUS_INVALID);
    }
    return stored_answer(s, l, &request, chunk);
}

static void serve(void *data, struct lane *l)
{
    struct buffer chunk = {};
    struct status s = status_ok();
    while (status_is_ok(s)) {
        s = request_serve(data, l, &chunk);
    }
    buffer_close(&chunk);
}

void chunk_lanes_open(struct server *s)
{
    const struct lane_service service = {.data = s, .admits = admits, .serve = serve};
    link_hub_serve_lanes(s->hub, &service);
}
