#include "scheduler/core/gate.h"

#include "common/retention.h"
#include "proto/nested.h"
#include "proto/token_refusal.h"
#include "scheduler/core/access_alerts.h"
#include "scheduler/core/access_notes.h"
#include "scheduler/core/access_rows.h"
#include "scheduler/core/audit.h"
#include "scheduler/core/bulk.h"
#include "scheduler/core/core_internal.h"
#include "scheduler/core/log_owners.h"
#include "scheduler/core/revision_rights.h"
#include "scheduler/state/access_holders.h"
#include "scheduler/state/access_private.h"
#include "scheduler/state/exercises.h"
#include "scheduler/state/settings.h"
#include "scheduler/state/sso.h"

#include <inttypes.h>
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

/* A peer as the state knows him at one moment. */
struct asker {
    const struct access *access;
    const struct access_user *user;
    const struct access_token *token;
    bool founder; /* a root of the configuration, before the state has them */
    bool held;    /* to his rights */
    uint64_t now_ms;
};

static struct asker asker_of(const struct core *c, const struct peer *p)
{
    struct asker k = {
        .access = &c->catalog.access, .now_ms = core_wall_ms(c, c->gate.now), .held = true};
    if (p->by_token) {
        k.token = access_token_shown(&c->catalog.access, &p->token, k.now_ms);
        return k;
    }
    k.user = access_user_find(&c->catalog.access, p->who.name.text);
    k.held = gate_enforces(c) || (k.user != NULL && k.user->suspended);
    for (size_t i = 0; i < c->config.access.roots_count && access_founding(c); i++) {
        k.founder = k.founder || strcmp(c->config.access.roots[i].text, p->who.name.text) == 0;
    }
    return k;
}

static uint32_t rights_in(const struct asker *k, const struct access_scope *scope)
{
    return k->founder         ? RIGHTS_ALL
           : k->token != NULL ? access_token_rights(k->access, k->token, scope, k->now_ms)
                              : access_rights_usable(k->access, k->user, scope, k->now_ms);
}

/* Outside of mode enforce, a user lacks only what a private namespace keeps to its members. */
static uint32_t allowed_in(const struct asker *k, const struct access_scope *scope)
{
    return k->held ? rights_in(k, scope)
           : access_is_private(k->access, scope)
               ? rights_in(k, scope) | (RIGHTS_ALL & ~RIGHTS_PRIVATE)
               : RIGHTS_ALL;
}

static bool has_somewhere(const struct asker *k, uint32_t rights)
{
    bool emergency =
        rights == RIGHTS_ALL && k->user != NULL && k->user->emergency && !k->user->suspended;
    return k->founder || emergency ||
           (access_token_rights(k->access, k->token, NULL, k->now_ms) & rights) != 0 ||
           access_somewhere(k->user, rights, k->now_ms);
}

bool gate_may(const struct core *c, uint32_t rights, const struct access_scope *scope)
{
    if (c->gate.asker == NULL) {
        return true;
    }
    const struct asker k = asker_of(c, c->gate.asker);
    return (allowed_in(&k, scope) & rights) != 0;
}

bool gate_reads_code(const struct core *c, const struct access_scope *scope)
{
    if (c->gate.asker == NULL || !access_is_private(&c->catalog.access, scope)) {
        return true;
    }
    const struct asker k = asker_of(c, c->gate.asker);
    const uint32_t within = k.token == NULL ? access_rights_within(k.user, scope, k.now_ms)
                            : access_scope_is_cluster(&k.token->scope) ? 0
                                                                       : rights_in(&k, scope);
    return (within & (MAY(FUNCTION_READ) | MAY(FUNCTION_DEPLOY))) != 0;
}

bool gate_reads_audit(const struct core *c, uint64_t peer, const struct access_scope *space)
{
    const struct peer *p = peer_find(c, peer);
    if (p == NULL) {
        return false;
    }
    const struct asker k = asker_of(c, p);
    return (allowed_in(&k, space) & (MAY(ACCESS_READ) | MAY(AUDIT_READ))) != 0;
}

