/* Requests for metrics: answered with this scheduler's own, relayed to the named scheduler or
 * agent or to the agent of an instance, or handed to metrics_gather.c for the whole cluster. */
#include "scheduler/server/base/server_internal.h"

#include <stdio.h>
#include <string.h>

enum { SCRAPES_OF_NAMESPACE_MAX = 64 };

static void metrics_failure(struct server *s, struct session *to, uint64_t request,
                            enum status_code code, const char *text)
{
    const struct message m = {
        .type = MESSAGE_METRICS_TEXT,
        .request = request,
        .metrics_text = {.code = code,
                         .message = text,
                         .leader = code == STATUS_NOT_LEADER ? members_leader_address(s) : ""}};
    session_send(s, to, &m);
}

static void metrics_own(struct server *s, struct session *from, uint64_t request)
{
    struct buffer text = {};
    struct status printed = server_metrics_print(s, &text);
    const struct message m = {.type = MESSAGE_METRICS_TEXT,
                              .request = request,
                              .metrics_text = {.code = printed.code,
                                               .message = status_text(printed.code),
                                               .text = bytes_of(text.data, text.size)}};
    session_send(s, from, &m);
    buffer_close(&text);
}

static struct session *metrics_target(struct server *s, const char *name)
{
    for (size_t i = 0; i < OUTBOUND_MAX; i++) {
        struct outbound *o = &s->outbound[i];
        if (o->used && strcmp(o->name, name) == 0 && o->sessions[0] != nullptr &&
            o->sessions[0]->hello) {
            return o->sessions[0];
        }
    }
    uint64_t peer = core_node_peer(s->core, name);
    return peer == 0 ? nullptr : session_find(s, peer);
}

static size_t scrapes_count(const struct server *s, const struct pending_share *space)
{
    size_t count = 0;
    for (const struct relay *r = s->relays; r != nullptr; r = r->hh.next) {
        if (r->share == space && r->logs == nullptr) {
            count++;
        }
    }
    return count;
}

/* The path is the revision's, whatever the request says. The agent answers within its time
 * limit. */
static struct status scrape_relay(struct server *s, struct session *from, const struct message *m,
                                  struct errmsg *msg)
{
    const struct metrics_query *q = &m->metrics_query;
    struct scrape_target target;
    struct name function;
    TRY(qname_parse("function", q->function, strlen(q->function), &function, msg));
    TRY(core_scrape_target(s->core, server_now(s), q, &target, msg));
    struct session *to = session_find(s, target.peer);
    if (to == nullptr) {
        return status_fail(msg, STATUS_UNAVAILABLE, "the instance's node is not connected");
    }
    struct relay *r = relay_new(s, from, m->request, to->handle, &function);
    if (r == nullptr) {
        return status_fail(msg, STATUS_LIMIT, "the namespace reads too many logs and metrics");
    }
    if (scrapes_count(s, r->share) > SCRAPES_OF_NAMESPACE_MAX) {
        relay_free(s, r);
        return status_fail(msg, STATUS_LIMIT, "the namespace has %d open scrapes of instances",
                           SCRAPES_OF_NAMESPACE_MAX);
    }
    const struct message ask = {
        .type = MESSAGE_METRICS_QUERY,
        .request = r->id,
        .term = target.term,
        .metrics_query = {.function = q->function, .instance = q->instance, .path = target.path}};
    session_send(s, to, &ask);
    return status_ok();
}

void metrics_receive(struct server *s, struct session *from, const struct message *m)
{
    if (message_is_scrape(m)) {
        struct errmsg msg = {.text = ""};
        const struct status relayed = scrape_relay(s, from, m, &msg);
        if (!status_is_ok(relayed)) {
            metrics_failure(s, from, m->request, relayed.code, msg.text);
        }
        return;
    }
    const char *target = m->metrics_query.target;
    if (target[0] == METRICS_TARGET_ALL[0]) {
        struct errmsg msg = {.text = ""};
        struct status started = metrics_gather_start(s, from, m, &msg);
        if (!status_is_ok(started)) {
            metrics_failure(s, from, m->request, started.code, msg.text);
        }
        return;
    }
    if (target[0] == '\0' || strcmp(target, s->config->id.text) == 0) {
        metrics_own(s, from, m->request);
        return;
    }
    struct session *to = metrics_target(s, target);
    struct relay *r = to == nullptr ? nullptr : relay_new(s, from, m->request, to->handle, nullptr);
    if (r == nullptr) {
        char text[ERRMSG_BYTES_MAX];
        (void)snprintf(text, sizeof text, "no scheduler or connected node is named %.80s", target);
        metrics_failure(s, from, m->request, STATUS_NOT_FOUND, text);
        return;
    }
    const struct message ask = {.type = MESSAGE_METRICS_QUERY, .request = r->id};
    session_send(s, to, &ask);
}
