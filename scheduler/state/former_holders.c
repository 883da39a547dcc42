#include "scheduler/state/former_holders.h"

#include "proto/stored_versions.h"
#include "scheduler/state/access_holders.h"
#include "scheduler/state/access_invitations.h"
#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/values/state_hash.h"

#include <stdio.h>
#include <string.h>

static struct former_holder *holder_find(const struct access *a, const char *tenant)
{
    struct former_holder *h;
    HASH_FIND_STR(a->former_holders, tenant, h);
    return h;
}

static void holder_forget(struct access *a, struct former_holder *h)
{
    if (h != nullptr) {
        HASH_DEL(a->former_holders, h);
        mem_free(h);
    }
}

static struct former_holder *holder_expendable(const struct access *a,
                                               const struct access_scope *space)
{
    struct former_holder *oldest = nullptr;
    unsigned count = 0;
    for (struct former_holder *h = a->former_holders; h != nullptr; h = h->hh.next) {
        if (strcmp(h->space.text, space->text) != 0) {
            continue;
        }
        oldest = oldest != nullptr ? oldest : h;
        if (++count == FORMER_HOLDERS_SHARE) {
            return oldest;
        }
    }
    return a->former_holders;
}

static void holder_put(struct access *a, const struct former_holder *like)
{
    holder_forget(a, holder_find(a, like->tenant));
    if (HASH_COUNT(a->former_holders) == FORMER_HOLDERS_MAX) {
        holder_forget(a, holder_expendable(a, &like->space));
    }
    struct former_holder *h = mem_must(mem_alloc(sizeof *h));
    *h = *like;
    HASH_ADD_STR(a->former_holders, tenant, h);
}

bool former_holder_is_removed(const struct access *a, const char *tenant, uint64_t at_ms)
{
    const struct former_holder *h = holder_find(a, tenant);
    if (h == nullptr || !h->removed || at_ms < h->since_ms || at_ms >= h->until_ms) {
        return false;
    }
    /* A restore can bring a token of that name. */
    const struct access_token *k = access_token_find(a, tenant);
    return k == nullptr || at_ms < k->since_ms;
}

/* ---- Commands ---- */

/* A login belongs to the invited person, as does an invitation that ends with that person. */
static const char *owner_of(const struct catalog *c, const struct access_token *k)
{
    const bool ends_with_person = k->kind != TOKEN_PROGRAM && access_user_revoked(c, k->name);
    return access_token_has_user(k) || ends_with_person ? k->name : k->by;
}

void former_holders_follow_token(struct catalog *c, const struct access_token *k)
{
    if (catalog_cluster_version(c) < VERSION_22) {
        return;
    }
    struct former_holder like = {.space = access_scope_namespace(&k->scope),
                                 .since_ms = k->since_ms,
                                 .until_ms = UINT64_MAX};
    memcpy(like.tenant, k->user, sizeof like.tenant);
    memcpy(like.owner, owner_of(c, k), sizeof like.owner);
    const struct access_user *u = access_user_find(&c->access, like.owner);
    if (u != nullptr && strcmp(u->token_user, k->user) == 0) {
        like.since_ms = u->token_since_ms;
    }
    const struct former_holder *earlier = holder_find(&c->access, k->user);
    if (earlier != nullptr && !earlier->removed && strcmp(earlier->owner, like.owner) == 0 &&
        earlier->since_ms < like.since_ms) {
        like.since_ms = earlier->since_ms;
    }
    holder_put(&c->access, &like);
}

void former_holders_follow_removal(struct catalog *c, const char *user)
{
    if (catalog_cluster_version(c) < VERSION_22) {
        return;
    }
    struct former_holder like = {.until_ms = c->time_ms};
    (void)snprintf(like.tenant, sizeof like.tenant, "%s", user);
    memcpy(like.owner, like.tenant, sizeof like.owner);
    holder_put(&c->access, &like);
    for (struct former_holder *h = c->access.former_holders; h != nullptr; h = h->hh.next) {
        h->removed = h->removed || strcmp(h->owner, user) == 0;
    }
}

void former_holders_follow_successor(struct catalog *c, const struct access_token *k)
{
    struct former_holder *h = holder_find(&c->access, k->user);
    if (h != nullptr && k->since_ms < h->until_ms) {
        h->until_ms = k->since_ms;
    }
}

/* ---- Snapshot ---- */

struct status former_holders_export(const struct access *a, struct arena *arena, struct state *out)
{
    out->former_holders =
        arena_zalloc(arena, HASH_COUNT(a->former_holders), sizeof out->former_holders[0]);
    if (out->former_holders == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (const struct former_holder *h = a->former_holders; h != nullptr; h = h->hh.next) {
        out->former_holders[out->former_holders_count++] =
            (struct state_former_holder){.tenant = h->tenant,
                                         .owner = h->owner,
                                         .since_ms = h->since_ms,
                                         .removed = h->removed,
                                         .until_ms = h->until_ms,
                                         .space = h->space.text};
    }
    return status_ok();
}

struct status former_holders_import(struct access *a, const struct state *s, struct errmsg *msg)
{
    for (size_t i = 0; i < s->former_holders_count; i++) {
        const struct state_former_holder *from = &s->former_holders[i];
        struct former_holder like = {
            .since_ms = from->since_ms, .until_ms = from->until_ms, .removed = from->removed};
        TRY(catalog_take_text("former holder", from->tenant, like.tenant, sizeof like.tenant, msg));
        TRY(catalog_take_text("former owner", from->owner, like.owner, sizeof like.owner, msg));
        TRY(catalog_take_text("namespace", from->space, like.space.text, sizeof like.space.text,
                              msg));
        holder_put(a, &like);
    }
    return status_ok();
}

uint64_t former_holders_digest(uint64_t h, const struct access *a)
{
    for (const struct former_holder *f = a->former_holders; f != nullptr; f = f->hh.next) {
        h = state_hash(h, f->tenant, strlen(f->tenant) + 1);
        h = state_hash(h, f->owner, strlen(f->owner) + 1);
        h = state_hash(h, f->space.text, strlen(f->space.text) + 1);
        h = state_hash_word(state_hash_word(h, f->since_ms), f->until_ms);
        h = state_hash_word(h, f->removed);
    }
    return h;
}
