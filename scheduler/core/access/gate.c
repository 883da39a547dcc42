#include "scheduler/core/access/gate.h"

#include "common/manifest/web.h"
#include "common/retention.h"
#include "common/runner/item_kind.h"
#include "proto/nested.h"
#include "proto/token_refusal.h"
#include "scheduler/core/access/access_alerts.h"
#include "scheduler/core/access/access_notes.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/access/audit.h"
#include "scheduler/core/access/demands.h"
#include "scheduler/core/access/public_calls.h"
#include "scheduler/core/access/sandbox_links.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/upgrade.h"
#include "scheduler/state/access_holders.h"
#include "scheduler/state/access_invitations.h"
#include "scheduler/state/personal_tokens.h"
#include "scheduler/state/sso.h"
#include "scheduler/state/user_certificates.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

/* ---- Who asks ---- */

uint32_t core_access_mode(const struct core *c)
{
    return access_founding(c) ? c->config.access.mode : c->catalog.access.mode;
}

bool gate_enforces(const struct core *c)
{
    return core_access_mode(c) == ACCESS_ENFORCE;
}

static bool token_has_ended(const struct core *c, const struct peer *p)
{
    const struct access *a = &c->catalog.access;
    const uint64_t now_ms = core_rights_ms(c, c->gate.now);
    if (p->invited) {
        const struct access_token *login = access_login_shown(a, &p->token, now_ms);
        return login == nullptr || strcmp(login->name, p->who.name.text) != 0;
    }
    return p->by_token ? access_token_shown(a, &p->token, now_ms) == nullptr
                       : p->personal && personal_token_shown(a, &p->token, now_ms) == nullptr;
}

struct asker asker_of(const struct core *c, const struct peer *p)
{
    struct asker k = {
        .access = &c->catalog.access, .now_ms = core_rights_ms(c, c->gate.now), .held = true};
    if (p->by_token) {
        k.token = access_token_shown(&c->catalog.access, &p->token, k.now_ms);
        return k;
    }
    if (token_has_ended(c, p)) {
        return k;
    }
    k.withheld = p->personal ? ~RIGHTS_OF_PERSONAL_TOKENS : 0;
    k.user = access_user_find(&c->catalog.access, p->who.name.text);
    k.held = gate_enforces(c) || (k.user != nullptr && k.user->suspended);
    /* In the other modes, nothing limits what a grant gives, so a login may not grant. */
    if (p->invited && !gate_enforces(c)) {
        k.withheld |= MAY(ACCESS_GRANT);
        k.held = true;
    }
    for (size_t i = 0; i < c->config.access.roots_count && access_founding(c); i++) {
        k.founder = k.founder || strcmp(c->config.access.roots[i].text, p->who.name.text) == 0;
    }
    return k;
}

/* Outside of mode enforce, a user lacks only what a private namespace keeps to its members. */
static uint32_t allowed_in(const struct asker *k, const struct access_scope *scope)
{
    const uint32_t all = RIGHTS_ALL & ~k->withheld;
    return k->held                               ? rights_in(k, scope)
           : access_is_private(k->access, scope) ? rights_in(k, scope) | (all & ~RIGHTS_PRIVATE)
                                                 : all;
}

bool gate_may(const struct core *c, uint32_t rights, const struct access_scope *scope)
{
    if (c->gate.asker == nullptr) {
        return true;
    }
    const struct asker k = asker_of(c, c->gate.asker);
    return (allowed_in(&k, scope) & rights) != 0;
}

bool gate_reads_code(const struct core *c, const struct access_scope *scope)
{
    if (c->gate.redacts) {
        return false;
    }
    if (c->gate.asker == nullptr || !access_is_private(&c->catalog.access, scope)) {
        return true;
    }
    const struct asker k = asker_of(c, c->gate.asker);
    return asker_views_within(&k, scope);
}

bool gate_reads_server_metrics(const struct core *c, const char *function)
{
    const struct access_scope scope = access_scope_of(function);
    return gate_may(c, MAY(FUNCTION_READ) | MAY(METRICS_READ), &scope) &&
           gate_reads_code(c, &scope);
}

