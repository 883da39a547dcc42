/* Access where certificates are made and revoked: who makes a certificate can be that person. */
#include "scheduler/state/access_callers.h"
#include "scheduler/state/access_internal.h"
#include "scheduler/state/access_private.h"
#include "scheduler/state/sso.h"

#include <stdio.h>
#include <string.h>

static struct status grant_judge(const struct catalog *c, const char *actor, const char *grant,
                                 struct access_gift *g, struct errmsg *msg)
{
    const char *at = strchr(grant, '@');
    struct name role;
    if (at == nullptr) {
        return status_fail(msg, STATUS_INVALID,
                           "--grant %.80s: write ROLE@SCOPE, such as developer@default", grant);
    }
    TRY(name_parse("--grant: role", grant, (size_t)(at - grant), &role, msg));
    return access_gift_judge(c, actor, role.text, at + 1, g, msg);
}

struct status access_may_be(const struct catalog *c, const char *actor, const char *name,
                            struct errmsg *msg)
{
    const struct access_user *u = access_user_find(&c->access, name);
    if (u == nullptr || strcmp(actor, name) == 0) {
        return status_ok();
    }
    if (u->emergency) {
        return access_may_give(c, actor, RIGHTS_ALL, &access_cluster, 0, msg);
    }
    /* In the order of the ids: that of a user's holdings differs after a snapshot. */
    for (const struct access_binding *b = c->access.bindings; b != nullptr; b = b->hh.next) {
        if (b->user == u && access_binding_live(b, c->time_ms)) {
            TRY(access_may_give(c, actor, access_role_rights(b->role, &b->scope), &b->scope,
                                b->until_ms, msg));
        }
    }
    return status_ok();
}

static bool is_suspended(const struct catalog *c, const char *name)
{
    const struct access_user *u = access_user_find(&c->access, name);
    return u != nullptr && u->suspended;
}

static struct status suspension_check(const struct catalog *c, const char *name, struct errmsg *msg)
{
    return access_tracks_holders(c) && is_suspended(c, name)
               ? status_fail(msg, STATUS_DENIED,
                             "%s is suspended and cannot join; first skep user resume %s", name,
                             name)
               : status_ok();
}

struct status access_invite_check(const struct catalog *c, const struct command *cmd,
                                  struct errmsg *msg)
{
    const struct command_token_create *create = &cmd->command_token_create;
    const char *actor = access_actor(cmd);
    bool grants = create->grant != nullptr && create->grant[0] != '\0';
    if (strcmp(create->role, role_name(ROLE_USER)) != 0) {
        return grants ? status_fail(msg, STATUS_INVALID, "--grant is for --role user")
                      : status_ok();
    }
    struct access_gift g = {};
    TRY(access_has_all(c, actor, MAY(ACCESS_CHANGE), &access_cluster, msg));
    TRY(status_prefix(msg, access_may_be(c, actor, create->name, msg), "a certificate for %.63s",
                      create->name));
    TRY(suspension_check(c, create->name, msg));
    TRY(sso_unlinked_check(&c->access, create->name, msg));
    TRY(access_caller_name_check(c, create->name, msg));
    return grants ? grant_judge(c, actor, create->grant, &g, msg) : status_ok();
}

static size_t inherited_count(const struct catalog *c, const struct catalog_token *t)
{
    size_t count = 0;
    for (const struct access_binding *b = c->access.bindings; b != nullptr; b = b->hh.next) {
        count += strcmp(b->user->name, t->by) == 0;
    }
    return count;
}

struct status access_welcome_check(struct catalog *c, const struct catalog_token *t,
                                   const char *name, struct errmsg *msg)
{
    if (strcmp(t->role, role_name(ROLE_USER)) != 0) {
        /* One from before the cluster had its version names no maker. */
        uint32_t rights = t->by[0] == '\0' ? 0 : access_joiner_rights(t->role);
        return status_prefix(msg, access_has_all(c, t->by, rights, &access_cluster, msg),
                             "the join token's creator");
    }
    if (access_tracks_holders(c)) {
        /* The leader has checked this, but two joins may have chosen the same name. */
        if (t->name[0] == '\0' && (access_user_find(&c->access, name) != nullptr ||
                                   catalog_revoked_find(c, t->role, name) != nullptr)) {
            return status_fail(msg, STATUS_DENIED,
                               "there is a user %s already: choose another name", name);
        }
        TRY(suspension_check(c, name, msg));
        TRY(sso_unlinked_check(&c->access, name, msg));
        TRY(access_caller_name_check(c, name, msg));
        TRY(access_user_find(&c->access, name) == nullptr ? access_bindings_make_room(c, 0, msg)
                                                          : status_ok());
    }
    if (c->access.mode == ACCESS_UNSET && t->grant[0] == '\0') {
        return status_ok();
    }
    struct access_gift g = {};
    TRY(access_person_check(name, msg));
    TRY(status_prefix(msg, access_has_all(c, t->by, MAY(ACCESS_CHANGE), &access_cluster, msg),
                      "the join token's creator"));
    TRY(status_prefix(msg, access_may_be(c, t->by, name, msg),
                      "%s was granted more than the join token's creator can grant", name));
    if (t->grant[0] != '\0') {
        TRY(status_prefix(msg, grant_judge(c, t->by, t->grant, &g, msg), "the join token's grant"));
        return access_bindings_make_room(c, 1, msg);
    }
    return c->access.inherit ? access_bindings_make_room(c, inherited_count(c, t), msg)
                             : status_ok();
}

