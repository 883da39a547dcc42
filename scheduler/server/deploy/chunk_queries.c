#include "scheduler/server/deploy/chunk_queries.h"

#include "scheduler/core/cluster/uploads.h"

#include <stdio.h>
#include <string.h>

struct chunk_lookup {
    struct chunk_task task;
    struct server *server;
    uint64_t peer, request;
    struct core_time began;
    bool of_user;
    struct access_scope space;
    char function[2 * NAME_BYTES_MAX + 2];
    struct errmsg refusal;
    uint64_t renewal_bytes; /* of the chunks that were not yet counted in this period */
    bool renews, renewed, finished;
    struct chunk_lookup *prev, *next; /* of server.user_lookups */
    size_t count;
    struct digest digests[]; /* once finished, the missing ones */
};

static void find_missing(void *data)
{
    struct chunk_lookup *l = data;
    struct chunk_store *chunks = l->server->chunks;
    size_t missing = 0;
    for (size_t i = 0; i < l->count; i++) {
        const struct digest d = l->digests[i];
        if (!(l->renews ? chunk_store_renew(chunks, &d) : chunk_store_has(chunks, &d))) {
            l->digests[missing++] = d;
        }
    }
    if (!l->of_user) {
        chunk_store_settle(chunks);
    }
    l->renewed = l->renews && missing < l->count;
    l->count = missing;
    l->finished = true;
}

static void on_found(void *data)
{
    struct chunk_lookup *l = data;
    struct server *s = l->server;
    struct session *to = session_find(s, l->peer);
    const struct message answer = {
        .type = MESSAGE_CHUNK_MISSING,
        .request = l->request,
        .chunk_missing = {.digests = bytes_of(l->digests, l->count * DIGEST_BYTES),
                          .time_ms = l->of_user ? 0 : l->began.unix_ms,
                          .refusal = l->refusal.text}};
    if (to != nullptr && l->finished) {
        session_send(s, to, &answer);
    } else if (to != nullptr && l->of_user) {
        session_reply(s, to, l->request, STATUS_UNAVAILABLE, "cannot start a thread");
    }
    if (l->of_user && l->renewed) {
        uploads_charge(s->core, server_now(s), l->space.text, 0);
    }
    if (l->of_user) {
        DL_DELETE(s->user_lookups, l);
    }
    mem_free(l);
}

static void find_start(struct chunk_lookup *l, bool renews)
{
    l->renews = renews;
    l->task = (struct chunk_task){.work = find_missing, .done = on_found, .data = l};
    chunk_tasks_add(&l->server->chunk_lookups, &l->task);
}

static void measure(void *data)
{
    struct chunk_lookup *l = data;
    for (size_t i = 0; i < l->count; i++) {
        l->renewal_bytes += chunk_store_bytes_before(l->server->chunks, &l->digests[i],
                                                     uploads_period_ms(l->began));
    }
}

static void on_measured(void *data)
{
    struct chunk_lookup *l = data;
    struct server *s = l->server;
    const struct upload renewal = {l->peer, l->function, l->renewal_bytes};
    find_start(l, session_find(s, l->peer) != nullptr &&
                      uploads_renew(s->core, server_now(s), &renewal));
}

static bool fits(const struct server *s, const struct access_scope *space)
{
    struct share_use use = {.own = 1, .total = 1};
    for (const struct chunk_lookup *l = s->user_lookups; l != nullptr; l = l->next) {
        use.own += strcmp(l->space.text, space->text) == 0;
        use.total++;
    }
    return share_fits(use, CHUNK_QUERIES_MAX);
}

static void user_start(struct chunk_lookup *l, struct session *from, const char *function)
{
    struct server *s = l->server;
    (void)snprintf(l->function, sizeof l->function, "%s", function);
    l->space = uploads_namespace(s->core, l->began, &(struct upload){l->peer, l->function, 0});
    if (!fits(s, &l->space)) {
        session_reply(s, from, l->request, STATUS_UNAVAILABLE,
                      "too many chunk queries are waiting; try again");
        mem_free(l);
        return;
    }
    l->of_user = true;
    DL_APPEND(s->user_lookups, l);
    l->task = (struct chunk_task){.work = measure, .done = on_measured, .data = l};
    chunk_tasks_add(&s->chunk_lookups, &l->task);
}

void chunk_queries_answer(struct server *s, struct session *from, uint64_t request,
                          const struct chunk_query *query, const char *refusal)
{
    struct chunk_lookup *l = mem_zalloc(1, sizeof *l + query->digests.size);
    if (l == nullptr) {
        session_reply(s, from, request, STATUS_NOMEM, "out of memory");
        return;
    }
    *l = (struct chunk_lookup){.server = s,
                               .peer = from->handle,
                               .request = request,
                               .began = server_now(s),
                               .count = query->digests.size / DIGEST_BYTES};
    (void)snprintf(l->refusal.text, sizeof l->refusal.text, "%s", refusal);
    if (l->count > 0) {
        memcpy(l->digests, query->digests.data, query->digests.size);
    }
    if (from->who.role != ROLE_SCHEDULER) {
        user_start(l, from, query->function);
    } else {
        find_start(l, true);
    }
}
