/* Requests for logs: the leader relays them to the agents that run, or ran, the instances, and
 * merges their answers into one stream for the client.
 *
 * A leader does not know the instances that ended before its time. It then first asks all agents,
 * and passes on nothing of their answers:
 *
 *     an instance: which function? -> the request again, with that name -> the gate -> the log
 *     a function: which instance ended last? -> the log */
#include "common/mem.h"
#include "scheduler/core/log_owners.h"
#include "scheduler/server/server_internal.h"

#include <stdio.h>
#include <string.h>

/* What the agents have answered so far. It is freed with its last relay. */
struct log_lookup {
    size_t relays;
    bool by_instance;
    uint64_t tail_bytes;
    struct id128 instance; /* that was asked for, or the newest that was found */
    struct name function;  /* that was asked for, or that an agent named */
    bool found;
};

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

static const char none_has[] = "no node has the log of that instance";

static bool follow_instance(struct server *s, struct session *from, const struct message *m,
                            const struct name *function, struct id128 instance)
{
    const char *node = "";
    uint64_t target = core_instance_peer(s->core, instance, &node);
    struct session *agent = target == 0 ? NULL : session_find(s, target);
    struct relay *r = agent == NULL ? NULL : relay_new(s, from, m->request, target, function);
    if (r == NULL) {
        return false;
    }
    const struct message ask = {
        .type = MESSAGE_LOGS,
        .request = r->id,
        .logs = {.instance = instance, .follow = m->logs.follow, .tail_bytes = m->logs.tail_bytes}};
    session_send(s, agent, &ask);
    return true;
}

/* Sends the question to every agent, each by a relay like that one. Returns how many. */
static size_t agents_ask(struct server *s, struct session *from, const struct relay *like,
                         const struct logs *question)
{
    size_t asked = 0;
    for (struct session *p = s->sessions; p != NULL; p = p->hh.next) {
        if (!p->hello || link_dialled(p->link) || link_peer(p->link)->role != ROLE_AGENT) {
            continue;
        }
        struct relay *r = relay_new(s, from, like->request, p->handle, &like->function);
        if (r == NULL) {
            break;
        }
        r->search = true;
        r->last = like->last;
        r->unconfirmed = like->unconfirmed;
        r->lookup = like->lookup;
        session_send(s, p,
                     &(struct message){.type = MESSAGE_LOGS, .request = r->id, .logs = *question});
        asked++;
    }
    return asked;
}

/* Agents keep the logs of instances that ended lately; which of them has this one is not known.
 * last: somebody asked for the logs of its function. */
static size_t search_ended(struct server *s, struct session *from, const struct message *m,
                           const struct log_subject *subject, bool last)
{
    const struct relay like = {.request = m->request,
                               .function = subject->function,
                               .last = last,
                               .unconfirmed = subject->unconfirmed};
    const struct logs question = {.instance = subject->instance, .tail_bytes = m->logs.tail_bytes};
    return agents_ask(s, from, &like, &question);
}

/* Asks for the last byte of the log, since every answer names the instance and the function. */
static size_t lookup_start(struct server *s, struct session *from, const struct message *m,
                           const struct log_subject *subject)
{
    struct log_lookup *l = mem_zalloc(1, sizeof *l);
    if (l == NULL) {
        return 0;
    }
    *l = (struct log_lookup){.by_instance = subject->unknown,
                             .tail_bytes = m->logs.tail_bytes,
                             .instance = subject->instance,
                             .function = subject->function};
    const struct logs question = {
        .selector = l->function.text, .instance = l->instance, .tail_bytes = 1};
    size_t asked =
        agents_ask(s, from, &(struct relay){.request = m->request, .lookup = l}, &question);
    l->relays = asked;
    if (asked == 0) {
        mem_free(l);
    }
    return asked;
}

/* Returns how many relays serve the request. */
static size_t function_follow(struct server *s, struct session *from, const struct message *m,
                              struct log_subject subject)
{
    const char *name = subject.function.text;
    struct id128 ids[RELAY_INSTANCES_MAX];
    size_t count = core_function_instances(s->core, name, ids, RELAY_INSTANCES_MAX), followed = 0;
    for (size_t i = 0; i < count; i++) {
        followed += !log_predates_namespace(s->core, name, ids[i]) &&
                    follow_instance(s, from, m, &subject.function, ids[i]);
    }
    if (followed > 0) {
        return followed;
    }
    struct id128 ended;
    if (!core_function_ended(s->core, name, &ended) ||
        log_predates_namespace(s->core, name, ended)) {
        return lookup_start(s, from, m, &subject);
    }
    subject.instance = ended;
    return search_ended(s, from, m, &subject, true);
}