bool gate_deploys_within(const struct core *c, const char *space)
{
    struct access_scope scope;
    (void)snprintf(scope.text, sizeof scope.text, "%s", space);
    if (gate_may(c, MAY(FUNCTION_DEPLOY), &scope)) {
        return true;
    }
    const struct asker k = asker_of(c, c->gate.asker);
    const struct access_scope *within =
        k.token != nullptr ? &k.token->scope
                           : access_scope_giving(k.user, &scope, MAY(FUNCTION_DEPLOY), k.now_ms);
    return within != nullptr && access_scope_holds(&scope, within) &&
           gate_may(c, MAY(FUNCTION_DEPLOY), within);
}

bool gate_reads_audit(const struct core *c, uint64_t peer, const struct access_scope *space)
{
    const struct peer *p = peer_find(c, peer);
    if (p == nullptr) {
        return false;
    }
    const struct asker k = asker_of(c, p);
    return (allowed_in(&k, space) & (MAY(ACCESS_READ) | MAY(AUDIT_READ))) != 0;
}

static bool peer_may_in_cluster(const struct core *c, uint64_t peer, uint32_t rights)
{
    const struct peer *p = peer_find(c, peer);
    if (p == nullptr) {
        return false;
    }
    const struct asker k = asker_of(c, p);
    return (allowed_in(&k, &access_cluster) & rights) != 0;
}

bool gate_reads_whole_audit(const struct core *c, uint64_t peer)
{
    return peer_may_in_cluster(c, peer, MAY(AUDIT_READ));
}

bool gate_changes_access(const struct core *c, uint64_t peer)
{
    return peer_may_in_cluster(c, peer, MAY(ACCESS_CHANGE));
}

/* Nodes, alerts and metrics name every function, so cluster.read does. */
bool gate_sees(const struct core *c, const char *name)
{
    const struct access_scope scope = access_scope_of(name);
    return gate_may(c, MAY(FUNCTION_READ) | MAY(CLUSTER_READ), &scope);
}

bool gate_deploys_namespace(const struct core *c, uint64_t peer, const char *space)
{
    const struct peer *p = peer_find(c, peer);
    struct access_scope scope;
    if (p == nullptr) {
        return false;
    }
    (void)snprintf(scope.text, sizeof scope.text, "%s", space);
    const struct asker k = asker_of(c, p);
    return (allowed_in(&k, &scope) & MAY(FUNCTION_DEPLOY)) != 0;
}

bool gate_reads_outcome(const struct core *c, uint64_t peer, const struct job *j)
{
    const struct peer *p = peer_find(c, peer);
    if (p == nullptr) {
        return false;
    }
    if (p->who.role == ROLE_AGENT) { /* core_admit_nested has checked whose job it is. */
        const struct catalog_function *f = catalog_function_find(&c->catalog, j->function->name);
        return j->child != nullptr ||
               (f != nullptr && nested_has_application(&catalog_current(f)->spec));
    }
    if (invocation_is_own_builder(c, p, j)) {
        return true;
    }
    const struct asker k = asker_of(c, p);
    const struct access_scope scope = access_scope_of(j->function->name);
    return (allowed_in(&k, &scope) &
            (MAY(PAYLOAD_READ) | (invocation_is_own(c, p, j) ? MAY(INVOCATION_SPAWN) : 0))) != 0;
}

bool gate_reads_words(const struct core *c, const char *function)
{
    const struct access_scope scope = access_scope_of(function);
    return !c->gate.redacts && gate_may(c, MAY(PAYLOAD_READ) | MAY(LOG_READ), &scope);
}

bool gate_peer_reads_words(const struct core *c, uint64_t peer, const char *function)
{
    const struct peer *p = peer_find(c, peer);
    if (p == nullptr || p->who.role == ROLE_AGENT) {
        return false;
    }
    const struct asker k = asker_of(c, p);
    const struct access_scope scope = access_scope_of(function);
    return (allowed_in(&k, &scope) & (MAY(PAYLOAD_READ) | MAY(LOG_READ))) != 0;
}