void access_welcome(struct catalog *c, const struct catalog_token *t, const char *name)
{
    static const char reason[] = "joined with a token";
    struct access_gift g = {};
    if (strcmp(t->role, role_name(ROLE_USER)) != 0) {
        return;
    }
    access_private_user_opened(c, t->by, name, "made a certificate for");
    if (t->grant[0] != '\0') {
        CHECK(status_is_ok(grant_judge(c, t->by, t->grant, &g, nullptr)));
        access_binding_make(c, name, &g, t->by, reason);
        return;
    }
    if (!c->access.inherit || access_user_configured(access_user_find(&c->access, name))) {
        return;
    }
    /* The new ones come behind, and are not the maker's. */
    for (const struct access_binding *b = c->access.bindings; b != nullptr; b = b->hh.next) {
        if (strcmp(b->user->name, t->by) == 0 && access_binding_live(b, c->time_ms)) {
            g = (struct access_gift){.role = b->role, .scope = b->scope, .until_ms = b->until_ms};
            access_binding_make(c, name, &g, t->by, reason);
        }
    }
}

/* ---- The end of join tokens ---- */

const char *access_join_ended(const struct catalog *c, const struct catalog_token *t)
{
    struct access_gift g = {};
    if (t->ended[0] != '\0') {
        return t->ended;
    }
    if (strcmp(t->role, role_name(ROLE_USER)) == 0 && access_tracks_holders(c) &&
        is_suspended(c, t->name)) {
        return "its user was suspended";
    }
    if (t->by[0] == '\0') {
        return nullptr;
    }
    if (!status_is_ok(
            access_has_all(c, t->by, access_joiner_rights(t->role), &access_cluster, nullptr))) {
        return access_user_revoked(c, t->by) ? "its creator was revoked"
               : is_suspended(c, t->by)      ? "its creator was suspended"
                                             : "its creator lost the permission to create it";
    }
    struct status grant =
        t->grant[0] == '\0' ? status_ok() : grant_judge(c, t->by, t->grant, &g, nullptr);
    return status_is_ok(grant)           ? nullptr
           : grant.code == STATUS_DENIED ? "its creator lost the permissions that it grants"
                                         : "its namespace or role was deleted or changed";
}

static bool is_open(const struct catalog *c, const struct catalog_token *t)
{
    return t->used_by[0] == '\0' && t->ended[0] == '\0' && t->expires_ms >= c->time_ms;
}

void access_joins_sweep(struct catalog *c)
{
    for (struct catalog_token *t = c->tokens; t != nullptr && access_tracks_holders(c);
         t = t->hh.next) {
        const char *why = is_open(c, t) ? access_join_ended(c, t) : nullptr;
        if (why != nullptr) {
            (void)snprintf(t->ended, sizeof t->ended, "%s", why);
        }
    }
}

void access_joins_revoke(struct catalog *c, const char *what)
{
    for (struct catalog_token *t = c->tokens; t != nullptr; t = t->hh.next) {
        char joiner[sizeof t->role + sizeof t->name];
        (void)snprintf(joiner, sizeof joiner, "%s/%s", t->role, t->name);
        const char *why = strcmp(what, t->id) == 0                          ? "it was revoked"
                          : t->name[0] != '\0' && strcmp(what, joiner) == 0 ? "its name was revoked"
                          : t->family[0] != '\0' && serial_is_of(what, t->family)
                              ? "its creator's certificate was revoked"
                              : nullptr;
        if (why != nullptr && is_open(c, t)) {
            (void)snprintf(t->ended, sizeof t->ended, "%s", why);
        }
    }
    access_joins_sweep(c);
}

struct status access_revoke_check(const struct catalog *c, const struct command *cmd,
                                  struct errmsg *msg)
{
    const struct command named = {.by = cmd->command_revoke.what};
    TRY(access_has_all(c, access_actor(cmd), MAY(ACCESS_CHANGE), &access_cluster, msg));
    const struct access_token *k = access_token_find(&c->access, access_actor(&named));
    if (k != nullptr) {
        return status_fail(msg, STATUS_INVALID,
                           "%s is a token, which has no certificate: skep token revoke %s", k->user,
                           k->name);
    }
    return access_keepers_check(
        c, &(struct access_loss){.user = access_user_find(&c->access, access_actor(&named))}, msg);
}
