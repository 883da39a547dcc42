#include "scheduler/core/access/demands.h"

#include "common/manifest/keys.h"
#include "proto/builders.h"
#include "proto/nested.h"
#include "proto/volumes.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/access/builder_rights.h"
#include "scheduler/core/access/gateways.h"
#include "scheduler/core/access/revision_rights.h"
#include "scheduler/core/actions/bulk.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/hold_options.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/log_owners.h"
#include "scheduler/state/access_callers.h"
#include "scheduler/state/access_holders.h"
#include "scheduler/state/domains.h"
#include "scheduler/state/exercises.h"
#include "scheduler/state/settings.h"

#include <stdio.h>
#include <string.h>

bool asker_has_somewhere(const struct asker *k, uint32_t rights)
{
    bool emergency =
        rights == RIGHTS_ALL && k->user != nullptr && k->user->emergency && !k->user->suspended;
    return k->founder || emergency ||
           (access_token_rights(k->access, k->token, nullptr, k->now_ms) & rights) != 0 ||
           access_somewhere(k->user, rights, k->now_ms);
}

bool asker_views_within(const struct asker *k, const struct access_scope *scope)
{
    const uint32_t views = MAY(FUNCTION_READ) | MAY(FUNCTION_DEPLOY);
    if (!access_is_private(k->access, scope)) {
        return true;
    }
    if (k->token == nullptr) {
        return (access_rights_within(k->user, scope, k->now_ms) & views) != 0;
    }
    return !access_scope_is_cluster(&k->token->scope) && (rights_in(k, scope) & views) != 0;
}

/* Whether the user spawned the invocation while the user's login was still an API token. */
static bool is_of_former_token(const struct access_user *u, const struct job *j)
{
    return u != nullptr && strcmp(j->tenant->name, u->token_user) == 0 &&
           j->created_ms >= u->token_since_ms && j->created_ms <= u->since_ms;
}

bool invocation_is_of(const struct core *c, const char *user, const struct job *j)
{
    if (j->child != nullptr) {
        return false;
    }
    const struct access_user *u = access_user_find(&c->catalog.access, user);
    if (strcmp(j->tenant->name, user) != 0) {
        return is_of_former_token(u, j);
    }
    const struct access_token *k = access_token_find(&c->catalog.access, user);
    if (k != nullptr && j->created_ms < k->since_ms) {
        return false;
    }
    if (u == nullptr || j->created_ms >= u->since_ms) {
        return true;
    }
    return !u->invited &&
           catalog_revoked_find(&c->catalog, role_name(ROLE_USER), u->name) == nullptr;
}

bool invocation_is_own(const struct core *c, const struct peer *p, const struct job *j)
{
    return invocation_is_of(c, p->who.name.text, j);
}

bool invocation_is_own_builder(const struct core *c, const struct peer *p, const struct job *j)
{
    return j->function->hold != HOLD_NONE && invocation_is_own(c, p, j) &&
           builder_of_function(c, j->function->name) != BUILDER_NONE;
}

