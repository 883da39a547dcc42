#include "scheduler/server/own_requests.h"

#include "common/mem.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/access/audit.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/nodes/shutdown_drain.h"
#include "scheduler/core/stats/usage_totals.h"
#include "scheduler/server/member_reports.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

struct own_job {
    struct server *server;
    uint64_t client, request;
};

static struct own_job *job_new(struct server *s, const struct session *from,
                               const struct message *m)
{
    return mem_must(
        mem_dup(&(struct own_job){s, from->handle, m->request}, sizeof(struct own_job)));
}

static void on_done(void *data, struct status status, const char *message, uint64_t index)
{
    struct own_job *job = data;
    session_reply_detail(job->server, job->client, job->request, status, message, index,
                         bytes_of(nullptr, 0));
    mem_free(job);
}

static void send_row(struct server *s, struct session *to, const struct message *m,
                     struct pair *fields, size_t count)
{
    struct record row = {.fields = fields, .fields_count = count};
    const struct message answer = {
        .type = MESSAGE_RECORDS, .request = m->request, .records = {.rows = &row, .rows_count = 1}};
    session_send(s, to, &answer);
}

/* ---- Tokens ---- */

static const struct catalog_token *token_unexpired(struct server *s, const char *id)
{
    const struct catalog_token *t = catalog_token_find(core_catalog(s->core), id);
    const uint64_t now_ms =
        core_wall_ms(s->core, server_now(s)) + core_catalog(s->core)->clock_ahead_ms;
    return t != nullptr && t->expires_ms >= now_ms ? t : nullptr;
}

static void token_state(struct server *s, struct session *from, const struct message *m)
{
    const struct catalog_token *t = token_unexpired(s, from->who.serial);
    if (t == nullptr) {
        session_records_fail(s, from, m->request, STATUS_DENIED,
                             "the join token is not known or has expired");
        return;
    }
    bool spent = t->used_by[0] != '\0' || t->ended[0] != '\0';
    struct pair fields[] = {{"state", spent ? "spent" : "valid", 0},
                            {"role", t->role, 0},
                            {"name", t->name, 0},
                            {"pool", t->pool, 0},
                            {"encrypted", s->seals != nullptr ? "true" : "false", 2}};
    send_row(s, from, m, fields, countof(fields));
}

/* ---- Agents ---- */

/* The peer's IP address; empty on this machine, whose programs connect over loopback or not. */
static void machine_of(const struct link *l, char out[LINK_HOST_BYTES])
{
    char own[LINK_HOST_BYTES];
    link_own_host(l, own);
    (void)snprintf(out, LINK_HOST_BYTES, "%.*s", address_host_size(link_address(l)),
                   link_address(l));
    if (strcmp(out, own) == 0 || strcmp(out, "127.0.0.1") == 0) {
        out[0] = '\0';
    }
}

/* The agent of this name runs on another host: the asker has a copy of its disk. */
static bool is_clone(struct server *s, const struct session *from)
{
    char asker[LINK_HOST_BYTES], agent[LINK_HOST_BYTES];
    const struct session *holder = session_find(s, core_node_peer(s->core, from->who.name.text));
    if (holder == nullptr) {
        return false;
    }
    machine_of(from->link, asker);
    machine_of(holder->link, agent);
    return strcmp(asker, agent) != 0;
}

static void node_state(struct server *s, struct session *from, const struct message *m)
{
    const struct node *n = node_find(s->core, from->who.name.text);
    struct pair fields[] = {{"state", shutdown_drain_state(s->core, from->who.name.text), 0},
                            {"encryption", n == nullptr ? "" : n->encryption.method, 0},
                            {"encryption_why", n == nullptr ? "" : n->encryption.why, 0},
                            {"plaintext", n == nullptr ? "" : n->encryption.plaintext, 0},
                            {"clone", is_clone(s, from) ? "true" : "false", 2}};
    send_row(s, from, m, fields, countof(fields));
}

static bool refuse_clone(struct server *s, struct session *from, const struct message *m)
{
    bool clone = is_clone(s, from);
    if (clone) {
        session_reply(s, from, m->request, STATUS_EXISTS,
                      "the agent of this name is connected from another address");
    }
    return clone;
}

static void node_submit(struct server *s, struct session *from, const struct message *m,
                        struct command cmd)
{
    char by[2 * NAME_BYTES_MAX];
    session_who(from, by);
    cmd.by = by;
    core_submit(s->core, server_now(s), &cmd, on_done, job_new(s, from, m));
}

static void node_drain_or_resume(struct server *s, struct session *from, const struct message *m)
{
    if (refuse_clone(s, from, m)) {
        return;
    }
    struct pair deadline = {.key = "deadline_ms", .value = arg_find(&m->admin, "deadline_ms")};
    const struct admin a = {.name = from->who.name.text, .args = &deadline, .args_count = 1};
    struct shutdown_change change;
    struct errmsg msg = {.text = ""};
    struct status status = strcmp(m->admin.action, "own.drain") == 0
                               ? shutdown_drain_begin(s->core, server_now(s), &a, &change, &msg)
                               : shutdown_drain_end(s->core, &a, &change, &msg);
    if (!status_is_ok(status) || !change.needed) {
        session_reply(s, from, m->request, status.code, msg.text);
        return;
    }
    node_submit(
        s, from, m,
        (struct command){
            .type = COMMAND_NODE_SET,
            .command_node_set = {.name = a.name, .mode = change.mode, .reason = change.reason}});
}

