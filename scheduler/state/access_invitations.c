#include "scheduler/state/access_invitations.h"

#include "common/hex.h"
#include "proto/stored_versions.h"
#include "scheduler/state/access_callers.h"
#include "scheduler/state/access_clock.h"
#include "scheduler/state/access_internal.h"
#include "scheduler/state/access_private.h"
#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/namespace_limits.h"
#include "scheduler/state/personal_tokens.h"
#include "scheduler/state/sso.h"

#include <stdio.h>
#include <string.h>

static const char binding_reason[] = "invited";

/* ---- Finding ---- */

const struct access_token *access_login_shown(const struct access *a, const struct digest *hash,
                                              uint64_t now_ms)
{
    const struct access_token *k = access_token_shown(a, hash, now_ms);
    return k != nullptr && k->kind == TOKEN_LOGIN ? k : nullptr;
}

bool access_token_has_user(const struct access_token *k)
{
    return k->kind == TOKEN_LOGIN || k->kind == TOKEN_REPLACEMENT;
}

/* An acceptance was a rotation, which sets the time of the review. An open invitation is unused. */
static bool could_be_invitation(const struct access_token *k)
{
    return k->review.time_ms != 0 || k->used_ms == 0;
}

bool access_token_may_be_person(const struct catalog *c, const struct access_token *k)
{
    if (catalog_cluster_version(c) < VERSION_21) {
        return could_be_invitation(k);
    }
    return k->kind != TOKEN_PROGRAM;
}

const struct access_token *access_person_token(const struct catalog *c, const char *name)
{
    for (const struct access_token *k = c->access.tokens; k != nullptr; k = k->hh.next) {
        if (strcmp(k->name, name) == 0 && c->time_ms < k->until_ms &&
            access_token_may_be_person(c, k)) {
            return k;
        }
    }
    return nullptr;
}

const char *access_token_giver(const struct access *a, const struct access_token *k)
{
    const struct access_user *u = access_user_find(a, k->name);
    if (k->kind == TOKEN_LOGIN && u != nullptr) {
        return u->invited_by;
    }
    return k->by;
}

/* Finds the user's live binding with the token's role and scope. u may be NULL. */
static struct access_binding *binding_of(const struct catalog *c, const struct access_user *u,
                                         const struct access_token *k)
{
    const struct access_holding *h = nullptr;
    if (u != nullptr) {
        HASH_FIND_STR(u->holdings, k->scope.text, h);
    }
    if (h == nullptr) {
        return nullptr;
    }
    for (struct access_binding *b = h->bindings; b != nullptr; b = b->next) {
        if (b->role == k->role && access_binding_live(b, access_now_ms(c))) {
            return b;
        }
    }
    return nullptr;
}

static bool has_roles(const struct catalog *c, const struct access_user *u)
{
    return access_somewhere(u, RIGHTS_ALL, access_now_ms(c));
}

static bool has_certificate(const struct access_user *u)
{
    return u != nullptr && u->holder_ms != 0 && !u->invited;
}

/* ---- Names ---- */

static struct status suspension_check(const struct access_user *u, struct errmsg *msg)
{
    if (u != nullptr && u->suspended) {
        return status_fail(msg, STATUS_DENIED, "%s is suspended; see skep user resume", u->name);
    }
    return status_ok();
}

static struct status person_check(const struct catalog *c, const char *name, struct errmsg *msg)
{
    const struct access_user *u = access_user_find(&c->access, name);
    TRY(access_person_check(name, msg));
    TRY(access_caller_name_check(c, name, msg));
    TRY(suspension_check(u, msg));
    if (strncmp(name, SSO_GROUP_PREFIX, strlen(SSO_GROUP_PREFIX)) == 0) {
        return status_fail(msg, STATUS_INVALID,
                           "%s: names that begin with " SSO_GROUP_PREFIX " are reserved for groups",
                           name);
    }
    if (u != nullptr && u->link != nullptr) {
        return status_fail(msg, STATUS_DENIED,
                           "%s logs in by single sign-on; for another person, choose another name",
                           name);
    }
    if (u != nullptr && u->emergency) {
        return status_fail(msg, STATUS_DENIED, "%s is a break-glass user; choose another name",
                           name);
    }
    return status_ok();
}

/* Whether the actor may grant what the logins of earlier invitations of that name have. */
static bool may_replace_earlier(const struct catalog *c, const char *actor, const char *name)
{
    for (const struct access_token *k = c->access.tokens; k != nullptr; k = k->hh.next) {
        if (k->kind != TOKEN_EARLIER || strcmp(k->name, name) != 0 || k->until_ms <= c->time_ms) {
            continue;
        }
        const uint32_t rights = access_role_rights(k->role, &k->scope);
        if (!status_is_ok(access_may_give(c, actor, rights, &k->scope, k->until_ms, nullptr))) {
            return false;
        }
    }
    return true;
}