/* Nodes, alerts and metrics name every function, so cluster.read does. */
bool gate_sees(const struct core *c, const char *name)
{
    const struct access_scope scope = access_scope_of(name);
    return gate_may(c, MAY(FUNCTION_READ) | MAY(CLUSTER_READ), &scope);
}

/* The invocations of a revoked former holder of the name are not the user's own. Those of a
 * restored backup are, although the user has joined this cluster after they were spawned. */
static bool is_own(const struct core *c, const struct peer *p, const struct job *j)
{
    if (j->child != NULL || strcmp(j->tenant->name, p->who.name.text) != 0) {
        return false;
    }
    const struct access_user *u = access_user_find(&c->catalog.access, p->who.name.text);
    return u == NULL || j->created_ms >= u->since_ms ||
           catalog_revoked_find(&c->catalog, role_name(ROLE_USER), u->name) == NULL;
}

bool gate_reads_outcome(const struct core *c, uint64_t peer, const struct job *j)
{
    const struct peer *p = peer_find(c, peer);
    if (p == NULL) {
        return false;
    }
    if (p->who.role == ROLE_AGENT) {
        return j->child != NULL; /* core_admit_nested has checked whose child it is. */
    }
    const struct asker k = asker_of(c, p);
    const struct access_scope scope = access_scope_of(j->function->name);
    return (allowed_in(&k, &scope) &
            (MAY(PAYLOAD_READ) | (is_own(c, p, j) ? MAY(INVOCATION_SPAWN) : 0))) != 0;
}

bool gate_reads_words(const struct core *c, const char *function)
{
    const struct access_scope scope = access_scope_of(function);
    return gate_may(c, MAY(PAYLOAD_READ) | MAY(LOG_READ), &scope);
}

void gate_cut_words(const struct core *c, const char *function, char *text)
{
    char *quote = strstr(text, ": ");
    if (quote != NULL && !gate_reads_words(c, function)) {
        *quote = '\0';
    }
}

bool gate_reads_error(const struct core *c, const struct job *j)
{
    return gate_reads_words(c, j->function->name) || is_own(c, c->gate.asker, j);
}

/* ---- What a request needs ---- */

enum { DEMANDS_MAX = 4 };

/* One of those rights, in the scope or anywhere. */
struct demand {
    uint32_t rights;
    bool somewhere;
    struct access_scope scope;
};

struct request {
    const struct access_row *row;
    struct demand demands[DEMANDS_MAX];
    size_t count;
    const char *object;    /* for the audit log */
    struct name named;     /* room for it */
    const struct job *job; /* that it is about; NULL: none, or none that is there */
    bool own;
    bool lookup;  /* it reads nothing yet, and is authorized again before it does */
    bool absent;  /* what it would read does not exist */
    bool unowned; /* a log that may be of a private namespace */
};

static void demand(struct request *r, uint32_t rights, const struct access_scope *scope)
{
    CHECK(r->count < DEMANDS_MAX);
    struct demand *d = &r->demands[r->count++];
    *d = (struct demand){.rights = rights, .somewhere = scope == NULL};
    if (scope != NULL) {
        d->scope = *scope;
    }
}

/* A secret is its namespace's: a right at a function of the same name gives none. */
static void demand_named(struct request *r, uint32_t rights, const char *name)
{
    const struct access_scope named = access_scope_of(name);
    const struct access_scope scope =
        rights == MAY(SECRET_WRITE) ? access_scope_namespace(&named) : named;
    demand(r, rights, &scope);
    r->object = name;
}

/* The handler refuses a text that is no scope. */
static void demand_scope(struct request *r, const char *text)
{
    struct access_scope scope;
    const bool named =
        status_is_ok(access_scope_parse(text, &scope, NULL)) && !access_scope_is_cluster(&scope);
    demand(r, r->row->rights, named ? &scope : NULL);
    r->object = text;
}