static void node_remove(struct server *s, struct session *from, const struct message *m)
{
    const struct catalog_node *node;
    struct errmsg msg = {.text = ""};
    if (refuse_clone(s, from, m)) {
        return;
    }
    struct status status = shutdown_drain_node(s->core, from->who.name.text, &node, &msg);
    if (!status_is_ok(status)) {
        session_reply(s, from, m->request, status.code, msg.text);
        return;
    }
    node_submit(s, from, m,
                (struct command){.type = COMMAND_NODE_REMOVE,
                                 .command_node_remove = {.name = from->who.name.text}});
}

/* ---- Schedulers ---- */

static void member_state(struct server *s, struct session *from, const struct message *m)
{
    struct replica_member members[REPLICA_MEMBERS_MAX];
    size_t count = replica_members(s->replica, members);
    struct pair state = {"state", "outside", 0};
    for (size_t i = 0; i < count; i++) {
        if (members[i].id == member_id_of(from->who.name.text)) {
            state.value = members[i].role == REPLICA_VOTER ? "voter" : "standby";
        }
    }
    send_row(s, from, m, &state, 1);
}

/* Runs an operator's action with the asker as its subject, and records it as the gate would. */
static void member_change(struct server *s, struct session *from, const struct message *m,
                          const char *action, server_handler *handler)
{
    char by[2 * NAME_BYTES_MAX];
    struct pair address = {.key = "address", .value = arg_find(&m->admin, "address")};
    const struct message change = {
        .type = MESSAGE_ADMIN,
        .request = m->request,
        .admin = {
            .action = action, .name = from->who.name.text, .args = &address, .args_count = 1}};
    session_who(from, by);
    audit_note(s->core, server_now(s), by, action, change.admin.name, STATUS_OK);
    handler(s, from, &change);
}

/* A certificate alone is not enough: a removed scheduler keeps its certificate. Creating the token
 * took the permission that adding a member takes. */
static void member_add(struct server *s, struct session *from, const struct message *m)
{
    const struct catalog_token *t = token_unexpired(s, arg_find(&m->admin, "token"));
    bool invited = t != nullptr && t->ended[0] == '\0' &&
                   strcmp(t->role, role_name(ROLE_SCHEDULER)) == 0 &&
                   strcmp(t->used_by, from->who.name.text) == 0;
    if (invited || members_has(s, member_id_of(from->who.name.text))) {
        member_change(s, from, m, "cluster.add", members_add);
    } else {
        session_reply(s, from, m->request, STATUS_DENIED,
                      "this scheduler was removed, or the token that it joined with has expired: "
                      "use a new token, or skep cluster add");
    }
}

/* NOT_LEADER sends the client on to the new leader. */
static void on_transferred(void *data, struct status status, const char *message)
{
    on_done(data, status_is_ok(status) ? status_of(STATUS_NOT_LEADER) : status, message, 0);
}

static void member_remove(struct server *s, struct session *from, const struct message *m)
{
    if (strcmp(from->who.name.text, s->config->id.text) != 0) {
        member_change(s, from, m, "cluster.remove", members_leave);
    } else if (members_majority(s) > 1) {
        usage_flush(s->core, server_now(s));
        replica_transfer(s->replica, member_reports_successor(s), on_transferred,
                         job_new(s, from, m));
    } else {
        session_reply(s, from, m->request, STATUS_CONFLICT, "this is the cluster's last scheduler");
    }
}

/* ---- Gateways ---- */

static void gateway_state(struct server *s, struct session *from, const struct message *m)
{
    send_row(s, from, m, &(struct pair){"state", "accepted", 0}, 1);
}

/* Its certificate stays valid, so a gateway that connects again becomes a member again. */
static void gateway_leave(struct server *s, struct session *from, const struct message *m)
{
    const char *name = from->who.name.text;
    if (catalog_has_gateway(core_catalog(s->core), name)) {
        node_submit(s, from, m,
                    (struct command){.type = COMMAND_GATEWAY,
                                     .command_gateway = {.name = name, .forget = true}});
    } else {
        session_reply(s, from, m->request, STATUS_OK, "");
    }
}

static const struct own_row {
    enum role role;
    enum message_type type;
    const char *name;
    server_handler *handler;
} rows[] = {
    {ROLE_JOIN, MESSAGE_QUERY, "own", token_state},
    {ROLE_AGENT, MESSAGE_QUERY, "own", node_state},
    {ROLE_AGENT, MESSAGE_ADMIN, "own.drain", node_drain_or_resume},
    {ROLE_AGENT, MESSAGE_ADMIN, "own.resume", node_drain_or_resume},
    {ROLE_AGENT, MESSAGE_ADMIN, "own.remove", node_remove},
    {ROLE_SCHEDULER, MESSAGE_QUERY, "own", member_state},
    {ROLE_SCHEDULER, MESSAGE_ADMIN, "own.add", member_add},
    {ROLE_SCHEDULER, MESSAGE_ADMIN, "own.remove", member_remove},
    {ROLE_WEB, MESSAGE_QUERY, "own", gateway_state},
    {ROLE_WEB, MESSAGE_ADMIN, "own.remove", gateway_leave},
};

bool own_requests_take(struct server *s, struct session *from, const struct message *m)
{
    if (m->type != MESSAGE_QUERY && m->type != MESSAGE_ADMIN) {
        return false;
    }
    const char *name = m->type == MESSAGE_QUERY ? m->query.what : m->admin.action;
    for (const struct own_row *r = rows; r < rows + countof(rows); r++) {
        if (r->role != from->who.role || r->type != m->type || strcmp(r->name, name) != 0) {
            continue;
        }
        if (core_is_leader(s->core)) {
            r->handler(s, from, m);
        } else {
            session_reply(s, from, m->request, STATUS_NOT_LEADER,
                          "this scheduler is not the leader");
        }
        return true;
    }
    return false;
}