/* The refusals name no role, because the actor may not read all of them. */
struct status access_invitation_check(const struct catalog *c, const char *actor, const char *name,
                                      struct errmsg *msg)
{
    TRY(person_check(c, name, msg));
    if (!status_is_ok(access_may_be(c, actor, name, nullptr)) ||
        !may_replace_earlier(c, actor, name)) {
        return status_fail(
            msg, STATUS_DENIED,
            "%s exists, and has a role that %s cannot grant; choose another name, or "
            "ask a user who can grant all of that user's roles",
            name, actor);
    }
    /* As for a join token: the login would share all later roles with a certificate, or the
     * invitation would lift a revocation. */
    const struct access_user *u = access_user_find(&c->access, name);
    const bool is_guarded = access_user_revoked(c, name) || has_certificate(u);
    if (is_guarded && strcmp(actor, name) != 0 &&
        !status_is_ok(access_has_all(c, actor, MAY(ACCESS_CHANGE), &access_cluster, nullptr))) {
        return status_fail(msg, STATUS_DENIED,
                           "%s has a certificate, or was removed; choose another "
                           "name, or ask a user with access.change in the cluster",
                           name);
    }
    return status_ok();
}

void access_invitation_tell(const struct catalog *c, const char *name, struct errmsg *msg)
{
    if (has_roles(c, access_user_find(&c->access, name))) {
        status_ignore(
            status_fail(msg, STATUS_OK,
                        "user %s exists: whoever accepts this invitation is that user, with all "
                        "of that user's roles; for another person, run skep token revoke %s and "
                        "choose another name",
                        name, name));
    }
}

struct status access_grantee_check(const struct catalog *c, const char *actor, const char *name,
                                   struct errmsg *msg)
{
    const struct access_user *u = access_user_find(&c->access, name);
    if (u != nullptr && u->holder_ms != 0) {
        return status_ok();
    }
    for (const struct access_token *k = c->access.tokens; k != nullptr; k = k->hh.next) {
        const bool is_login = k->kind != TOKEN_INVITATION && k->review.time_ms != 0 &&
                              access_token_may_be_person(c, k);
        if (is_login && strcmp(k->name, name) == 0 && c->time_ms < k->until_ms &&
            !access_is_hidden(c, actor, &k->scope)) {
            return status_fail(
                msg, STATUS_INVALID,
                "%s is an API token, which has only its own role. If it came from "
                "an invitation, skep invite %s --replace makes it a user%s",
                name, name,
                catalog_cluster_version(c) < VERSION_21 ? ", after skep cluster finalize" : "");
        }
    }
    return status_ok();
}

/* ---- Accepting ---- */

/* Whether the invitation has replaced or renewed a token, whose work it takes over. */
static bool has_predecessor(const struct access_token *k)
{
    return k->since_ms < k->time_ms;
}

/* login_make gives a login the since_ms of its user. */
static bool renews_login(const struct access_token *k, const struct access_user *u)
{
    return u != nullptr && u->invited && has_predecessor(k) && k->since_ms == u->since_ms;
}

/* Whether the invited person is not the name's last holder, and so inherits nothing. */
static bool is_newcomer(const struct catalog *c, const struct access_token *k)
{
    const struct access_user *u = access_user_find(&c->access, k->name);
    if (access_token_has_user(k) || strcmp(k->by, k->name) == 0) {
        return false;
    }
    if (u == nullptr || u->holder_ms == 0) {
        return true;
    }
    if (has_certificate(u)) {
        return access_name_vacant(c, k->name, access_now_ms(c));
    }
    return !has_roles(c, u) && !renews_login(k, u);
}

/* Two teams may have invited different people under one name, when tokens were all they got. */
static bool stays_token(const struct catalog *c, const struct access_token *k)
{
    if (k->kind == TOKEN_INVITATION || access_token_has_user(k)) {
        return false;
    }
    /* A personal token may have created the token, but could not grant such a role. */
    if ((access_role_rights(k->role, &k->scope) & ~RIGHTS_OF_PERSONAL_TOKENS) != 0) {
        return true;
    }
    const bool is_free =
        is_newcomer(c, k) || renews_login(k, access_user_find(&c->access, k->name));
    return !is_free || !status_is_ok(access_invitation_check(c, k->by, k->name, nullptr));
}

