#include "scheduler/state/access_private.h"

#include "proto/stored_versions.h"
#include "scheduler/state/access_callers.h"
#include "scheduler/state/access_clock.h"
#include "scheduler/state/access_internal.h"
#include "scheduler/state/isolation_policy.h"
#include "scheduler/state/log_export.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

static struct access_namespace *namespace_of(const struct access *a,
                                             const struct access_scope *scope)
{
    struct access_namespace *n;
    HASH_FIND(hh, a->namespaces, scope->text, strcspn(scope->text, "/"), n);
    return n;
}

bool access_is_private(const struct access *a, const struct access_scope *scope)
{
    const struct access_namespace *n = namespace_of(a, scope);
    return n != nullptr && n->is_private;
}

bool access_any_private(const struct access *a)
{
    const struct access_namespace *n = a->namespaces;
    while (n != nullptr && !n->is_private) {
        n = n->hh.next;
    }
    return n != nullptr;
}

uint32_t access_rights_usable(const struct access *a, const struct access_user *u,
                              const struct access_scope *scope, uint64_t at_ms)
{
    const uint32_t rights = access_rights(u, scope, at_ms);
    return access_is_private(a, scope)
               ? (rights & ~RIGHTS_PRIVATE) | access_rights_within(u, scope, at_ms)
               : rights;
}

uint32_t access_role_usable(const struct access *a, const struct access_role *role,
                            const struct access_scope *held, const struct access_scope *scope)
{
    const uint32_t rights = access_role_rights(role, held);
    return access_scope_is_cluster(held) && access_is_private(a, scope) ? rights & ~RIGHTS_PRIVATE
                                                                        : rights;
}

bool access_opened_recently(const struct access_namespace *n, uint64_t at_ms)
{
    return n->opened_ms != 0 && at_ms < n->opened_ms + ACCESS_OPENED_MS;
}

struct status access_gvisor_check(const struct access *a, const struct function_spec *spec,
                                  struct errmsg *msg)
{
    if (a->namespaces == nullptr || spec->name == nullptr || isolation_meets_gvisor(spec)) {
        return status_ok();
    }
    const struct access_scope scope = access_scope_of(spec->name);
    const struct access_namespace *n = namespace_of(a, &scope);
    return n == nullptr || !n->gvisor
               ? status_ok()
               : status_fail(msg, STATUS_DENIED,
                             "namespace %s requires gVisor, and this revision of %s asks for cell; "
                             "deploy it with isolation: gvisor",
                             n->name, spec->name);
}

/* ---- Openings ---- */

/* An insider could do this by bindings within the namespace alone. An until_ms less one wraps
 * around, so that "no end" is the latest. */
static bool is_insider(const struct catalog *c, const char *actor, uint32_t rights,
                       const struct access_scope *scope, uint64_t until_ms)
{
    const uint32_t needed = (rights & (RIGHTS_PRIVATE | MAY(FUNCTION_READ))) | MAY(ACCESS_GRANT);
    const struct access_user *u = access_user_find(&c->access, actor);
    return (needed & ~access_rights_within(u, scope, until_ms - 1)) == 0;
}

/* One command opens a namespace once, however many bindings it concerns. */
__attribute__((format(printf, 4, 5))) static void opening_record(struct catalog *c,
                                                                 struct access_namespace *n,
                                                                 const char *actor,
                                                                 const char *format, ...)
{
    char text[ACCESS_OPENED_BYTES], who[sizeof "user/" + NAME_BYTES_MAX];
    char detail[sizeof "reason=" + ACCESS_OPENED_BYTES];
    const size_t used = (size_t)snprintf(text, sizeof text, "%.63s ", actor);
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text + used, sizeof text - used, format, args);
    va_end(args);
    if (n->opened_ms == c->time_ms && strcmp(n->opened, text) == 0) {
        return;
    }
    n->opened_ms = c->time_ms;
    (void)snprintf(n->opened, sizeof n->opened, "%s", text);
    (void)snprintf(who, sizeof who, "user/%.63s", actor);
    (void)snprintf(detail, sizeof detail, "reason=%s", text);
    audit_chain_add(c, &(struct audit_entry){.who = who,
                                             .action = "namespace.opened",
                                             .object = n->name,
                                             .detail = detail,
                                             .count = 1});
}

