/* API tokens: their commands, their names, and their ties to their creators.
 *
 * A token's name is unique in its namespace. The token acts as a user, whose name appears in the
 * audit log and in the settings tenant.USER.*: token.NAME, or token.NAMESPACE.NAME if another
 * namespace has used token.NAME. A user name stays with its namespace after the token has ended.
 *
 * A rotation gives the token a new value. Each value depends on the user who created it, because
 * that user knows it: a rotation neither lifts a restriction of an older value, nor leaves the new
 * value tied to somebody else.
 *
 * A token owns the invocations that its user has spawned from since_ms on. A new token takes over
 * earlier ones only from its creator's expired token, or from a token that a restore left out. */
#include "common/units.h"
#include "proto/stored_versions.h"
#include "scheduler/state/access_clock.h"
#include "scheduler/state/access_holders.h"
#include "scheduler/state/access_internal.h"
#include "scheduler/state/access_invitations.h"
#include "scheduler/state/access_private.h"
#include "scheduler/state/access_reviews.h"
#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/former_holders.h"
#include "scheduler/state/namespace_limits.h"
#include "scheduler/state/personal_tokens.h"
#include "scheduler/state/sso.h"

#include <stdio.h>
#include <string.h>

static bool is_in(const struct access_token *k, const struct access_scope *scope)
{
    const struct access_scope own = access_scope_namespace(&k->scope);
    const struct access_scope asked = access_scope_namespace(scope);
    return strcmp(own.text, asked.text) == 0;
}

/* ---- Finding ---- */

struct access_token *access_token_in(const struct catalog *c, const char *name,
                                     const struct access_scope *scope)
{
    struct access_token *k = c->access.tokens;
    while (k != nullptr &&
           (strcmp(k->name, name) != 0 || (access_tracks_holders(c) && !is_in(k, scope)))) {
        k = k->hh.next;
    }
    return k;
}

struct status access_token_named(const struct catalog *c, const struct command *cmd,
                                 struct access_token **out, struct errmsg *msg)
{
    const struct command_api_token_end *end = &cmd->command_api_token_end;
    const bool scoped = end->scope != nullptr && end->scope[0] != '\0';
    struct access_scope scope = access_cluster;
    TRY(scoped ? access_scope_parse(end->scope, &scope, msg) : status_ok());
    struct access_token *live = nullptr, *expired = nullptr;
    for (struct access_token *k = c->access.tokens; k != nullptr; k = k->hh.next) {
        if (strcmp(k->name, end->name) != 0 || (scoped && !is_in(k, &scope)) ||
            access_is_hidden(c, access_actor(cmd), &k->scope)) {
            continue;
        }
        if (k->until_ms <= c->time_ms) {
            expired = k;
        } else if (live == nullptr) {
            live = k;
        } else {
            return status_fail(msg, STATUS_INVALID,
                               "%s and %s both have a token named %s: choose with --in",
                               live->scope.text, k->scope.text, k->name);
        }
    }
    if (live == nullptr && expired == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "no token is named %.80s%s%s; see skep token list", end->name,
                           scoped ? " in " : "", scoped ? scope.text : "");
    }
    *out = live != nullptr ? live : expired;
    return status_ok();
}

/* ---- User names ---- */

static struct access_token_user *reservation_find(const struct access *a, const char *user)
{
    struct access_token_user *r;
    HASH_FIND_STR(a->token_users, user, r);
    return r;
}

void access_token_user_put(struct access *a, const char *user, const struct access_scope *space)
{
    struct access_token_user *r = mem_must(mem_zalloc(1, sizeof *r));
    (void)snprintf(r->user, sizeof r->user, "%s", user);
    r->space = *space;
    HASH_ADD_STR(a->token_users, user, r);
}

static void reservation_free(struct access *a, struct access_token_user *r)
{
    HASH_DEL(a->token_users, r);
    mem_free(r);
}

