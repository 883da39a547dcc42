#include "scheduler/server/deploy/pull_queries.h"

#include "scheduler/server/deploy/chunk_copier.h"

#include <string.h>

struct pull_query {
    struct chunk_copy copy;
    struct server *server;
    uint64_t peer, request;
    uint64_t began_ms;
    struct digest digests[]; /* followed by copy.held */
};

static void on_copied(void *data)
{
    struct pull_query *q = data;
    struct session *to = session_find(q->server, q->peer);
    size_t missing = 0;
    for (size_t i = 0; i < q->copy.count; i++) {
        if (!q->copy.held[i]) {
            q->digests[missing++] = q->digests[i];
        }
    }
    const struct message answer = {
        .type = MESSAGE_CHUNK_MISSING,
        .request = q->request,
        .chunk_missing = {.digests = bytes_of(q->digests, missing * DIGEST_BYTES),
                          .time_ms = q->began_ms,
                          .refusal = q->copy.refusal.text,
                          .pulled = true}};
    if (to != nullptr && q->request != 0) {
        session_send(q->server, to, &answer);
    }
    mem_free(q);
}

static const struct outbound *outbound_of(const struct server *s, const struct session *from)
{
    const uint64_t id = member_id_of(from->who.name.text);
    for (size_t i = 0; i < OUTBOUND_MAX; i++) {
        if (s->outbound[i].used && s->outbound[i].member_id == id) {
            return &s->outbound[i];
        }
    }
    return nullptr;
}

bool pull_queries_take(struct server *s, const struct session *from, uint64_t request,
                       struct bytes digests)
{
    const enum chunk_copy_kind kind = request != 0 ? CHUNK_COPY_DEPLOY : CHUNK_COPY_AHEAD;
    const struct outbound *source = outbound_of(s, from);
    const size_t count = digests.size / DIGEST_BYTES;
    if (count == 0 || source == nullptr || !chunk_copier_reaches(s, source) ||
        chunk_copier_load(s, kind) + count > PULL_QUERIES_CHUNKS_MAX) {
        return false;
    }
    struct pull_query *q = mem_zalloc(1, sizeof *q + digests.size + count * sizeof(bool));
    if (q == nullptr) {
        return false;
    }
    *q = (struct pull_query){.copy = {.kind = kind,
                                      .source = source,
                                      .digests = q->digests,
                                      .count = count,
                                      .held = (bool *)(q->digests + count),
                                      .done = on_copied,
                                      .data = q},
                             .server = s,
                             .peer = from->handle,
                             .request = request,
                             .began_ms = server_now(s).unix_ms};
    memcpy(q->digests, digests.data, digests.size);
    chunk_copier_add(s, &q->copy);
    return true;
}
