/* Access in the state's snapshot, and in its digest. */
#include "common/units.h"
#include "scheduler/state/access_internal.h"
#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/former_holders.h"
#include "scheduler/state/personal_tokens.h"
#include "scheduler/state/sso.h"
#include "scheduler/state/user_certificates.h"
#include "scheduler/state/values/state_hash.h"

#include <string.h>

static struct bytes revisions_of(const struct access_binding *b)
{
    return bytes_of(b->revisions, b->revisions_count * sizeof b->revisions[0]);
}

#define EXPORT_BEGIN(field, table)                                                                 \
    out->field = arena_zalloc(arena, HASH_COUNT(a->table), sizeof out->field[0]);                  \
    if (out->field == nullptr) {                                                                   \
        return status_of(STATUS_NOMEM);                                                            \
    }

static struct status export_role(const struct access_role *r, struct arena *arena,
                                 struct state_role *out)
{
    *out = (struct state_role){.name = r->name,
                               .may = arena_zalloc(arena, PERMISSION_COUNT_, sizeof out->may[0])};
    for (unsigned p = 0; p < PERMISSION_COUNT_ && out->may != nullptr; p++) {
        if ((r->rights >> p & 1) != 0) {
            out->may[out->may_count++].text = permission_name((enum permission)p);
        }
    }
    return status_of(out->may == nullptr ? STATUS_NOMEM : STATUS_OK);
}