const char *gate_error_shown(const struct core *c, const char *function, const char *text)
{
    if (c->gate.asker != nullptr && text != nullptr && text[0] != '\0') {
        const struct access_scope scope = access_scope_of(function);
        audit_count_in(c->gate.recorder, &scope,
                       &(struct audit_entry){
                           .who = c->gate.asker->by, .action = "errors", .object = function});
    }
    return text;
}

/* Such words are about an instance's start, and hold no input. Only the owner of a private
 * namespace is promised a record of them. */
void gate_cut_words(const struct core *c, const char *function, char *text)
{
    char *quote = strstr(text, ": ");
    const struct access_scope scope = access_scope_of(function);
    if (quote != nullptr && !gate_reads_words(c, function)) {
        *quote = '\0';
    } else if (quote != nullptr && access_is_private(&c->catalog.access, &scope)) {
        (void)gate_error_shown(c, function, quote);
    }
}

bool gate_reads_error(const struct core *c, const struct job *j)
{
    return gate_reads_words(c, j->function->name) ||
           (!c->gate.redacts && invocation_is_own(c, c->gate.asker, j));
}

bool gate_may_redrive(const struct core *c, const struct peer *p, const struct job *j)
{
    const struct asker k = asker_of(c, p);
    const struct access_scope scope = access_scope_of(j->function->name);
    return (!k.held && !access_is_private(k.access, &scope)) || !redrive_exposes_input(c, p, &k, j);
}

/* ---- Answers ---- */

#define REFUSAL(upper, member)                                                                     \
    answer.type = MESSAGE_##upper;                                                                 \
    answer.member = (struct member)                                                                \
    {                                                                                              \
        .code = code, .message = text, .leader = leader                                            \
    }

void gate_refuse(struct core *c, uint64_t peer, const struct message *m, enum status_code code,
                 const char *text)
{
    const char *leader = code == STATUS_NOT_LEADER && !c->leader ? c->leader_address : "";
    struct message answer = {.request = m->request};
    switch (m->type) {
    case MESSAGE_CALL:
        REFUSAL(CALL_REPLY, call_reply);
        break;
    case MESSAGE_SPAWN:
        REFUSAL(SPAWN_REPLY, spawn_reply);
        break;
    case MESSAGE_OUTCOME_QUERY:
        REFUSAL(OUTCOME, outcome);
        break;
    case MESSAGE_QUERY:
        REFUSAL(RECORDS, records);
        break;
    case MESSAGE_LOGS:
        REFUSAL(LOG_DATA, log_data);
        answer.log_data.end = true;
        break;
    case MESSAGE_METRICS_QUERY:
        REFUSAL(METRICS_TEXT, metrics_text);
        break;
    case MESSAGE_RENEW:
        REFUSAL(JOIN_REPLY, join_reply);
        break;
    case MESSAGE_BACKUP_GET:
        REFUSAL(BACKUP_DATA, backup_data);
        break;
    case MESSAGE_AUDIT_GET:
        REFUSAL(AUDIT_DATA, audit_data);
        break;
    default:
        REFUSAL(REPLY, reply);
        break;
    }
    c->env.send(c->env.data, peer, &answer);
}

bool gate_refuse_ended_token(struct core *c, uint64_t peer, uint64_t request)
{
    const struct peer *p = peer_find(c, peer);
    if (p == nullptr || !token_has_ended(c, p)) {
        return false;
    }
    const struct message refusal = token_refusal(request);
    c->env.send(c->env.data, peer, &refusal);
    return true;
}

void gate_refuse_unknown(struct core *c, uint64_t peer, const struct message *m)
{
    char text[REASON_BYTES_MAX];
    (void)snprintf(text, sizeof text, "no such %s: %.60s",
                   m->type == MESSAGE_QUERY   ? "question"
                   : m->type == MESSAGE_ADMIN ? "action"
                                              : "request",
                   m->type == MESSAGE_QUERY   ? m->query.what
                   : m->type == MESSAGE_ADMIN ? m->admin.action
                                              : message_type_name(m->type));
    gate_refuse(c, peer, m, STATUS_INVALID, text);
}

/* ---- Judging ---- */