void logs_receive(struct server *s, struct session *from, const struct message *m)
{
    if (!core_is_leader(s->core)) {
        log_failure(s, from, m->request, STATUS_NOT_LEADER, "this scheduler is not the leader");
        return;
    }
    const struct log_subject subject = log_subject_of(s->core, &m->logs);
    size_t followed;
    if (subject.unknown) {
        followed = lookup_start(s, from, m, &subject);
    } else if (!id_is_zero(subject.instance)) {
        followed = follow_instance(s, from, m, &subject.function, subject.instance)
                       ? 1
                       : search_ended(s, from, m, &subject, false);
    } else if (catalog_function_find(core_catalog(s->core), m->logs.selector) != NULL) {
        followed = function_follow(s, from, m, subject);
    } else {
        char text[ERRMSG_BYTES_MAX];
        (void)snprintf(text, sizeof text, "no function or instance is named %.80s",
                       m->logs.selector);
        log_failure(s, from, m->request, STATUS_NOT_FOUND, text);
        return;
    }
    if (followed == 0) {
        log_failure(s, from, m->request, STATUS_NOT_FOUND, none_runs);
    }
}

/* ---- Lookups ---- */

/* A user who may not read every log gets the gate's refusal also for a log that does not exist, and
 * so learns nothing about other namespaces. */
static void lookup_end(struct server *s, struct session *client, uint64_t request,
                       const struct log_lookup *l)
{
    char id[ID_STRING_BYTES];
    id_format(l->instance, INSTANCE_PREFIX, id);
    const struct message m = {
        .type = MESSAGE_LOGS,
        .request = request,
        .logs = {.selector = l->function.text[0] != '\0' ? l->function.text : id,
                 .instance = l->instance,
                 .tail_bytes = l->tail_bytes}};
    const struct log_subject last = {.instance = l->instance, .function = l->function};
    struct errmsg ignored = {.text = ""};
    if (!l->by_instance) {
        if (!l->found || search_ended(s, client, &m, &last, true) == 0) {
            log_failure(s, client, request, STATUS_NOT_FOUND, none_runs);
        }
    } else if (!l->found && status_is_ok(core_may_follow(s->core, server_now(s), client->handle, "",
                                                         &ignored))) {
        log_failure(s, client, request, STATUS_NOT_FOUND, none_has);
    } else {
        requests_receive(s, client, &m);
    }
}

/* An agent's first answer is all that a lookup needs. */
static void lookup_answer(struct server *s, struct relay *r, const struct log_data *d)
{
    struct log_lookup *l = r->lookup;
    const char *function = d->function == NULL ? "" : d->function;
    struct name name = {.text = ""};
    bool named = status_is_ok(qname_parse("function", function, strlen(function), &name, NULL));
    if (l->by_instance && (named || d->code != STATUS_NOT_FOUND)) {
        l->found = true;
        l->function = named ? name : l->function;
    } else if (!l->by_instance && strcmp(function, l->function.text) == 0 &&
               id_compare(d->instance, l->instance) > 0 &&
               !log_predates_namespace(s->core, function, d->instance)) {
        l->found = true;
        l->instance = d->instance;
    }
    const struct log_lookup result = *l;
    struct session *client = session_find(s, r->client);
    uint64_t request = r->request;
    relay_free(s, r);
    if (result.relays == 1 && client != NULL) {
        lookup_end(s, client, request, &result);
    }
}

void log_lookup_release(struct log_lookup *l)
{
    if (l != NULL && --l->relays == 0) {
        mem_free(l);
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
    static const struct message absent = {
        .type = MESSAGE_LOG_DATA,
        .log_data = {.code = STATUS_NOT_FOUND, .message = none_has, .end = true}};
    if (r->lookup != NULL) {
        lookup_answer(s, r, &m->log_data);
        return;
    }
    const char *named = m->log_data.function == NULL ? "" : m->log_data.function;
    if (r->unconfirmed && (m->log_data.code == STATUS_OK || named[0] != '\0') &&
        strcmp(named, r->function.text) != 0) {
        relay_logs_stop(s, r);
        m = &absent;
    }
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
        if (!r->logs || r->lookup != NULL ||
            status_is_ok(
                core_may_follow(s->core, server_now(s), r->client, r->function.text, &msg))) {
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
