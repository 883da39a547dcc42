#include "scheduler/state/access_reviews.h"

#include "proto/stored_versions.h"
#include "scheduler/state/access_holders.h"
#include "scheduler/state/access_internal.h"
#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/sso.h"

#include <stdio.h>
#include <string.h>

struct schedule {
    uint64_t begin_ms, every_ms, at_ms;
};

static void due_set(struct review_item *item, const struct schedule *s, uint64_t created_ms,
                    uint64_t until_ms)
{
    const uint64_t last_ms = item->review->time_ms != 0 ? item->review->time_ms : created_ms;
    const uint64_t due_ms = (last_ms > s->begin_ms ? last_ms : s->begin_ms) + s->every_ms;
    item->due_ms = s->begin_ms == 0 || (until_ms != 0 && until_ms <= due_ms) ? 0 : due_ms;
    item->overdue = item->due_ms != 0 && s->at_ms >= item->due_ms;
}

uint64_t access_review_every_ms(const struct catalog *c)
{
    const uint64_t set_ms = setting_duration_ms(catalog_setting_find(c, REVIEW_SETTING, ""));
    return set_ms != 0 ? set_ms : REVIEW_EVERY_MS;
}

void access_reviews_each(const struct catalog *c, uint64_t at_ms,
                         void (*visit)(void *data, const struct review_item *item), void *data)
{
    const struct schedule s = {
        .begin_ms = c->access.reviews_ms, .every_ms = access_review_every_ms(c), .at_ms = at_ms};
    for (const struct access_binding *b = c->access.bindings; b != nullptr; b = b->hh.next) {
        if (access_binding_live(b, at_ms)) {
            struct review_item item = {.binding = b, .scope = &b->scope, .review = &b->review};
            due_set(&item, &s, b->time_ms, b->until_ms);
            visit(data, &item);
        }
    }
    for (const struct access_token *k = c->access.tokens; k != nullptr; k = k->hh.next) {
        if (at_ms < k->until_ms && k->kind != TOKEN_LOGIN) { /* Its user's bindings are reviewed. */
            struct review_item item = {.token = k, .scope = &k->scope, .review = &k->review};
            due_set(&item, &s, k->time_ms, k->until_ms);
            visit(data, &item);
        }
    }
}

static void overdue_count(void *count, const struct review_item *item)
{
    *(uint64_t *)count += item->overdue;
}

uint64_t access_reviews_overdue(const struct catalog *c, uint64_t at_ms)
{
    uint64_t count = 0;
    access_reviews_each(c, at_ms, overdue_count, &count);
    return count;
}

bool access_review_is_own(const struct access *a, const struct review_item *item, const char *user)
{
    return item->binding != nullptr ? sso_binding_applies(access_user_find(a, user), item->binding)
                                    : strcmp(item->token->by, user) == 0;
}

void access_reviews_begin(struct catalog *c)
{
    if (c->access.reviews_ms == 0 && catalog_cluster_version(c) >= VERSION_10) {
        c->access.reviews_ms = c->time_ms > 0 ? c->time_ms : 1;
    }
}

struct access_review access_review_carried(const struct access *a, const struct access_review *old,
                                           uint64_t created_ms)
{
    struct access_review carried = *old;
    if (a->reviews_ms != 0 && carried.time_ms == 0) {
        carried.time_ms = created_ms;
    }
    return carried;
}

/* ---- Confirming ---- */

/* Finds a user who could confirm the item without an emergency; NULL: there is none. */
static const struct access_user *reviewer_find(const struct catalog *c,
                                               const struct review_item *item)
{
    for (const struct access_user *u = c->access.users; u != nullptr; u = u->hh.next) {
        if ((access_rights(u, item->scope, c->time_ms) & MAY(ACCESS_GRANT)) != 0 &&
            !access_review_is_own(&c->access, item, u->name) && !access_user_revoked(c, u->name)) {
            return u;
        }
    }
    return nullptr;
}

/* A cluster's only administrator could otherwise never clear the alert. */
static struct status own_check(const struct catalog *c, const char *actor,
                               const struct review_item *item, bool alone, struct errmsg *msg)
{
    if (!access_review_is_own(&c->access, item, actor)) {
        return alone ? status_fail(msg, STATUS_INVALID, "--self is only for your own access")
                     : status_ok();
    }
    const char *what = item->binding != nullptr ? "your own binding" : "a token that you created";
    const struct access_user *other = reviewer_find(c, item);
    if (other != nullptr) {
        return status_fail(msg, STATUS_DENIED,
                           "you cannot confirm %s; ask another user with access.grant in %s, such "
                           "as %s",
                           what, item->scope->text, other->name);
    }
    return alone ? status_ok()
                 : status_fail(msg, STATUS_DENIED,
                               "you cannot confirm %s, and nobody else has access.grant in %s; "
                               "grant a reviewer the role security, or record a self-review with "
                               "--self",
                               what, item->scope->text);
}