/* The first namespace or function that the request concerns. Its owner sees the audit record. */
static const struct access_scope *scope_of(const struct request *r)
{
    for (size_t i = 0; i < r->count; i++) {
        if (!r->demands[i].somewhere && !access_scope_is_cluster(&r->demands[i].scope)) {
            return &r->demands[i].scope;
        }
    }
    return nullptr;
}

static struct audit_entry entry_of(const struct peer *p, const struct request *r,
                                   enum status_code code)
{
    return (struct audit_entry){
        .who = p->by, .action = r->row->name, .object = r->object, .code = code};
}

static void request_count(struct core *c, const struct peer *p, const struct request *r,
                          enum status_code code)
{
    const struct audit_entry e = entry_of(p, r, code);
    audit_count_in(c, scope_of(r), &e);
}

/* The one that a refusal names: of an invocation, the permission for everybody's. */
static uint32_t right_named(const struct request *r, const struct demand *d)
{
    uint32_t rights =
        (d->rights & r->row->rights) != 0 && !r->own ? d->rights & r->row->rights : d->rights;
    return UINT32_C(1) << __builtin_ctz(rights);
}

static const struct demand *demand_unmet(const struct asker *k, const struct request *r)
{
    for (size_t i = 0; i < r->count && r->row->rights != 0; i++) {
        const struct demand *d = &r->demands[i];
        if (d->somewhere ? !asker_has_somewhere(k, d->rights)
                         : (rights_in(k, &d->scope) & d->rights) == 0) {
            return d;
        }
    }
    return nullptr;
}

static void refusal_text(const struct core *c, const struct peer *p, const struct request *r,
                         const struct demand *d, struct errmsg *msg)
{
    status_ignore(access_refusal(&c->catalog.access, p->who.name.text, right_named(r, d),
                                 d->somewhere ? nullptr : &d->scope, core_rights_ms(c, c->gate.now),
                                 msg));
}

/* Outside of mode enforce. A peer is told once of each permission. */
static void would_refuse(struct core *c, struct peer *p, const struct asker *k,
                         const struct request *r)
{
    for (size_t i = 0; i < r->count; i++) {
        const struct request one = {.row = r->row, .demands = {r->demands[i]}, .count = 1};
        const struct demand *d = demand_unmet(k, &one);
        /* What is uploaded, or asked of an invocation that is there, has a demand that says
         * more. */
        if (d == nullptr ||
            (d->somewhere && (r->job != nullptr ||
                              (d->rights != RIGHTS_ALL && (d->rights & (d->rights - 1)) != 0)))) {
            continue;
        }
        uint32_t right = right_named(r, d);
        unsigned permission = (unsigned)__builtin_ctz(right);
        c->stats.access_would_deny[permission]++;
        access_note(c, p->who.name.text, &d->scope, permission, core_wall_ms(c, c->gate.now));
        if (core_access_mode(c) == ACCESS_REPORT && p->notices && (p->told & right) == 0) {
            struct errmsg msg = {.text = ""};
            refusal_text(c, p, r, d, &msg);
            status_ignore(
                status_prefix(&msg, status_of(STATUS_DENIED), "mode enforce will refuse this"));
            p->told |= right;
            c->env.send(c->env.data, p->handle,
                        &(struct message){.type = MESSAGE_NOTICE, .notice = {.text = msg.text}});
        }
    }
}

/* Another user's invocation, where the asker has no right at all, is answered as one that is not
 * there. Returns true when the receiver does so. */
static bool refuse(struct core *c, const struct peer *p, const struct asker *k,
                   const struct message *m, const struct request *r)
{
    const struct demand *d = demand_unmet(k, r);
    bool hidden = r->job != nullptr && !r->own && !d->somewhere && rights_in(k, &d->scope) == 0;
    struct errmsg msg = {.text = ""};
    c->stats.access_denied[__builtin_ctz(right_named(r, d))]++;
    request_count(c, p, r, STATUS_DENIED);
    if (hidden && m->type == MESSAGE_OUTCOME_QUERY) {
        return true;
    }
    if (hidden) {
        gate_refuse(c, p->handle, m, jobs_unknown(r->job->id, &msg).code, msg.text);
    } else {
        refusal_text(c, p, r, d, &msg);
        gate_refuse(c, p->handle, m, STATUS_DENIED, msg.text);
    }
    return false;
}

