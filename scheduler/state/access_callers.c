#include "scheduler/state/access_callers.h"

#include "common/dates.h"
#include "common/store/digest.h"
#include "proto/nested.h"
#include "proto/stored_versions.h"
#include "scheduler/state/access_clock.h"
#include "scheduler/state/access_holders.h"
#include "scheduler/state/access_internal.h"
#include "scheduler/state/access_private.h"
#include "scheduler/state/namespace_limits.h"
#include "scheduler/state/revision_history.h"

#include <stdio.h>
#include <string.h>

#define CALLER_ROLE "invoker"

static_assert((int)ACCESS_REVISIONS_MAX >= (int)CATALOG_REVISIONS_MAX,
              "a binding holds a whole history");

/* ---- Names ---- */

static bool has_prefix(const char *name)
{
    return strncmp(name, ACCESS_CALLER_PREFIX, strlen(ACCESS_CALLER_PREFIX)) == 0;
}

bool access_is_caller(const struct access_user *u)
{
    return u != nullptr && has_prefix(u->name) && u->holder_ms == 0 && u->link == nullptr &&
           !u->emergency;
}

static bool has_callers(const struct catalog *c)
{
    return catalog_cluster_version(c) >= VERSION_19;
}

struct status access_caller_name_check(const struct catalog *c, const char *name,
                                       struct errmsg *msg)
{
    const struct access_user *u = access_user_find(&c->access, name);
    return has_callers(c) && has_prefix(name) && (u == nullptr || access_is_caller(u))
               ? status_fail(msg, STATUS_DENIED,
                             "%s: names that begin with " ACCESS_CALLER_PREFIX
                             " are reserved for functions",
                             name)
               : status_ok();
}

static struct access_user *caller_find(const struct access *a, const char *function)
{
    struct access_user *u = access_user_find(a, access_caller_name(function).text);
    return access_is_caller(u) ? u : nullptr;
}

/* ---- Calls ---- */

static bool is_foreign(const char *function, const struct access_scope *callee)
{
    const struct access_scope own = access_scope_of(function);
    const struct access_scope space = access_scope_namespace(&own);
    return !access_scope_holds(&space, callee);
}

static bool applies_to(const struct access_binding *b, const struct catalog_revision *r)
{
    size_t at = 0;
    while (at < b->revisions_count && digest_compare(&b->revisions[at], &r->id) != 0) {
        at++;
    }
    return at < b->revisions_count;
}

/* The longest binding that gives the revision one of the rights. Without a revision, only granted
 * bindings count. */
static const struct access_binding *binding_giving(const struct access *a,
                                                   const struct access_user *u,
                                                   const struct nested_request *r,
                                                   const struct access_scope *callee)
{
    const struct access_binding *best = nullptr;
    for (const struct access_holding *h = u == nullptr ? nullptr : u->holdings; h != nullptr;
         h = h->hh.next) {
        for (const struct access_binding *b = h->bindings; b != nullptr; b = b->next) {
            if ((b->caller[0] == '\0' || (r->from != nullptr && applies_to(b, r->from))) &&
                access_binding_live(b, r->at_ms) && access_scope_holds(&b->scope, callee) &&
                (access_role_usable(a, b->role, &b->scope, callee) & r->rights) != 0 &&
                (best == nullptr || b->until_ms - 1 > best->until_ms - 1)) {
                best = b;
            }
        }
    }
    return best;
}

const struct access_binding *access_caller_binding(const struct catalog *c,
                                                   const struct access_user *u, uint32_t rights,
                                                   const struct access_scope *callee,
                                                   uint64_t at_ms)
{
    const struct catalog_function *f = nullptr;
    for (const struct access_holding *h = u->holdings; h != nullptr && f == nullptr;
         h = h->hh.next) {
        for (const struct access_binding *b = h->bindings; b != nullptr && f == nullptr;
             b = b->next) {
            f = catalog_function_find(c, b->caller);
        }
    }
    const struct nested_request r = {
        .from = f == nullptr ? nullptr : catalog_current(f), .rights = rights, .at_ms = at_ms};
    return u->suspended ? nullptr : binding_giving(&c->access, u, &r, callee);
}

