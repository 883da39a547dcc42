/* The commands of access. Each is judged here, by what its actor may do at its place in the log: a
 * right that ended while the command was on its way gives nothing. */
#include "common/manifest/web.h"
#include "proto/drill.h"
#include "proto/stored_versions.h"
#include "scheduler/state/access_callers.h"
#include "scheduler/state/access_clock.h"
#include "scheduler/state/access_internal.h"
#include "scheduler/state/access_invitations.h"
#include "scheduler/state/access_private.h"
#include "scheduler/state/access_reviews.h"
#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/log_export.h"
#include "scheduler/state/namespace_limits.h"
#include "scheduler/state/personal_tokens.h"
#include "scheduler/state/sso.h"
#include "scheduler/state/user_certificates.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* ---- Bindings ---- */

static struct status reason_check(const char *reason, struct errmsg *msg)
{
    char kept[ACCESS_REASON_BYTES];
    return catalog_take_text("reason", reason, kept, sizeof kept, msg);
}

/* A shorter binding beside a longer one would only seem to bound the right. */
static struct status repeat_check(const struct catalog *c, const char *user,
                                  const struct access_gift *g, struct errmsg *msg)
{
    const struct access_user *u = access_user_find(&c->access, user);
    const struct access_holding *h = nullptr;
    if (u != nullptr) {
        HASH_FIND_STR(u->holdings, g->scope.text, h);
    }
    for (const struct access_binding *b = h == nullptr ? nullptr : h->bindings; b != nullptr;
         b = b->next) {
        if (b->role == g->role && b->until_ms - 1 > g->until_ms - 1) {
            return status_fail(
                msg, STATUS_EXISTS,
                "%s is %s in %s for longer already: first skep access revoke %" PRIu64, user,
                g->role->name, g->scope.text, b->id);
        }
    }
    return status_ok();
}

static struct status apply_binding_put(struct catalog *c, const struct command *cmd,
                                       struct errmsg *msg)
{
    const struct command_binding_put *put = &cmd->command_binding_put;
    struct access_gift g = {.for_ms = put->for_ms};
    TRY(access_person_check(put->user, msg));
    TRY(reason_check(put->reason, msg));
    TRY(access_gift_judge(c, access_actor(cmd), put->role, put->scope, &g, msg));
    TRY(repeat_check(c, put->user, &g, msg));
    TRY(namespace_fits(c, STORED_BINDINGS, access_scope_namespace(&g.scope).text, 1, msg));
    TRY(access_bindings_make_room(c, 1, msg));
    access_binding_make(c, put->user, &g, access_actor(cmd), put->reason);
    const struct access_user *u = access_user_find(&c->access, put->user);
    if (u->invited) { /* The name alone does not say who chose it. */
        status_ignore(status_fail(msg, STATUS_OK, "%s was invited by %s", u->name, u->invited_by));
    }
    sso_account_tell(u, msg);
    return status_ok();
}

struct status access_outlasts_check(const struct catalog *c, const char *actor,
                                    const struct access_binding *b, struct errmsg *msg)
{
    const struct access_user *u = access_user_find(&c->access, actor);
    if (!access_tracks_holders(c) || c->access.mode != ACCESS_ENFORCE ||
        !access_binding_live(b, c->time_ms) || (b->role->rights & MAY(ACCESS_GRANT)) == 0 ||
        access_in_emergency(u, access_now_ms(c)) ||
        (access_rights(u, &b->scope, b->until_ms - 1) & MAY(ACCESS_GRANT)) != 0) {
        return status_ok();
    }
    return status_fail(msg, STATUS_DENIED,
                       "%s's own access.grant in %s expires sooner than binding %" PRIu64
                       " of %s; ask a user whose binding lasts as long",
                       actor, b->scope.text, b->id, b->user->name);
}