/* A private namespace holds its visitors to their bindings in every mode. */
static bool enters_private(const struct asker *k, const struct request *r)
{
    for (size_t i = 0; i < r->count; i++) {
        const struct demand *d = &r->demands[i];
        if (!d->somewhere && d->rights != 0 && (d->rights & ~RIGHTS_PRIVATE) == 0 &&
            access_is_private(k->access, &d->scope)) {
            return true;
        }
    }
    return false;
}

/* Notes the use of the bindings that meet the demands, and returns the last one; NULL: none does.
 * What everybody with any binding may ask uses no binding. A demand in any scope counts only where
 * the request has no other. */
static const struct access_binding *bindings_use(struct core *c, const struct asker *k,
                                                 const struct request *r)
{
    const struct access_binding *b = nullptr;
    for (size_t i = 0; i < r->count && k->user != nullptr; i++) {
        const struct demand *d = &r->demands[i];
        if (d->rights == 0 || d->rights == RIGHTS_ALL || (d->somewhere && r->count > 1)) {
            continue;
        }
        b = access_binding_giving(k->access, k->user, d->rights, d->somewhere ? nullptr : &d->scope,
                                  k->now_ms);
        if (b != nullptr) {
            access_note_binding(c, b, core_wall_ms(c, c->gate.now));
        }
    }
    return b;
}

bool gate_is_claim(const struct core *c, const struct peer *p, const struct message *m)
{
    const struct attempt *a = nullptr;
    if (m->type == MESSAGE_CALL && !id_is_zero(m->call.claims)) {
        HASH_FIND(hh, c->attempts, &m->call.claims, sizeof m->call.claims, a);
    }
    return a != nullptr && a->routed == ROUTED_ASSIGNED && a->peer == p->handle &&
           strcmp(a->function->name, m->call.function) == 0;
}

/* Returns whether the request may go on at once. b allowed it, and may be NULL. */
static bool audited(struct core *c, const struct peer *p, const struct message *m,
                    const struct request *r, const struct access_binding *b)
{
    bool unknown = m->type == MESSAGE_OUTCOME_QUERY && r->job == nullptr;
    bool again = m->type == MESSAGE_BACKUP_GET &&
                 m->backup_get.offset != 0; /* It goes on with what offset 0 has begun. */
    if (gate_is_claim(c, p, m)) {
        return true;
    }
    if (r->absent) {
        request_count(c, p, r, STATUS_NOT_FOUND);
    } else if (r->row->audit == AUDITED_COUNTED || (r->row->audit == AUDITED_READ && r->own)) {
        request_count(c, p, r, STATUS_OK);
    } else if (r->row->audit == AUDITED_NOTED) {
        const struct audit_entry e = entry_of(p, r, STATUS_OK);
        audit_note_request(c, scope_of(r), &e, m);
    } else if (r->row->audit == AUDITED_READ && !unknown && !again) {
        char id[ID_STRING_BYTES], object[NAME_BYTES_MAX + 1 + ID_STRING_BYTES];
        if (r->job != nullptr) {
            id_format(r->job->id, INVOCATION_PREFIX, id);
            (void)snprintf(object, sizeof object, "%s %s", r->job->function->name, id);
        }
        char detail[sizeof "binding= " + 20 + AUDIT_SCOPE_BYTES] = "";
        const int used = b == nullptr ? 0
                                      : snprintf(detail, sizeof detail, "binding=%" PRIu64 "%s",
                                                 b->id, scope_of(r) != nullptr ? " " : "");
        audit_scope_format(scope_of(r), detail + used);
        const struct audit_entry what = {.action = r->row->name,
                                         .detail = detail,
                                         .object = r->job != nullptr ? object : r->object};
        return audit_read(c, c->gate.now, p->handle, m, &what);
    }
    return true;
}