/* At the limit, the oldest reservation ends, and its settings with it. */
static void reserve(struct catalog *c, const char *user, const struct access_scope *scope)
{
    struct access *a = &c->access;
    const struct access_scope space = access_scope_namespace(scope);
    if (HASH_COUNT(a->token_users) >= ACCESS_TOKEN_USERS_MAX) {
        access_tenant_settings_end(c, a->token_users->user);
        reservation_free(a, a->token_users);
    }
    access_token_user_put(a, user, &space);
}

static bool is_available(const struct access *a, const char *user, const struct access_scope *space)
{
    const struct access_token_user *r = reservation_find(a, user);
    return access_token_find(a, user) == nullptr &&
           (r == nullptr || strcmp(r->space.text, space->text) == 0);
}

void access_token_user_take(struct catalog *c, struct access_token *like)
{
    enum { NUMBERED_NAME_BYTES = 48 };
    struct access *a = &c->access;
    const struct access_scope space = access_scope_namespace(&like->scope);
    int size = snprintf(like->user, sizeof like->user, ACCESS_TOKEN_PREFIX "%s", like->name);
    for (unsigned n = 1; size > NAME_BYTES_MAX || !is_available(a, like->user, &space); n++) {
        size = n == 1 ? snprintf(like->user, sizeof like->user, ACCESS_TOKEN_PREFIX "%s.%s",
                                 space.text, like->name)
                      : snprintf(like->user, sizeof like->user, ACCESS_TOKEN_PREFIX "%.*s.%u",
                                 NUMBERED_NAME_BYTES, like->name, n);
    }
    struct access_token_user *r = reservation_find(a, like->user);
    if (r != nullptr) {
        like->since_ms = r->lost ? r->since_ms : like->since_ms;
        reservation_free(a, r);
    }
}

void access_token_end(struct catalog *c, struct access_token *k)
{
    if (access_tracks_holders(c)) {
        reserve(c, k->user, &k->scope);
    }
    former_holders_follow_token(c, k);
    access_token_free(&c->access, k);
}

void access_token_settings_end(struct catalog *c, const struct access_scope *space)
{
    for (const struct access_token_user *r = c->access.token_users; r != nullptr; r = r->hh.next) {
        if (strcmp(r->space.text, space->text) == 0) {
            access_tenant_settings_end(c, r->user);
        }
    }
}

void access_token_user_reserve(struct catalog *c, const char *user, const char *scope_text)
{
    struct access_scope scope;
    if (access_tracks_holders(c) && access_token_find(&c->access, user) == nullptr &&
        reservation_find(&c->access, user) == nullptr &&
        status_is_ok(access_scope_parse(scope_text, &scope, nullptr))) {
        reserve(c, user, &scope);
    }
}

void access_token_lost(struct catalog *c, const struct state_api_token *lost)
{
    struct access_token *k = access_token_find(&c->access, lost->name);
    struct access_token_user *r = reservation_find(&c->access, lost->name);
    struct access_scope scope;
    if (catalog_cluster_version(c) < VERSION_20 ||
        !status_is_ok(access_scope_parse(lost->scope, &scope, nullptr))) {
        return;
    }
    if (k != nullptr && is_in(k, &scope)) {
        k->since_ms = lost->since_ms;
    } else if (r != nullptr && strcmp(r->space.text, access_scope_namespace(&scope).text) == 0) {
        r->lost = true;
        r->since_ms = lost->since_ms;
    }
}

/* ---- Creators ---- */

static uint32_t token_role_rights(const struct access_token *k)
{
    return access_rights_to_give(access_role_rights(k->role, &k->scope)) & RIGHTS_OF_TOKENS;
}

bool access_token_backed(const struct access *a, const struct access_token *k)
{
    const uint32_t held = access_rights(access_user_find(a, k->by), &k->scope, k->until_ms - 1);
    return (token_role_rights(k) & ~held) == 0;
}

bool access_token_restricted(const struct access *a, const struct access_token *k, uint64_t at_ms)
{
    return at_ms < k->until_ms && k->kind != TOKEN_LOGIN &&
           (token_role_rights(k) & ~access_token_rights(a, k, nullptr, at_ms)) != 0;
}