bool access_caller_binding_serves(const struct catalog *c, const struct access_binding *b)
{
    const struct catalog_function *f = catalog_function_find(c, b->caller);
    const struct catalog_revision *r = f == nullptr ? nullptr : f->revisions;
    while (r != nullptr && !(applies_to(b, r) && revision_history_may_serve(f, r))) {
        r = r->next;
    }
    return f == nullptr || r != nullptr;
}

bool access_caller_is_granted(const struct access *a, const char *function,
                              const struct access_scope *callee, uint64_t at_ms)
{
    const struct nested_request r = {.rights = MAY(FUNCTION_CALL), .at_ms = at_ms};
    return is_foreign(function, callee) &&
           binding_giving(a, caller_find(a, function), &r, callee) != nullptr;
}

struct status access_caller_check(const struct catalog *c, const struct nested_request *r,
                                  const struct access_binding **used, struct errmsg *msg)
{
    const char *function = r->from->spec.name;
    const struct access_scope scope = access_scope_of(r->callee);
    *used = nullptr;
    const struct access_user *u = caller_find(&c->access, function);
    if (u != nullptr && u->suspended) {
        return access_refusal(&c->access, u->name, r->rights, &scope, r->at_ms, msg);
    }
    *used = binding_giving(&c->access, u, r, &scope);
    return *used != nullptr || (!r->enforced && !access_is_private(&c->access, &scope))
               ? status_ok()
               : status_fail(msg, STATUS_DENIED,
                             "%s has no valid binding to call %s; an owner there can run: skep "
                             "access grant %s " CALLER_ROLE " --in %s",
                             function, r->callee, access_caller_name(function).text, scope.text);
}

/* ---- Deployed bindings ---- */

/* Before, a token and a permanent cluster-wide role lent a right for good. */
static bool ties_all_deployers(const struct catalog *c)
{
    return catalog_cluster_version(c) >= VERSION_22;
}

static bool is_token(const char *user)
{
    return strncmp(user, ACCESS_TOKEN_PREFIX, strlen(ACCESS_TOKEN_PREFIX)) == 0;
}

static uint64_t person_end_ms(const struct catalog *c, const char *user,
                              const struct access_scope *scope, uint64_t at_ms)
{
    const struct access *a = &c->access;
    const struct access_user *u =
        access_user_revoked(c, user) ? nullptr : access_user_find(a, user);
    const struct access_binding *b;
    while (at_ms != 0 &&
           (b = access_binding_giving(a, u, MAY(FUNCTION_CALL), scope, at_ms)) != nullptr) {
        at_ms = b->until_ms;
    }
    return at_ms;
}

static bool token_may_call(const struct catalog *c, const struct access_token *k,
                           const struct access_scope *scope, uint64_t at_ms)
{
    return (access_token_rights(&c->access, k, scope, at_ms) & MAY(FUNCTION_CALL)) != 0;
}

/* Until when the user may call there: 0 for no end, and `at_ms` if the user may not. */
static uint64_t right_end_ms(const struct catalog *c, const char *user,
                             const struct access_scope *scope, uint64_t at_ms)
{
    const struct access_token *k = access_token_find(&c->access, user);
    if (!ties_all_deployers(c) || !token_may_call(c, k, scope, at_ms)) {
        return person_end_ms(c, user, scope, at_ms);
    }
    const uint64_t creator_ms = person_end_ms(c, k->by, scope, at_ms);
    const bool ends_with_creator =
        creator_ms != 0 && creator_ms < k->until_ms && !token_may_call(c, k, scope, creator_ms);
    return ends_with_creator ? creator_ms : k->until_ms;
}

/* Outside of mode enforce, a deployer may have no right that could end. */
static bool depends_on(const struct catalog *c, const char *actor, const struct access_scope *scope)
{
    const struct access_user *u = access_user_find(&c->access, actor);
    if (access_is_private(&c->access, scope)) {
        return true;
    }
    if (right_end_ms(c, actor, scope, c->time_ms) == c->time_ms) {
        /* A user's right may have ended since the gate admitted the deploy. */
        return c->access.mode == ACCESS_ENFORCE && actor[0] != '\0' &&
               !token_may_call(c, access_token_find(&c->access, actor), scope, c->time_ms);
    }
    return ties_all_deployers(c) ||
           (!access_in_emergency(u, access_now_ms(c)) &&
            (access_rights(u, &access_cluster, UINT64_MAX) & MAY(FUNCTION_CALL)) == 0);
}

