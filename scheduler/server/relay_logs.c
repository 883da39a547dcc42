/* Requests for logs: the leader relays them to the agents that run, or ran, the instances, and
 * merges their answers into one stream for the client. */
#include "scheduler/server/server_internal.h"

#include <stdio.h>

static void log_failure(struct server *s, struct session *to, uint64_t request,
                        enum status_code code, const char *text)
{
    const struct message m = {
        .type = MESSAGE_LOG_DATA,
        .request = request,
        .log_data = {.code = code,
                     .message = text,
                     .end = true,
                     .leader = code == STATUS_NOT_LEADER ? members_leader_address(s) : ""}};
    session_send(s, to, &m);
}

/* ---- Requests ---- */

static const char none_runs[] = "no instance is running; skep why lists exited instances, and skep "
                                "logs ID shows their last log lines";

static bool follow_instance(struct server *s, struct session *from, const struct message *m,
                            struct id128 instance)
{
    const char *node = "";
    uint64_t target = core_instance_peer(s->core, instance, &node);
    struct session *agent = target == 0 ? NULL : session_find(s, target);
    struct relay *r = agent == NULL ? NULL : relay_new(s, from, m->request, target, true);
    if (r == NULL) {
        return false;
    }
    r->function = core_logs_function(s->core, m->logs.selector);
    const struct message ask = {
        .type = MESSAGE_LOGS,
        .request = r->id,
        .logs = {.instance = instance, .follow = m->logs.follow, .tail_bytes = m->logs.tail_bytes}};
    session_send(s, agent, &ask);
    return true;
}

/* Agents keep the logs of instances that ended lately; which of them has this one is not known.
 * last: somebody asked for the logs of its function. */
static size_t search_ended(struct server *s, struct session *from, const struct message *m,
                           struct id128 instance, bool last)
{
    const struct name function = core_logs_function(s->core, m->logs.selector);
    size_t asked = 0;
    for (struct session *p = s->sessions; p != NULL; p = p->hh.next) {
        if (!p->hello || link_dialled(p->link) || link_peer(p->link)->role != ROLE_AGENT) {
            continue;
        }
        struct relay *r = relay_new(s, from, m->request, p->handle, true);
        if (r == NULL) {
            break;
        }
        r->function = function;
        r->search = true;
        r->last = last;
        const struct message ask = {
            .type = MESSAGE_LOGS,
            .request = r->id,
            .logs = {.instance = instance, .tail_bytes = m->logs.tail_bytes}};
        session_send(s, p, &ask);
        asked++;
    }
    return asked;
}

void logs_receive(struct server *s, struct session *from, const struct message *m)
{
    if (!core_is_leader(s->core)) {
        log_failure(s, from, m->request, STATUS_NOT_LEADER, "this scheduler is not the leader");
        return;
    }
    struct id128 ids[RELAY_INSTANCES_MAX];
    size_t count = 1;
    bool instance = true;
    if (!status_is_ok(id_parse(m->logs.selector, INSTANCE_PREFIX, &ids[0], NULL))) {
        if (catalog_function_find(core_catalog(s->core), m->logs.selector) == NULL) {
            char text[ERRMSG_BYTES_MAX];
            (void)snprintf(text, sizeof text, "no function or instance is named %.80s",
                           m->logs.selector);
            log_failure(s, from, m->request, STATUS_NOT_FOUND, text);
            return;
        }
        count = core_function_instances(s->core, m->logs.selector, ids, RELAY_INSTANCES_MAX);
        instance = false;
    }
    size_t followed = 0;
    for (size_t i = 0; i < count; i++) {
        followed += follow_instance(s, from, m, ids[i]);
    }
    if (followed == 0 && instance) {
        followed = search_ended(s, from, m, ids[0], false);
    } else if (followed == 0 && core_function_ended(s->core, m->logs.selector, &ids[0])) {
        followed = search_ended(s, from, m, ids[0], true);
    }
    if (followed == 0) {
        log_failure(s, from, m->request, STATUS_NOT_FOUND, none_runs);
    }
}

/* ---- Answers and ends ---- */

static bool same_request(const struct relay *r, const struct relay *other)
{
    return other != NULL && other->client == r->client && other->request == r->request;
}

/* A request that follows several instances ends with the last of them. Its relays were made at
 * once, so they are neighbours in the table. */
static bool is_last(const struct relay *r)
{
    return !same_request(r, r->hh.prev) && !same_request(r, r->hh.next);
}

/* Behind the last instance's words stands that none runs. */
static void last_end(const struct relay *r, struct log_data *d)
{
    if (r->last && d->end) {
        d->code = STATUS_NOT_FOUND;
        d->message = "end of the log: no instance is running; skep why lists exited instances. "
                     "This is normal for an idle function: its next call starts an instance";
    }
}

/* Those who do not have the log are not worth an answer while others may. */
static bool swallow(struct server *s, struct relay *r, const struct message *m)
{
    if (!r->search) {
        return false;
    }
    if (m->log_data.code == STATUS_OK) {
        for (struct relay *other = r->found ? NULL : s->relays; other != NULL;
             other = other->hh.next) {
            other->found = other->found || same_request(r, other);
        }
        return false;
    }
    if (is_last(r) && r->found) {
        struct session *client = session_find(s, r->client);
        struct message end = {
            .type = MESSAGE_LOG_DATA, .request = r->request, .log_data = {.end = true}};
        last_end(r, &end.log_data);
        if (client != NULL) {
            session_send(s, client, &end);
        }
        return true;
    }
    return !is_last(r);
}

void relay_logs_answer(struct server *s, struct relay *r, struct session *from,
                       const struct message *m)
{
    if (swallow(s, r, m)) {
        relay_free(s, r);
        return;
    }
    struct session *client = session_find(s, r->client);
    if (client != NULL) {
        struct message answer = *m;
        answer.request = r->request;
        answer.log_data.end = m->log_data.end && is_last(r);
        last_end(r, &answer.log_data);
        answer.log_data.node = link_peer(from->link)->name.text;
        session_send(s, client, &answer);
    }
    if (m->log_data.end) {
        relay_free(s, r);
    }
}

void relay_logs_stop(struct server *s, const struct relay *r)
{
    struct session *agent = r->logs ? session_find(s, r->target) : NULL;
    if (agent != NULL) {
        const struct message m = {.type = MESSAGE_LOGS, .request = r->id, .logs = {.stop = true}};
        session_send(s, agent, &m);
    }
}

void relays_cancel(struct server *s, uint64_t client, uint64_t request)
{
    struct relay *r, *next;
    HASH_ITER(hh, s->relays, r, next) {
        if (r->logs && r->client == client && r->request == request) {
            relay_logs_stop(s, r);
            relay_free(s, r);
        }
    }
}

void relays_tick(struct server *s)
{
    struct relay *r, *next;
    HASH_ITER(hh, s->relays, r, next) {
        struct errmsg msg = {.text = ""};
        if (!r->logs || status_is_ok(core_may_follow(s->core, server_now(s), r->client,
                                                     r->function.text, &msg))) {
            continue;
        }
        struct session *client = is_last(r) ? session_find(s, r->client) : NULL;
        if (client != NULL) {
            log_failure(s, client, r->request, STATUS_DENIED, msg.text);
        }
        relay_logs_stop(s, r);
        relay_free(s, r);
    }
}