void access_tokens_delegate(struct catalog *c)
{
    for (struct access_token *k = c->access.tokens_by_hash;
         k != nullptr && access_tracks_holders(c); k = k->by_hash.next) {
        k->delegated = k->delegated || access_token_backed(&c->access, k);
    }
}

void access_user_tokens_delegate(struct catalog *c, const char *name)
{
    for (struct access_token *k = c->access.tokens_by_hash;
         k != nullptr && access_tracks_holders(c); k = k->by_hash.next) {
        k->delegated = k->delegated || strcmp(k->by, name) == 0;
    }
}

/* ---- Commands ---- */

static struct status token_name_check(const char *name, struct errmsg *msg)
{
    struct name parsed;
    const size_t max = NAME_BYTES_MAX - strlen(ACCESS_TOKEN_PREFIX);
    TRY(name_parse("token name", name, strlen(name), &parsed, msg));
    return strlen(name) <= max ? status_ok()
                               : status_fail(msg, STATUS_LIMIT,
                                             "token name %s is longer than %zu bytes", name, max);
}

static struct status tokens_make_room(struct catalog *c, struct errmsg *msg)
{
    struct access_token *k, *next;
    if (HASH_COUNT(c->access.tokens) < ACCESS_TOKENS_MAX) {
        return status_ok();
    }
    HASH_ITER(hh, c->access.tokens, k, next) {
        if (k->until_ms <= c->time_ms) {
            access_token_end(c, k);
        }
    }
    return HASH_COUNT(c->access.tokens) < namespaces_total_max(c, STORED_API_TOKENS)
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT,
                             "there are %d tokens, which is the limit; see skep token revoke",
                             ACCESS_TOKENS_MAX);
}

/* In mode enforce, only a break-glass user can create a token that outlasts its creator's binding,
 * and does so on purpose. */
static bool begins_delegated(const struct catalog *c, const struct access_token *k)
{
    return access_tracks_holders(c) &&
           (c->access.mode != ACCESS_ENFORCE || access_token_backed(&c->access, k));
}

/* Skep does not learn that the provider has disabled an account, or changed its groups. */
static uint64_t lifetime_max_ms(const struct catalog *c, const char *actor)
{
    const struct access_user *u = access_user_find(&c->access, actor);
    return u != nullptr && u->link != nullptr && catalog_cluster_version(c) >= VERSION_19
               ? access_review_every_ms(c)
               : UINT64_MAX;
}

static struct status lifetime_check(const struct catalog *c, const char *actor, uint64_t for_ms,
                                    struct errmsg *msg)
{
    char max[UNIT_STRING_BYTES];
    if (for_ms <= lifetime_max_ms(c, actor)) {
        return status_ok();
    }
    unit_format(UNIT_DURATION, lifetime_max_ms(c, actor), max);
    return status_fail(
        msg, STATUS_DENIED,
        "the token of a user who logs in by single sign-on lasts at most " REVIEW_SETTING
        "; give --for %s, and rotate the token in time",
        max);
}

/* time_ms stays in cluster time, because it is compared with the times of invocations. */
static void lifetime_set(const struct catalog *c, struct access_token *k,
                         const struct access_gift *g)
{
    k->time_ms = c->time_ms;
    k->until_ms = g->until_ms;
    k->for_ms = c->clock_ahead_ms != 0 ? g->for_ms : 0;
}

struct status access_token_gift_judge(const struct catalog *c, const char *actor, const char *role,
                                      const char *scope, struct access_gift *g, struct errmsg *msg)
{
    TRY(access_gift_judge(c, actor, role, scope, g, msg));
    return lifetime_check(c, actor, g->for_ms, msg);
}

struct status access_token_hash_check(const struct access *a, const struct digest *hash,
                                      struct errmsg *msg)
{
    if (access_token_shown(a, hash, 0) != nullptr || personal_token_is_stored(a, hash)) {
        return status_fail(msg, STATUS_EXISTS, "another token has that hash");
    }
    return status_ok();
}

/* What the acceptance would refuse is refused while the inviter can still act on it. */
static struct status invitation_judge(const struct catalog *c, const char *actor,
                                      const struct command_api_token_put *put, struct errmsg *msg)
{
    struct access_gift login = {.for_ms = put->login_ms};
    TRY(access_token_gift_judge(c, actor, put->role, put->scope, &login, msg));
    return access_invitation_check(c, actor, put->name, msg);
}

