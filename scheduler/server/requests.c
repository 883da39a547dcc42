/* Where each message goes: to the core, or to the part of the front end that does what needs keys,
 * files or other machines. */
#include "common/log.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/invocations/streams.h"
#include "scheduler/payloads/payloads.h"
#include "scheduler/server/archive/audit_files.h"
#include "scheduler/server/archive/backup_settings.h"
#include "scheduler/server/archive/backups.h"
#include "scheduler/server/archive/surveys.h"
#include "scheduler/server/base/answers.h"
#include "scheduler/server/base/server_internal.h"
#include "scheduler/server/deploy/save_jobs.h"
#include "scheduler/server/drills.h"
#include "scheduler/server/log_handovers.h"
#include "scheduler/server/member_reports.h"
#include "scheduler/server/members/seals.h"
#include "scheduler/server/payload_adapter.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static void to_core(struct server *s, struct session *from, const struct message *m)
{
    core_receive(s->core, server_now(s), from->handle, m);
}

static void on_register(struct server *s, struct session *from, const struct message *m)
{
    seals_tell_agent(s, from);
    to_core(s, from, m);
    relays_agent_registered(s, from);
}

/* Without a cluster key the value would lie in the log as it is. */
static void on_secret_put(struct server *s, struct session *from, const struct message *m)
{
    if (seals_keyring(s) == nullptr && core_is_leader(s->core)) {
        session_reply(s, from, m->request, STATUS_UNSUPPORTED,
                      "secrets need encryption at rest: skep key create FILE, and name that file "
                      "in seal.cluster_key of every scheduler");
    } else {
        to_core(s, from, m);
    }
}

/* How long a function may take, as far as this scheduler knows. Whoever waits for a leader asks. */
void timeout_query(struct server *s, struct session *from, const struct message *m)
{
    const struct catalog_function *f = catalog_function_find(core_catalog(s->core), m->query.name);
    if (f == nullptr) {
        session_records_fail(s, from, m->request, STATUS_NOT_FOUND, "no such function");
        return;
    }
    const struct catalog_revision *r = catalog_current(f), *canary = catalog_canary(f);
    r = canary != nullptr && canary->spec.timeout_ms > r->spec.timeout_ms ? canary : r;
    char ms[24];
    (void)snprintf(ms, sizeof ms, "%" PRIu64, r->spec.timeout_ms);
    struct pair field = {.key = "timeout_ms", .value = ms, .value_kind = 1};
    struct record row = {.fields = &field, .fields_count = 1};
    const struct message answer = {
        .type = MESSAGE_RECORDS, .request = m->request, .records = {.rows = &row, .rows_count = 1}};
    session_send(s, from, &answer);
}

/* The server's view of the table in access_rows.h. The core refuses a name without a row. */
struct server_row {
    const char *name;
    server_handler *handler;
    bool leader_only;
};
#define ROW_QUERY(fn) to_core, false
#define ROW_COMMAND(fn) to_core, false
#define ROW_CORE(fn) to_core, false
#define ROW_SERVER(fn) fn, true
#define ROW_LOCAL(fn) fn, false
#define ROW_CHECKED(check, fn) check, false
#define ROW(name, permission, object, audit, handler) {name, ROW_##handler},
static const struct server_row queries[] = {QUERIES(ROW){nullptr, to_core, false}};
static const struct server_row actions[] = {ACTIONS(ROW){nullptr, to_core, false}};

static void on_request(struct server *s, struct session *from, const struct message *m)
{
    static const char not_leader[] = "this scheduler is not the leader";
    bool query = m->type == MESSAGE_QUERY;
    const struct server_row *row = query ? queries : actions;
    while (row->name != nullptr &&
           strcmp(row->name, query ? m->query.what : m->admin.action) != 0) {
        row++;
    }
    if (!row->leader_only || core_is_leader(s->core)) {
        row->handler(s, from, m);
    } else if (query) {
        session_records_fail(s, from, m->request, STATUS_NOT_LEADER, not_leader);
    } else {
        session_reply(s, from, m->request, STATUS_NOT_LEADER, not_leader);
    }
}

/* Raft sends again what was dropped, so that one message is no loss; that none is taken is told by
 * the counter. */