static struct status apply_binding_end(struct catalog *c, const struct command *cmd,
                                       struct errmsg *msg)
{
    const uint64_t id = cmd->command_binding_end.id;
    struct access_binding *b = access_binding_find(&c->access, id);
    if (b == nullptr || access_is_hidden(c, access_actor(cmd), &b->scope)) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "no binding has the id %" PRIu64 "; see skep access list", id);
    }
    TRY(access_has_all(c, access_actor(cmd), MAY(ACCESS_GRANT), &b->scope, msg));
    TRY(access_outlasts_check(c, access_actor(cmd), b, msg));
    TRY(access_keepers_check(c, &(struct access_loss){.binding = b}, msg));
    access_tokens_delegate(c);
    struct access_user *u = b->user;
    const struct access_scope scope = b->scope;
    access_caller_revoke(&c->access, b);
    access_binding_free(&c->access, b);
    access_tell_restricted(c, u->name, &scope, msg);
    access_user_tidy(&c->access, u);
    return status_ok();
}

static struct status apply_emergency(struct catalog *c, const struct command *cmd,
                                     struct errmsg *msg)
{
    const char *actor = access_actor(cmd), *reason = cmd->command_access_emergency.reason;
    struct access_user *u = access_user_find(&c->access, actor);
    if (u == nullptr || !u->emergency || u->suspended) {
        return status_fail(
            msg, STATUS_DENIED,
            "%s is not a break-glass user; a root user can change that: skep user emergency NAME",
            actor);
    }
    TRY(access_has_all(c, actor, 0, &access_cluster, msg));
    if (reason[0] == '\0') {
        return status_fail(msg, STATUS_INVALID, "break-glass access needs a --reason");
    }
    TRY(reason_check(reason, msg));
    /* Beyond the limit if need be: an emergency user has one such binding at most. */
    const struct access_gift g = {.role = access_role_find(&c->access, "root"),
                                  .scope = access_cluster,
                                  .until_ms = access_now_ms(c) + ACCESS_EMERGENCY_MS};
    access_binding_make(c, actor, &g, ACCESS_BY_EMERGENCY, reason);
    if (access_tracks_holders(c)) {
        u->emergency_ms = c->access.emergency_ms = access_now_ms(c);
        (void)snprintf(u->emergency_reason, sizeof u->emergency_reason, "%s", reason);
    }
    return status_ok();
}

/* ---- Namespaces ---- */

static struct status apply_namespace_put(struct catalog *c, const struct command *cmd,
                                         struct errmsg *msg)
{
    const struct command_namespace_put *put = &cmd->command_namespace_put;
    const char *actor = access_actor(cmd);
    struct access_gift g = {.role = access_role_find(&c->access, "owner")};
    struct name name;
    TRY(access_has_all(c, actor, MAY(ACCESS_CHANGE), &access_cluster, msg));
    TRY(name_parse("namespace", put->name, strlen(put->name), &name, msg));
    TRY(access_scope_parse(name.text, &g.scope, msg));
    if (access_scope_is_cluster(&g.scope) || strlen(name.text) + 2 > NAME_BYTES_MAX) {
        return status_fail(msg, STATUS_INVALID, "no namespace can be named %s", name.text);
    }
    if (access_has_namespace(&c->access, name.text)) {
        return status_fail(msg, STATUS_EXISTS, "namespace %s already exists", name.text);
    }
    if (HASH_COUNT(c->access.namespaces) >= ACCESS_NAMESPACES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "there are %d namespaces, which is the limit",
                           ACCESS_NAMESPACES_MAX);
    }
    const char *owner = put->owner[0] != '\0' ? put->owner : actor;
    TRY(access_person_check(owner, msg));
    TRY(access_caller_name_check(c, owner, msg));
    TRY(access_may_give(c, actor, access_role_rights(g.role, &g.scope), &g.scope, 0, msg));
    TRY(access_bindings_make_room(c, 1, msg));
    struct access_namespace *n = access_namespace_put(&c->access, name.text, c->time_ms);
    access_binding_make(c, owner, &g, actor, "");
    n->is_private = put->is_private;
    if (n->is_private) {
        log_export_forget(c, n->name);
    }
    n->gvisor = put->gvisor;
    return status_ok();
}