/* The first of the function's bindings in the scope, granted or deployed. */
static struct access_binding *bindings_in(const struct access *a, const char *function,
                                          const struct access_scope *scope)
{
    const struct access_user *u = caller_find(a, function);
    const struct access_holding *h = nullptr;
    if (u != nullptr) {
        HASH_FIND_STR(u->holdings, scope->text, h);
    }
    return h == nullptr ? nullptr : h->bindings;
}

static struct access_binding *deployed_find(const struct access *a,
                                            const struct catalog_revision *r,
                                            const struct access_scope *scope)
{
    struct access_binding *b = bindings_in(a, r->spec.name, scope);
    while (b != nullptr && (b->caller[0] == '\0' || !applies_to(b, r))) {
        b = b->next;
    }
    return b;
}

/* What a deployer's right gives to a revision. */
struct terms {
    const char *by;
    bool delegated;
    uint64_t until_ms;
};

static struct terms terms_of(const struct catalog *c, const char *actor,
                             const struct access_scope *scope)
{
    const bool delegated = depends_on(c, actor, scope);
    return (struct terms){actor, delegated,
                          delegated ? right_end_ms(c, actor, scope, c->time_ms) : 0};
}

/* The binding that a further revision with these terms joins. */
static struct access_binding *shared_find(const struct access *a, const char *function,
                                          const struct access_scope *scope, const struct terms *t)
{
    struct access_binding *b = bindings_in(a, function, scope);
    while (b != nullptr &&
           (b->caller[0] == '\0' || strcmp(b->by, t->by) != 0 || b->delegated != t->delegated ||
            (!t->delegated && b->until_ms != t->until_ms))) {
        b = b->next;
    }
    return b;
}

/* Removes `leaving`, which may be NULL, and the revisions that f no longer stores. Returns false if
 * none is left. */
static bool revisions_trim(struct access_binding *b, const struct catalog_function *f,
                           const struct catalog_revision *leaving)
{
    size_t kept = 0;
    for (size_t at = 0; at < b->revisions_count; at++) {
        const struct catalog_revision *r = catalog_revision_find(f, &b->revisions[at]);
        if (r != nullptr && r != leaving) {
            b->revisions[kept++] = r->id;
        }
    }
    b->revisions_count = kept;
    return kept > 0;
}

static void revision_add(const struct catalog *c, struct access_binding *b,
                         const struct catalog_revision *r)
{
    (void)revisions_trim(b, catalog_function_find(c, b->caller), r);
    if (b->revisions_count < ACCESS_REVISIONS_MAX) {
        b->revisions[b->revisions_count++] = r->id;
    }
}

/* Adds a binding without revisions. NULL: a person has the function's user name, or the table is
 * full. */
static struct access_binding *deployed_add(struct catalog *c, const char *function,
                                           const struct access_scope *scope, const struct terms *t)
{
    const struct name name = access_caller_name(function);
    const struct access_user *u = access_user_find(&c->access, name.text);
    if ((u != nullptr && !access_is_caller(u)) ||
        !status_is_ok(access_bindings_make_room(c, 1, nullptr))) {
        return nullptr;
    }
    struct access_binding like = {.id = access_binding_id(c),
                                  .user = access_user_put(&c->access, name.text),
                                  .role = access_role_find(&c->access, CALLER_ROLE),
                                  .scope = *scope,
                                  .until_ms = t->until_ms,
                                  .time_ms = c->time_ms,
                                  .delegated = t->delegated};
    (void)snprintf(like.by, sizeof like.by, "%s", t->by);
    (void)snprintf(like.caller, sizeof like.caller, "%s", function);
    (void)snprintf(like.reason, sizeof like.reason, "calls of %s", function);
    access_binding_put(&c->access, &like);
    return access_binding_find(&c->access, like.id);
}

/* False: the callee needs no binding, or its namespace does not exist. */
static bool callee_take(const struct catalog *c, const struct function_spec *spec, size_t at,
                        struct access_scope *out)
{
    struct name callee;
    if (!status_is_ok(nested_callee(spec->name, spec->calls[at].text, &callee, nullptr))) {
        return false;
    }
    *out = access_scope_of(callee.text);
    return is_foreign(spec->name, out) &&
           access_has_namespace(&c->access, access_scope_namespace(out).text);
}