/* A replacement does not bring back a role that was exchanged for another. */
static bool needs_binding(const struct catalog *c, const struct access_token *k,
                          const struct access_gift *g)
{
    const struct access_user *u = access_user_find(&c->access, k->name);
    const struct access_binding *b = binding_of(c, u, k);
    if (access_token_has_user(k) && (has_certificate(u) || (b == nullptr && has_roles(c, u)))) {
        return false;
    }
    if (b == nullptr) {
        return true;
    }
    return b->until_ms != 0 && (g->until_ms == 0 || b->until_ms < g->until_ms);
}

/* The role lasts as long as the login, or without an end if the inviter wished so and may. */
static struct access_gift binding_terms(const struct catalog *c, const struct access_token *k,
                                        const struct access_gift *login)
{
    struct access_gift g = *login;
    const uint32_t rights = access_role_rights(g.role, &g.scope);
    if (k->lasting && status_is_ok(access_may_give(c, k->by, rights, &g.scope, 0, nullptr))) {
        g.for_ms = 0;
        g.until_ms = 0;
    }
    return g;
}

/* No certificate has the family that is kept, so all certificates of the name stay revoked. */
static struct status certificates_exclude(struct catalog *c, const struct access_token *k,
                                          struct errmsg *msg)
{
    char family[SERIAL_FAMILY_DIGITS + 1];
    struct digest random = k->hash;
    random.v[0] = 0x40; /* as serial_has_family requires */
    hex_format(bytes_of(random.v, SERIAL_FAMILY_DIGITS / 2), family);
    return catalog_user_keep_family(c, k->name, family, msg);
}

/* The user takes over what the API token has saved, spawned and written, and its settings. */
static void token_succeed(struct catalog *c, struct access_user *u, const struct access_token *k)
{
    for (struct catalog_image *i = c->images.images; i != nullptr; i = i->hh.next) {
        if (strcmp(i->spec.saved_by, k->user) != 0 || !image_has_owner(c, i)) {
            continue;
        }
        const struct image_spec key = {
            .space = i->spec.space, .saved_by = u->name, .saved_name = i->spec.saved_name};
        struct catalog_image *replaced = images_find_saved(&c->images, &key);
        if (replaced != nullptr) { /* of a former holder of the name */
            replaced->spec.saved_name = "";
        }
        i->spec.saved_by = mem_must(arena_text(&i->arena, u->name, strlen(u->name)));
        i->used_ms = c->time_ms;
    }
    memcpy(u->token_user, k->user, sizeof u->token_user);
    u->token_since_ms = k->since_ms;
    access_tenant_settings_move(c, k->user, u->name);
}

/* Users inherit their inviter's isolation setting, so inviters must not form a cycle. If the new
 * inviter descends from the user, that branch moves up to the user's former inviter. */
static void inviter_set(struct catalog *c, struct access_user *u, const char *inviter)
{
    struct access_user *above = access_user_find(&c->access, inviter);
    for (unsigned n = 0; above != nullptr && above->invited && n < HASH_COUNT(c->access.users);
         n++) {
        if (strcmp(above->invited_by, u->name) == 0) {
            memcpy(above->invited_by, u->invited_by, sizeof above->invited_by);
            break;
        }
        above = access_user_find(&c->access, above->invited_by);
    }
    (void)snprintf(u->invited_by, sizeof u->invited_by, "%s", inviter);
}

static void user_admit(struct catalog *c, const struct access_token *k, bool newcomer)
{
    struct access_user *u = access_user_put(&c->access, k->name);
    if (newcomer) {
        access_name_hand_over(c, u, k);
        u->invited = true;
        u->holder_ms = c->time_ms;
    }
    if (newcomer && has_predecessor(k)) {
        token_succeed(c, u, k);
    }
    if (strcmp(k->by, u->name) != 0) {
        inviter_set(c, u, k->by);
    }
    access_private_user_opened(c, k->by, u->name, "invited");
}

static struct status login_make(struct catalog *c, struct access_token *k,
                                const struct digest *hash, const struct access_gift *login,
                                struct errmsg *msg)
{
    TRY(access_invitation_check(c, k->by, k->name, msg));
    const struct access_gift terms = binding_terms(c, k, login);
    const bool binds = needs_binding(c, k, &terms);
    if (binds) {
        TRY(namespace_fits(c, STORED_BINDINGS, access_scope_namespace(&k->scope).text, 1, msg));
    }
    TRY(access_bindings_make_room(c, binds ? 1 : 0, msg)); /* It may forget a former holder. */
    const bool newcomer = is_newcomer(c, k);
    const bool had_certificate = has_certificate(access_user_find(&c->access, k->name));
    const bool excludes = access_user_revoked(c, k->name) || (newcomer && had_certificate);
    if (excludes) {
        TRY(certificates_exclude(c, k, msg));
    }
    user_admit(c, k, newcomer);
    struct access_user *u = access_user_find(&c->access, k->name);
    u->invited = u->invited || excludes;
    if (u->invited) {
        k->since_ms = u->since_ms;
    }
    if (binds) {
        access_binding_make(c, k->name, &terms, k->by, binding_reason);
    }
    access_token_value_put(c, k, hash, login, 0);
    memcpy(k->by, k->name, sizeof k->by);
    k->kind = TOKEN_LOGIN;
    k->lasting = false;
    return status_ok();
}