static void demand(struct request *r, uint32_t rights, const struct access_scope *scope)
{
    CHECK(r->count < DEMANDS_MAX);
    struct demand *d = &r->demands[r->count++];
    *d = (struct demand){.rights = rights, .somewhere = scope == nullptr};
    if (scope != nullptr) {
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

/* A builder acts with its owner's permissions, so it gives a deployer of one function no more. */
static void demand_builder(const struct asker *k, const char *name, struct request *r)
{
    const struct access_scope named = access_scope_of(name);
    const struct access_scope space = access_scope_namespace(&named);
    const struct access_scope *within =
        k->token == nullptr ? access_scope_giving(k->user, &space, MAY(FUNCTION_DEPLOY), k->now_ms)
        : access_scope_holds(&space, &k->token->scope) ? &k->token->scope
                                                       : nullptr;
    demand(r, MAY(FUNCTION_DEPLOY), within != nullptr ? within : &space);
    r->object = name;
}

/* A step's layer can become part of whatever its owner deploys, and may contain its secrets. Its
 * cache belongs to its owner, but a shared volume belongs to the namespace. */
static void demand_step(const struct function_spec *builder, struct request *r)
{
    const struct access_scope owner = access_scope_of(builder->builds_for);
    const struct access_scope space = access_scope_namespace(&owner);
    bool shared = builder_named(builder->builds_for) != BUILDER_NONE;
    for (size_t i = 0; i < builder->volumes_count; i++) {
        shared = shared || volume_is_shared(&builder->volumes[i]);
    }
    demand(r, MAY(FUNCTION_DEPLOY), shared ? &space : &owner);
    if (builder->secrets_count > 0) {
        demand(r, MAY(SECRET_WRITE), &space);
    }
    r->object = builder->name;
}

/* Returns whether the name is a builder's. A builder of steps may just have been deleted. */
static bool demand_builder_hold(const struct core *c, const struct asker *k, const char *name,
                                struct request *r)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, name);
    const struct function_spec *spec = f != nullptr ? &catalog_current(f)->spec : nullptr;
    if (spec != nullptr ? spec->builder == BUILDER_NONE : builder_named(name) != BUILDER_STEP) {
        return false;
    }
    if (spec != nullptr && spec->builder == BUILDER_STEP) {
        demand_step(spec, r);
    } else {
        demand_builder(k, name, r);
    }
    return true;
}

static void demand_namespace(struct request *r, const char *name)
{
    const struct access_scope named = access_scope_of(name);
    const struct access_scope space = access_scope_namespace(&named);
    demand(r, r->row->rights, &space);
    r->object = name;
}

/* The handler refuses a text that is no scope. */
static void demand_scope(struct request *r, const char *text)
{
    struct access_scope scope;
    const bool named =
        status_is_ok(access_scope_parse(text, &scope, nullptr)) && !access_scope_is_cluster(&scope);
    demand(r, r->row->rights, named ? &scope : nullptr);
    r->object = text;
}

/* Only those who may read a private namespace's logs decide where the logs go. */
static void demand_setting(const struct asker *k, const char *key, struct request *r)
{
    struct name space;
    struct access_scope scope;
    if (r->row->object == OBJECT_SETTING && setting_logs_subject(key, &space) &&
        status_is_ok(access_scope_parse(space.text, &scope, nullptr)) &&
        access_is_private(k->access, &scope)) {
        demand(r, MAY(LOG_READ), &scope);
        demand(r, MAY(ACCESS_GRANT), &scope);
        return;
    }
    demand(r, r->row->rights, &access_cluster);
    if (setting_reserves_nodes(key)) {
        demand(r, MAY(NODE_CHANGE), &access_cluster);
    }
    if (r->row->object == OBJECT_RETENTION || setting_guards_retention(key)) {
        demand(r, MAY(ACCESS_CHANGE), &access_cluster);
    }
}