static const char *name_in(const struct message *m)
{
    switch (m->type) {
    case MESSAGE_CALL:
        return m->call.function;
    case MESSAGE_SPAWN:
        return m->spawn.function;
    case MESSAGE_QUERY:
        return m->query.name;
    case MESSAGE_ADMIN:
        return m->admin.name;
    case MESSAGE_SECRET_PUT:
        return m->secret_put.name;
    default:
        CHECK(!"a row says NAMED of a message without a name");
        return "";
    }
}

/* One demand suffices: that for the first callee which the asker may not call. A private callee
 * takes precedence, because it is refused in every mode. */
static void demand_callees(const struct asker *k, const struct function_spec *to, struct request *r)
{
    struct access_scope first = {.text = ""};
    for (size_t i = 0; i < to->calls_count && i < MANIFEST_CALLS_MAX; i++) {
        struct name callee;
        if (!status_is_ok(nested_callee(to->name, to->calls[i].text, &callee, NULL))) {
            continue; /* No call can name it either. */
        }
        const struct access_scope scope = access_scope_of(callee.text);
        if ((rights_in(k, &scope) & MAY(FUNCTION_CALL)) != 0) {
            continue;
        }
        if (access_is_private(k->access, &scope)) {
            first = scope;
            break;
        }
        first = first.text[0] == '\0' ? scope : first;
    }
    if (first.text[0] != '\0') {
        demand(r, MAY(FUNCTION_CALL), &first);
    }
}

/* After the demand at the function. */
static void demand_revision(const struct asker *k, struct request *r,
                            const struct function_spec *to, const struct function_spec *current)
{
    const struct access_scope space = access_scope_namespace(&r->demands[0].scope);
    uint32_t rights = revision_rights(to, current);
    if ((rights & MAY(PLACEMENT_PRIORITY)) != 0) {
        demand(r, MAY(PLACEMENT_PRIORITY), &r->demands[0].scope);
    }
    if ((rights & MAY(SECRET_WRITE)) != 0) {
        demand(r, MAY(SECRET_WRITE), &space);
    }
    demand_callees(k, to, r);
}

/* The handler answers for a function or a revision that does not exist. */
static void demand_rollback(const struct core *c, const struct asker *k, const struct admin *a,
                            struct request *r)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, a->name);
    const struct catalog_revision *to;
    demand_named(r, r->row->rights, a->name);
    if (f != NULL && status_is_ok(revision_choose(c, f, arg_find(a, "revision"), &to, NULL))) {
        demand_revision(k, r, &to->spec, &catalog_current(f)->spec);
    }
}

/* More instances of a function with a raised priority take capacity from other functions. */
static void demand_scale(const struct core *c, const char *name, struct request *r)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, name);
    demand_named(r, r->row->rights, name);
    if (f != NULL &&
        (revision_rights(&catalog_current(f)->spec, NULL) & MAY(PLACEMENT_PRIORITY)) != 0) {
        demand(r, MAY(PLACEMENT_PRIORITY), &r->demands[0].scope);
    }
}

static void demand_invocation(const struct core *c, const struct peer *p, const struct message *m,
                              struct request *r)
{
    uint32_t rights = r->row->rights,
             own = r->row->object == OBJECT_OWN ? MAY(INVOCATION_SPAWN) : 0;
    struct id128 id = {0};
    if (m->type == MESSAGE_OUTCOME_QUERY) {
        id = m->outcome_query.invocation;
    } else if (m->admin.name[0] == '\0') {
        demand_named(r, rights, arg_find(&m->admin, "function"));
        return;
    } else if (!status_is_ok(id_parse(m->admin.name, INVOCATION_PREFIX, &id, NULL))) {
        id = (struct id128){0};
    }
    demand(r, rights | own, NULL);
    r->job = jobs_find(&c->catalog.jobs, id);
    if (r->job != NULL) {
        r->own = own != 0 && is_own(c, p, r->job);
        demand_named(r, rights | (r->own ? own : 0), r->job->function->name);
    }
}