struct status access_token_apply_put(struct catalog *c, const struct command *cmd,
                                     struct errmsg *msg)
{
    const struct command_api_token_put *put = &cmd->command_api_token_put;
    struct access_token like = {.hash = put->hash};
    struct access_gift g = {.for_ms = put->for_ms};
    TRY(token_name_check(put->name, msg));
    if (put->for_ms == 0 || digest_is_zero(&put->hash)) {
        return status_fail(msg, STATUS_INVALID, "a token needs a hash and an expiry: --for 720h");
    }
    TRY(access_token_gift_judge(c, access_actor(cmd), put->role, put->scope, &g, msg));
    struct access_token *known = access_token_in(c, put->name, &g.scope);
    if (known != nullptr && known->until_ms > access_now_ms(c)) {
        return status_fail(
            msg, STATUS_EXISTS,
            "token %s already exists: choose another name, or first skep token revoke %s",
            put->name, put->name);
    }
    if (put->login_ms != 0) {
        TRY(invitation_judge(c, access_actor(cmd), put, msg));
        like.kind = TOKEN_INVITATION;
        like.lasting = put->lasting;
    }
    TRY(access_token_hash_check(&c->access, &put->hash, msg));
    TRY(namespace_fits(c, STORED_API_TOKENS, access_scope_namespace(&g.scope).text, 1, msg));
    if (catalog_cluster_version(c) >= VERSION_20) {
        const bool renews = known != nullptr &&
                            strcmp(access_token_giver(&c->access, known), access_actor(cmd)) == 0;
        like.since_ms = renews ? known->since_ms : c->time_ms;
    }
    if (known != nullptr) {
        access_token_end(c, known);
    }
    TRY(tokens_make_room(c, msg));
    like.role = g.role;
    like.scope = g.scope;
    lifetime_set(c, &like, &g);
    (void)snprintf(like.by, sizeof like.by, "%s", access_actor(cmd));
    (void)snprintf(like.name, sizeof like.name, "%s", put->name);
    like.delegated = begins_delegated(c, &like);
    access_token_user_take(c, &like);
    former_holders_follow_successor(c, &like);
    access_private_given(c, like.by, like.user, like.role, &like.scope, like.until_ms);
    access_token_put(&c->access, &like);
    sso_lapse_tell(&c->access, &like, msg);
    if (like.kind == TOKEN_INVITATION && known == nullptr) {
        access_invitation_tell(c, like.name, msg);
    }
    return status_ok();
}

struct status access_token_apply_end(struct catalog *c, const struct command *cmd,
                                     struct errmsg *msg)
{
    struct access_token *k = nullptr;
    TRY(token_name_check(cmd->command_api_token_end.name, msg));
    TRY(access_token_named(c, cmd, &k, msg));
    TRY(access_has_all(c, access_actor(cmd), MAY(ACCESS_GRANT), &k->scope, msg));
    if (access_token_has_user(k)) {
        TRY(access_login_binding_end(c, access_actor(cmd), k, msg));
    }
    access_token_end(c, k);
    return status_ok();
}

/* ---- Rotation ---- */

/* The actor needs what creating the token takes. The new value also reads the outputs of what the
 * token has spawned, which only its creator could read so far without payload.read. */
static struct status rotation_judge(const struct catalog *c, const char *actor,
                                    const struct access_token *k, struct access_gift *g,
                                    struct errmsg *msg)
{
    TRY(access_gift_judge(c, actor, k->role->name, k->scope.text, g, msg));
    if (k->kind == TOKEN_INVITATION || access_token_has_user(k)) {
        TRY(access_invitation_check(c, actor, k->name, msg));
    }
    const bool is_own =
        strcmp(k->by, actor) == 0 || strcmp(access_token_giver(&c->access, k), actor) == 0;
    if (is_own || (token_role_rights(k) & MAY(INVOCATION_SPAWN)) == 0) {
        return status_ok();
    }
    return status_prefix(msg, access_has_all(c, actor, MAY(PAYLOAD_READ), &k->scope, msg),
                         "the new value would read the outputs of another user's token");
}