static const char *name_in(const struct message *m)
{
    switch (m->type) {
    case MESSAGE_CALL:
        return m->call.function;
    case MESSAGE_SPAWN:
        return m->spawn.function;
    case MESSAGE_HOLD_SAVE:
        return m->hold_save.function;
    case MESSAGE_PART_PUT:
        return m->part_put.function;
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
        if (!status_is_ok(nested_callee(to->name, to->calls[i].text, &callee, nullptr))) {
            continue; /* No call can name it either. */
        }
        const struct access_scope scope = access_scope_of(callee.text);
        if ((rights_in(k, &scope) & MAY(FUNCTION_CALL)) != 0 ||
            access_caller_is_granted(k->access, to->name, &scope, k->now_ms)) {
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
    if ((rights & MAY(FUNCTION_PUBLISH)) != 0) {
        demand(r, MAY(FUNCTION_PUBLISH), &r->demands[0].scope);
    }
    /* The whole namespace shares caches and directories, and a custom host's cookies and origin. */
    if (to->volumes_count > 0 || to->web_hosts_count > 0 || nested_has_application(to)) {
        demand(r, MAY(FUNCTION_DEPLOY), &space);
    }
    if (nested_has_application(to)) { /* Any function of the namespace may join it later. */
        demand(r, MAY(FUNCTION_CALL), &space);
    }
    demand_callees(k, to, r);
}

/* The revision that a hold without an instance will run. The handler refuses a spawn whose digits
 * name neither the current revision nor the canary, or both. */
static const struct catalog_revision *
revision_awaited(const struct core *c, const struct catalog_function *f, const struct message *m)
{
    const struct catalog_revision *canary = catalog_canary(f);
    const char *digits = m->type == MESSAGE_SPAWN && m->spawn.options_count > 0
                             ? m->spawn.options->revision
                             : nullptr;
    const struct job *j =
        m->type == MESSAGE_CALL ? jobs_find(&c->catalog.jobs, m->call.hold) : nullptr;
    struct digest named;
    const bool names_canary =
        canary != nullptr &&
        (j != nullptr
             ? hold_revision_of(c, j, &named) && digest_compare(&named, &canary->id) == 0
             : digits != nullptr && digits[0] != '\0' && revision_is_named(&canary->id, digits));
    return names_canary ? canary : catalog_current(f);
}

/* A command in a held instance can do whatever a deployed program could. So a hold, and each call
 * to it, needs what deploying the instance's revision needs, unless that revision and the current
 * one both admit invokers. */
static void demand_hold(const struct core *c, const struct asker *k, const struct message *m,
                        struct request *r)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, name_in(m));
    const struct instance *i = m->type == MESSAGE_CALL ? instance_find(c, m->call.instance)
                               : m->type == MESSAGE_HOLD_SAVE
                                   ? instance_find(c, m->hold_save.instance)
                                   : nullptr;
    if (f == nullptr) {
        return;
    }
    const struct catalog_revision *current = catalog_current(f);
    const struct catalog_revision *runs = i == nullptr || strcmp(i->function->name, f->name) != 0
                                              ? revision_awaited(c, f, m)
                                              : catalog_revision_find(f, &i->side->id);
    if (runs != nullptr && spec_admits_invokers(&runs->spec) &&
        spec_admits_invokers(&current->spec)) {
        return;
    }
    const struct access_scope space = access_scope_namespace(&r->demands[0].scope);
    if (runs == nullptr) { /* The history has dropped the revision, which may use anything. */
        demand(r, MAY(FUNCTION_DEPLOY), &space);
        demand(r, MAY(SECRET_WRITE), &space);
        return;
    }
    demand(r, MAY(FUNCTION_DEPLOY), &r->demands[0].scope);
    demand_revision(k, r, &runs->spec, nullptr);
}

/* The handler answers for a function or a revision that does not exist. */
/* The other functions of an application. Only the first demand that is not met is added, and the
 * first of those in a private namespace, which holds in every mode of access control. */
static void demand_others(const struct asker *k, const struct rollback_choice *others,
                          struct request *r)
{
    bool added[2] = {false, false};
    for (size_t n = 0; n < others->count; n++) {
        const struct catalog_function *f = others->items[n].function;
        struct request one = {.row = r->row};
        demand_named(&one, r->row->rights, f->name);
        demand_revision(k, &one, &others->items[n].to->spec, &catalog_current(f)->spec);
        for (const struct demand *d = one.demands; d < one.demands + one.count; d++) {
            const bool is_private = access_is_private(k->access, &d->scope);
            if ((rights_in(k, &d->scope) & d->rights) == 0 && !added[is_private]) {
                added[is_private] = true;
                demand(r, d->rights, &d->scope);
            }
        }
    }
}

static void demand_rollback(const struct core *c, const struct asker *k, const struct admin *a,
                            struct request *r)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, a->name);
    const struct catalog_revision *to;
    demand_named(r, r->row->rights, a->name);
    if (f != nullptr && revision_wants_all(a)) {
        struct rollback_choice all;
        revision_choose_all(c, f, &all);
        demand_others(k, &all, r);
    } else if (f != nullptr &&
               status_is_ok(revision_choose(c, f, arg_find(a, "revision"), &to, nullptr))) {
        demand_revision(k, r, &to->spec, &catalog_current(f)->spec);
    }
}

