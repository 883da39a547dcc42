#include "scheduler/server/deploy/chunk_reads.h"

#include "common/log.h"
#include "common/mem.h"
#include "scheduler/server/base/server_internal.h"

struct chunk_read {
    struct chunk_task task;
    struct server *server;
    uint64_t peer, request;
    struct digest digest;
    struct buffer data;
    struct status status;
    struct errmsg msg;
};

static void on_thread(void *data)
{
    struct chunk_read *r = data;
    r->status = chunk_store_get(r->server->chunks, &r->digest, &r->data, &r->msg);
}

static void answer(const struct chunk_read *r, struct session *to)
{
    const struct message m = {
        .type = MESSAGE_CHUNK_DATA,
        .request = r->request,
        .chunk_data = {.code = r->status.code,
                       .digest = r->digest,
                       .data = bytes_of(r->data.data, status_is_ok(r->status) ? r->data.size : 0)}};
    session_send(r->server, to, &m);
}

static void on_done(void *data)
{
    struct chunk_read *r = data;
    struct server *s = r->server;
    struct session *to = session_find(s, r->peer);
    if (r->status.code == STATUS_CORRUPT) {
        LOG_ERROR("a stored chunk was corrupt and is fetched again", LOG_STR("why", r->msg.text));
    }
    if (to != nullptr) {
        to->chunk_reads--;
        answer(r, to);
    }
    buffer_close(&r->data);
    mem_free(r);
}

void chunk_reads_answer(struct server *s, struct session *from, const struct message *m)
{
    const struct chunk_read asked = {.server = s,
                                     .peer = from->handle,
                                     .request = m->request,
                                     .digest = m->chunk_get.digest,
                                     .status = status_of(STATUS_UNAVAILABLE)};
    struct chunk_read *r =
        from->chunk_reads < CHUNK_READS_MAX ? mem_dup(&asked, sizeof asked) : nullptr;
    if (r == nullptr) {
        answer(&asked, from);
        return;
    }
    from->chunk_reads++;
    r->task = (struct chunk_task){.work = on_thread, .done = on_done, .data = r};
    chunk_tasks_add(&s->chunk_reads, &r->task);
}
