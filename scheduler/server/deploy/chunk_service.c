#include "scheduler/server/deploy/chunk_service.h"

#include "common/check.h"
#include "common/log.h"
#include "scheduler/core/cluster/uploads.h"
#include "scheduler/core/model/encryption.h"
#include "scheduler/server/base/server_internal.h"
#include "scheduler/server/deploy/chunk_encryption.h"
#include "scheduler/server/deploy/chunk_queue.h"
#include "scheduler/server/deploy/image_chunks.h"
#include "scheduler/state/function_spec.h"

/* Whether the asker may keep these chunks from being collected. Each is counted once a period. */
static bool renewal_admit(struct server *s, const struct session *from, const char *function,
                          struct bytes digests)
{
    if (from->who.role != ROLE_USER) {
        return true;
    }
    const struct core_time now = server_now(s);
    struct upload renewal = {.peer = from->handle, .function = function};
    for (size_t i = 0; i < digests.size / DIGEST_BYTES; i++) {
        renewal.bytes +=
            chunk_store_bytes_before(s->chunks, digest_at(digests, i), uploads_period_ms(now));
    }
    chunks_report(s);
    return uploads_renew(s->core, now, &renewal);
}

struct status chunks_missing(struct server *s, const struct session *from, const char *function,
                             struct bytes digests, struct buffer *out)
{
    const bool renews = renewal_admit(s, from, function, digests);
    for (size_t i = 0; i < digests.size / DIGEST_BYTES; i++) {
        const struct digest *d = digest_at(digests, i);
        if (!(renews ? chunk_store_renew(s->chunks, d) : chunk_store_has(s->chunks, d))) {
            TRY(buffer_append(out, d, DIGEST_BYTES));
        }
    }
    return status_ok();
}

/* ---- Requests ---- */

void chunks_answer(struct server *s, struct session *from, uint64_t request, struct bytes digests)
{
    struct buffer missing = {0};
    if (status_is_ok(chunks_missing(s, from, "", digests, &missing))) {
        const struct message answer = {
            .type = MESSAGE_CHUNK_MISSING,
            .request = request,
            .chunk_missing = {.digests = bytes_of(missing.data, missing.size)}};
        session_send(s, from, &answer);
    } else {
        session_reply(s, from, request, STATUS_NOMEM, "out of memory");
    }
    buffer_close(&missing);
}

static void answer_query(struct server *s, struct session *from, const struct message *m)
{
    struct bytes digests = m->chunk_query.digests;
    struct errmsg msg = {.text = ""};
    if (digests.size % DIGEST_BYTES != 0 || digests.size / DIGEST_BYTES > SPEC_CHUNKS_MAX) {
        session_reply(s, from, m->request, STATUS_INVALID,
                      "chunk_query.digests: not a list of digests, or too long");
    } else if (m->chunk_query.sensitive && !core_is_leader(s->core)) {
        session_reply(s, from, m->request, STATUS_NOT_LEADER, "this scheduler is not the leader");
    } else if (m->chunk_query.sensitive && !status_is_ok(encryption_admit_code(s->core, &msg))) {
        session_reply(s, from, m->request, STATUS_DENIED, msg.text); /* before any code is stored */
    } else if (from->who.role == ROLE_SCHEDULER) {
        chunk_queue_query(s, from, m->request, digests); /* It asks behind the chunks it sent. */
    } else {
        chunks_answer(s, from, m->request, digests);
    }
}

void chunks_report(struct server *s)
{
    uploads_store(s->core, chunk_store_bytes(s->chunks) + chunk_queue_bytes(s),
                  s->config->chunk_bytes_max);
}

/* *stores: false when the store has the chunk, and the user must not renew it. */
static struct status put_admit(struct server *s, const struct session *from,
                               const struct chunk_put *put, bool *stores, struct errmsg *msg)
{
    *stores = true;
    if (from->who.role != ROLE_USER) {
        return status_ok();
    }
    if (!chunk_encryption_decide(s) && !core_is_leader(s->core)) {
        return status_fail(msg, STATUS_NOT_LEADER, "this scheduler is not the leader");
    }
    if (chunk_store_has(s->chunks, &put->digest)) {
        *stores = renewal_admit(s, from, put->function, bytes_of(&put->digest, DIGEST_BYTES));
        return status_ok();
    }
    const struct upload upload = {from->handle, put->function, put->data.size};
    chunks_report(s);
    return uploads_admit(s->core, server_now(s), &upload, msg);
}

static void answer_put(struct server *s, struct session *from, const struct message *m)
{
    struct errmsg msg = {.text = ""};
    bool stores;
    const struct status admitted = put_admit(s, from, &m->chunk_put, &stores, &msg);
    if (status_is_ok(admitted) && stores) {
        chunk_queue_put(s, from->handle, m->request, &m->chunk_put.digest, m->chunk_put.data);
    } else {
        session_reply(s, from, m->request, admitted.code, msg.text);
    }
}

static void answer_get(struct server *s, struct session *from, const struct message *m)
{
    struct buffer data = {0};
    struct errmsg msg = {.text = ""};
    const struct digest *digest = &m->chunk_get.digest;
    const bool older = from->who.role == ROLE_AGENT && from->speaks.max < IMAGE_CONTENT_VERSION;
    struct status got = status_of(STATUS_NOT_FOUND);
    if (older && !chunk_store_has(s->chunks, digest)) {
        got = fixed_chunks_get(&s->fixed_chunks, s->chunks, &core_catalog(s->core)->images, digest,
                               &data);
    }
    got = status_is_ok(got) ? got : chunk_store_get(s->chunks, digest, &data, &msg);
    if (got.code == STATUS_CORRUPT) {
        LOG_ERROR("a stored chunk was corrupt and is fetched again", LOG_STR("why", msg.text));
    }
    const struct message answer = {
        .type = MESSAGE_CHUNK_DATA,
        .request = m->request,
        .chunk_data = {.code = got.code,
                       .digest = m->chunk_get.digest,
                       .data = bytes_of(data.data, status_is_ok(got) ? data.size : 0)}};
    session_send(s, from, &answer);
    buffer_close(&data);
}

static void take_data(struct server *s, const struct message *m)
{
    if (m->chunk_data.code == STATUS_OK) { /* Otherwise the next pull asks another scheduler. */
        chunk_queue_put(s, 0, 0, &m->chunk_data.digest, m->chunk_data.data);
    }
    chunk_pull_answered(s);
}

void chunks_receive(struct server *s, struct session *from, const struct message *m)
{
    switch (m->type) {
    case MESSAGE_CHUNK_QUERY:
        answer_query(s, from, m);
        break;
    case MESSAGE_CHUNK_PUT:
        answer_put(s, from, m);
        break;
    case MESSAGE_CHUNK_GET:
        answer_get(s, from, m);
        break;
    default:
        CHECK(m->type == MESSAGE_CHUNK_DATA);
        take_data(s, m);
        break;
    }
}