static void binding_record(struct catalog *c, const struct command *cmd,
                           const struct access_binding *b)
{
    char detail[sizeof "role=" CALLER_ROLE " in= reason=" + ACCESS_SCOPE_BYTES +
                ACCESS_REASON_BYTES];
    (void)snprintf(detail, sizeof detail, "role=" CALLER_ROLE " in=%s reason=%s", b->scope.text,
                   b->reason);
    audit_chain_add(c, &(struct audit_entry){.who = cmd->by,
                                             .action = "access.grant",
                                             .object = b->user->name,
                                             .detail = detail,
                                             .count = 1});
}

static void end_tell(const struct access_binding *b, struct errmsg *msg)
{
    char date[DATE_STRING_BYTES];
    date_format(b->until_ms, date);
    if (b->until_ms != 0 && msg != nullptr && msg->text[0] == '\0') {
        status_ignore(status_fail(msg, STATUS_OK,
                                  "%s can call %s only until %s, when your own right ends; an "
                                  "owner there can grant %s a role",
                                  b->caller, b->scope.text, date, b->user->name));
    }
}

/* New code has the right of its deployer. Stored code keeps its right, unless the deployer's lasts
 * longer. */
static void callee_bind(struct catalog *c, const struct command *cmd,
                        const struct catalog_revision *r, const struct access_scope *scope,
                        struct errmsg *msg)
{
    const char *function = r->spec.name;
    const struct access_scope own = access_scope_of(function);
    const struct terms t = terms_of(c, access_actor(cmd), scope);
    struct access_binding *had = deployed_find(&c->access, r, scope);
    if (had != nullptr && r->index != c->index && had->until_ms - 1 >= t.until_ms - 1) {
        return;
    }
    struct access_binding *b = shared_find(&c->access, function, scope, &t);
    const bool known = b != nullptr && access_binding_live(b, c->time_ms);
    /* The history bounds the further bindings of one callee. */
    const bool is_further = bindings_in(&c->access, function, scope) != nullptr;
    if (b == nullptr &&
        (is_further || status_is_ok(namespace_fits(c, STORED_BINDINGS,
                                                   access_scope_namespace(&own).text, 1, msg)))) {
        b = deployed_add(c, function, scope, &t);
        if (b == nullptr) {
            status_ignore(
                status_fail(msg, STATUS_OK,
                            "%s got no binding to call %s: the table of bindings is full, or a "
                            "person has its user name",
                            function, scope->text));
        }
    }
    if (b == nullptr) {
        return;
    }
    had = deployed_find(&c->access, r, scope); /* A full table has dropped expired bindings. */
    if (had != nullptr && had != b && !revisions_trim(had, catalog_function_find(c, function), r)) {
        access_binding_free(&c->access, had);
    }
    revision_add(c, b, r);
    b->until_ms = t.until_ms;
    end_tell(b, msg);
    if (!known) {
        binding_record(c, cmd, b);
    }
}

/* Ends the function's deployed bindings that no stored revision needs, or all its bindings if the
 * function is gone. An instance of an earlier revision may still be running. */
static void unneeded_end(struct catalog *c, const char *function)
{
    const struct catalog_function *f = catalog_function_find(c, function);
    struct access_user *u = caller_find(&c->access, function);
    if (u == nullptr) {
        return;
    }
    struct access_holding *h, *next_holding;
    HASH_ITER(hh, u->holdings, h, next_holding) {
        for (struct access_binding *b = h->bindings, *next; b != nullptr; b = next) {
            next = b->next;
            if (f == nullptr || (b->caller[0] != '\0' && !revisions_trim(b, f, nullptr))) {
                access_binding_free(&c->access, b);
            }
        }
    }
    access_user_tidy(&c->access, u);
}

static void revision_bind(struct catalog *c, const struct command *cmd, const char *function,
                          const struct digest *revision, struct errmsg *msg)
{
    const struct catalog_revision *r =
        catalog_revision_find(catalog_function_find(c, function), revision);
    struct access_scope scope;
    for (size_t at = 0; r != nullptr && at < r->spec.calls_count; at++) {
        if (callee_take(c, &r->spec, at, &scope) &&
            !access_caller_is_granted(&c->access, function, &scope, c->time_ms)) {
            callee_bind(c, cmd, r, &scope, msg);
        }
    }
    unneeded_end(c, function);
}

