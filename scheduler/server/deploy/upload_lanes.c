#include "scheduler/server/deploy/upload_lanes.h"

#include "common/check.h"

#include <string.h>
#include <uv.h>

enum {
    BATCH_CHUNKS = 16,
    GATHER_NS = 200 * 1000000, /* On a slow network, a batch ends early. */
};

struct puts {
    struct upload_tickets *tickets;
    struct lane *lane;
    struct chunk_write writes[BATCH_CHUNKS];
    struct buffer chunks[BATCH_CHUNKS]; /* but the first, which is the caller's */
    size_t count;
    struct status refusal; /* of the request behind the writes */
    struct errmsg msg;
};

static void put_admit(struct puts *p, const struct lane_request *request, struct bytes chunk)
{
    if (request->kind != LANE_PUT) {
        p->refusal = status_fail(&p->msg, STATUS_INVALID, "this lane only takes chunks");
        return;
    }
    p->refusal =
        upload_tickets_charge(p->tickets, lane_peer(p->lane), &request->owner, chunk.size, &p->msg);
    if (status_is_ok(p->refusal)) {
        p->writes[p->count++] = (struct chunk_write){.digest = request->chunk, .data = chunk};
    }
}

static struct status gather(struct puts *p)
{
    const uint64_t until_ns = uv_hrtime() + GATHER_NS;
    while (status_is_ok(p->refusal) && p->count < BATCH_CHUNKS && lane_has_request(p->lane) &&
           uv_hrtime() < until_ns) {
        struct lane_request request;
        struct buffer *chunk = &p->chunks[p->count];
        TRY(lane_request_read(p->lane, &request, chunk, nullptr));
        put_admit(p, &request, bytes_of(chunk->data, chunk->size));
    }
    return status_ok();
}

static struct status answer(struct lane *l, struct status s, const struct errmsg *msg)
{
    const size_t size = status_is_ok(s) ? 0 : strlen(msg->text);
    return lane_answer_write(l, s.code, LANE_WAIT_NONE, bytes_of(msg->text, size), nullptr);
}

/* The batch has begun. */
static struct status batch_store(struct puts *p, struct upload_batch *batch,
                                 struct chunk_store *store)
{
    struct digest stored[BATCH_CHUNKS];
    size_t stored_count = 0;
    const struct status gathered = gather(p);
    chunk_store_put_all(store, p->writes, p->count);
    for (size_t i = 0; i < p->count; i++) {
        if (status_is_ok(p->writes[i].status)) {
            stored[stored_count++] = p->writes[i].digest;
        }
    }
    for (size_t i = 0; i < BATCH_CHUNKS; i++) {
        buffer_close(&p->chunks[i]);
    }
    upload_batch_end(p->tickets, batch, stored, stored_count);
    return gathered;
}

struct status upload_lanes_serve(struct upload_tickets *tickets, struct chunk_store *store,
                                 struct lane *l, const struct lane_request *request,
                                 struct bytes chunk)
{
    struct puts p = {.tickets = tickets, .lane = l};
    struct upload_batch batch;
    CHECK(request->kind == LANE_PUT);
    p.refusal = upload_batch_begin(tickets, &batch, lane_peer(l), &request->owner, &p.msg);
    if (status_is_ok(p.refusal)) {
        put_admit(&p, request, chunk);
        TRY(batch_store(&p, &batch, store));
    }
    for (size_t i = 0; i < p.count; i++) {
        TRY(answer(l, p.writes[i].status, &p.writes[i].msg));
    }
    if (!status_is_ok(p.refusal)) {
        TRY(answer(l, p.refusal, &p.msg));
    }
    return p.refusal;
}
