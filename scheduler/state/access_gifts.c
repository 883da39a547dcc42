/* What somebody may give, and the bindings that come of it. In mode enforce, nobody gives what he
 * does not have, or for longer than he has it. */
#include "proto/stored_versions.h"
#include "scheduler/state/access_clock.h"
#include "scheduler/state/access_internal.h"
#include "scheduler/state/access_private.h"
#include "scheduler/state/access_reviews.h"
#include "scheduler/state/namespace_limits.h"

#include <stdio.h>
#include <string.h>

const char *access_actor(const struct command *cmd)
{
    static const char prefix[] = "user/";
    return cmd->by != nullptr && strncmp(cmd->by, prefix, sizeof prefix - 1) == 0
               ? cmd->by + sizeof prefix - 1
               : "";
}

/* ---- Judging ---- */

struct status access_has_all(const struct catalog *c, const char *actor, uint32_t rights,
                             const struct access_scope *scope, struct errmsg *msg)
{
    /* The command may have been proposed just before the revocation. */
    if (access_tracks_holders(c) && access_user_revoked(c, actor)) {
        return status_fail(msg, STATUS_DENIED, "%s was revoked", actor);
    }
    const struct access_user *u = access_user_find(&c->access, actor);
    bool held = c->access.mode == ACCESS_ENFORCE || (u != nullptr && u->suspended);
    uint32_t lacking =
        held ? access_rights_to_give(rights) & ~access_rights(u, scope, access_now_ms(c)) : 0;
    return lacking == 0 ? status_ok()
                        : access_refusal(&c->access, actor, lacking, scope, access_now_ms(c), msg);
}

struct status access_may_give(const struct catalog *c, const char *actor, uint32_t rights,
                              const struct access_scope *scope, uint64_t until_ms,
                              struct errmsg *msg)
{
    TRY(access_has_all(c, actor, MAY(ACCESS_GRANT), scope, msg));
    TRY(status_prefix(msg, access_has_all(c, actor, rights, scope, msg),
                      "you can grant only permissions that you hold"));
    const struct access_user *u = access_user_find(&c->access, actor);
    if (c->access.mode != ACCESS_ENFORCE ||
        (u->emergency && (access_rights(u, scope, access_now_ms(c)) | MAY(EXERCISE_RUN) |
                          MAY(FUNCTION_PUBLISH)) == RIGHTS_ALL)) {
        return status_ok();
    }
    uint32_t ending = (access_rights_to_give(rights) | MAY(ACCESS_GRANT)) &
                      ~access_rights(u, scope, until_ms - 1);
    return ending == 0
               ? status_ok()
               : status_fail(
                     msg, STATUS_DENIED,
                     "%s's own %s in %s expires sooner; grant it for a shorter time with --for",
                     actor, permission_name((enum permission)__builtin_ctz(ending)), scope->text);
}

bool access_is_hidden(const struct catalog *c, const char *actor, const struct access_scope *scope)
{
    uint32_t rights = access_rights(access_user_find(&c->access, actor), scope, access_now_ms(c));
    return c->access.mode == ACCESS_ENFORCE &&
           (rights & (MAY(ACCESS_READ) | MAY(ACCESS_GRANT))) == 0;
}

struct status access_person_check(const char *name, struct errmsg *msg)
{
    struct name parsed;
    TRY(name_parse("user name", name, strlen(name), &parsed, msg));
    if (strncmp(name, ACCESS_TOKEN_PREFIX, strlen(ACCESS_TOKEN_PREFIX)) == 0) {
        return status_fail(msg, STATUS_INVALID,
                           "%s: names that begin with " ACCESS_TOKEN_PREFIX
                           " are reserved for tokens; see skep token",
                           name);
    }
    /* What they spawn would be his own. */
    return strcmp(name, JOB_SCHEDULES_TENANT) != 0
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "%s is the tenant of schedules, not a user",
                             name);
}