/* What a follower answers itself; for the rest its receivers name the leader. */
static bool followers_answer(const struct message *m)
{
    return m->type != MESSAGE_CALL && m->type != MESSAGE_SPAWN && m->type != MESSAGE_PART_PUT &&
           m->type != MESSAGE_OUTCOME_QUERY && m->type != MESSAGE_LOGS &&
           m->type != MESSAGE_DEPLOY && m->type != MESSAGE_AUDIT_GET &&
           m->type != MESSAGE_HOLD_SAVE && !message_is_scrape(m) &&
           (m->type != MESSAGE_BACKUP_GET || m->backup_get.stale || m->backup_get.offset != 0);
}

/* Until a new cluster has its roots, only what brings the cluster together is done. */
static bool waits_for_founding(const struct core *c, const struct request *r)
{
    const uint32_t early = MAY(FUNCTION_READ) | MAY(CLUSTER_READ) | MAY(METRICS_READ) |
                           MAY(NODE_CHANGE) | MAY(MEMBER_CHANGE) | MAY(MEMBER_JOIN);
    return access_founding(c) && r->row->rights != 0 && (r->demands[0].rights & early) == 0;
}

/* These act only on a request of the same peer that was admitted. open_work.h ends a stream
 * whose caller has lost the right. */
static bool continues_call(const struct message *m)
{
    return m->type == MESSAGE_CREDIT || m->type == MESSAGE_ITEMS || m->type == MESSAGE_CALL_CANCEL;
}

void send_not_leader(struct core *c, uint64_t peer, const struct message *m)
{
    gate_refuse(c, peer, m, STATUS_NOT_LEADER, "this scheduler is not the leader");
}

/* In every mode. A page's token asks `whoami` only for skep-web, ahead of a large body. */
static struct status credential_check(const struct peer *p, const struct asker *k,
                                      const struct message *m, const struct request *r,
                                      struct errmsg *msg)
{
    const bool for_page = m->type == MESSAGE_CALL
                              ? m->call.kind == ITEM_KIND_HTTP
                              : m->type == MESSAGE_QUERY && strcmp(m->query.what, "whoami") == 0;
    if (p->of_page && !for_page) {
        return status_fail(msg, STATUS_DENIED, "this token only opens a function's pages");
    }
    for (size_t i = 0; i < r->count; i++) {
        const uint32_t rights = r->demands[i].rights;
        if (rights == 0 || (rights & ~k->withheld) != 0) {
            continue;
        }
        const char *permission = permission_name((enum permission)__builtin_ctz(rights));
        if (p->invited && rights == MAY(ACCESS_GRANT)) {
            return status_fail(msg, STATUS_DENIED,
                               "a login from an invitation has %s only in the access mode enforce",
                               permission);
        }
        if (p->invited) {
            return status_fail(msg, STATUS_DENIED,
                               "a login from an invitation cannot have %s; it requires a "
                               "certificate: see skep ca token --role user",
                               permission);
        }
        return status_fail(msg, STATUS_DENIED,
                           "a personal token cannot have %s; it requires a certificate: skep "
                           "login --address HOST:PORT --ca FILE",
                           permission);
    }
    return access_certificate_check(k->user, &p->who, msg);
}