/* The leader's own rollbacks add no callee. */
static void rollback_bind(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_function_rollback *m = &cmd->command_function_rollback;
    if (access_actor(cmd)[0] == '\0') {
        return;
    }
    revision_bind(c, cmd, m->name, &m->revision, msg);
    for (size_t k = 0; k < m->others_count; k++) {
        revision_bind(c, cmd, m->others[k].name, &m->others[k].revision, msg);
    }
}

/* ---- Rights that change ---- */

/* A binding that has expired stays, so that the calls resume if the deployer's right returns. */
static void delegated_update(struct catalog *c, struct errmsg *msg)
{
    const struct access_binding *first = nullptr;
    unsigned ended = 0;
    for (struct access_binding *b = c->access.delegated; b != nullptr; b = b->delegated_next) {
        const bool was_live = access_binding_live(b, c->time_ms);
        const uint64_t until_ms = right_end_ms(c, b->by, &b->scope, c->time_ms);
        b->until_ms = was_live || until_ms != c->time_ms ? until_ms : b->until_ms;
        if (was_live && !access_binding_live(b, c->time_ms) && access_caller_binding_serves(c, b) &&
            ended++ == 0) {
            first = b;
        }
    }
    if (first != nullptr && msg != nullptr) {
        const size_t used = strlen(msg->text);
        (void)snprintf(msg->text + used, sizeof msg->text - used, "%s%s can no longer call %s%s",
                       used == 0 ? "" : "; ", first->caller, first->scope.text,
                       ended > 1 ? ", and other calls end too" : "");
    }
}

/* Builds the list again, so that it keeps the table's order. */
static void delegated_list(struct access *a)
{
    a->delegated = nullptr;
    for (struct access_binding *b = a->bindings; b != nullptr; b = b->hh.next) {
        if (b->delegated) {
            DL_APPEND2(a->delegated, b, delegated_prev, delegated_next);
        }
    }
}

void access_callers_confine(struct catalog *c, const struct access_scope *space)
{
    for (struct access_binding *b = c->access.bindings; b != nullptr; b = b->hh.next) {
        b->delegated =
            b->delegated || (b->caller[0] != '\0' && access_scope_holds(space, &b->scope));
    }
    delegated_list(&c->access);
}

/* Ties the deployed bindings to those of their deployers who are removed, revoked or suspended.
 * entitled_too: also to the users who have the right that they lent. */
static void deployers_tie(struct catalog *c, bool entitled_too)
{
    for (struct access_binding *b = c->access.bindings; b != nullptr; b = b->hh.next) {
        if (b->caller[0] != '\0' && !b->delegated) {
            const struct access_user *u = access_user_find(&c->access, b->by);
            b->delegated =
                access_user_revoked(c, b->by) || (u != nullptr && u->suspended) ||
                (entitled_too && person_end_ms(c, b->by, &b->scope, c->time_ms) != c->time_ms);
        }
    }
    delegated_list(&c->access);
}

/* A later token of the same name must not revive the calls. */
static void ended_tokens_forget(struct catalog *c)
{
    struct access_binding *b, *next;
    DL_FOREACH_SAFE2(c->access.delegated, b, next, delegated_next)
    {
        if (is_token(b->by) && access_token_find(&c->access, b->by) == nullptr) {
            access_binding_end(&c->access, b);
        }
    }
}

static void rights_follow(struct catalog *c, struct errmsg *msg)
{
    delegated_update(c, msg);
    if (ties_all_deployers(c)) {
        ended_tokens_forget(c);
    }
}

void access_caller_revoke(struct access *a, const struct access_binding *b)
{
    struct access_binding *other =
        b->caller[0] == '\0' ? nullptr : bindings_in(a, b->caller, &b->scope);
    for (struct access_binding *next; other != nullptr; other = next) {
        next = other->next;
        if (other != b && other->caller[0] != '\0') {
            access_binding_free(a, other);
        }
    }
}

void access_callers_end_deployer(struct catalog *c, const char *name)
{
    struct access_binding *b, *next;
    DL_FOREACH_SAFE2(c->access.delegated, b, next, delegated_next)
    {
        if (strcmp(b->by, name) == 0) {
            access_binding_end(&c->access, b);
        }
    }
}