/* Whoever gets the name next must find nothing in it. */
static struct status namespace_is_empty(const struct catalog *c, const struct access_scope *space,
                                        struct errmsg *msg)
{
    for (const struct catalog_function *f = c->functions; f != nullptr; f = f->hh.next) {
        const struct access_scope at = access_scope_of(f->name);
        if (access_scope_holds(space, &at)) {
            return status_fail(msg, STATUS_CONFLICT, "namespace %s has functions: delete %s first",
                               space->text, f->name);
        }
    }
    const char *secret = secrets_of_namespace(&c->secrets, space->text);
    if (secret != nullptr) {
        return status_fail(msg, STATUS_CONFLICT, "namespace %s has secrets: delete %s first",
                           space->text, secret);
    }
    return status_ok();
}

/* Fails with that code if the namespace has invocations. */
static struct status invocations_gone(const struct catalog *c, const struct access_scope *space,
                                      enum status_code code, struct errmsg *msg)
{
    for (const struct job_function *f = c->jobs.functions; f != nullptr;
         f = jobs_function_next(f)) {
        const struct access_scope at = access_scope_of(f->name);
        /* An entry without jobs exists only for the leader's instances: replicas differ in that. */
        if (f->jobs > 0 && access_scope_holds(space, &at)) {
            return status_fail(msg, code, "namespace %s still has invocations of %s; try again",
                               space->text, f->name);
        }
    }
    return status_ok();
}

/* skep access adopt would propose the former team for a new namespace of the same name. */
static void uses_end(struct access *a, const struct access_scope *space)
{
    struct access_use *u, *next;
    HASH_ITER(hh, a->uses, u, next) {
        if (strcmp(u->key.scope.text, space->text) == 0) {
            HASH_DEL(a->uses, u);
            mem_free(u);
        }
    }
}

static struct status apply_namespace_end(struct catalog *c, const struct command *cmd,
                                         struct errmsg *msg)
{
    struct access *a = &c->access;
    const char *name = cmd->command_namespace_end.name;
    TRY(access_has_all(c, access_actor(cmd), MAY(ACCESS_CHANGE), &access_cluster, msg));
    struct access_namespace *n;
    HASH_FIND_STR(a->namespaces, name, n);
    if (n == nullptr) {
        return access_has_namespace(a, name)
                   ? status_fail(msg, STATUS_INVALID, "the namespace default cannot be deleted")
                   : status_fail(msg, STATUS_NOT_FOUND,
                                 "no namespace is named %.80s; see skep namespace list", name);
    }
    struct access_scope space;
    TRY(access_scope_parse(name, &space, msg));
    TRY(namespace_is_empty(c, &space, msg));
    const struct bytes listed = cmd->command_namespace_end.invocations;
    TRY(listed.size > 0 ? status_ok() : invocations_gone(c, &space, STATUS_CONFLICT, msg));
    TRY(access_private_end_check(c, access_actor(cmd), &space, msg));
    jobs_purge_list(&c->jobs, name, listed);
    TRY(invocations_gone(c, &space, STATUS_LIMIT, msg));
    struct access_binding *b, *next_binding;
    HASH_ITER(hh, a->bindings, b, next_binding) {
        if (access_scope_holds(&space, &b->scope)) {
            access_binding_end(a, b);
        }
    }
    struct access_token *k, *next_token;
    HASH_ITER(hh, a->tokens, k, next_token) {
        if (!access_scope_holds(&space, &k->scope)) {
            continue;
        }
        if (!access_token_has_user(k) || !access_login_move(c, k)) {
            access_token_end(c, k);
        }
    }
    if (access_tracks_holders(c)) {
        access_token_settings_end(c, &space);
        uses_end(a, &space);
    }
    HASH_DEL(a->namespaces, n);
    mem_free(n);
    return status_ok();
}

/* ---- Roles ---- */

static struct status role_own(const struct catalog *c, const char *name, struct access_role **out,
                              struct errmsg *msg)
{
    HASH_FIND_STR(c->access.roles, name, *out);
    return *out == nullptr && access_role_find(&c->access, name) != nullptr
               ? status_fail(msg, STATUS_INVALID,
                             "role %s is built in and cannot be changed; choose another name", name)
               : status_ok();
}

