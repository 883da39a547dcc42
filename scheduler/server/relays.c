/* Answers that come from somebody else: logs (relay_logs.c) and metrics (relay_metrics.c).
 * A request becomes a relay; each answer finds its relay by number and goes on to the client under
 * the client's own number. */
#include "common/mem.h"
#include "common/share.h"
#include "scheduler/server/base/server_internal.h"

struct relay *relay_new(struct server *s, struct session *client, uint64_t request, uint64_t target,
                        const struct name *log_of)
{
    struct name space = {.text = ""};
    if (log_of != nullptr && log_of->text[0] != '\0') {
        qname_namespace(log_of->text, &space);
    }
    const struct share_use use = {pending_shares_count(&s->relays_by_namespace, space.text) + 1,
                                  HASH_COUNT(s->relays) + 1};
    if (!share_fits(use, RELAYS_MAX)) {
        return nullptr;
    }
    struct relay *r = mem_zalloc(1, sizeof *r);
    if (r == nullptr) {
        return nullptr;
    }
    *r = (struct relay){.id = ++s->request_last,
                        .client = client->handle,
                        .request = request,
                        .target = target,
                        .function = log_of != nullptr ? *log_of : (struct name){.text = ""},
                        .share = pending_shares_add(&s->relays_by_namespace, space.text, 0)};
    HASH_ADD(hh, s->relays, id, sizeof r->id, r);
    return r;
}

struct share_use relay_share(const struct server *s, const struct relay *r)
{
    struct name space = {.text = ""};
    if (r->function.text[0] != '\0') {
        qname_namespace(r->function.text, &space);
    }
    return (struct share_use){pending_shares_count(&s->relays_by_namespace, space.text),
                              HASH_COUNT(s->relays)};
}

void relay_free(struct server *s, struct relay *r)
{
    HASH_DEL(s->relays, r);
    pending_shares_give(&s->relays_by_namespace, r->share, 0);
    mem_free(r);
}

bool relays_answer(struct server *s, struct session *from, const struct message *m)
{
    struct relay *r;
    HASH_FIND(hh, s->relays, &m->request, sizeof m->request, r);
    if (r != nullptr && r->logs != nullptr) {
        relay_logs_answer(s, r, from, m);
        return true;
    }
    if (r == nullptr || r->target != from->handle) {
        return metrics_gather_answer(s, from, m);
    }
    struct session *client = session_find(s, r->client);
    if (client != nullptr) {
        struct message answer = *m;
        answer.request = r->request;
        session_send(s, client, &answer);
    }
    relay_free(s, r);
    return true;
}

/* In place of the answer that does not come any more. */
static void target_lost(struct server *s, const struct relay *r)
{
    const struct message m = {
        .type = MESSAGE_METRICS_TEXT,
        .request = r->id,
        .metrics_text = {.code = STATUS_UNAVAILABLE, .message = "the connection to it was lost"}};
    (void)relays_answer(s, session_find(s, r->target), &m);
}

void relays_session_closed(struct server *s, uint64_t handle)
{
    struct relay *r, *next;
    HASH_ITER(hh, s->relays, r, next) {
        if (r->client == handle) {
            relay_logs_stop(s, r);
            relay_free(s, r);
        } else if (r->logs != nullptr) {
            relay_logs_agent_lost(s, r, handle);
        } else if (r->target == handle) {
            target_lost(s, r);
        }
    }
}