/* A new token replaces an expired one of its name in the same command. It takes over that token's
 * calls only if it also takes over its invocations. */
static void new_token_follow(struct catalog *c, const struct command_api_token_put *put)
{
    const struct access_token *k = access_token_shown(&c->access, &put->hash, 0);
    if (k != nullptr && k->since_ms >= k->time_ms) {
        access_callers_end_deployer(c, k->user);
    }
    rights_follow(c, nullptr);
}

/* The function's name begins with the namespace, as far as its user name shows that. */
static bool is_deployed(const struct catalog *c, const struct access_user *u, const char *space)
{
    const struct catalog_function *f = c->functions;
    const size_t size = strnlen(space, CALLER_READABLE_BYTES);
    while (f != nullptr && (strncmp(f->name, space, size) != 0 ||
                            strcmp(access_caller_name(f->name).text, u->name) != 0)) {
        f = f->hh.next;
    }
    return f != nullptr;
}

/* A role can be granted before the function's first deploy. Another team's namespace of the same
 * name must not get it. */
static void undeployed_end(struct catalog *c, const char *space)
{
    char prefix[sizeof ACCESS_CALLER_PREFIX + NAME_BYTES_MAX + 1];
    const size_t size = strlen(space);
    (void)snprintf(prefix, sizeof prefix, ACCESS_CALLER_PREFIX "%.*s%s",
                   size < CALLER_READABLE_BYTES ? (int)size : CALLER_READABLE_BYTES, space,
                   size < CALLER_READABLE_BYTES ? "." : "");
    struct access_binding *b, *next;
    HASH_ITER(hh, c->access.bindings, b, next) {
        if (access_is_caller(b->user) && strncmp(b->user->name, prefix, strlen(prefix)) == 0 &&
            !is_deployed(c, b->user, space)) {
            access_binding_end(&c->access, b);
        }
    }
}

void access_callers_follow(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    switch (has_callers(c) ? cmd->type : COMMAND_NONE) {
    case COMMAND_DEPLOY:
        revision_bind(c, cmd, cmd->command_deploy.spec->name, &cmd->command_deploy.revision, msg);
        break;
    case COMMAND_FUNCTION_ROLLBACK:
        rollback_bind(c, cmd, msg);
        break;
    case COMMAND_FUNCTION_DELETE:
        unneeded_end(c, cmd->command_function_delete.name);
        break;
    case COMMAND_NAMESPACE_PUT:
        undeployed_end(c, cmd->command_namespace_put.name);
        break;
    case COMMAND_NAMESPACE_END:
        undeployed_end(c, cmd->command_namespace_end.name);
        break;
    case COMMAND_USER_PUT:
        if (ties_all_deployers(c) && cmd->command_user_put.change == USER_REMOVE) {
            deployers_tie(c, false);
        }
        rights_follow(c, msg);
        if (cmd->command_user_put.change == USER_REMOVE) {
            access_callers_end_deployer(c, cmd->command_user_put.name);
        }
        break;
    case COMMAND_CLOCK:
    case COMMAND_NAMESPACE_SET:
    case COMMAND_ROLE_PUT:
    case COMMAND_BINDING_PUT:
    case COMMAND_BINDING_END:
    case COMMAND_SSO_SET:
    case COMMAND_SSO_USER:
    case COMMAND_SSO_LOGIN:
    case COMMAND_TOKEN_USE:
    case COMMAND_REVOKE:
        rights_follow(c, msg);
        break;
    case COMMAND_API_TOKEN_PUT:
        if (ties_all_deployers(c)) {
            new_token_follow(c, &cmd->command_api_token_put);
        }
        break;
    case COMMAND_API_TOKEN_END:
    case COMMAND_API_TOKEN_ROTATE:
    case COMMAND_INVITATION_ACCEPT:
    case COMMAND_ACCESS_MODE:
        if (ties_all_deployers(c)) { /* Programs read the reply to a rotation or an invitation. */
            rights_follow(c, cmd->type == COMMAND_API_TOKEN_END || cmd->type == COMMAND_ACCESS_MODE
                                 ? msg
                                 : nullptr);
        }
        break;
    default:
        break;
    }
}

/* ---- Upgrades and restores ---- */