/* Returns the private namespace that the actor opens by giving those rights; NULL: none. */
static struct access_namespace *opened_by(const struct catalog *c, const char *actor,
                                          uint32_t rights, const struct access_scope *scope,
                                          uint64_t until_ms)
{
    struct access_namespace *n = namespace_of(&c->access, scope);
    const bool live = until_ms == 0 || c->time_ms < until_ms;
    return n != nullptr && n->is_private && live && !is_insider(c, actor, rights, scope, until_ms)
               ? n
               : nullptr;
}

void access_private_given(struct catalog *c, const char *actor, const char *user,
                          const struct access_role *role, const struct access_scope *scope,
                          uint64_t until_ms)
{
    struct access_namespace *n = opened_by(c, actor, role->rights, scope, until_ms);
    if (n != nullptr) {
        opening_record(c, n, actor, "gave %s the role %s", user, role->name);
    }
}

/* In the order of the table, which is the same on every replica. */
void access_private_user_opened(struct catalog *c, const char *actor, const char *user,
                                const char *did)
{
    const struct access_user *u = access_user_find(&c->access, user);
    if (u == nullptr || u->holdings == nullptr || strcmp(actor, user) == 0) {
        return;
    }
    for (const struct access_binding *b = c->access.bindings; b != nullptr; b = b->hh.next) {
        struct access_namespace *n =
            b->user == u ? opened_by(c, actor, b->role->rights, &b->scope, b->until_ms) : nullptr;
        if (n != nullptr) {
            opening_record(c, n, actor, "%s %s", did, user);
        }
    }
}

/* A login can be a linked user, a group's member, or a name that has no certificate holder. */
void access_private_provider_changed(struct catalog *c, const char *actor)
{
    for (const struct access_binding *b = c->access.bindings; b != nullptr; b = b->hh.next) {
        struct access_namespace *n =
            b->user->link != nullptr ||
                    (b->user->holder_ms == 0 &&
                     (!access_is_caller(b->user) || catalog_cluster_version(c) < VERSION_19))
                ? opened_by(c, actor, b->role->rights, &b->scope, b->until_ms)
                : nullptr;
        if (n != nullptr) {
            opening_record(c, n, actor, "changed the identity provider");
        }
    }
}

void access_private_host_changed(struct catalog *c, const char *actor, const char *space,
                                 const char *did, const char *host)
{
    struct access_scope scope;
    (void)snprintf(scope.text, sizeof scope.text, "%s", space);
    const uint32_t own =
        access_rights_within(access_user_find(&c->access, actor), &scope, access_now_ms(c));
    const struct access_token *k = access_token_find(&c->access, actor);
    struct access_namespace *n = namespace_of(&c->access, &scope);
    if (catalog_cluster_version(c) >= VERSION_19 && n != nullptr && n->is_private &&
        (own & MAY(FUNCTION_PUBLISH)) == 0 &&
        (k == nullptr || !access_scope_holds(&scope, &k->scope))) {
        opening_record(c, n, actor, "%s %.120s", did, host);
    }
}

static void role_widened(struct catalog *c, struct access_namespace *n, const char *actor,
                         const struct access_role *role)
{
    if (n != nullptr) {
        opening_record(c, n, actor, "added permissions to the role %s", role->name);
    }
}

void access_private_role_widened(struct catalog *c, const char *actor,
                                 const struct access_role *role, uint32_t added)
{
    if ((added & (RIGHTS_PRIVATE | MAY(FUNCTION_READ) | MAY(ACCESS_GRANT))) == 0) {
        return;
    }
    for (const struct access_binding *b = c->access.bindings; b != nullptr; b = b->hh.next) {
        if (b->role == role) {
            role_widened(c, opened_by(c, actor, added, &b->scope, b->until_ms), actor, role);
        }
    }
    for (const struct access_token *k = c->access.tokens; k != nullptr; k = k->hh.next) {
        if (k->role == role) {
            role_widened(c, opened_by(c, actor, added, &k->scope, k->until_ms), actor, role);
        }
    }
}