struct status access_reviews_apply_keep(struct catalog *c, const struct command *cmd,
                                        struct errmsg *msg)
{
    const struct command_access_keep *keep = &cmd->command_access_keep;
    const char *actor = access_actor(cmd);
    char reason[ACCESS_REASON_BYTES];
    if (keep->reason[strspn(keep->reason, " ")] == '\0') {
        return status_fail(msg, STATUS_INVALID, "a confirmation needs a --reason");
    }
    TRY(catalog_take_text("reason", keep->reason, reason, sizeof reason, msg));
    struct access_binding *b = access_binding_find(&c->access, keep->id);
    struct access_token *k = keep->id != 0 ? nullptr : access_token_find(&c->access, keep->token);
    const bool live = b != nullptr ? access_binding_live(b, c->time_ms)
                                   : k != nullptr && c->time_ms < k->until_ms;
    if (!live || access_is_hidden(c, actor, b != nullptr ? &b->scope : &k->scope)) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "no binding or token has that ID; see skep access review");
    }
    const struct review_item item = {
        .binding = b, .token = k, .scope = b != nullptr ? &b->scope : &k->scope};
    TRY(access_has_all(c, actor, MAY(ACCESS_GRANT), item.scope, msg));
    TRY(own_check(c, actor, &item, keep->alone, msg));
    struct access_review *review = b != nullptr ? &b->review : &k->review;
    review->time_ms = c->time_ms;
    (void)snprintf(review->by, sizeof review->by, "%s", actor);
    return status_ok();
}

/* ---- Rights that were granted while nothing checked the grantor ---- */

/* checked holds the bindings that were created with the right to do so. */
static bool could_grant(const struct access *checked, const char *creator,
                        const struct access_role *role, const struct access_scope *scope,
                        uint64_t at_ms)
{
    uint32_t needed = access_rights_to_give(access_role_rights(role, scope)) | MAY(ACCESS_GRANT);
    return (needed & ~access_rights(access_user_find(checked, creator), scope, at_ms)) == 0;
}

/* A deploy needs only the right to call, and the deployer's own binding is checked by itself. */
static bool could_call(const struct access *a, const struct access_binding *b)
{
    const uint32_t rights =
        access_rights(access_user_find(a, b->by), &b->scope, b->time_ms) |
        access_token_rights(a, access_token_find(a, b->by), &b->scope, b->time_ms);
    return b->caller[0] != '\0' && (rights & MAY(FUNCTION_CALL)) != 0;
}

void access_unchecked_each(const struct access *a, uint64_t at_ms,
                           void (*visit)(void *data, const struct access_unchecked *found),
                           void *data)
{
    if (a->mode == ACCESS_ENFORCE) {
        return;
    }
    struct access checked = {};
    /* The table is in the order of creation, so a grantor's binding precedes what it granted. */
    for (const struct access_binding *b = a->bindings; b != nullptr; b = b->hh.next) {
        if (b->time_ms < a->lowered_ms || b->by[0] == '\0' ||
            could_grant(&checked, b->by, b->role, &b->scope, b->time_ms) || could_call(a, b)) {
            struct access_binding copy = *b;
            copy.user = access_user_put(&checked, b->user->name);
            access_binding_put(&checked, &copy);
        } else if (access_binding_live(b, at_ms)) {
            visit(data, &(struct access_unchecked){.binding = b});
        }
    }
    for (const struct access_token *k = a->tokens; k != nullptr; k = k->hh.next) {
        const struct access_token *v = k;
        while (v != nullptr && (at_ms >= v->until_ms || v->time_ms < a->lowered_ms ||
                                could_grant(&checked, v->by, v->role, &v->scope, v->time_ms))) {
            v = v->older;
        }
        if (v != nullptr && v->kind != TOKEN_LOGIN) {
            visit(data, &(struct access_unchecked){.token = v});
        }
    }
    access_close(&checked);
    for (const struct access_user *u = a->users; u != nullptr; u = u->hh.next) {
        if (u->emergency) {
            visit(data, &(struct access_unchecked){.emergency = u});
        }
    }
}