static bool judge(struct core *c, uint64_t peer, const struct message *m, bool recorded)
{
    struct peer *p = peer_find(c, peer);
    if (p == nullptr) {
        return false;
    }
    if (m->type == MESSAGE_CALL && call_is_visit(&m->call)) {
        return sandbox_links_admit(c, p, m);
    }
    if (peer_is_public(p)) {
        return public_calls_admit(c, p, m);
    }
    if (continues_call(m)) {
        return true;
    }
    struct request r = {.row = access_row_of(m)};
    if (r.row == nullptr) {
        gate_refuse_unknown(c, peer, m);
        return false;
    }
    struct asker k = asker_of(c, p);
    demands_fill(c, p, &k, m, &r);
    k.held = k.held || enters_private(&k, &r);
    bool lacks = demand_unmet(&k, &r) != nullptr;
    if (!c->leader && ((lacks && k.held) || !followers_answer(m) ||
                       (m->type == MESSAGE_QUERY && r.row->audit == AUDITED_READ))) {
        send_not_leader(c, peer, m);
        return false;
    }
    if (c->leader && waits_for_founding(c, &r)) {
        gate_refuse(c, peer, m, STATUS_NOT_LEADER,
                    "the cluster is bootstrapping: all initial schedulers must connect once");
        return false;
    }
    struct errmsg former;
    const bool logged_in =
        status_is_ok(sso_certificate_check(k.user, &p->who, c->gate.now.unix_ms, &former)) &&
        status_is_ok(sso_token_check(k.access, k.token, k.now_ms, &former));
    if (!logged_in && !c->leader) { /* A follower may not have applied the login yet. */
        send_not_leader(c, peer, m);
        return false;
    }
    if (!logged_in || !status_is_ok(credential_check(p, &k, m, &r, &former))) {
        request_count(c, p, &r, STATUS_DENIED);
        gate_refuse(c, peer, m, STATUS_DENIED, former.text);
        return false;
    }
    const struct access_token *shown =
        p->invited ? access_login_shown(k.access, &p->token, k.now_ms) : k.token;
    if (shown != nullptr || (!p->by_token && !p->invited)) {
        access_note_seen(c, shown, k.user, p->who.name.text, core_wall_ms(c, c->gate.now));
    }
    if (!p->by_token && !p->personal && (k.user == nullptr || k.user->link == nullptr)) {
        access_note_certificate(c, p, core_wall_ms(c, c->gate.now));
    }
    access_alerts_tell(c, p, k.user, k.now_ms);
    if (r.lookup) {
        return true;
    }
    if (lacks && k.held) {
        return refuse(c, p, &k, m, &r);
    }
    if (r.deleted) {
        request_count(c, p, &r, STATUS_NOT_FOUND);
        gate_refuse(c, peer, m, STATUS_NOT_FOUND,
                    "no such log: its namespace does not exist, or was deleted");
        return false;
    }
    if (r.outsider) {
        request_count(c, p, &r, STATUS_DENIED);
        gate_refuse(c, peer, m, STATUS_DENIED,
                    "the namespace is private, so its servers' metrics need a role in it, such as "
                    "viewer; its owner can give that");
        return false;
    }
    if (r.unowned) {
        request_count(c, p, &r, STATUS_DENIED);
        gate_refuse(c, peer, m, STATUS_DENIED,
                    "the function of this log is unknown, and may be of a private namespace; name "
                    "the function");
        return false;
    }
    if (lacks && !recorded) {
        would_refuse(c, p, &k, &r);
    }
    const struct access_binding *b = bindings_use(c, &k, &r);
    return recorded || (!c->leader && r.row->audit != AUDITED_READ) || audited(c, p, m, &r, b);
}

bool core_admit(struct core *c, struct core_time now, uint64_t peer, const struct message *m)
{
    c->gate.now = now;
    return judge(c, peer, m, false);
}

void gate_resume(struct core *c, struct core_time now, uint64_t peer, const struct message *m)
{
    c->gate.now = now;
    if (!gate_refuse_ended_token(c, peer, m->request) && judge(c, peer, m, true)) {
        c->env.admitted(c->env.data, peer, m);
    }
}

/* ---- Open work ---- */

/* A renewal or a further login continues a certificate's family. */
static struct identity renewed(const struct asker *k, struct identity who)
{
    const struct user_certificate *listed = user_certificate_find(k->access, who.serial);
    const uint64_t until_ms = k->user != nullptr && k->user->link != nullptr
                                  ? k->user->link->until_ms
                              : listed != nullptr ? listed->until_ms
                                                  : 0;
    if ((int64_t)(until_ms / 1000) > who.not_after_s) {
        who.not_after_s = (int64_t)(until_ms / 1000);
    }
    return who;
}

