#include "agent/save/save_upload.h"

#include "common/check.h"
#include "common/file.h"

static const struct digest *digest_in(const struct save_pack *p, uint32_t index)
{
    return index < p->map.count ? &p->map.chunks[index].digest : &p->lists[index - p->map.count];
}

static uint32_t batch_count(const struct save_upload *u)
{
    const uint32_t left = u->pack->map.count + image_map_lists(&u->pack->map) - u->asked;
    return left < SAVE_UPLOAD_BATCH ? left : SAVE_UPLOAD_BATCH;
}

static bool request_send(struct save_upload *u, struct message m)
{
    m.request = u->request;
    const bool sent = u->config->send(u->config->data, u->peer, &m);
    u->unanswered += sent;
    return sent;
}

static void query_send(struct save_upload *u)
{
    struct digest digests[SAVE_UPLOAD_BATCH];
    size_t count = 0;
    for (uint32_t i = 0; i < batch_count(u); i++) {
        size_t first = 0;
        digests[count] = *digest_in(u->pack, u->asked + i);
        while (digest_compare(&digests[first], &digests[count]) != 0) {
            first++;
        }
        count += first == count;
    }
    const struct chunk_query query = {.digests = bytes_of(digests, count * DIGEST_BYTES),
                                      .upload = u->number};
    u->querying =
        request_send(u, (struct message){.type = MESSAGE_CHUNK_QUERY, .chunk_query = query});
}

/* The leader lists missing chunks in the order of the query. */
static void missing_take(struct save_upload *u, struct bytes digests)
{
    const struct digest *listed = (const void *)digests.data;
    u->querying = false;
    u->missing_count = u->sent = 0;
    for (const uint32_t end = u->asked + batch_count(u); u->asked < end; u->asked++) {
        if (u->missing_count < digests.size / DIGEST_BYTES &&
            digest_compare(digest_in(u->pack, u->asked), &listed[u->missing_count]) == 0) {
            u->missing[u->missing_count++] = u->asked;
        }
    }
}

void save_upload_answer(struct save_upload *u, const struct message *m)
{
    u->unanswered -= u->unanswered > 0;
    if (m->type == MESSAGE_CHUNK_MISSING && u->querying) {
        missing_take(u, m->chunk_missing.digests);
    } else if (m->type == MESSAGE_REPLY && m->reply.code != STATUS_OK && status_is_ok(u->status)) {
        u->status = status_fail(&u->msg, status_from_wire(m->reply.code), "%s", m->reply.message);
    }
}

static void chunk_read(uv_work_t *work)
{
    struct save_upload *u = work->data;
    const struct image_map *map = &u->pack->map;
    const uint32_t index = u->missing[u->sent];
    u->read_status = index < map->count
                         ? file_range_read(u->pack->fd, map->chunks[index].offset,
                                           (size_t)map->chunks[index].size, &u->chunk, "", nullptr)
                         : image_map_list(map, index - map->count, &u->chunk);
}

static void on_read(uv_work_t *work, int)
{
    struct save_upload *u = work->data;
    u->reading = false;
    if (!status_is_ok(u->read_status)) {
        u->status = status_fail(&u->msg, u->read_status.code, "the node cannot read the layer");
    }
    (void)uv_async_send(u->wake);
}

bool save_upload_step(struct save_upload *u)
{
    if (u->reading || !status_is_ok(u->status)) {
        return !u->reading;
    }
    if (u->chunk.size > 0) {
        const struct chunk_put put = {.digest = *digest_in(u->pack, u->missing[u->sent]),
                                      .data = bytes_of(u->chunk.data, u->chunk.size),
                                      .upload = u->number};
        if (u->unanswered >= SAVE_UPLOAD_WINDOW ||
            !request_send(u, (struct message){.type = MESSAGE_CHUNK_PUT, .chunk_put = put})) {
            return false;
        }
        u->chunk.size = 0;
        u->sent++;
    }
    if (u->sent < u->missing_count) {
        u->reading = true;
        u->work.data = u;
        CHECK(uv_queue_work(u->config->loop, &u->work, chunk_read, on_read) == 0);
    } else if (u->unanswered == 0) {
        u->stored = u->asked;
        if (batch_count(u) == 0) {
            return true;
        }
        query_send(u);
    }
    return false;
}
