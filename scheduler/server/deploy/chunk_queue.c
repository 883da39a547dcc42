#include "scheduler/server/deploy/chunk_queue.h"

#include "common/log.h"
#include "common/mem.h"
#include "scheduler/server/base/offload.h"
#include "scheduler/server/deploy/chunk_encryption.h"
#include "scheduler/server/deploy/chunk_pull.h"
#include "scheduler/server/deploy/chunk_queries.h"
#include "scheduler/server/deploy/pull_queries.h"

#include <string.h>

enum { WARN_EVERY_US = 1000000 };

struct item {
    struct item *prev, *next;
    uint64_t peer, request;
    bool is_query, pulls, essential;
    struct digest digest;
    size_t size;
    uint8_t data[]; /* the chunk, or the digests of a query */
};

struct chunk_queue {
    struct server *server;
    struct item *items;
    size_t count, bytes;
    struct offload offload;
    struct chunk_write batch[CHUNK_BATCH_MAX]; /* of the first items */
    size_t batch_count;                        /* 0: no thread runs */
    struct errmsg refusal;                     /* of a chunk from the leader since its last query */
    uint64_t warn_us;                          /* no failure is logged before */
    void (*stopped)(struct server *s);
};

static void answer(struct server *s, uint64_t peer, uint64_t request, const struct chunk_write *w)
{
    struct chunk_queue *q = s->chunk_queue;
    if (request == 0 && peer != 0 && w->status.code == STATUS_LIMIT) {
        q->refusal = w->msg;
    }
    if (request == 0 && !status_is_ok(w->status) && server_now(s).mono_us >= q->warn_us) {
        q->warn_us = server_now(s).mono_us + WARN_EVERY_US;
        LOG_WARN("cannot store a chunk", LOG_STR("why", w->msg.text));
    }
    session_reply_detail(s, peer, request, w->status, w->msg.text, 0, bytes_of(nullptr, 0));
}

struct status chunk_queue_admit(const struct server *s, size_t size, bool retries,
                                struct errmsg *msg)
{
    const struct chunk_queue *q = s->chunk_queue;
    if (size > CHUNK_BYTES) {
        return status_fail(msg, STATUS_LIMIT, "the chunk has %zu bytes; 1 to %d are allowed", size,
                           CHUNK_BYTES);
    }
    const size_t bytes_max = retries ? CHUNK_QUEUE_RETRY_BYTES : CHUNK_QUEUE_BYTES_MAX;
    return q->count < CHUNK_QUEUE_ITEMS_MAX && q->bytes + size <= bytes_max
               ? status_ok()
               : status_fail(msg, STATUS_UNAVAILABLE,
                             "too many chunks are waiting for the disk; try again");
}

static struct status push(struct chunk_queue *q, const struct item *head, struct bytes data,
                          struct errmsg *msg)
{
    TRY(chunk_queue_admit(q->server, data.size, false, msg));
    struct item *item = mem_zalloc(1, sizeof *item + data.size);
    if (item == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    *item = *head;
    item->size = data.size;
    if (data.size > 0) {
        memcpy(item->data, data.data, data.size);
    }
    DL_APPEND(q->items, item);
    q->count++;
    q->bytes += data.size;
    return status_ok();
}

static void pop(struct chunk_queue *q)
{
    struct item *item = q->items;
    DL_DELETE(q->items, item);
    q->count--;
    q->bytes -= item->size;
    mem_free(item);
}

static void on_thread(void *data)
{
    struct chunk_queue *q = data;
    chunk_store_put_all(q->server->chunks, q->batch, q->batch_count);
}

static void batch_end(struct chunk_queue *q)
{
    for (size_t i = 0; i < q->batch_count; i++) {
        answer(q->server, q->items->peer, q->items->request, &q->batch[i]);
        pop(q);
    }
    q->batch_count = 0;
}

static void on_done(void *data)
{
    struct chunk_queue *q = data;
    batch_end(q);
    if (q->stopped != nullptr) {
        q->stopped(q->server);
        return;
    }
    chunks_report(q->server);
    chunk_queue_tick(q->server);
    chunk_pull_continue(q->server);
}

static void query_answer(struct server *s, const struct item *item, const char *refusal)
{
    struct session *from = session_find(s, item->peer);
    const struct chunk_query query = {.digests = bytes_of(item->data, item->size)};
    if (from == nullptr) {
        return;
    }
    if (item->pulls && refusal[0] == '\0' &&
        pull_queries_take(s, from, item->request, query.digests)) {
        return;
    }
    chunk_queries_answer(s, from, item->request, &query, refusal);
}

void chunk_queue_tick(struct server *s)
{
    struct chunk_queue *q = s->chunk_queue;
    if (q->batch_count > 0 || s->closing) {
        return;
    }
    while (q->items != nullptr && q->items->is_query) {
        query_answer(s, q->items, q->refusal.text);
        q->refusal.text[0] = '\0';
        pop(q);
    }
    if (q->items == nullptr || !chunk_encryption_decide(s)) {
        return;
    }
    for (const struct item *i = q->items;
         i != nullptr && !i->is_query && q->batch_count < CHUNK_BATCH_MAX; i = i->next) {
        struct chunk_write *w = &q->batch[q->batch_count++];
        w->digest = i->digest;
        w->essential = i->essential;
        w->data = bytes_of(i->data, i->size);
        w->status = status_fail(&w->msg, STATUS_UNAVAILABLE, "cannot start a thread");
    }
    q->offload = (struct offload){.work = on_thread, .done = on_done, .data = q};
    if (!status_is_ok(offload_start(&q->offload, s->loop, nullptr))) {
        batch_end(q);
    }
}

void chunk_queue_put(struct server *s, uint64_t peer, uint64_t request, const struct digest *digest,
                     struct bytes data, bool essential)
{
    const struct item head = {
        .peer = peer, .request = request, .essential = essential, .digest = *digest};
    struct chunk_write w = {.digest = *digest};
    s->chunk_space.message_bytes += data.size;
    w.status = push(s->chunk_queue, &head, data, &w.msg);
    if (status_is_ok(w.status)) {
        chunk_queue_tick(s);
    } else {
        answer(s, peer, request, &w);
    }
}

void chunk_queue_query(struct server *s, struct session *from, uint64_t request,
                       const struct chunk_query *query)
{
    const struct item head = {
        .peer = from->handle, .request = request, .is_query = true, .pulls = query->pulls};
    /* After a failure, the leader asks again. */
    if (status_is_ok(push(s->chunk_queue, &head, query->digests, nullptr))) {
        chunk_queue_tick(s);
    }
}

uint64_t chunk_queue_bytes(const struct server *s)
{
    return s->chunk_queue == nullptr ? 0 : s->chunk_queue->bytes;
}

struct status chunk_queue_open(struct server *s, struct errmsg *msg)
{
    s->chunk_queue = mem_zalloc(1, sizeof *s->chunk_queue);
    if (s->chunk_queue == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    s->chunk_queue->server = s;
    return status_ok();
}

void chunk_queue_stop(struct server *s, void (*next)(struct server *s))
{
    s->chunk_queue->stopped = next;
    if (s->chunk_queue->batch_count == 0) {
        next(s);
    }
}

void chunk_queue_close(struct server *s)
{
    while (s->chunk_queue != nullptr && s->chunk_queue->items != nullptr) {
        pop(s->chunk_queue);
    }
    mem_free(s->chunk_queue);
    s->chunk_queue = nullptr;
}