/* Whoever is bound to the role gets what is added to it. */
static struct status apply_role_put(struct catalog *c, const struct command *cmd,
                                    struct errmsg *msg)
{
    const struct command_role_put *put = &cmd->command_role_put;
    struct access_role *r;
    struct name name;
    uint32_t rights = 0;
    TRY(access_has_all(c, access_actor(cmd), MAY(ACCESS_CHANGE), &access_cluster, msg));
    TRY(name_parse("role", put->name, strlen(put->name), &name, msg));
    TRY(role_own(c, name.text, &r, msg));
    TRY(access_rights_parse(put->may, put->may_count, &rights, msg));
    if ((rights & (MAY(EXERCISE_RUN) | MAY(FUNCTION_PUBLISH))) != 0 &&
        catalog_cluster_version(c) < VERSION_10) {
        return status_fail(msg, STATUS_INVALID,
                           "exercise.run and function.publish need cluster version %d", VERSION_10);
    }
    if (rights == 0) {
        return status_fail(msg, STATUS_INVALID, "a role needs a permission: --may function.read");
    }
    TRY(access_may_give(c, access_actor(cmd), rights & ~(r == nullptr ? 0 : r->rights),
                        &access_cluster, 0, msg));
    if (r == nullptr && HASH_COUNT(c->access.roles) >= ACCESS_ROLES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "there are %d roles, which is the limit",
                           ACCESS_ROLES_MAX);
    }
    access_joins_sweep(c);
    access_tokens_delegate(c);
    if (r != nullptr) {
        access_private_role_widened(c, access_actor(cmd), r, rights & ~r->rights);
    }
    access_role_put(&c->access, name.text, rights);
    return status_ok();
}

static struct status role_is_unused(const struct catalog *c, const struct access_role *r,
                                    struct errmsg *msg)
{
    for (const struct access_binding *b = c->access.bindings; b != nullptr; b = b->hh.next) {
        if (b->role == r && access_binding_live(b, c->time_ms)) {
            return status_fail(msg, STATUS_CONFLICT,
                               "%s has role %s: first skep access revoke %" PRIu64, b->user->name,
                               r->name, b->id);
        }
    }
    for (const struct access_token *k = c->access.tokens; k != nullptr; k = k->hh.next) {
        if (k->role == r) {
            return status_fail(msg, STATUS_CONFLICT,
                               "a token has role %s: first skep token revoke %s", r->name, k->name);
        }
    }
    return status_ok();
}

static struct status apply_role_end(struct catalog *c, const struct command *cmd,
                                    struct errmsg *msg)
{
    struct access_role *r;
    TRY(access_has_all(c, access_actor(cmd), MAY(ACCESS_CHANGE), &access_cluster, msg));
    TRY(role_own(c, cmd->command_role_end.name, &r, msg));
    if (r == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no role is named %.80s; see skep role list",
                           cmd->command_role_end.name);
    }
    TRY(role_is_unused(c, r, msg));
    struct access_binding *b, *next;
    HASH_ITER(hh, c->access.bindings, b, next) {
        if (b->role == r) {
            access_binding_end(&c->access, b);
        }
    }
    HASH_DEL(c->access.roles, r);
    mem_free(r);
    return status_ok();
}

/* ---- Users ---- */

static struct status user_change_check(const struct catalog *c, const struct command *cmd,
                                       const struct access_user *u, struct errmsg *msg)
{
    const char *actor = access_actor(cmd), *name = cmd->command_user_put.name;
    switch (cmd->command_user_put.change) {
    case USER_EMERGENCY:
        TRY(sso_unlinked_check(&c->access, name, msg));
        return access_may_give(c, actor, RIGHTS_ALL, &access_cluster, 0, msg);
    case USER_ORDINARY:
        return u != nullptr && u->emergency
                   ? access_keepers_check(c, &(struct access_loss){.emergency = u}, msg)
                   : status_fail(msg, STATUS_NOT_FOUND, "%s is not a break-glass user", name);
    case USER_SUSPEND:
        return strcmp(actor, name) != 0
                   ? access_keepers_check(c, &(struct access_loss){.user = u}, msg)
                   : status_fail(msg, STATUS_INVALID, "you cannot suspend yourself");
    case USER_RESUME:
        return u != nullptr && u->suspended
                   ? status_ok()
                   : status_fail(msg, STATUS_NOT_FOUND, "%s is not suspended", name);
    default:
        return status_fail(msg, STATUS_INVALID, "no such change of a user");
    }
}