static struct status export_tokens(const struct access *a, struct arena *arena, struct state *out)
{
    out->api_tokens =
        arena_zalloc(arena, HASH_CNT(by_hash, a->tokens_by_hash), sizeof out->api_tokens[0]);
    if (out->api_tokens == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (const struct access_token *k = a->tokens; k != nullptr; k = k->hh.next) {
        bool plain = strcmp(k->name, k->user + strlen(ACCESS_TOKEN_PREFIX)) == 0;
        for (const struct access_token *v = k; v != nullptr; v = v->older) {
            out->api_tokens[out->api_tokens_count++] =
                (struct state_api_token){.name = v->user,
                                         .hash = v->hash,
                                         .role = v->role->name,
                                         .scope = v->scope.text,
                                         .until_ms = v->until_ms,
                                         .for_ms = v->for_ms,
                                         .by = v->by,
                                         .time_ms = v->time_ms,
                                         .used_ms = v->used_ms,
                                         .since_ms = v->since_ms,
                                         .short_name = plain ? "" : v->name,
                                         .delegated = v->delegated,
                                         .kind = v->kind,
                                         .lasting = v->lasting,
                                         .replaced = v != k,
                                         .reviewed_ms = v->review.time_ms,
                                         .reviewed_by = v->review.by};
        }
    }
    return status_ok();
}

static struct status export_token_users(const struct access *a, struct arena *arena,
                                        struct state *out)
{
    EXPORT_BEGIN(token_users, token_users)
    EXPORT_BEGIN(lost_tokens, token_users)
    for (const struct access_token_user *r = a->token_users; r != nullptr; r = r->hh.next) {
        out->token_users[out->token_users_count++] =
            (struct pair){.key = r->user, .value = r->space.text};
        if (r->lost) {
            char *since = arena_alloc(arena, UNIT_STRING_BYTES);
            if (since == nullptr) {
                return status_of(STATUS_NOMEM);
            }
            unit_format(UNIT_COUNT, r->since_ms, since);
            out->lost_tokens[out->lost_tokens_count++] =
                (struct pair){.key = r->user, .value = since};
        }
    }
    return status_ok();
}

struct status access_export(const struct access *a, struct arena *arena, struct state *out)
{
    out->access_mode = a->mode;
    out->access_inherit = a->inherit;
    out->access_lowered_ms = a->lowered_ms;
    out->access_reviews_ms = a->reviews_ms;
    EXPORT_BEGIN(namespaces, namespaces)
    for (const struct access_namespace *n = a->namespaces; n != nullptr; n = n->hh.next) {
        out->namespaces[out->namespaces_count++] =
            (struct state_namespace){.name = n->name,
                                     .time_ms = n->time_ms,
                                     .is_private = n->is_private,
                                     .gvisor = n->gvisor,
                                     .private_ms = n->private_ms,
                                     .opened_ms = n->opened_ms,
                                     .opened = n->opened};
    }
    EXPORT_BEGIN(roles, roles)
    for (const struct access_role *r = a->roles; r != nullptr; r = r->hh.next) {
        TRY(export_role(r, arena, &out->roles[out->roles_count++]));
    }
    EXPORT_BEGIN(users, users)
    for (const struct access_user *u = a->users; u != nullptr; u = u->hh.next) {
        out->users[out->users_count++] =
            (struct state_user){.name = u->name,
                                .emergency = u->emergency,
                                .suspended = u->suspended,
                                .seen_ms = u->seen_ms,
                                .holder_ms = u->holder_ms,
                                .since_ms = u->since_ms,
                                .family = u->family,
                                .invited_by = u->invited_by,
                                .invited = u->invited,
                                .token_user = u->token_user,
                                .token_since_ms = u->token_since_ms,
                                .emergency_ms = u->emergency_ms,
                                .emergency_reason = u->emergency_reason};
    }
    EXPORT_BEGIN(bindings, bindings)
    for (const struct access_binding *b = a->bindings; b != nullptr; b = b->hh.next) {
        out->bindings[out->bindings_count++] =
            (struct state_binding){.id = b->id,
                                   .user = b->user->name,
                                   .role = b->role->name,
                                   .scope = b->scope.text,
                                   .until_ms = b->until_ms,
                                   .by = b->by,
                                   .reason = b->reason,
                                   .time_ms = b->time_ms,
                                   .used_ms = b->used_ms,
                                   .reviewed_ms = b->review.time_ms,
                                   .reviewed_by = b->review.by,
                                   .caller = b->caller,
                                   .delegated = b->delegated,
                                   .revisions = revisions_of(b)};
    }
    TRY(export_tokens(a, arena, out));
    TRY(export_token_users(a, arena, out));
    EXPORT_BEGIN(uses, uses)
    for (const struct access_use *u = a->uses; u != nullptr; u = u->hh.next) {
        out->uses[out->uses_count++] =
            (struct state_use){.user = u->key.user,
                               .scope = u->key.scope.text,
                               .permission = permission_name((enum permission)u->key.permission),
                               .time_ms = u->time_ms};
    }
    TRY(former_holders_export(a, arena, out));
    TRY(personal_tokens_export(a, arena, out));
    TRY(user_certificates_export(a, arena, out));
    return sso_export(a, arena, out);
}

/* ---- Import ---- */

static struct status name_is_new(const char *what, const char *text, bool known, struct errmsg *msg)
{
    struct name name;
    TRY(name_parse(what, text, strlen(text), &name, msg));
    return known ? status_fail(msg, STATUS_CORRUPT, "%s %s is listed twice", what, text)
                 : status_ok();
}

static struct status import_binding(struct access *a, const struct state_binding *from,
                                    struct errmsg *msg)
{
    struct access_binding b = {.id = from->id,
                               .user = access_user_find(a, from->user),
                               .role = access_role_find(a, from->role),
                               .until_ms = from->until_ms,
                               .time_ms = from->time_ms,
                               .used_ms = from->used_ms,
                               .review = {.time_ms = from->reviewed_ms},
                               .delegated = from->delegated};
    const struct access_binding *twin;
    HASH_FIND(hh, a->bindings, &b.id, sizeof b.id, twin);
    if (b.user == nullptr || b.role == nullptr || twin != nullptr) {
        return status_fail(msg, STATUS_CORRUPT,
                           "a binding of %.80s lacks its user or role, or is listed twice",
                           from->user);
    }
    TRY(access_scope_parse(from->scope, &b.scope, msg));
    TRY(catalog_take_text("binding's creator", from->by, b.by, sizeof b.by, msg));
    TRY(catalog_take_text("binding's reason", from->reason, b.reason, sizeof b.reason, msg));
    TRY(catalog_take_text("binding's reviewer", from->reviewed_by, b.review.by, sizeof b.review.by,
                          msg));
    TRY(catalog_take_text("binding's function", from->caller == nullptr ? "" : from->caller,
                          b.caller, sizeof b.caller, msg));
    if (from->revisions.size > sizeof b.revisions || from->revisions.size % DIGEST_BYTES != 0) {
        return status_fail(msg, STATUS_CORRUPT, "a binding of %.80s has %zu bytes of revisions",
                           from->user, from->revisions.size);
    }
    b.revisions_count = from->revisions.size / DIGEST_BYTES;
    if (b.revisions_count > 0) {
        memcpy(b.revisions, from->revisions.data, from->revisions.size);
    }
    access_binding_put(a, &b);
    return status_ok();
}

static struct status import_older_value(struct access *a, const struct access_token *like,
                                        struct errmsg *msg)
{
    struct access_token *last = access_token_find(a, like->user);
    unsigned count = 1;
    for (; last != nullptr && last->older != nullptr; last = last->older) {
        count++;
    }
    if (last == nullptr || count >= ACCESS_TOKEN_VALUES_MAX || last->role != like->role ||
        strcmp(last->scope.text, like->scope.text) != 0) {
        return status_fail(msg, STATUS_CORRUPT, "an older value of %s fits no token", like->user);
    }
    access_token_older_put(a, last, like);
    return status_ok();
}

static struct status import_token(struct access *a, const struct state_api_token *from,
                                  struct errmsg *msg)
{
    struct access_token k = {.hash = from->hash,
                             .role = access_role_find(a, from->role),
                             .until_ms = from->until_ms,
                             .time_ms = from->time_ms,
                             .used_ms = from->used_ms,
                             .for_ms = from->for_ms,
                             .since_ms = from->since_ms,
                             .delegated = from->delegated,
                             .kind = (enum token_kind)from->kind,
                             .lasting = from->lasting,
                             .review = {.time_ms = from->reviewed_ms}};
    TRY(name_is_new("token", from->name,
                    !from->replaced && access_token_find(a, from->name) != nullptr, msg));
    if (k.role == nullptr ||
        strncmp(from->name, ACCESS_TOKEN_PREFIX, strlen(ACCESS_TOKEN_PREFIX)) != 0) {
        return status_fail(msg, STATUS_CORRUPT, "%s is not a token, or lacks its role", from->name);
    }
    if (from->kind >= TOKEN_KINDS) {
        return status_fail(msg, STATUS_CORRUPT, "%s has the unknown kind %u", from->name,
                           from->kind);
    }
    TRY(catalog_take_text("token", from->name, k.user, sizeof k.user, msg));
    const char *name =
        from->short_name[0] != '\0' ? from->short_name : k.user + strlen(ACCESS_TOKEN_PREFIX);
    TRY(catalog_take_text("token's name", name, k.name, sizeof k.name, msg));
    TRY(access_scope_parse(from->scope, &k.scope, msg));
    TRY(catalog_take_text("token's creator", from->by, k.by, sizeof k.by, msg));
    TRY(catalog_take_text("token's reviewer", from->reviewed_by, k.review.by, sizeof k.review.by,
                          msg));
    if (from->replaced) {
        return import_older_value(a, &k, msg);
    }
    access_token_put(a, &k);
    return status_ok();
}

static struct status import_token_user(struct access *a, const struct pair *from,
                                       struct errmsg *msg)
{
    struct access_scope space;
    const struct access_token_user *twin;
    HASH_FIND_STR(a->token_users, from->key, twin);
    TRY(name_is_new("token", from->key,
                    twin != nullptr || access_token_find(a, from->key) != nullptr, msg));
    TRY(access_scope_parse(from->value, &space, msg));
    access_token_user_put(a, from->key, &space);
    return status_ok();
}

static struct status import_lost_token(struct access *a, const struct pair *from,
                                       struct errmsg *msg)
{
    struct access_token_user *r;
    HASH_FIND_STR(a->token_users, from->key, r);
    if (r == nullptr) {
        return status_fail(msg, STATUS_CORRUPT, "the lost token %.80s has no reserved name",
                           from->key);
    }
    r->lost = true;
    return unit_parse(UNIT_COUNT, from->value, strlen(from->value), &r->since_ms, msg);
}

static struct status import_user(struct access *a, const struct state_user *from,
                                 struct errmsg *msg)
{
    TRY(name_is_new("user", from->name, access_user_find(a, from->name) != nullptr, msg));
    struct access_user *u = access_user_put(a, from->name);
    u->emergency = from->emergency;
    u->suspended = from->suspended;
    u->seen_ms = from->seen_ms;
    u->holder_ms = from->holder_ms;
    u->since_ms = from->since_ms;
    u->invited = from->invited;
    u->token_since_ms = from->token_since_ms;
    u->emergency_ms = from->emergency_ms;
    a->emergency_ms = u->emergency_ms > a->emergency_ms ? u->emergency_ms : a->emergency_ms;
    TRY(catalog_take_text("user's family", from->family, u->family, sizeof u->family, msg));
    TRY(catalog_take_text("user's inviter", from->invited_by, u->invited_by, sizeof u->invited_by,
                          msg));
    TRY(catalog_take_text("user's former token",
                          from->token_user == nullptr ? "" : from->token_user, u->token_user,
                          sizeof u->token_user, msg));
    return catalog_take_text("emergency's reason", from->emergency_reason, u->emergency_reason,
                             sizeof u->emergency_reason, msg);
}

struct status access_import(struct access *a, const struct state *s, struct errmsg *msg)
{
    if (s->access_mode > ACCESS_ENFORCE) {
        return status_fail(msg, STATUS_CORRUPT, "unknown access mode %u", s->access_mode);
    }
    a->mode = s->access_mode;
    a->inherit = s->access_inherit;
    a->lowered_ms = s->access_lowered_ms;
    a->reviews_ms = s->access_reviews_ms;
    for (size_t i = 0; i < s->namespaces_count; i++) {
        const struct state_namespace *n = &s->namespaces[i];
        TRY(name_is_new(
            "namespace", n->name,
            access_has_namespace(a, n->name) || strcmp(n->name, access_cluster.text) == 0, msg));
        struct access_namespace *made = access_namespace_put(a, n->name, n->time_ms);
        made->is_private = n->is_private;
        made->gvisor = n->gvisor;
        made->private_ms = n->private_ms;
        made->opened_ms = n->opened_ms;
        TRY(catalog_take_text("namespace's opening", n->opened, made->opened, sizeof made->opened,
                              msg));
    }
    for (size_t i = 0; i < s->roles_count; i++) {
        const struct state_role *r = &s->roles[i];
        uint32_t rights = 0;
        const struct access_role *known = access_role_find(a, r->name);
        TRY(name_is_new("role", r->name, known != nullptr && !access_role_is_reader(known), msg));
        TRY(access_rights_parse(r->may, r->may_count, &rights, msg));
        access_role_put(a, r->name, rights);
    }
    for (size_t i = 0; i < s->users_count; i++) {
        TRY(import_user(a, &s->users[i], msg));
    }
    for (size_t i = 0; i < s->bindings_count; i++) {
        TRY(import_binding(a, &s->bindings[i], msg));
    }
    for (size_t i = 0; i < s->api_tokens_count; i++) {
        TRY(import_token(a, &s->api_tokens[i], msg));
    }
    for (size_t i = 0; i < s->token_users_count; i++) {
        TRY(import_token_user(a, &s->token_users[i], msg));
    }
    for (size_t i = 0; i < s->lost_tokens_count; i++) {
        TRY(import_lost_token(a, &s->lost_tokens[i], msg));
    }
    for (size_t i = 0; i < s->uses_count; i++) {
        struct access_use_key key;
        TRY(access_use_parse(&s->uses[i], &key, msg));
        if (key.permission == PERMISSION_COUNT_) {
            return status_fail(msg, STATUS_CORRUPT, "a use of %s has no permission", key.user);
        }
        access_use_put(a, &key, s->uses[i].time_ms);
    }
    TRY(former_holders_import(a, s, msg));
    TRY(personal_tokens_import(a, s, msg));
    user_certificates_import(a, s);
    return sso_import(a, s, msg);
}

/* ---- Digest ---- */

static uint64_t texts(uint64_t h, const char *one, const char *two, const char *three)
{
    h = state_hash(h, one, strlen(one) + 1);
    return state_hash(state_hash(h, two, strlen(two) + 1), three, strlen(three) + 1);
}

static uint64_t numbers(uint64_t h, uint64_t one, uint64_t two, uint64_t three)
{
    const uint64_t all[] = {one, two, three};
    return state_hash(h, all, sizeof all);
}

/* Replicas of older builds compare their digests until the cluster has reviews. */
static uint64_t review_digest(uint64_t h, const struct access *a, const struct access_review *r,
                              uint64_t used_ms)
{
    return a->reviews_ms == 0
               ? h
               : numbers(texts(h, r->by, "", ""), r->time_ms, used_ms, a->reviews_ms);
}

uint64_t access_digest(uint64_t h, const struct access *a)
{
    h = numbers(h, a->mode, a->inherit, HASH_COUNT(a->namespaces));
    h = numbers(h, HASH_COUNT(a->roles), HASH_COUNT(a->users), HASH_COUNT(a->bindings));
    for (const struct access_namespace *n = a->namespaces; n != nullptr; n = n->hh.next) {
        h = numbers(texts(h, n->name, "", ""), n->time_ms, n->private_ms, 0);
        if (a->reviews_ms != 0) {
            h = numbers(texts(h, n->opened, "", ""), n->is_private, n->gvisor, n->opened_ms);
        }
    }
    for (const struct access_role *r = a->roles; r != nullptr; r = r->hh.next) {
        h = numbers(texts(h, r->name, "", ""), r->rights, 0, 0);
    }
    for (const struct access_user *u = a->users; u != nullptr; u = u->hh.next) {
        h = numbers(texts(h, u->name, "", ""), u->emergency, u->suspended, u->seen_ms);
        h = texts(h, u->family, u->invited_by, u->emergency_reason);
        h = numbers(h, u->holder_ms, u->since_ms, u->emergency_ms);
        if (u->invited || u->token_user[0] != '\0') {
            h = numbers(texts(h, u->token_user, "", ""), u->invited, u->token_since_ms, 0);
        }
    }
    for (const struct access_binding *b = a->bindings; b != nullptr; b = b->hh.next) {
        h = texts(texts(h, b->user->name, b->role->name, b->scope.text), b->by, b->reason,
                  b->caller);
        h = numbers(h, b->id, b->until_ms, b->time_ms);
        h = b->delegated ? state_hash_word(h, 1) : h;
        h = b->revisions_count > 0 ? state_hash(h, b->revisions, revisions_of(b).size) : h;
        h = review_digest(h, a, &b->review, b->used_ms);
    }
    for (const struct access_token *k = a->tokens; k != nullptr; k = k->hh.next) {
        for (const struct access_token *v = k; v != nullptr; v = v->older) {
            h = texts(texts(h, v->user, v->role->name, v->scope.text), v->by, v->name,
                      v->delegated ? "delegated" : "");
            h = numbers(state_hash(h, &v->hash, sizeof v->hash), v->until_ms, v->time_ms,
                        v->used_ms);
            h = v->for_ms == 0 ? h : state_hash_word(h, v->for_ms);
            if (v->kind != TOKEN_PROGRAM || v->lasting) {
                h = numbers(h, v->kind, v->lasting, 0);
            }
        }
        h = review_digest(h, a, &k->review, 0);
        h = k->since_ms != 0 ? state_hash_word(h, k->since_ms) : h;
    }
    h = numbers(h, a->lowered_ms, HASH_COUNT(a->token_users), 0);
    for (const struct access_token_user *r = a->token_users; r != nullptr; r = r->hh.next) {
        h = texts(h, r->user, r->space.text, "");
        h = r->lost ? state_hash_word(h, r->since_ms) : h;
    }
    for (const struct access_use *u = a->uses; u != nullptr; u = u->hh.next) {
        h = numbers(state_hash(h, &u->key, sizeof u->key), u->time_ms, 0, 0);
    }
    h = former_holders_digest(h, a);
    return user_certificates_digest(personal_tokens_digest(sso_digest(h, a), a), a);
}