static void on_raft(struct server *s, struct session *from, const struct message *m)
{
    const char *name = link_peer(from->link)->name.text;
    if (!log_origin_admits(&s->origin, member_id_of(name), &from->cluster, m->raft.data)) {
        return;
    }
    struct status taken =
        replica_receive(s->replica, member_id_of(name), from->address, m->raft.data);
    if (status_is_ok(taken)) {
        return;
    }
    s->raft_dropped++;
    s->refused_malformed += taken.code == STATUS_INVALID;
    if (!from->dropped_logged) {
        from->dropped_logged = true;
        LOG_WARN("raft message dropped", LOG_STR("scheduler", name),
                 LOG_STR("address", from->address), LOG_STR("code", status_name(taken.code)));
    }
}

/* The result of a plain call goes straight to the core. Payloads take that of a durable invocation,
 * whose output may have to be stored outside the log, and whatever names a stored output: an agent
 * must not. */
static void on_result(struct server *s, struct session *from, const struct message *m)
{
    const struct result *r = &m->result;
    if (r->durable || r->output_bytes != 0 || !digest_is_zero(&r->output_ref)) {
        payload_adapter_receive(s, from, m);
    } else {
        to_core(s, from, m);
    }
}

/* Answers to what we asked; what nobody waits for is dropped. */
static void on_answer(struct server *s, struct session *from, const struct message *m)
{
    (void)relays_answer(s, from, m);
}

static void on_reply(struct server *s, struct session *from, const struct message *m)
{
    if (!members_hear_of_leader(s, from, m) && !relays_answer(s, from, m)) {
        to_core(s, from, m);
    }
}

static void on_cancel(struct server *s, struct session *from, const struct message *m)
{
    relays_cancel(s, from->handle, m->call_cancel.call);
    payloads_cancel(s->payloads, from->handle, m->call_cancel.call);
    answers_cancel(from, m->call_cancel.call);
    to_core(s, from, m);
}

/* skep-web sends items and credit without a token: they count for a call that it has forwarded. */
static void on_stream(struct server *s, struct session *from, const struct message *m)
{
    if (from->who.role != ROLE_WEB) {
        to_core(s, from, m);
        return;
    }
    struct session *caller = session_find(s, streams_caller(s->core, m));
    if (caller != nullptr && (caller == from || caller->carrier == from)) {
        to_core(s, caller, m);
    }
}

/* skep-web checks for a leader with an empty forward, since its health check has no token. */
static void on_forward(struct server *s, struct session *from, const struct message *m)
{
    if (m->forward.credential[0] == '\0' && m->forward.message.size == 0) {
        session_reply(s, from, m->request, core_is_leader(s->core) ? STATUS_OK : STATUS_NOT_LEADER,
                      "");
    } else if (m->forward.message.size == 0) {
        forwards_check_token(s, from, m);
    } else {
        forwards_receive(s, from, m);
    }
}

static void on_upload(struct server *s, struct session *from, const struct message *m)
{
    (from->who.role == ROLE_AGENT ? save_jobs_from_agent : chunks_receive)(s, from, m);
}