static struct status apply_user_remove(struct catalog *c, const char *actor, const char *name,
                                       struct errmsg *msg)
{
    const struct access_user *u = access_user_find(&c->access, name);
    TRY(access_has_all(c, actor, MAY(ACCESS_GRANT), &access_cluster, msg));
    if (strcmp(actor, name) == 0) {
        return status_fail(msg, STATUS_INVALID, "you cannot remove yourself");
    }
    for (const struct access_binding *b = c->access.bindings; b != nullptr; b = b->hh.next) {
        TRY(b->user == u ? access_outlasts_check(c, actor, b, msg) : status_ok());
    }
    TRY(access_keepers_check(c, &(struct access_loss){.user = u}, msg));
    TRY(u == nullptr ? access_bindings_make_room(c, 0, msg) : status_ok());
    TRY(catalog_user_revoke(c, name, "user removed", msg));
    access_user_remove(c, access_user_put(&c->access, name), msg);
    return status_ok();
}

static struct status apply_user_put(struct catalog *c, const struct command *cmd,
                                    struct errmsg *msg)
{
    const struct command_user_put *put = &cmd->command_user_put;
    TRY(access_has_all(c, access_actor(cmd), MAY(ACCESS_CHANGE), &access_cluster, msg));
    TRY(access_person_check(put->name, msg));
    if (put->change == USER_REMOVE && access_tracks_holders(c)) {
        return apply_user_remove(c, access_actor(cmd), put->name, msg);
    }
    struct access_user *u = access_user_find(&c->access, put->name);
    TRY(user_change_check(c, cmd, u, msg));
    if (u == nullptr) {
        TRY(access_bindings_make_room(c, 0, msg));
        u = access_user_put(&c->access, put->name);
    }
    access_joins_sweep(c);
    if (put->change == USER_EMERGENCY || put->change == USER_ORDINARY) {
        u->emergency = put->change == USER_EMERGENCY;
    } else {
        u->suspended = put->change == USER_SUSPEND;
    }
    if (put->change == USER_SUSPEND) {
        access_user_tokens_delegate(c, u->name);
        access_tell_restricted(c, u->name, &access_cluster, msg);
    }
    access_user_tidy(&c->access, u);
    return status_ok();
}

/* ---- The mode ---- */

static struct status emergency_users_check(const struct catalog *c, struct errmsg *msg)
{
    unsigned count = 0;
    for (const struct access_user *u = c->access.users; u != nullptr; u = u->hh.next) {
        count += u->emergency && u->seen_ms != 0 && !u->suspended;
    }
    if (count >= ACCESS_KEEPERS_MIN && access_keepers(c) >= ACCESS_KEEPERS_MIN) {
        return status_ok();
    }
    return status_fail(msg, STATUS_CONFLICT,
                       "enforce needs %d break-glass users who have used their certificates, and "
                       "there are %u: skep user emergency NAME, then skep whoami as each",
                       ACCESS_KEEPERS_MIN, count);
}

static struct status owners_check(const struct catalog *c, struct errmsg *msg)
{
    struct access owned = {};
    for (const struct access_binding *b = c->access.bindings; b != nullptr; b = b->hh.next) {
        if (strcmp(b->role->name, "owner") == 0 && access_binding_live(b, c->time_ms) &&
            !b->user->suspended && strchr(b->scope.text, '/') == nullptr) {
            access_user_put(&owned, b->scope.text);
        }
    }
    const char *lacking = access_user_find(&owned, "default") == nullptr ? "default" : nullptr;
    for (const struct access_namespace *n = c->access.namespaces;
         n != nullptr && lacking == nullptr; n = n->hh.next) {
        lacking = access_user_find(&owned, n->name) == nullptr ? n->name : nullptr;
    }
    access_close(&owned);
    return lacking == nullptr ? status_ok()
                              : status_fail(msg, STATUS_CONFLICT,
                                            "enforce needs an owner of each namespace: skep access "
                                            "grant NAME owner --in %s",
                                            lacking);
}