struct status access_gift_judge(const struct catalog *c, const char *actor, const char *role,
                                const char *scope, struct access_gift *g, struct errmsg *msg)
{
    TRY(access_scope_parse(scope, &g->scope, msg));
    g->role = access_role_find(&c->access, role);
    if (g->role == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no role is named %.80s; see skep role list",
                           role);
    }
    if (g->for_ms > ACCESS_FOR_MS_MAX) {
        return status_fail(msg, STATUS_INVALID, "--for: ten years at most");
    }
    g->until_ms = g->for_ms == 0 ? 0 : access_now_ms(c) + g->for_ms;
    uint32_t rights = access_role_rights(g->role, &g->scope);
    TRY(access_may_give(c, actor, rights, &g->scope, g->until_ms, msg));
    const struct access_scope space = access_scope_namespace(&g->scope);
    if (access_scope_is_cluster(&space)) {
        return status_ok();
    }
    if (!access_has_namespace(&c->access, space.text)) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "no namespace is named %s; see skep namespace list", space.text);
    }
    return rights != 0
               ? status_ok()
               : status_fail(msg, STATUS_INVALID,
                             "role %s grants nothing in a namespace; use --in cluster", role);
}

/* ---- Bindings ---- */

void access_binding_end(struct access *a, struct access_binding *b)
{
    struct access_user *u = b->user;
    access_binding_free(a, b);
    access_user_tidy(a, u);
}

struct status access_bindings_make_room(struct catalog *c, size_t count, struct errmsg *msg)
{
    struct access *a = &c->access;
    if (HASH_COUNT(a->bindings) + count > ACCESS_BINDINGS_MAX ||
        HASH_COUNT(a->users) >= ACCESS_USERS_MAX) {
        struct access_binding *b, *next;
        HASH_ITER(hh, a->bindings, b, next) {
            if (!access_binding_live(b, c->time_ms)) {
                access_binding_end(a, b);
            }
        }
    }
    if (HASH_COUNT(a->users) >= namespaces_users_max(c) && access_tracks_holders(c)) {
        access_holder_evict(c);
    }
    if (HASH_COUNT(a->bindings) + count > namespaces_total_max(c, STORED_BINDINGS) ||
        HASH_COUNT(a->users) >= namespaces_users_max(c)) {
        return status_fail(
            msg, STATUS_LIMIT,
            "there are %u bindings of %u users, which is the limit; see skep access revoke",
            HASH_COUNT(a->bindings), HASH_COUNT(a->users));
    }
    return status_ok();
}

uint64_t access_binding_id(const struct catalog *c)
{
    /* An upgrade adds many bindings in one command. Beyond the first few, the table's size spreads
     * their IDs, which then stay exact in a double. */
    enum { STEPS = 64 };
    const uint64_t step = UINT64_C(1000000000000);
    uint64_t id = c->index;
    for (unsigned k = 0; access_binding_find(&c->access, id) != nullptr; k++) {
        id += k < STEPS || catalog_cluster_version(c) < VERSION_19 ? step
              : k == STEPS ? HASH_COUNT(c->access.bindings) * UINT64_C(1000003) + 1
                           : 1;
    }
    return id;
}

void access_binding_make(struct catalog *c, const char *user, const struct access_gift *g,
                         const char *actor, const char *reason)
{
    access_joins_sweep(c);
    access_private_given(c, actor, user, g->role, &g->scope, g->until_ms);
    struct access_binding like = {.id = access_binding_id(c),
                                  .user = access_user_put(&c->access, user),
                                  .role = g->role,
                                  .scope = g->scope,
                                  .until_ms = g->until_ms,
                                  .time_ms = c->time_ms};
    (void)snprintf(like.by, sizeof like.by, "%s", actor);
    (void)snprintf(like.reason, sizeof like.reason, "%s", reason);
    struct access_holding *h;
    HASH_FIND_STR(like.user->holdings, g->scope.text, h);
    for (struct access_binding *b = h == nullptr ? nullptr : h->bindings, *next; b != nullptr;
         b = next) {
        next = b->next;
        bool outlasted = b->role == g->role && b->until_ms - 1 <= g->until_ms - 1;
        if (outlasted && access_binding_live(b, c->time_ms)) {
            like.used_ms = b->used_ms;
            like.review = access_review_carried(&c->access, &b->review, b->time_ms);
        }
        if (outlasted || !access_binding_live(b, c->time_ms)) {
            access_binding_free(&c->access, b);
        }
    }
    access_binding_put(&c->access, &like);
}