/* An invitation from before version 21 has not ended with its person. */
static struct status removal_check(const struct catalog *c, const struct access_token *k,
                                   struct errmsg *msg)
{
    const struct catalog_revoked *r = catalog_revoked_find(c, role_name(ROLE_USER), k->name);
    if (access_user_revoked(c, k->name) && r->time_ms > k->time_ms) {
        return status_fail(msg, STATUS_DENIED, "%s was removed; ask for a new invitation", k->name);
    }
    return suspension_check(access_user_find(&c->access, k->name), msg);
}

/* The inviter is judged now, so an invitation never gives more than its creator still has. */
struct status access_invitation_apply_accept(struct catalog *c, const struct command *cmd,
                                             struct errmsg *msg)
{
    const struct command_invitation_accept *m = &cmd->command_invitation_accept;
    const struct access_token *value =
        access_token_shown(&c->access, &m->invitation, access_now_ms(c));
    struct access_token *k =
        value != nullptr ? access_token_find(&c->access, value->user) : nullptr;
    if (k == nullptr || k != value) {
        return status_fail(msg, STATUS_DENIED,
                           "the invitation was used, has expired or was revoked");
    }
    if (m->for_ms == 0 || digest_is_zero(&m->login)) {
        return status_fail(msg, STATUS_INVALID, "a login needs a hash and an expiry");
    }
    struct access_gift login = {.for_ms = m->for_ms};
    TRY(removal_check(c, k, msg));
    TRY(access_token_gift_judge(c, k->by, k->role->name, k->scope.text, &login, msg));
    TRY(access_token_hash_check(&c->access, &m->login, msg));
    if (!stays_token(c, k)) {
        return login_make(c, k, &m->login, &login, msg);
    }
    access_token_value_put(c, k, &m->login, &login, 0);
    k->kind = TOKEN_EARLIER;
    k->lasting = false;
    return status_ok();
}

/* ---- Ending ---- */

struct status access_login_binding_end(struct catalog *c, const char *actor,
                                       const struct access_token *login, struct errmsg *msg)
{
    CHECK(access_token_has_user(login));
    const struct access_user *u = access_user_find(&c->access, login->name);
    struct access_binding *b = binding_of(c, u, login);
    if (b == nullptr || has_certificate(u) || strcmp(b->reason, binding_reason) != 0) {
        return status_ok();
    }
    TRY(access_outlasts_check(c, actor, b, msg));
    access_tokens_delegate(c);
    access_binding_end(&c->access, b);
    return status_ok();
}

bool access_login_move(struct catalog *c, struct access_token *login)
{
    CHECK(access_token_has_user(login));
    for (const struct access_binding *b = c->access.bindings; b != nullptr; b = b->hh.next) {
        if (strcmp(b->user->name, login->name) != 0 || !access_binding_live(b, c->time_ms) ||
            access_token_in(c, login->name, &b->scope) != nullptr) {
            continue;
        }
        for (struct access_token *v = login; v != nullptr; v = v->older) {
            v->role = b->role;
            v->scope = b->scope;
        }
        return true;
    }
    return false;
}

void access_logins_end(struct catalog *c, const char *name, const struct access_token *kept)
{
    struct access_token *k, *next;
    HASH_ITER(hh, c->access.tokens, k, next) {
        const bool is_own = access_token_has_user(k) && strcmp(k->name, name) == 0;
        const bool is_open = k->kind == TOKEN_INVITATION || k->kind == TOKEN_REPLACEMENT;
        if (k != kept && (is_own || (is_open && strcmp(k->by, name) == 0))) {
            access_token_end(c, k);
        }
    }
}

void access_invitations_upgrade(struct catalog *c, uint32_t earlier)
{
    if (earlier >= VERSION_21 || catalog_cluster_version(c) < VERSION_21) {
        return;
    }
    struct access_token *k, *next;
    HASH_ITER(hh, c->access.tokens, k, next) {
        if (!could_be_invitation(k)) {
            continue;
        }
        const struct catalog_revoked *r = catalog_revoked_find(c, role_name(ROLE_USER), k->name);
        if (access_user_revoked(c, k->name) && r->time_ms > k->time_ms) {
            access_token_end(c, k);
            continue;
        }
        for (struct access_token *v = k; v != nullptr; v = v->older) {
            v->kind = TOKEN_EARLIER;
        }
    }
}
