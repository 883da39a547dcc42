#include "scheduler/server/chunk_service.h"

#include "common/check.h"
#include "common/log.h"
#include "scheduler/core/encryption.h"
#include "scheduler/core/uploads.h"
#include "scheduler/server/chunk_encryption.h"
#include "scheduler/server/chunk_queue.h"
#include "scheduler/server/image_chunks.h"
#include "scheduler/server/server_internal.h"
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
    struct status got = chunk_store_get(s->chunks, &m->chunk_get.digest, &data, &msg);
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

/* ---- Catching up ---- */

static struct session *somebody_else(const struct server *s, uint64_t turn)
{
    for (size_t i = 0; i < OUTBOUND_MAX; i++) {
        const struct outbound *o = &s->outbound[(i + turn) % OUTBOUND_MAX];
        if (o->used && o->sessions[1] != NULL && o->sessions[1]->hello) {
            return o->sessions[1];
        }
    }
    return NULL;
}

/* False once as many are asked for as may be. */
static bool pull_one(struct server *s, const struct digest *d, size_t *asked)
{
    if (chunk_store_has(s->chunks, d)) {
        return true;
    }
    struct session *to = *asked < PULL_CHUNKS_MAX ? somebody_else(s, s->pull_turn++) : NULL;
    if (to == NULL) {
        return false;
    }
    const struct message get = {
        .type = MESSAGE_CHUNK_GET, .request = ++s->request_last, .chunk_get = {.digest = *d}};
    session_send(s, to, &get);
    (*asked)++;
    return true;
}

static bool pull_image(struct server *s, const struct image_spec *spec, size_t *asked)
{
    size_t before = *asked;
    for (size_t i = 0; i < spec->lists.size / DIGEST_BYTES; i++) {
        if (!pull_one(s, digest_at(spec->lists, i), asked)) {
            return false;
        }
    }
    struct digests all = {.count = 0};
    bool more = true;
    if (*asked == before && !status_is_ok(image_digests(s->chunks, spec, &all, NULL))) {
        (*asked)++; /* A damaged list is gone now, and asked for next time. */
    }
    for (size_t i = 0; i < all.count && more; i++) {
        more = pull_one(s, &all.items[i], asked);
    }
    digests_close(&all);
    return more;
}

/* Only current revisions and those that history keeps, and images: all that the catalog names.
 * What it named when all was there is looked at again only after a chunk was missed. */
void chunks_pull(struct server *s)
{
    const struct catalog *c = core_catalog(s->core);
    uint64_t misses = chunk_store_misses(s->chunks);
    if (s->pulled_index == c->chunks_index && s->pulled_misses == misses) {
        return; /* All was there, and since then nothing more was named or found missing. */
    }
    size_t asked = 0;
    struct digests code = {.count = 0};
    uint64_t after_index = s->pulled_misses == misses ? s->pulled_index : 0;
    bool more = status_is_ok(code_digests(c, after_index, &code));
    for (size_t i = 0; i < code.count && more; i++) {
        more = pull_one(s, &code.items[i], &asked);
    }
    for (const struct catalog_image *i = c->images.images; i != NULL && more; i = i->hh.next) {
        more = (after_index != 0 && i->index <= after_index) || pull_image(s, &i->spec, &asked);
    }
    digests_close(&code);
    if (more && asked == 0) {
        s->pulled_index = c->chunks_index;
        s->pulled_misses = misses;
    }
}