static struct status uses_check(const struct catalog *c, struct errmsg *msg)
{
    for (const struct access_use *u = c->access.uses; u != nullptr; u = u->hh.next) {
        if (u->time_ms + ACCESS_QUIET_MS > c->time_ms &&
            !access_use_allowed(&c->access, u, c->time_ms)) {
            return status_fail(msg, STATUS_CONFLICT,
                               "%s has used %s in %s within 7 days, which enforce would refuse: "
                               "see skep access adopt, or give --force",
                               u->key.user, permission_name((enum permission)u->key.permission),
                               u->key.scope.text[0] == '\0' ? "some namespace" : u->key.scope.text);
        }
    }
    return status_ok();
}

static struct status tokens_check(const struct catalog *c, struct errmsg *msg)
{
    for (const struct access_token *k = c->access.tokens; k != nullptr; k = k->hh.next) {
        if (k->delegated && access_token_rights(&c->access, k, nullptr, c->time_ms) != 0 &&
            !access_token_backed(&c->access, k)) {
            return status_fail(msg, STATUS_CONFLICT,
                               "enforce would restrict token %s, because its creator lacks its "
                               "permissions: skep access grant %s %s --in %s, or give --force",
                               k->name, k->by, k->role->name, k->scope.text);
        }
    }
    return status_ok();
}

static struct status apply_mode(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_access_mode *set = &cmd->command_access_mode;
    const struct access_user *u = access_user_find(&c->access, access_actor(cmd));
    bool enforced = c->access.mode == ACCESS_ENFORCE;
    TRY(access_has_all(c, access_actor(cmd), RIGHTS_ALL, &access_cluster, msg));
    if (set->mode < ACCESS_OFF || set->mode > ACCESS_ENFORCE) {
        return status_fail(msg, STATUS_INVALID, "the mode is off, report or enforce");
    }
    if (enforced && set->mode != ACCESS_ENFORCE && !u->emergency) {
        return status_fail(msg, STATUS_DENIED,
                           "only a break-glass user can leave mode enforce; see skep user list");
    }
    bool lowers = enforced && set->mode != ACCESS_ENFORCE && access_tracks_holders(c);
    if (lowers && !access_in_emergency(u, access_now_ms(c))) {
        return status_fail(msg, STATUS_DENIED,
                           "leaving mode enforce needs an emergency: first skep access emergency "
                           "--reason TEXT");
    }
    if (!enforced && set->mode == ACCESS_ENFORCE) {
        TRY(emergency_users_check(c, msg));
        TRY(owners_check(c, msg));
        TRY(set->force ? status_ok() : uses_check(c, msg));
        TRY(set->force ? status_ok() : tokens_check(c, msg));
    }
    access_joins_sweep(c);
    if (lowers || set->mode == ACCESS_ENFORCE) {
        c->access.lowered_ms = lowers ? c->time_ms : 0;
    }
    c->access.mode = set->mode;
    return status_ok();
}

static struct status apply_found(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_access_found *found = &cmd->command_access_found;
    if (c->access.mode != ACCESS_UNSET) {
        return status_fail(msg, STATUS_EXISTS, "the cluster already has an access mode");
    }
    if (found->mode < ACCESS_OFF || found->mode > ACCESS_ENFORCE ||
        (found->mode == ACCESS_ENFORCE && found->roots_count == 0)) {
        return status_fail(msg, STATUS_INVALID, "access: needs a mode, and for enforce a root");
    }
    for (size_t i = 0; i < found->roots_count; i++) {
        TRY(access_person_check(found->roots[i].text, msg));
    }
    TRY(access_bindings_make_room(c, found->roots_count, msg));
    const struct access_gift g = {.role = access_role_find(&c->access, "root"),
                                  .scope = access_cluster};
    for (size_t i = 0; i < found->roots_count; i++) {
        access_binding_make(c, found->roots[i].text, &g, "", "named in scheduler.yaml");
    }
    c->access.mode = found->mode;
    c->access.inherit = found->inherit;
    return status_ok();
}

/* ---- Recorded uses ---- */