static void demand_promote(const struct core *c, const struct asker *k, const char *name,
                           struct request *r)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, name);
    demand_named(r, r->row->rights, name);
    if (f != nullptr && catalog_canary(f) != nullptr) {
        struct release_members members;
        struct rollback_choice others = {.count = 0};
        releases_members(&c->catalog, f, &members);
        for (size_t n = 1; n < members.count; n++) {
            others.items[others.count++] =
                (struct rollback_item){members.items[n], catalog_canary(members.items[n])};
        }
        demand_revision(k, r, &catalog_canary(f)->spec, &catalog_current(f)->spec);
        demand_others(k, &others, r);
    }
}

/* More instances of a function with a raised priority take capacity from other functions. */
static void demand_scale(const struct core *c, const char *name, struct request *r)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, name);
    demand_named(r, r->row->rights, name);
    if (f != nullptr &&
        (revision_rights(&catalog_current(f)->spec, nullptr) & MAY(PLACEMENT_PRIORITY)) != 0) {
        demand(r, MAY(PLACEMENT_PRIORITY), &r->demands[0].scope);
    }
}

static void demand_invocation(const struct core *c, const struct peer *p, const struct message *m,
                              struct request *r)
{
    uint32_t rights = r->row->rights,
             own = r->row->object == OBJECT_OWN ? MAY(INVOCATION_SPAWN) : 0;
    struct id128 id = {};
    if (m->type == MESSAGE_OUTCOME_QUERY) {
        id = m->outcome_query.invocation;
    } else if (m->admin.name[0] == '\0') {
        demand_named(r, rights, arg_find(&m->admin, "function"));
        return;
    } else if (!status_is_ok(id_parse(m->admin.name, INVOCATION_PREFIX, &id, nullptr))) {
        id = (struct id128){};
    }
    r->job = jobs_find(&c->catalog.jobs, id);
    if (own != 0 && r->job != nullptr && invocation_is_own_builder(c, p, r->job)) {
        r->own = true;
        r->object = r->job->function->name;
        demand(r, MAY(FUNCTION_DEPLOY), nullptr);
        return;
    }
    demand(r, rights | own, nullptr);
    if (r->job != nullptr) {
        r->own = own != 0 && invocation_is_own(c, p, r->job);
        demand_named(r, rights | (r->own ? own : 0), r->job->function->name);
    }
}

bool redrive_exposes_input(const struct core *c, const struct peer *p, const struct asker *k,
                           const struct job *j)
{
    const struct access_scope scope = access_scope_of(j->function->name);
    const uint32_t deployer = MAY(INVOCATION_CHANGE) | MAY(FUNCTION_DEPLOY);
    return j->state == INVOCATION_DEAD && !invocation_is_own(c, p, j) && !job_is_scheduled(j) &&
           (rights_in(k, &scope) & (deployer | MAY(PAYLOAD_READ))) == deployer &&
           revision_changed_since(&c->catalog, j);
}

/* After demand_invocation. Of a function's dead letters, later batches ask gate_may_redrive. */
static void demand_redrive(const struct core *c, const struct peer *p, const struct asker *k,
                           struct request *r)
{
    const struct job_function *f = jobs_function_find(&c->catalog.jobs, r->object);
    bool all = r->job == nullptr && f != nullptr && !r->demands[0].somewhere;
    const struct job *j = all ? f->lists[JOB_LIST_DEAD] : r->job;
    for (uint32_t n = 0; j != nullptr && n < BULK_BATCH_MAX;
         n++, j = all ? j->list_next : nullptr) {
        if (redrive_exposes_input(c, p, k, j)) {
            demand_named(r, MAY(PAYLOAD_READ), j->function->name);
            return;
        }
    }
}

/* The permission is needed in the namespace, or at the application's only function. A refusal
 * always names the namespace, so it reveals neither the application nor its functions. */