struct status access_private_end_check(const struct catalog *c, const char *actor,
                                       const struct access_scope *space, struct errmsg *msg)
{
    return catalog_cluster_version(c) >= VERSION_19 ||
                   opened_by(c, actor, RIGHTS_PRIVATE, space, 0) == nullptr
               ? status_ok()
               : status_fail(msg, STATUS_DENIED,
                             "namespace %s is private, and only cluster version %d deletes its "
                             "logs; see skep cluster finalize",
                             space->text, VERSION_19);
}

/* ---- Setting the switches ---- */

static struct status switch_parse(const char *option, const char *text, bool *value,
                                  struct errmsg *msg)
{
    if (text[0] != '\0' && strcmp(text, "yes") != 0 && strcmp(text, "no") != 0) {
        return status_fail(msg, STATUS_INVALID, "--%s: write yes or no", option);
    }
    *value = text[0] == '\0' ? *value : strcmp(text, "yes") == 0;
    return status_ok();
}

static struct status functions_use_gvisor(const struct catalog *c, const struct access_scope *space,
                                          struct errmsg *msg)
{
    for (const struct catalog_function *f = c->functions; f != nullptr; f = f->hh.next) {
        const struct access_scope at = access_scope_of(f->name);
        const struct catalog_revision *canary = catalog_canary(f);
        /* An idle installer gets no further hold, and the deploy then takes that for gVisor. */
        const bool is_idle_builder = catalog_current(f)->spec.builder != 0 &&
                                     jobs_holds_queued(jobs_function_find(&c->jobs, f->name)) == 0;
        if (access_scope_holds(space, &at) && !is_idle_builder &&
            (!isolation_meets_gvisor(&catalog_current(f)->spec) ||
             (canary != nullptr && !isolation_is_gvisor(&canary->spec)))) {
            return status_fail(msg, STATUS_CONFLICT,
                               "%s runs in a cell; first deploy it with isolation: gvisor, or "
                               "delete it",
                               f->name);
        }
    }
    return status_ok();
}

struct status access_namespace_apply_set(struct catalog *c, const struct command *cmd,
                                         struct errmsg *msg)
{
    const struct command_namespace_set *set = &cmd->command_namespace_set;
    const char *actor = access_actor(cmd);
    struct name name;
    struct access_scope space;
    TRY(name_parse("namespace", set->name, strlen(set->name), &name, msg));
    TRY(access_scope_parse(name.text, &space, msg));
    TRY(access_has_all(c, actor, MAY(ACCESS_GRANT), &space, msg));
    TRY(access_has_all(c, actor, RIGHTS_PRIVATE, &space, msg));
    struct access_namespace *n = namespace_of(&c->access, &space);
    if (n == nullptr) {
        return access_has_namespace(&c->access, name.text)
                   ? status_fail(msg, STATUS_INVALID,
                                 "the namespace default has no switches; create another namespace, "
                                 "or see the setting " ISOLATION_SETTING)
                   : status_fail(msg, STATUS_NOT_FOUND,
                                 "no namespace is named %s; see skep namespace list", name.text);
    }
    bool is_private = n->is_private, gvisor = n->gvisor;
    TRY(switch_parse("private", set->is_private, &is_private, msg));
    TRY(switch_parse("gvisor", set->gvisor, &gvisor, msg));
    TRY(gvisor && !n->gvisor ? functions_use_gvisor(c, &space, msg) : status_ok());
    if (opened_by(c, actor, RIGHTS_PRIVATE, &space, 0) != nullptr &&
        (!is_private || (n->gvisor && !gvisor))) {
        opening_record(c, n, actor, "switched %s off", is_private ? "gvisor" : "private");
    }
    if (is_private != n->is_private && catalog_cluster_version(c) >= VERSION_10) {
        n->private_ms = is_private ? c->time_ms : 0;
    }
    if (is_private && !n->is_private) {
        access_callers_confine(c, &space);
        log_export_forget(c, n->name);
    }
    c->routes_index = is_private != n->is_private ? c->index : c->routes_index;
    n->is_private = is_private;
    n->gvisor = gvisor;
    return status_ok();
}
