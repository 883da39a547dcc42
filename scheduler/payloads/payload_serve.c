/* Serves the PAYLOAD_PUT and PAYLOAD_GET requests of other schedulers: see payloads.h. */
#include "scheduler/payloads/payloads_internal.h"

/* A request that waits for the disk. */
struct payload_remote {
    struct payloads *p;
    struct payload_op op;
    uint64_t peer, request;
};

void have_send(struct payloads *p, uint64_t peer, uint64_t request, const struct digest *digest,
               enum status_code code)
{
    const struct message m = {.type = MESSAGE_PAYLOAD_HAVE,
                              .request = request,
                              .payload_have = {.digest = *digest, .code = (uint32_t)code}};
    p->env.send(p->env.data, peer, &m);
}

static void on_put_stored(struct payload_op *op)
{
    struct payload_remote *put = op->owner;
    struct payloads *p = put->p;
    p->put_bytes -= op->data->buffer.size;
    keep_put_ended(p, op);
    if (!p->closing) {
        have_send(p, put->peer, put->request, &op->digest, op->status.code);
    }
    payload_blob_unref(op->data);
    mem_free(put);
}

void serve_put(struct payloads *p, uint64_t peer, const struct message *m)
{
    struct bytes data = m->payload_put.data;
    struct payload_remote *put = nullptr;
    if (data.size == 0 || data.size > PAYLOAD_BYTES_MAX) {
        have_send(p, peer, m->request, &m->payload_put.digest, STATUS_INVALID);
        return;
    }
    /* The leader may withdraw it before it has the answer. */
    keep_pledge(p, &m->payload_put.digest);
    struct payload_blob *copy = nullptr;
    if (p->put_bytes + data.size <= PAYLOAD_PUT_BYTES_MAX) {
        copy = payload_blob_copy(data);
        put = copy == nullptr ? nullptr : mem_zalloc(1, sizeof *put);
    }
    if (put == nullptr) {
        payload_blob_unref(copy);
        keep_put_ended(p, &(struct payload_op){.digest = m->payload_put.digest,
                                               .status = status_of(STATUS_UNAVAILABLE)});
        have_send(p, peer, m->request, &m->payload_put.digest, STATUS_UNAVAILABLE);
        return;
    }
    *put = (struct payload_remote){.p = p,
                                   .peer = peer,
                                   .request = m->request,
                                   .op = {.kind = PAYLOAD_OP_PUT,
                                          .digest = m->payload_put.digest,
                                          .data = copy,
                                          .done = on_put_stored,
                                          .owner = put}};
    p->put_bytes += data.size;
    payload_io_do(p->io, &put->op);
}

static void data_send(struct payloads *p, uint64_t peer, uint64_t request,
                      const struct digest *digest, enum status_code code,
                      const struct payload_blob *data)
{
    const struct message m = {.type = MESSAGE_PAYLOAD_DATA,
                              .request = request,
                              .payload_data = {.code = (uint32_t)code,
                                               .digest = *digest,
                                               .data = data == nullptr ? bytes_of(nullptr, 0)
                                                                       : payload_blob_bytes(data)}};
    p->env.send(p->env.data, peer, &m);
}

/* UNAVAILABLE when what is queued for the peer leaves no room. */
static void data_answer(struct payloads *p, uint64_t peer, uint64_t request,
                        const struct digest *digest, const struct payload_blob *data)
{
    bool room = peer_room(p, peer, data->buffer.size);
    data_send(p, peer, request, digest, room ? STATUS_OK : STATUS_UNAVAILABLE,
              room ? data : nullptr);
}

static void on_asked_read(struct payload_op *op)
{
    struct payload_remote *ask = op->owner;
    struct payloads *p = ask->p;
    struct payload_blob *data = status_is_ok(op->status) ? op->data : nullptr;
    p->put_bytes -= PAYLOAD_BYTES_MAX;
    if (!p->closing && data != nullptr) {
        data_answer(p, ask->peer, ask->request, &op->digest, data);
    } else if (!p->closing) {
        if (op->status.code == STATUS_CORRUPT) {
            keep_lacking(p, &op->digest);
        } else if (op->status.code == STATUS_NOT_FOUND) {
            keep_not_found(p, &op->digest);
        }
        data_send(p, ask->peer, ask->request, &op->digest, op->status.code, nullptr);
    }
    payload_blob_unref(data);
    mem_free(ask);
}

void serve_get(struct payloads *p, uint64_t peer, const struct message *m)
{
    const struct digest *digest = &m->payload_get.digest;
    struct payload_blob *cached = cache_find(p, digest);
    if (cached != nullptr) {
        data_answer(p, peer, m->request, digest, cached);
        return;
    }
    struct payload_remote *ask = nullptr;
    if (peer_room(p, peer, PAYLOAD_BYTES_MAX) &&
        p->put_bytes + PAYLOAD_BYTES_MAX <= PAYLOAD_PUT_BYTES_MAX) {
        ask = mem_zalloc(1, sizeof *ask);
    }
    if (ask == nullptr) {
        data_send(p, peer, m->request, digest, STATUS_UNAVAILABLE, nullptr);
        return;
    }
    *ask = (struct payload_remote){
        .p = p,
        .peer = peer,
        .request = m->request,
        .op = {.kind = PAYLOAD_OP_GET, .digest = *digest, .done = on_asked_read, .owner = ask}};
    p->put_bytes += PAYLOAD_BYTES_MAX;
    payload_io_do(p->io, &ask->op);
}