static void route(struct server *s, struct session *from, const struct message *m)
{
    static server_handler *const receivers[MESSAGE_TYPE_COUNT_] = {
        [MESSAGE_REPLY] = on_reply,
        [MESSAGE_PART_PUT] = payload_adapter_receive,
        [MESSAGE_SPAWN] = payload_adapter_receive,
        [MESSAGE_OUTCOME_QUERY] = to_core,
        [MESSAGE_CALL] = to_core,
        [MESSAGE_CHILD_CHANGE] = to_core,
        [MESSAGE_CALL_CANCEL] = on_cancel,
        [MESSAGE_ITEMS] = on_stream,
        [MESSAGE_CREDIT] = on_stream,
        [MESSAGE_FORWARD] = on_forward,
        [MESSAGE_BUILDER_MESSAGE] = builder_sessions_receive,
        [MESSAGE_WEB_LIST_GET] = to_core,
        [MESSAGE_WEB_REPORT] = to_core,
        [MESSAGE_PERMITS_GET] = to_core,
        [MESSAGE_CALL_RECORDS] = to_core,
        [MESSAGE_CHUNK_QUERY] = on_upload,
        [MESSAGE_CHUNK_MISSING] = deploys_receive_missing,
        [MESSAGE_CHUNK_PUT] = on_upload,
        [MESSAGE_CHUNK_GET] = chunks_receive,
        [MESSAGE_CHUNK_DATA] = chunks_receive,
        [MESSAGE_DEPLOY] = deploys_receive,
        [MESSAGE_IMAGE_PUT] = image_put_receive,
        [MESSAGE_HOLD_SAVE] = save_jobs_request,
        [MESSAGE_SAVE_REPORT] = save_jobs_from_agent,
        [MESSAGE_SECRET_PUT] = on_secret_put,
        [MESSAGE_NODE_INVENTORY] = to_core,
        [MESSAGE_VULN_REPORT] = to_core,
        [MESSAGE_SECRETS_HELD] = to_core,
        [MESSAGE_QUERY] = on_request,
        [MESSAGE_ADMIN] = on_request,
        [MESSAGE_LOGS] = logs_receive,
        [MESSAGE_LOG_DATA] = on_answer,
        [MESSAGE_STORED_LOGS] = log_handovers_receive,
        [MESSAGE_METRICS_QUERY] = metrics_receive,
        [MESSAGE_METRICS_TEXT] = on_answer,
        [MESSAGE_JOIN] = joins_receive,
        [MESSAGE_RENEW] = renew_receive,
        [MESSAGE_NODE_REGISTER] = on_register,
        [MESSAGE_HEARTBEAT] = to_core,
        [MESSAGE_ISOLATION_REPORT] = to_core,
        [MESSAGE_INSTANCE_EVENT] = to_core,
        [MESSAGE_RESULT] = on_result,
        [MESSAGE_PAYLOAD_PUT] = payload_adapter_receive,
        [MESSAGE_PAYLOAD_HAVE] = payload_adapter_receive,
        [MESSAGE_PAYLOAD_GET] = payload_adapter_receive,
        [MESSAGE_PAYLOAD_DATA] = payload_adapter_receive,
        [MESSAGE_RETENTION_CHECK] = surveys_receive,
        [MESSAGE_RETENTION_REPORT] = surveys_receive,
        [MESSAGE_DRILL] = drills_receive,
        [MESSAGE_DRILL_STATE] = drills_receive,
        [MESSAGE_RAFT] = on_raft,
        [MESSAGE_ACTIVITY_COPIES] = to_core,
        [MESSAGE_MEMBER_REPORT] = member_reports_receive,
        [MESSAGE_CA_KEY] = ca_key_receive,
        [MESSAGE_BACKUP_GET] = backups_receive,
        [MESSAGE_BACKUP_DATA] = backups_receive,
        [MESSAGE_BACKUP_SECTION] = backup_settings_receive,
        [MESSAGE_AUDIT_GET] = audit_files_receive,
        [MESSAGE_AUDIT_DATA] = audit_files_receive,
        [MESSAGE_AUDIT_FETCH] = audit_files_receive,
        [MESSAGE_AUDIT_HAVE] = audit_files_receive,
    };
    server_handler *fn = receivers[m->type];
    if (fn == nullptr) {
        session_reply(s, from, m->request, STATUS_UNSUPPORTED,
                      "the scheduler does not accept this message");
        return;
    }
    fn(s, from, m);
}

static bool is_admitted(struct server *s, const struct session *from, const struct message *m)
{
    if (from->who.role == ROLE_USER) {
        return core_admit(s->core, server_now(s), from->handle, m);
    }
    const bool nested = m->type == MESSAGE_CALL || m->type == MESSAGE_SPAWN ||
                        m->type == MESSAGE_PART_PUT || m->type == MESSAGE_OUTCOME_QUERY ||
                        m->type == MESSAGE_CHILD_CHANGE;
    return !nested || core_admit_nested(s->core, server_now(s), from->handle, m);
}

void requests_receive(struct server *s, struct session *from, const struct message *m)
{
    if (is_admitted(s, from, m)) {
        route(s, from, m);
    }
}

void requests_admitted(void *server, uint64_t handle, const struct message *m)
{
    struct session *from = session_find(server, handle);
    if (from != nullptr) {
        route(server, from, m);
    }
}
