#include "scheduler/state/personal_tokens.h"

#include "common/hex.h"
#include "scheduler/state/access_internal.h"
#include "scheduler/state/sso.h"
#include "scheduler/state/values/state_hash.h"

#include <stdio.h>
#include <string.h>

static struct personal_token *find(const struct access *a, const struct digest *hash)
{
    struct personal_token *k;
    HASH_FIND(hh, a->personal_tokens, hash, sizeof *hash, k);
    return k;
}

const struct personal_token *personal_token_shown(const struct access *a, const struct digest *hash,
                                                  uint64_t now_ms)
{
    const struct personal_token *k = find(a, hash);
    if (k == nullptr || now_ms >= k->until_ms) {
        return nullptr;
    }
    const struct access_user *u = access_user_find(a, k->user);
    return u == nullptr || u->link == nullptr || strcmp(u->link->family, k->family) == 0 ? k
                                                                                         : nullptr;
}

bool personal_token_is_stored(const struct access *a, const struct digest *hash)
{
    return find(a, hash) != nullptr;
}

/* The serial tells a user's tokens apart in the audit log. */
struct identity personal_token_identity(const struct personal_token *k)
{
    struct identity who = {.role = ROLE_USER,
                           .not_before_s = (int64_t)(k->time_ms / 1000),
                           .not_after_s = (int64_t)(k->until_ms / 1000)};
    memcpy(who.name.text, k->user, sizeof who.name.text);
    memcpy(who.serial, k->family, SERIAL_FAMILY_DIGITS);
    hex_format(bytes_of(k->hash.v, SERIAL_FAMILY_DIGITS / 2), who.serial + SERIAL_FAMILY_DIGITS);
    return who;
}

/* ---- Changes ---- */

static void drop(struct access *a, struct personal_token *k)
{
    CHECK(a->personal_tokens != nullptr);
    HASH_DEL(a->personal_tokens, k);
    mem_free(k);
}

struct status personal_token_check(const struct access *a, const struct state_personal_token *k,
                                   struct errmsg *msg)
{
    if (digest_is_zero(&k->hash) || strlen(k->user) > NAME_BYTES_MAX ||
        strlen(k->family) != SERIAL_FAMILY_DIGITS || strlen(k->host) > WEB_HOST_BYTES_MAX) {
        return status_fail(msg, STATUS_INVALID, "a field of the token is empty or too long");
    }
    return find(a, &k->hash) == nullptr && access_token_shown(a, &k->hash, 0) == nullptr
               ? status_ok()
               : status_fail(msg, STATUS_EXISTS, "another token has that hash");
}

static void add(struct access *a, const struct state_personal_token *from)
{
    struct personal_token *k = mem_must(mem_zalloc(1, sizeof *k));
    k->hash = from->hash;
    k->time_ms = from->time_ms;
    k->until_ms = from->until_ms;
    (void)snprintf(k->user, sizeof k->user, "%s", from->user);
    (void)snprintf(k->family, sizeof k->family, "%s", from->family);
    (void)snprintf(k->host, sizeof k->host, "%s", from->host);
    HASH_ADD(hh, a->personal_tokens, hash, sizeof k->hash, k);
}

void personal_token_put(struct catalog *c, const struct state_personal_token *k)
{
    struct access *a = &c->access;
    struct personal_token *each, *next, *oldest = nullptr;
    unsigned own = 0;
    HASH_ITER(hh, a->personal_tokens, each, next) {
        if (each->until_ms <= c->time_ms) {
            drop(a, each);
        } else if (strcmp(each->user, k->user) == 0 && own++ == 0) {
            oldest = each;
        }
    }
    if (own >= PERSONAL_TOKENS_USER_MAX || HASH_COUNT(a->personal_tokens) >= PERSONAL_TOKENS_MAX) {
        drop(a, oldest != nullptr ? oldest : a->personal_tokens);
    }
    add(a, k);
}

static bool is_covered(const struct catalog_revoked *r, const char *user, const char *family)
{
    return strcmp(access_actor(&(struct command){.by = r->what}), user) == 0
               ? strcmp(r->kept, family) != 0
               : serial_is_of(r->what, family);
}