/* It includes what the TLS handshake checks, because open work may have no connection. */
static struct status credential_lasts(const struct core *c, const struct peer *p,
                                      const struct asker *k, struct errmsg *msg)
{
    if (token_has_ended(c, p)) {
        return status_fail(msg, STATUS_DENIED, "the token has expired or was revoked");
    }
    if (p->by_token) {
        return sso_token_check(k->access, k->token, k->now_ms, msg);
    }
    if (!p->personal && user_certificate_is_revoked(&c->catalog, &p->who)) {
        return status_fail(msg, STATUS_DENIED, "the certificate of %s was revoked",
                           p->who.name.text);
    }
    const struct identity who = renewed(k, p->who);
    /* Certificates follow the machines' clocks, and cluster time may keep an earlier lead. */
    const uint64_t now_ms = k->now_ms < c->gate.now.unix_ms ? k->now_ms : c->gate.now.unix_ms;
    TRY(sso_certificate_check(k->user, &who, now_ms, msg));
    TRY(access_certificate_check(k->user, &who, msg));
    return who.not_after_s == 0 || who.not_after_s >= (int64_t)(now_ms / 1000)
               ? status_ok()
               : status_fail(msg, STATUS_DENIED, "the certificate of %s has expired",
                             who.name.text);
}

static struct status right_check(const struct core *c, const struct peer *p, uint32_t right,
                                 const struct access_scope *scope, struct errmsg *msg)
{
    const struct asker k = asker_of(c, p);
    TRY(credential_lasts(c, p, &k, msg));
    return (allowed_in(&k, scope) & right) != 0
               ? status_ok()
               : access_refusal(&c->catalog.access, p->who.name.text, right, scope, k.now_ms, msg);
}

struct status gate_check_hold(const struct core *c, const struct peer *p, const struct job *hold,
                              struct id128 instance, struct errmsg *msg)
{
    static const enum message_type needed[] = {MESSAGE_CALL, MESSAGE_SPAWN};
    const struct asker k = asker_of(c, p);
    TRY(credential_lasts(c, p, &k, msg));
    if (id_is_zero(instance) && (hold->has_held || hold->index <= c->inherited_index)) {
        return status_ok(); /* The permissions depend on a revision that no node has reported. */
    }
    const struct message call = {
        .type = MESSAGE_CALL,
        .call = {.function = hold->function->name, .hold = hold->id, .instance = instance}};
    for (size_t n = 0; n < countof(needed); n++) {
        struct request r = {.row = access_row_of(&(struct message){.type = needed[n]})};
        demands_fill(c, p, &k, &call, &r);
        const struct demand *d = demand_unmet(&k, &r);
        if (d != nullptr && (k.held || enters_private(&k, &r))) {
            refusal_text(c, p, &r, d, msg);
            return status_of(STATUS_DENIED);
        }
    }
    return status_ok();
}

bool gate_may_upload(struct core *c, struct core_time now, uint64_t peer)
{
    const struct peer *p = peer_find(c, peer);
    struct errmsg ignored;
    if (p == nullptr) {
        return false;
    }
    c->gate.now = now;
    const struct asker k = asker_of(c, p);
    const uint32_t rights = access_row_of(&(struct message){.type = MESSAGE_CHUNK_PUT})->rights;
    return status_is_ok(credential_lasts(c, p, &k, &ignored)) &&
           (!k.held || asker_has_somewhere(&k, rights));
}

struct status gate_check_stream(const struct core *c, const struct peer *p, const char *function,
                                struct errmsg *msg)
{
    const struct access_scope scope = access_scope_of(function);
    if (!peer_is_public(p)) {
        return right_check(c, p, MAY(FUNCTION_CALL), &scope, msg);
    }
    const struct catalog_function *f = catalog_function_find(&c->catalog, function);
    return f == nullptr || spec_is_public(&catalog_current(f)->spec)
               ? status_ok()
               : status_fail(msg, STATUS_DENIED, "the function is no longer public");
}

struct status core_may_follow(struct core *c, struct core_time now, uint64_t peer,
                              const char *function, struct errmsg *msg)
{
    const struct peer *p = peer_find(c, peer);
    const struct access_scope scope =
        function[0] == '\0' ? access_cluster : access_scope_of(function);
    c->gate.now = now;
    return p == nullptr ? status_fail(msg, STATUS_DENIED, "the reader disconnected")
                        : right_check(c, p, MAY(LOG_READ), &scope, msg);
}