static void demand_application_logs(const struct asker *k, const char *name,
                                    const struct log_subject *s, struct request *r)
{
    const struct access_scope first = access_scope_of(s->function.text);
    if (s->functions == 1 && (rights_in(k, &first) & r->row->rights) != 0) {
        r->named = s->function;
        demand_named(r, r->row->rights, r->named.text);
        return;
    }
    demand_namespace(r, name);
    r->absent = s->functions == 0;
}

/* A log whose function nobody knows needs the permission in the cluster. A log of a deleted
 * namespace is gone, even if a node still has it. The log of an instance in another namespace must
 * look the same. */
static void demand_logs(const struct core *c, const struct asker *k, const struct logs *m,
                        struct request *r)
{
    const struct log_subject s = log_subject_of(c, m);
    if (m->application) {
        demand_application_logs(k, m->selector, &s, r);
        return;
    }
    const struct access_scope scope = access_scope_of(s.function.text);
    bool by_instance = !id_is_zero(s.instance), by_id = by_instance || !id_is_zero(s.invocation);
    bool former =
        !access_has_namespace(k->access, access_scope_namespace(&scope).text) ||
        ((by_instance || s.unconfirmed) &&
         log_predates_namespace(c, s.function.text, by_instance ? s.instance : s.invocation));
    r->deleted = former;
    bool hidden =
        s.function.text[0] == '\0' || (by_id && (former || (k->held && rights_in(k, &scope) == 0)));
    r->named = s.function;
    r->object = s.function.text[0] == '\0' ? m->selector : r->named.text;
    r->lookup = s.unknown && (!k->held || asker_has_somewhere(k, r->row->rights));
    r->absent = !by_id && catalog_function_find(&c->catalog, m->selector) == nullptr;
    r->unowned = s.function.text[0] == '\0' && access_any_private(k->access);
    demand(r, r->row->rights, hidden ? &access_cluster : &scope);
    if (hidden && !former && access_is_private(k->access, &scope)) {
        demand(r, r->row->rights, &scope);
    }
}

/* The record decides where there is one, also the record that a new run replaces. The handlers
 * refuse a run that has none. */
static void demand_exercise(const struct core *c, const struct admin *a, struct request *r)
{
    const bool forget = strcmp(a->action, "exercise.forget") == 0;
    const bool named = forget || strcmp(a->action, "exercise.begin") == 0 ||
                       strcmp(a->action, "exercise.refuse") == 0 ||
                       strcmp(a->action, "exercise.schedule") == 0;
    const char *function = arg_find(a, "function");
    const bool targeted = arg_find(a, "target")[0] != '\0';
    const struct state_exercise *e =
        named ? exercise_named(&c->catalog, a->name, function) : nullptr;
    if (!named && strcmp(a->action, "exercise.check") != 0) {
        struct id128 run;
        const bool parsed = status_is_ok(id_parse(a->name, EXERCISE_RUN_PREFIX, &run, nullptr));
        if (!parsed || (e = exercise_of_run(&c->catalog, run)) == nullptr) {
            demand(r, r->row->rights, nullptr);
            return;
        }
        function = e->function;
    }
    const struct access_scope scope = access_scope_of(function);
    if (function[0] == '\0' || targeted || (e != nullptr && exercise_is_of_cluster(e))) {
        demand(r, MAY(EXERCISE_RUN), &access_cluster);
    }
    if (function[0] != '\0') {
        demand(r, forget ? r->row->rights : MAY(FUNCTION_DEPLOY), &scope);
    }
}

const struct domain *domain_renewed_by(const struct catalog *c, const struct admin *a)
{
    const struct domain *d = domains_find(c, a->name);
    const char *space = arg_find(a, "namespace");
    return d != nullptr && (space[0] == '\0' || strcmp(space, d->record.space) == 0) ? d : nullptr;
}

/* A refusal names the cluster, so that it does not tell who has the domain. A wildcard that
 * covers default hosts has the certificate of all namespaces' functions, so no owner may replace
 * it. */