void personal_tokens_revoke(struct access *a, const struct catalog_revoked *r)
{
    struct personal_token *k, *next;
    HASH_ITER(hh, a->personal_tokens, k, next) {
        if (is_covered(r, k->user, k->family)) {
            drop(a, k);
        }
    }
}

/* The command may have been proposed just before a revocation. */
static struct status holder_check(const struct catalog *c, const struct state_personal_token *k,
                                  struct errmsg *msg)
{
    const struct access_user *u = access_user_find(&c->access, k->user);
    TRY(access_person_check(k->user, msg));
    TRY(access_has_all(c, k->user, 0, &access_cluster, msg));
    if (u != nullptr && u->emergency) {
        return status_fail(msg, STATUS_DENIED, "a break-glass user cannot have a personal token");
    }
    for (const struct catalog_revoked *r = c->revoked; r != nullptr; r = r->hh.next) {
        if (is_covered(r, k->user, k->family)) {
            return status_fail(msg, STATUS_DENIED, "the certificate of %s was revoked", k->user);
        }
    }
    return status_ok();
}

struct status personal_tokens_apply(struct catalog *c, const struct command *cmd,
                                    struct errmsg *msg)
{
    const struct command_personal_token *m = &cmd->command_personal_token;
    const struct state_personal_token k = {.hash = m->hash,
                                           .user = access_actor(cmd),
                                           .family = m->family,
                                           .host = "",
                                           .time_ms = c->time_ms,
                                           .until_ms = m->until_ms + c->clock_ahead_ms};
    if (m->until_ms == 0) {
        struct personal_token *own = find(&c->access, &m->hash);
        if (own != nullptr && strcmp(own->user, k.user) == 0) {
            drop(&c->access, own);
        }
        return status_ok();
    }
    TRY(personal_token_check(&c->access, &k, msg));
    TRY(holder_check(c, &k, msg));
    personal_token_put(c, &k);
    return status_ok();
}

/* ---- Snapshots ---- */

void personal_tokens_close(struct access *a)
{
    while (a->personal_tokens != nullptr) {
        drop(a, a->personal_tokens);
    }
}

struct status personal_tokens_export(const struct access *a, struct arena *arena, struct state *out)
{
    out->personal_tokens =
        arena_zalloc(arena, HASH_COUNT(a->personal_tokens), sizeof out->personal_tokens[0]);
    if (out->personal_tokens == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (const struct personal_token *k = a->personal_tokens; k != nullptr; k = k->hh.next) {
        out->personal_tokens[out->personal_tokens_count++] = (struct state_personal_token){
            k->hash, k->user, k->family, k->host, k->time_ms, k->until_ms};
    }
    return status_ok();
}

struct status personal_tokens_import(struct access *a, const struct state *s, struct errmsg *msg)
{
    for (size_t i = 0; i < s->personal_tokens_count; i++) {
        TRY(personal_token_check(a, &s->personal_tokens[i], msg));
        add(a, &s->personal_tokens[i]);
    }
    return status_ok();
}

uint64_t personal_tokens_digest(uint64_t h, const struct access *a)
{
    for (const struct personal_token *k = a->personal_tokens; k != nullptr; k = k->hh.next) {
        h = state_hash(state_hash(h, &k->hash, sizeof k->hash), k->user, strlen(k->user) + 1);
        h = state_hash(state_hash(h, k->family, sizeof k->family), k->host, strlen(k->host) + 1);
        h = state_hash_word(state_hash_word(h, k->time_ms), k->until_ms);
    }
    return h;
}

bool token_holder_find(const struct access *a, const struct digest *hash, uint64_t at_ms,
                       struct identity *out)
{
    *out = (struct identity){.role = ROLE_USER};
    const struct access_token *k = access_token_shown(a, hash, at_ms);
    if (k != nullptr) {
        memcpy(out->name.text, k->kind == TOKEN_LOGIN ? k->name : k->user, sizeof out->name.text);
        return true;
    }
    const struct personal_token *own = personal_token_shown(a, hash, at_ms);
    if (own != nullptr) {
        *out = personal_token_identity(own);
    }
    return own != nullptr;
}