/* The namespace may have been deleted, and even created again, since the leader noted the use. */
static bool use_is_stale(const struct catalog *c, const struct access_use_key *key,
                         uint64_t time_ms)
{
    const struct access_namespace *n;
    HASH_FIND_STR(c->access.namespaces, key->scope.text, n);
    if (!access_tracks_holders(c) || key->scope.text[0] == '\0' ||
        access_scope_is_cluster(&key->scope)) {
        return false;
    }
    return n != nullptr ? time_ms < n->time_ms : !access_has_namespace(&c->access, key->scope.text);
}

static struct status apply_used(struct catalog *c, const struct command *cmd, struct errmsg *)
{
    for (size_t i = 0; i < cmd->command_access_used.uses_count; i++) {
        const struct state_use *use = &cmd->command_access_used.uses[i];
        struct access_use_key key;
        if (use->binding != 0) {
            struct access_binding *b = access_binding_find(&c->access, use->binding);
            if (b != nullptr && use->time_ms > b->used_ms) {
                b->used_ms = use->time_ms;
            }
            continue;
        }
        if (use->until_ms != 0) {
            user_certificate_put(c, &(struct state_certificate){use->user, use->serial,
                                                                use->address, use->time_ms,
                                                                use->time_ms, use->until_ms});
            continue;
        }
        if (!status_is_ok(access_use_parse(use, &key, nullptr)) ||
            ((key.permission == PERMISSION_EXERCISE_RUN ||
              key.permission == PERMISSION_FUNCTION_PUBLISH) &&
             catalog_cluster_version(c) < VERSION_10) ||
            use_is_stale(c, &key, use->time_ms)) {
            continue;
        }
        struct access_token *k = access_token_find(&c->access, key.user);
        struct access_user *u = access_user_find(&c->access, key.user);
        if (key.permission != PERMISSION_COUNT_) {
            access_use_put(&c->access, &key, use->time_ms);
        } else if (k != nullptr && use->time_ms >= k->time_ms) {
            if (k->kind == TOKEN_LOGIN && access_user_find(&c->access, k->name) != nullptr) {
                access_holder_seen(c, k->name, use->time_ms);
            }
            for (; k != nullptr; k = k->older) {
                k->used_ms = use->time_ms;
            }
        } else if (access_tracks_holders(c)) {
            access_holder_seen(c, key.user, use->time_ms);
        } else if (u != nullptr) {
            u->seen_ms = use->time_ms;
        }
    }
    return status_ok();
}

struct status access_apply(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    static struct status (*const appliers[COMMAND_TYPE_COUNT_])(
        struct catalog *, const struct command *, struct errmsg *) = {
        [COMMAND_NAMESPACE_PUT] = apply_namespace_put,
        [COMMAND_NAMESPACE_END] = apply_namespace_end,
        [COMMAND_NAMESPACE_SET] = access_namespace_apply_set,
        [COMMAND_ACCESS_KEEP] = access_reviews_apply_keep,
        [COMMAND_ROLE_PUT] = apply_role_put,
        [COMMAND_ROLE_END] = apply_role_end,
        [COMMAND_BINDING_PUT] = apply_binding_put,
        [COMMAND_BINDING_END] = apply_binding_end,
        [COMMAND_USER_PUT] = apply_user_put,
        [COMMAND_ACCESS_MODE] = apply_mode,
        [COMMAND_ACCESS_FOUND] = apply_found,
        [COMMAND_ACCESS_EMERGENCY] = apply_emergency,
        [COMMAND_API_TOKEN_PUT] = access_token_apply_put,
        [COMMAND_API_TOKEN_END] = access_token_apply_end,
        [COMMAND_API_TOKEN_ROTATE] = access_token_apply_rotate,
        [COMMAND_INVITATION_ACCEPT] = access_invitation_apply_accept,
        [COMMAND_ACCESS_USED] = apply_used,
        [COMMAND_SSO_SET] = sso_apply_set,
        [COMMAND_SSO_USER] = sso_apply_user,
        [COMMAND_SSO_LOGIN] = sso_apply_login,
        [COMMAND_PERSONAL_TOKEN] = personal_tokens_apply,
    };
    CHECK(appliers[cmd->type] != nullptr);
    TRY(appliers[cmd->type](c, cmd, msg));
    access_joins_sweep(c);
    return status_ok();
}