static void demand_domain(const struct core *c, const struct asker *k, const struct admin *a,
                          struct request *r)
{
    const struct domain *d = domain_renewed_by(&c->catalog, a);
    struct access_scope space;
    (void)snprintf(space.text, sizeof space.text, "%s", d != nullptr ? d->record.space : "");
    if (d != nullptr && gateways_reserving(c, a->name) == nullptr &&
        (rights_in(k, &space) & MAY(FUNCTION_PUBLISH)) != 0) {
        demand(r, MAY(FUNCTION_PUBLISH), &space);
    } else {
        demand(r, r->row->rights, &access_cluster);
    }
    r->object = a->name;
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
               status_is_ok(image_ref_parse(m->admin.name, &ref, nullptr)) &&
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

/* A build step may have written its secrets into its image. */
static void demand_root(const struct core *c, const struct function_spec *spec, struct request *r)
{
    const struct catalog_image *root;
    if (spec->image != nullptr &&
        status_is_ok(
            images_resolve_for(&c->catalog.images, spec->name, spec->image, &root, nullptr)) &&
        root->spec.with_secrets) {
        const struct access_scope space = access_scope_namespace(&r->demands[0].scope);
        demand(r, MAY(SECRET_WRITE), &space);
    }
}

/* A URL in place of a webhook's name is a secret, which the audit log must not get. */
static bool names_webhook_url(const struct admin *a)
{
    return strncmp(a->action, "webhook.", strlen("webhook.")) == 0 &&
           strchr(a->name, '/') != nullptr;
}

void demands_fill(const struct core *c, const struct peer *p, const struct asker *k,
                  const struct message *m, struct request *r)
{
    uint32_t rights = r->row->rights;
    r->object = m->type == MESSAGE_ADMIN && !names_webhook_url(&m->admin) ? m->admin.name : "";
    switch (r->row->object) {
    case OBJECT_CLUSTER:
        demand(r, rights, &access_cluster);
        break;
    case OBJECT_SOMEWHERE:
        demand(r, rights, nullptr);
        break;
    case OBJECT_NAMED:
        if (message_names_hold(m) && demand_builder_hold(c, k, name_in(m), r)) {
            break;
        }
        if (m->type == MESSAGE_QUERY && m->query.name[0] == '\0') {
            demand(r, rights, nullptr);
        } else {
            demand_named(r, rights, name_in(m));
        }
        if (message_names_hold(m)) {
            demand_hold(c, k, m, r);
        }
        break;
    case OBJECT_SCOPE:
        demand_scope(r, m->query.name);
        break;
    case OBJECT_SPEC:
        if (m->deploy.spec->builder == BUILDER_STEP) {
            demand_step(m->deploy.spec, r);
            break;
        }
        demand_named(r, rights, m->deploy.spec->name);
        demand_revision(k, r, m->deploy.spec, nullptr);
        demand_root(c, m->deploy.spec, r);
        if (m->deploy.lease != nullptr && m->deploy.lease[0] != '\0') {
            demand_namespace(r, m->deploy.spec->name); /* The whole namespace shares its leases. */
        }
        break;
    case OBJECT_IMAGE:
        demand_image(k, m, r);
        break;
    case OBJECT_BUILDER:
        demand_builder(k, m->admin.name, r);
        break;
    case OBJECT_NAMESPACE:
        demand_namespace(r, m->admin.name);
        break;
    case OBJECT_DOMAIN:
        demand_domain(c, k, &m->admin, r);
        break;
    case OBJECT_ROLLBACK:
        demand_rollback(c, k, &m->admin, r);
        break;
    case OBJECT_PROMOTE:
        demand_promote(c, k, m->admin.name, r);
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
    case OBJECT_SCRAPE:
        demand_named(r, rights, m->metrics_query.function);
        r->outsider = !asker_views_within(k, &r->demands[0].scope);
        break;
    case OBJECT_EXERCISE:
        demand_exercise(c, &m->admin, r);
        break;
    case OBJECT_SETTING:
    case OBJECT_RETENTION:
        demand_setting(k, m->admin.name, r);
        break;
    case OBJECT_JOINER: /* A certificate would outlive a token: no token has member.join. */
        demand(r,
               p->by_token || p->personal ? rights
                                          : access_joiner_rights(arg_find(&m->admin, "role")),
               &access_cluster);
        break;
    }
}