/* Before functions had bindings, a deploy was authorized for the namespace as it was then. */
static bool namespace_is_unchanged(const struct access *a, const struct catalog_revision *r,
                                   const struct access_scope *callee)
{
    const struct access_namespace *n =
        access_namespace_find(a, access_scope_namespace(callee).text);
    return n == nullptr || (n->time_ms <= r->time_ms && n->private_ms <= r->time_ms);
}

/* The terms of a revision that was deployed before functions had bindings. A token's right may have
 * expired since, and older versions did not record the deployer. */
static struct terms earlier_terms(const struct catalog *from, const struct catalog_revision *r,
                                  const struct access_scope *scope)
{
    const char *actor = access_actor(&(struct command){.by = r->by});
    return actor[0] == '\0' || is_token(actor) ? (struct terms){.by = actor}
                                               : terms_of(from, actor, scope);
}

static void callee_adopt(struct catalog *c, const struct catalog *from, bool same_users,
                         const struct catalog_revision *r, const struct access_scope *scope)
{
    const char *function = r->spec.name;
    const struct nested_request call = {
        .from = r, .rights = MAY(FUNCTION_CALL), .at_ms = c->time_ms};
    const struct access_user *here = caller_find(&c->access, function),
                             *there = caller_find(&from->access, function);
    if ((here != nullptr && !here->suspended &&
         binding_giving(&c->access, here, &call, scope) != nullptr) ||
        deployed_find(&c->access, r, scope) != nullptr) {
        return;
    }
    const struct access_binding *had = there == nullptr || there->suspended
                                           ? nullptr
                                           : binding_giving(&from->access, there, &call, scope);
    const bool could = has_callers(from) && from != c
                           ? had != nullptr
                           : namespace_is_unchanged(&from->access, r, scope);
    /* A restore must not open a namespace that is private only in this cluster. */
    const bool is_private = access_is_private(&c->access, scope);
    if (!could || (is_private && !access_is_private(&from->access, scope))) {
        return;
    }
    struct terms t = had != nullptr ? (struct terms){had->by, had->delegated, had->until_ms}
                                    : earlier_terms(from, r, scope);
    if (same_users && had == nullptr) {
        t.until_ms = 0; /* delegated_update sets the end, and reports it. */
    } else if (!same_users && !is_private) {
        t.delegated = false; /* The deployer's name may be another person's here. */
    }
    struct access_binding *b = shared_find(&c->access, function, scope, &t);
    b = b != nullptr ? b : deployed_add(c, function, scope, &t);
    if (b != nullptr) {
        revision_add(c, b, r);
    }
}

/* Whether the leader may roll back to r by itself: it is the newest revision that has served. */
static bool is_fallback(const struct catalog_function *f, const struct catalog_revision *r)
{
    const struct catalog_revision *newest = nullptr;
    for (const struct catalog_revision *each = f->revisions; each != catalog_current(f);
         each = each->next) {
        newest = !each->rolled_back && proof_may_have_served(each->proof) ? each : newest;
    }
    return r == newest;
}

void access_callers_adopt(struct catalog *c, const struct catalog *from, bool same_users,
                          struct errmsg *msg)
{
    struct access_scope scope;
    if (!has_callers(c)) {
        return;
    }
    for (const struct catalog_function *f = from->functions; f != nullptr; f = f->hh.next) {
        const struct catalog_revision *last = revision_history_replaced(f);
        for (const struct catalog_revision *r = f->revisions; r != nullptr; r = r->next) {
            for (size_t at = 0; at < r->spec.calls_count; at++) {
                if ((r == last || revision_history_may_serve(f, r) || is_fallback(f, r)) &&
                    callee_take(from, &r->spec, at, &scope)) {
                    callee_adopt(c, from, same_users, r, &scope);
                }
            }
        }
    }
    if (same_users && ties_all_deployers(c) && !ties_all_deployers(from)) {
        deployers_tie(c, true);
    }
    delegated_update(c, msg);
}

void access_callers_upgrade(struct catalog *c, uint32_t earlier, struct errmsg *msg)
{
    if (earlier < VERSION_19) {
        access_callers_adopt(c, c, true, msg);
    }
    if (earlier < VERSION_22 && ties_all_deployers(c)) {
        deployers_tie(c, true);
        delegated_update(c, msg);
    }
}