/* Whether a redrive would give another user's input to code that the asker may have written to
 * print it. A schedule's input comes from the manifest, which the function's deployers write. */
static bool redrive_exposes(const struct core *c, const struct peer *p, const struct asker *k,
                            const struct job *j)
{
    const struct access_scope scope = access_scope_of(j->function->name);
    const uint32_t deployer = MAY(INVOCATION_CHANGE) | MAY(FUNCTION_DEPLOY);
    return j->state == INVOCATION_DEAD && !is_own(c, p, j) && !job_is_scheduled(j) &&
           (rights_in(k, &scope) & (deployer | MAY(PAYLOAD_READ))) == deployer &&
           revision_changed_since(&c->catalog, j);
}

bool gate_may_redrive(const struct core *c, const struct peer *p, const struct job *j)
{
    const struct asker k = asker_of(c, p);
    const struct access_scope scope = access_scope_of(j->function->name);
    return (!k.held && !access_is_private(k.access, &scope)) || !redrive_exposes(c, p, &k, j);
}

/* After demand_invocation. Of a function's dead letters, later batches ask gate_may_redrive. */
static void demand_redrive(const struct core *c, const struct peer *p, const struct asker *k,
                           struct request *r)
{
    const struct job_function *f = jobs_function_find(&c->catalog.jobs, r->object);
    bool all = r->job == NULL && f != NULL && !r->demands[0].somewhere;
    const struct job *j = all ? f->lists[JOB_LIST_DEAD] : r->job;
    for (uint32_t n = 0; j != NULL && n < BULK_BATCH_MAX; n++, j = all ? j->list_next : NULL) {
        if (redrive_exposes(c, p, k, j)) {
            demand_named(r, MAY(PAYLOAD_READ), j->function->name);
            return;
        }
    }
}

/* A log whose function nobody knows needs the permission in the cluster, as does a log of a deleted
 * namespace. The log of an instance in another namespace must look the same. */
static void demand_logs(const struct core *c, const struct asker *k, const struct logs *m,
                        struct request *r)
{
    const struct log_subject s = log_subject_of(c, m);
    const struct access_scope scope = access_scope_of(s.function.text);
    bool by_instance = !id_is_zero(s.instance), by_id = by_instance || !id_is_zero(s.invocation);
    bool former =
        (by_instance || s.unconfirmed) &&
        log_predates_namespace(c, s.function.text, by_instance ? s.instance : s.invocation);
    bool hidden =
        s.function.text[0] == '\0' || former || (by_id && k->held && rights_in(k, &scope) == 0);
    r->named = s.function;
    r->object = s.function.text[0] == '\0' ? m->selector : r->named.text;
    r->lookup = s.unknown && (!k->held || has_somewhere(k, r->row->rights));
    r->absent = !by_id && catalog_function_find(&c->catalog, m->selector) == NULL;
    r->unowned = s.function.text[0] == '\0' && access_any_private(k->access);
    demand(r, r->row->rights, hidden ? &access_cluster : &scope);
    if (hidden && access_is_private(k->access, &scope)) {
        demand(r, r->row->rights, &scope);
    }
}

/* The record decides where there is one, also the record that a new run replaces. The handlers
 * refuse a run that has none. */