static struct status overlap_check(const struct catalog *c, const struct access_token *k,
                                   uint64_t overlap_ms, struct errmsg *msg)
{
    unsigned live = 0;
    for (const struct access_token *v = k; v != nullptr; v = v->older) {
        live += v->until_ms > access_now_ms(c);
    }
    if (overlap_ms > ACCESS_FOR_MS_MAX) {
        return status_fail(msg, STATUS_INVALID, "--overlap: ten years at most");
    }
    return overlap_ms == 0 || live < ACCESS_TOKEN_VALUES_MAX
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT,
                             "token %s has %u valid values, which is the limit: wait until an "
                             "overlap ends, or end the older values with --overlap 0s",
                             k->name, live);
}

/* No older value outlasts until_ms, and those that have expired are freed. */
static void older_values_cut(struct catalog *c, struct access_token *k, uint64_t until_ms)
{
    for (struct access_token *v = k; v->older != nullptr;) {
        v->older->until_ms = v->older->until_ms < until_ms ? v->older->until_ms : until_ms;
        if (v->older->until_ms <= access_now_ms(c)) {
            access_token_older_free(&c->access, v);
        } else {
            v = v->older;
        }
    }
}

void access_token_value_put(struct catalog *c, struct access_token *k, const struct digest *hash,
                            const struct access_gift *g, uint64_t overlap_ms)
{
    access_token_older_put(&c->access, k, k);
    k->older->review = (struct access_review){};
    k->review = access_review_carried(&c->access, &k->review, k->time_ms);
    HASH_DELETE(by_hash, c->access.tokens_by_hash, k);
    k->hash = *hash;
    HASH_ADD(by_hash, c->access.tokens_by_hash, hash, sizeof k->hash, k);
    lifetime_set(c, k, g);
    older_values_cut(c, k, access_now_ms(c) + (overlap_ms < g->for_ms ? overlap_ms : g->for_ms));
}

struct status access_token_apply_rotate(struct catalog *c, const struct command *cmd,
                                        struct errmsg *msg)
{
    const struct command_api_token_rotate *r = &cmd->command_api_token_rotate;
    const struct command named = {.by = cmd->by,
                                  .command_api_token_end = {.name = r->name, .scope = r->scope}};
    struct access_token *k = nullptr;
    TRY(token_name_check(r->name, msg));
    if (digest_is_zero(&r->hash)) {
        return status_fail(msg, STATUS_INVALID, "a token needs a hash");
    }
    TRY(access_token_named(c, &named, &k, msg));
    const uint64_t had_ms = access_token_lifetime_ms(k),
                   max_ms = lifetime_max_ms(c, access_actor(cmd));
    struct access_gift g = {.for_ms = r->for_ms != 0    ? r->for_ms
                                      : had_ms < max_ms ? had_ms
                                                        : max_ms};
    TRY(lifetime_check(c, access_actor(cmd), g.for_ms, msg));
    TRY(rotation_judge(c, access_actor(cmd), k, &g, msg));
    TRY(overlap_check(c, k, r->overlap_ms, msg));
    TRY(access_token_hash_check(&c->access, &r->hash, msg));
    access_private_given(c, access_actor(cmd), k->user, k->role, &k->scope, g.until_ms);
    access_token_value_put(c, k, &r->hash, &g, r->overlap_ms);
    (void)snprintf(k->by, sizeof k->by, "%s", access_actor(cmd));
    k->delegated = begins_delegated(c, k);
    if (k->kind == TOKEN_LOGIN && strcmp(k->by, k->name) != 0) {
        k->kind = TOKEN_REPLACEMENT;
    }
    /* A role that was given for a limited time stays limited. */
    const bool may_last = k->lasting || k->kind == TOKEN_PROGRAM || k->kind == TOKEN_EARLIER;
    k->lasting = r->lasting && may_last;
    sso_lapse_tell(&c->access, k, msg);
    return status_ok();
}
