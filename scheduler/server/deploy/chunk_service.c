#include "scheduler/server/deploy/chunk_service.h"

#include "common/check.h"
#include "scheduler/core/model/encryption.h"
#include "scheduler/server/base/server_internal.h"
#include "scheduler/server/deploy/chunk_copier.h"
#include "scheduler/server/deploy/chunk_encryption.h"
#include "scheduler/server/deploy/chunk_pull.h"
#include "scheduler/server/deploy/chunk_queries.h"
#include "scheduler/server/deploy/chunk_queue.h"
#include "scheduler/server/deploy/chunk_reads.h"
#include "scheduler/server/deploy/open_uploads.h"
#include "scheduler/server/deploy/pull_queries.h"
#include "scheduler/state/values/function_spec.h"

static void answer_user(struct server *s, struct session *from, const struct message *m)
{
    struct errmsg msg = {.text = ""};
    const struct status admitted = open_uploads_query(s, from, &m->chunk_query, &msg);
    if (!status_is_ok(admitted)) {
        session_reply(s, from, m->request, admitted.code, msg.text);
        return;
    }
    struct message answer = {.type = MESSAGE_CHUNK_MISSING, .request = m->request};
    if (m->chunk_query.digests.size == 0 && chunk_encryption_decide(s) &&
        open_uploads_ticket(s, from, m->chunk_query.upload, &answer.chunk_missing.ticket)) {
        session_send(s, from, &answer);
    } else {
        chunk_queries_answer(s, from, m->request, &m->chunk_query, "");
    }
}

static void answer_scheduler(struct server *s, struct session *from, const struct message *m)
{
    const struct chunk_query *query = &m->chunk_query;
    chunk_collector_hear(s, query);
    if (query->collect_index != 0) {
        chunk_copier_abandon(s, CHUNK_COPY_AHEAD); /* Their upload may have failed. */
    } else if (query->pulls && m->request == 0) {
        (void)pull_queries_take(s, from, 0, query->digests);
    } else {
        chunk_queue_query(s, from, m->request, query); /* It asks behind the chunks it sent. */
    }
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
        answer_scheduler(s, from, m);
    } else {
        answer_user(s, from, m);
    }
}

/* *stores: false when the store has the chunk, and the user must not renew it. */
static struct status put_admit(struct server *s, const struct session *from,
                               const struct chunk_put *put, bool *stores, struct errmsg *msg)
{
    *stores = true;
    if (from->who.role == ROLE_SCHEDULER) {
        return status_ok();
    }
    if (!chunk_encryption_decide(s) && !core_is_leader(s->core)) {
        return status_fail(msg, STATUS_NOT_LEADER, "this scheduler is not the leader");
    }
    TRY(chunk_queue_admit(s, put->data.size, put->upload != 0, msg));
    return open_uploads_put(s, from, put, stores, msg);
}

static void answer_put(struct server *s, struct session *from, const struct message *m)
{
    struct errmsg msg = {.text = ""};
    bool stores;
    const struct status admitted = put_admit(s, from, &m->chunk_put, &stores, &msg);
    if (status_is_ok(admitted) && stores) {
        chunk_queue_put(s, from->handle, m->request, &m->chunk_put.digest, m->chunk_put.data,
                        false);
    } else {
        session_reply(s, from, m->request, admitted.code, msg.text);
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
        chunk_reads_answer(s, from, m);
        break;
    default:
        CHECK(m->type == MESSAGE_CHUNK_DATA);
        chunk_pull_receive(s, m);
        break;
    }
}