static void demand_exercise(const struct core *c, const struct admin *a, struct request *r)
{
    const bool forget = strcmp(a->action, "exercise.forget") == 0;
    const bool named = forget || strcmp(a->action, "exercise.begin") == 0;
    const char *function = arg_find(a, "function");
    const bool targeted = arg_find(a, "target")[0] != '\0';
    const struct state_exercise *e = named ? exercise_named(&c->catalog, a->name, function) : NULL;
    if (!named && strcmp(a->action, "exercise.check") != 0) {
        struct id128 run;
        const bool parsed = status_is_ok(id_parse(a->name, EXERCISE_RUN_PREFIX, &run, NULL));
        if (!parsed || (e = exercise_of_run(&c->catalog, run)) == NULL) {
            demand(r, r->row->rights, NULL);
            return;
        }
        function = e->function;
    }
    const struct access_scope scope = access_scope_of(function);
    if (function[0] == '\0' || targeted || (e != NULL && exercise_is_of_cluster(e))) {
        demand(r, MAY(EXERCISE_RUN), &access_cluster);
    }
    if (function[0] != '\0') {
        demand(r, forget ? r->row->rights : MAY(FUNCTION_DEPLOY), &scope);
    }
}

/* For a layer, function.deploy at its function is enough, although the namespace owns it. */
static void demand_image(const struct asker *k, const struct message *m, struct request *r)
{
    struct access_scope scope = access_cluster;
    struct image_ref ref;
    if (m->type == MESSAGE_IMAGE_PUT && image_is_owned(m->image_put.spec)) {
        const struct image_put *put = &m->image_put;
        const struct access_scope function = access_scope_of(put->function);
        (void)snprintf(scope.text, sizeof scope.text, "%s", put->spec->space);
        if (put->function[0] != '\0' && layer_name_is(put->spec->name) &&
            access_scope_holds(&scope, &function)) {
            scope = function;
        }
    } else if (m->type == MESSAGE_ADMIN &&
               status_is_ok(image_ref_parse(m->admin.name, &ref, NULL)) &&
               ref.space.text[0] != '\0') {
        (void)snprintf(scope.text, sizeof scope.text, "%s", ref.space.text);
    }
    if (access_scope_is_cluster(&scope) || ((rights_in(k, &access_cluster) & r->row->rights) != 0 &&
                                            !access_is_private(k->access, &scope))) {
        demand(r, r->row->rights, &access_cluster);
    } else {
        demand(r, MAY(FUNCTION_DEPLOY), &scope);
    }
}

static void request_fill(const struct core *c, const struct peer *p, const struct asker *k,
                         const struct message *m, struct request *r)
{
    uint32_t rights = r->row->rights;
    r->object = m->type == MESSAGE_ADMIN ? m->admin.name : "";
    switch (r->row->object) {
    case OBJECT_CLUSTER:
        demand(r, rights, &access_cluster);
        break;
    case OBJECT_SOMEWHERE:
        demand(r, rights, NULL);
        break;
    case OBJECT_NAMED:
        if (m->type == MESSAGE_QUERY && m->query.name[0] == '\0') {
            demand(r, rights, NULL);
        } else {
            demand_named(r, rights, name_in(m));
        }
        break;
    case OBJECT_SCOPE:
        demand_scope(r, m->query.name);
        break;
    case OBJECT_SPEC:
        demand_named(r, rights, m->deploy.spec->name);
        demand_revision(k, r, m->deploy.spec, NULL);
        break;
    case OBJECT_IMAGE:
        demand_image(k, m, r);
        break;
    case OBJECT_ROLLBACK:
        demand_rollback(c, k, &m->admin, r);
        break;
    case OBJECT_SCALE:
        demand_scale(c, m->admin.name, r);
        break;
    case OBJECT_REDRIVE:
        demand_invocation(c, p, m, r);
        demand_redrive(c, p, k, r);
        break;
    case OBJECT_INVOCATION:
    case OBJECT_OWN:
        demand_invocation(c, p, m, r);
        break;
    case OBJECT_LOGS:
        demand_logs(c, k, &m->logs, r);
        break;
    case OBJECT_EXERCISE:
        demand_exercise(c, &m->admin, r);
        break;
    case OBJECT_SETTING:
    case OBJECT_RETENTION:
        demand(r, rights, &access_cluster);
        if (r->row->object == OBJECT_RETENTION || setting_guards_retention(m->admin.name)) {
            demand(r, MAY(ACCESS_CHANGE), &access_cluster);
        }
        break;
    case OBJECT_JOINER: /* A certificate would outlive a token: no token has member.join. */
        demand(r, p->by_token ? rights : access_joiner_rights(arg_find(&m->admin, "role")),
               &access_cluster);
        break;
    }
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
    if (p == NULL || !p->by_token || asker_of(c, p).token != NULL) {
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
        if (d->somewhere ? !has_somewhere(k, d->rights)
                         : (rights_in(k, &d->scope) & d->rights) == 0) {
            return d;
        }
    }
    return NULL;
}

static void refusal_text(const struct core *c, const struct peer *p, const struct request *r,
                         const struct demand *d, struct errmsg *msg)
{
    (void)access_refusal(&c->catalog.access, p->who.name.text, right_named(r, d),
                         d->somewhere ? NULL : &d->scope, core_wall_ms(c, c->gate.now), msg);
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
        if (d == NULL ||
            (d->somewhere &&
             (r->job != NULL || (d->rights != RIGHTS_ALL && (d->rights & (d->rights - 1)) != 0)))) {
            continue;
        }
        uint32_t right = right_named(r, d);
        unsigned permission = (unsigned)__builtin_ctz(right);
        c->stats.access_would_deny[permission]++;
        access_note(c, p->who.name.text, &d->scope, permission, k->now_ms);
        if (core_access_mode(c) == ACCESS_REPORT && p->notices && (p->told & right) == 0) {
            struct errmsg msg = {.text = ""};
            refusal_text(c, p, r, d, &msg);
            (void)status_prefix(&msg, status_of(STATUS_DENIED), "mode enforce will refuse this");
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
    bool hidden = r->job != NULL && !r->own && !d->somewhere && rights_in(k, &d->scope) == 0;
    struct errmsg msg = {.text = ""};
    c->stats.access_denied[__builtin_ctz(right_named(r, d))]++;
    audit_count(c, p->by, r->row->name, r->object, STATUS_DENIED);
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
    const struct access_binding *b = NULL;
    for (size_t i = 0; i < r->count && k->user != NULL; i++) {
        const struct demand *d = &r->demands[i];
        if (d->rights == 0 || d->rights == RIGHTS_ALL || (d->somewhere && r->count > 1)) {
            continue;
        }
        b = access_binding_giving(k->access, k->user, d->rights, d->somewhere ? NULL : &d->scope,
                                  k->now_ms);
        if (b != NULL) {
            access_note_binding(c, b, k->now_ms);
        }
    }
    return b;
}

/* Returns whether the request may go on at once. b allowed it, and may be NULL. */
static bool audited(struct core *c, const struct peer *p, const struct message *m,
                    const struct request *r, const struct access_binding *b)
{
    bool unknown = m->type == MESSAGE_OUTCOME_QUERY && r->job == NULL;
    bool again = m->type == MESSAGE_BACKUP_GET &&
                 m->backup_get.offset != 0; /* It goes on with what offset 0 has begun. */
    if (r->absent) {
        audit_count(c, p->by, r->row->name, r->object, STATUS_NOT_FOUND);
    } else if (r->row->audit == AUDITED_COUNTED || (r->row->audit == AUDITED_READ && r->own)) {
        audit_count(c, p->by, r->row->name, r->object, STATUS_OK);
    } else if (r->row->audit == AUDITED_NOTED) {
        audit_note(c, c->gate.now, p->by, r->row->name, r->object, STATUS_OK);
    } else if (r->row->audit == AUDITED_READ && !unknown && !again) {
        char id[ID_STRING_BYTES], object[NAME_BYTES_MAX + 1 + ID_STRING_BYTES];
        if (r->job != NULL) {
            id_format(r->job->id, INVOCATION_PREFIX, id);
            (void)snprintf(object, sizeof object, "%s %s", r->job->function->name, id);
        }
        char detail[sizeof "binding=" + 20] = "";
        if (b != NULL) {
            (void)snprintf(detail, sizeof detail, "binding=%" PRIu64, b->id);
        }
        const struct audit_entry what = {.action = r->row->name,
                                         .detail = detail,
                                         .object = r->job != NULL ? object : r->object};
        return audit_read(c, c->gate.now, p->handle, m, &what);
    }
    return true;
}

/* What a follower answers itself; for the rest its receivers name the leader. */
static bool followers_answer(const struct message *m)
{
    return m->type != MESSAGE_CALL && m->type != MESSAGE_SPAWN &&
           m->type != MESSAGE_OUTCOME_QUERY && m->type != MESSAGE_LOGS &&
           m->type != MESSAGE_DEPLOY && m->type != MESSAGE_AUDIT_GET &&
           (m->type != MESSAGE_BACKUP_GET || m->backup_get.stale || m->backup_get.offset != 0);
}

/* Until a new cluster has its roots, only what brings the cluster together is done. */
static bool waits_for_founding(const struct core *c, const struct request *r)
{
    const uint32_t early = MAY(FUNCTION_READ) | MAY(CLUSTER_READ) | MAY(METRICS_READ) |
                           MAY(NODE_CHANGE) | MAY(MEMBER_CHANGE) | MAY(MEMBER_JOIN);
    return access_founding(c) && r->row->rights != 0 && (r->demands[0].rights & early) == 0;
}

static bool judge(struct core *c, uint64_t peer, const struct message *m, bool recorded)
{
    struct peer *p = peer_find(c, peer);
    if (p == NULL) {
        return false;
    }
    struct request r = {.row = access_row_of(m)};
    if (r.row == NULL) {
        gate_refuse_unknown(c, peer, m);
        return false;
    }
    struct asker k = asker_of(c, p);
    request_fill(c, p, &k, m, &r);
    k.held = k.held || enters_private(&k, &r);
    bool lacks = demand_unmet(&k, &r) != NULL;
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
        status_is_ok(sso_certificate_check(k.user, &p->who, c->gate.now.unix_ms, &former));
    if (!logged_in && !c->leader) { /* A follower may not have applied the login yet. */
        send_not_leader(c, peer, m);
        return false;
    }
    if (!logged_in || !status_is_ok(access_certificate_check(k.user, &p->who, &former))) {
        audit_count(c, p->by, r.row->name, r.object, STATUS_DENIED);
        gate_refuse(c, peer, m, STATUS_DENIED, former.text);
        return false;
    }
    if (k.token != NULL || !p->by_token) {
        access_note_seen(c, k.token, k.user, p->who.name.text, k.now_ms);
    }
    access_alerts_tell(c, p, k.user, k.now_ms);
    if (r.lookup) {
        return true;
    }
    if (lacks && k.held) {
        return refuse(c, p, &k, m, &r);
    }
    if (r.unowned) {
        audit_count(c, p->by, r.row->name, r.object, STATUS_DENIED);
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

struct status core_may_follow(struct core *c, struct core_time now, uint64_t peer,
                              const char *function, struct errmsg *msg)
{
    const struct peer *p = peer_find(c, peer);
    const struct access_scope scope =
        function[0] == '\0' ? access_cluster : access_scope_of(function);
    c->gate.now = now;
    if (p == NULL) {
        return status_fail(msg, STATUS_DENIED, "the reader disconnected");
    }
    const struct asker k = asker_of(c, p);
    if (p->by_token && k.token == NULL) {
        return status_fail(msg, STATUS_DENIED, "the token has expired or was revoked");
    }
    return (allowed_in(&k, &scope) & MAY(LOG_READ)) != 0
               ? status_ok()
               : access_refusal(&c->catalog.access, p->who.name.text, MAY(LOG_READ), &scope,
                                k.now_ms, msg);
}
