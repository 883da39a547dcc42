/* The tables of access, and the rights that follow from them. */
#include "scheduler/state/access_internal.h"
#include "scheduler/state/access_private.h"
#include "scheduler/state/former_holders.h"
#include "scheduler/state/personal_tokens.h"
#include "scheduler/state/sso.h"
#include "scheduler/state/user_certificates.h"

#include <stdio.h>
#include <string.h>

enum { GRANTORS_LOOKED_AT = 64, GRANTORS_NAMED = 3 };

/* ---- Finding ---- */

struct access_namespace *access_namespace_find(const struct access *a, const char *name)
{
    struct access_namespace *n;
    HASH_FIND_STR(a->namespaces, name, n);
    return n;
}

bool access_has_namespace(const struct access *a, const char *name)
{
    return access_namespace_find(a, name) != nullptr || strcmp(name, "default") == 0;
}

struct access_binding *access_binding_find(const struct access *a, uint64_t id)
{
    struct access_binding *b;
    HASH_FIND(hh, a->bindings, &id, sizeof id, b);
    return b;
}

const struct access_role *access_role_find(const struct access *a, const char *name)
{
    const struct access_role *r;
    HASH_FIND_STR(a->roles, name, r);
    for (size_t i = 0; r == nullptr && access_role_built_in(i) != nullptr; i++) {
        const struct access_role *each = access_role_built_in(i);
        if (strcmp(each->name, name) == 0 && (a->reviews_ms != 0 || !access_role_is_reader(each))) {
            r = each;
        }
    }
    return r;
}

size_t access_role_weakest(const struct access *a, uint32_t right)
{
    size_t i = 0;
    for (const struct access_role *r = access_role_built_in(0);
         (r->rights & right) == 0 || access_role_find(a, r->name) != r;) {
        r = access_role_built_in(++i);
    }
    return i;
}

struct access_user *access_user_find(const struct access *a, const char *name)
{
    struct access_user *u;
    HASH_FIND_STR(a->users, name, u);
    return u;
}

struct access_token *access_token_find(const struct access *a, const char *user)
{
    struct access_token *k;
    HASH_FIND_STR(a->tokens, user, k);
    return k;
}

const struct access_token *access_token_shown(const struct access *a, const struct digest *hash,
                                              uint64_t now_ms)
{
    const struct access_token *k;
    HASH_FIND(by_hash, a->tokens_by_hash, hash, sizeof *hash, k);
    return k != nullptr && now_ms < k->until_ms ? k : nullptr;
}

struct access_use_key access_use_key(const char *user, const struct access_scope *scope,
                                     uint32_t permission)
{
    static_assert(sizeof(struct access_use_key) ==
                      NAME_BYTES_MAX + 1 + ACCESS_SCOPE_BYTES + sizeof permission,
                  "a key has no padding");
    struct access_use_key key = {.scope = access_scope_namespace(scope), .permission = permission};
    memcpy(key.user, user, strnlen(user, NAME_BYTES_MAX));
    return key;
}

struct access_use *access_use_find(const struct access *a, const struct access_use_key *key)
{
    struct access_use *u;
    HASH_FIND(hh, a->uses, key, sizeof *key, u);
    return u;
}

static struct access_holding *holding_find(const struct access_user *u, const char *scope,
                                           size_t size)
{
    struct access_holding *h;
    HASH_FIND(hh, u->holdings, scope, size, h);
    return h;
}

/* ---- Changing ---- */

struct access_user *access_user_put(struct access *a, const char *name)
{
    struct access_user *u = access_user_find(a, name);
    if (u == nullptr) {
        u = mem_must(mem_zalloc(1, sizeof *u));
        (void)snprintf(u->name, sizeof u->name, "%s", name);
        HASH_ADD_STR(a->users, name, u);
    }
    return u;
}

bool access_user_configured(const struct access_user *u)
{
    return u != nullptr && (u->holdings != nullptr || u->emergency || u->suspended ||
                            u->link != nullptr || u->members != 0);
}

void access_user_tidy(struct access *a, struct access_user *u)
{
    if (!access_user_configured(u) && u->holder_ms == 0 && u->since_ms == 0 &&
        u->emergency_ms == 0) {
        HASH_DEL(a->users, u);
        mem_free(u);
    }
}

void access_binding_put(struct access *a, const struct access_binding *like)
{
    struct access_binding *b = mem_must(mem_dup(like, sizeof *like));
    struct access_holding *h = holding_find(b->user, b->scope.text, strlen(b->scope.text));
    if (h == nullptr) {
        h = mem_must(mem_zalloc(1, sizeof *h));
        h->scope = b->scope;
        HASH_ADD_STR(b->user->holdings, scope.text, h);
    }
    DL_APPEND(h->bindings, b);
    if (access_scope_is_cluster(&b->scope)) {
        DL_APPEND2(a->of_cluster, b, cluster_prev, cluster_next);
    }
    if (b->delegated) {
        DL_APPEND2(a->delegated, b, delegated_prev, delegated_next);
    }
    HASH_ADD(hh, a->bindings, id, sizeof b->id, b);
}

void access_binding_free(struct access *a, struct access_binding *b)
{
    struct access_holding *h = holding_find(b->user, b->scope.text, strlen(b->scope.text));
    CHECK(h != nullptr);
    DL_DELETE(h->bindings, b);
    if (h->bindings == nullptr) {
        HASH_DEL(b->user->holdings, h);
        mem_free(h);
    }
    if (access_scope_is_cluster(&b->scope)) {
        DL_DELETE2(a->of_cluster, b, cluster_prev, cluster_next);
    }
    if (b->delegated) {
        DL_DELETE2(a->delegated, b, delegated_prev, delegated_next);
    }
    HASH_DEL(a->bindings, b);
    mem_free(b);
}

void access_token_put(struct access *a, const struct access_token *like)
{
    struct access_token *k = mem_must(mem_dup(like, sizeof *like));
    HASH_ADD_STR(a->tokens, user, k);
    HASH_ADD(by_hash, a->tokens_by_hash, hash, sizeof k->hash, k);
}

void access_token_older_put(struct access *a, struct access_token *newer,
                            const struct access_token *like)
{
    struct access_token *k = mem_must(mem_dup(like, sizeof *like));
    k->older = newer->older;
    newer->older = k;
    HASH_ADD(by_hash, a->tokens_by_hash, hash, sizeof k->hash, k);
}

void access_token_older_free(struct access *a, struct access_token *newer)
{
    struct access_token *k = newer->older;
    newer->older = k->older;
    CHECK(a->tokens_by_hash != nullptr);
    HASH_DELETE(by_hash, a->tokens_by_hash, k);
    mem_free(k);
}

void access_token_free(struct access *a, struct access_token *k)
{
    while (k->older != nullptr) {
        access_token_older_free(a, k);
    }
    CHECK(a->tokens_by_hash != nullptr);
    HASH_DELETE(by_hash, a->tokens_by_hash, k);
    HASH_DEL(a->tokens, k);
    mem_free(k);
}

struct access_namespace *access_namespace_put(struct access *a, const char *name, uint64_t time_ms)
{
    struct access_namespace *n = mem_must(mem_zalloc(1, sizeof *n));
    (void)snprintf(n->name, sizeof n->name, "%s", name);
    n->time_ms = time_ms;
    HASH_ADD_STR(a->namespaces, name, n);
    return n;
}

void access_role_put(struct access *a, const char *name, uint32_t rights)
{
    struct access_role *r;
    HASH_FIND_STR(a->roles, name, r);
    if (r == nullptr) {
        r = mem_must(mem_zalloc(1, sizeof *r));
        (void)snprintf(r->name, sizeof r->name, "%s", name);
        HASH_ADD_STR(a->roles, name, r);
    }
    r->rights = rights;
}

/* The table is in the order of the last uses. */
void access_use_put(struct access *a, const struct access_use_key *key, uint64_t time_ms)
{
    struct access_use *u = access_use_find(a, key);
    if (u == nullptr && HASH_COUNT(a->uses) >= ACCESS_USES_MAX) {
        u = a->uses;
    }
    if (u != nullptr) {
        HASH_DEL(a->uses, u);
    } else {
        u = mem_must(mem_alloc(sizeof *u));
    }
    *u = (struct access_use){.key = *key, .time_ms = time_ms};
    HASH_ADD(hh, a->uses, key, sizeof u->key, u);
}

#define TABLE_FREE(type, table)                                                                    \
    do {                                                                                           \
        type *item = table;                                                                        \
        HASH_CLEAR(hh, table);                                                                     \
        while (item != nullptr) {                                                                  \
            type *next = item->hh.next;                                                            \
            mem_free(item);                                                                        \
            item = next;                                                                           \
        }                                                                                          \
    } while (0)

void access_close(struct access *a)
{
    sso_close(a);
    personal_tokens_close(a);
    user_certificates_close(a);
    for (struct access_user *u = a->users; u != nullptr; u = u->hh.next) {
        TABLE_FREE(struct access_holding, u->holdings);
    }
    while (a->tokens != nullptr) {
        access_token_free(a, a->tokens);
    }
    TABLE_FREE(struct access_token_user, a->token_users);
    TABLE_FREE(struct former_holder, a->former_holders);
    TABLE_FREE(struct access_binding, a->bindings);
    TABLE_FREE(struct access_user, a->users);
    TABLE_FREE(struct access_role, a->roles);
    TABLE_FREE(struct access_namespace, a->namespaces);
    TABLE_FREE(struct access_use, a->uses);
    *a = (struct access){};
}

struct status access_rights_parse(const struct text *may, size_t count, uint32_t *out,
                                  struct errmsg *msg)
{
    uint32_t rights = 0;
    for (size_t i = 0; i < count; i++) {
        enum permission p = PERMISSION_COUNT_;
        TRY(permission_parse(may[i].text, &p, msg));
        rights |= UINT32_C(1) << p;
    }
    *out = rights;
    return status_ok();
}

struct status access_use_parse(const struct state_use *use, struct access_use_key *out,
                               struct errmsg *msg)
{
    struct name user;
    struct access_scope scope = {.text = ""};
    enum permission p = PERMISSION_COUNT_;
    TRY(name_parse("user", use->user, strlen(use->user), &user, msg));
    if (use->scope[0] != '\0') {
        TRY(access_scope_parse(use->scope, &scope, msg));
    }
    if (use->permission[0] != '\0') {
        TRY(permission_parse(use->permission, &p, msg));
    }
    *out = access_use_key(user.text, &scope, p);
    return status_ok();
}

/* ---- Rights ---- */

bool access_binding_live(const struct access_binding *b, uint64_t at_ms)
{
    return b->until_ms == 0 || at_ms < b->until_ms;
}

uint32_t access_role_rights(const struct access_role *r, const struct access_scope *scope)
{
    return access_scope_is_cluster(scope) ? r->rights : r->rights & RIGHTS_OF_NAMESPACES;
}

static uint32_t holding_rights(const struct access_holding *h, uint64_t at_ms)
{
    uint32_t rights = 0;
    for (const struct access_binding *b = h == nullptr ? nullptr : h->bindings; b != nullptr;
         b = b->next) {
        rights |= access_binding_live(b, at_ms) ? access_role_rights(b->role, &b->scope) : 0;
    }
    return rights;
}

/* The union over the user and the user's groups, in the scope of the first `size` bytes. */
static uint32_t rights_at(const struct access_user *u, const char *scope, size_t size,
                          uint64_t at_ms)
{
    uint32_t rights = 0;
    const struct access_user *part;
    for (size_t i = 0; (part = sso_user_or_group(u, i)) != nullptr && !u->suspended; i++) {
        rights |= part->suspended ? 0 : holding_rights(holding_find(part, scope, size), at_ms);
    }
    return rights;
}

const struct access_scope *access_scope_giving(const struct access_user *u,
                                               const struct access_scope *space, uint32_t rights,
                                               uint64_t at_ms)
{
    const struct access_user *part;
    for (size_t i = 0; (part = sso_user_or_group(u, i)) != nullptr && !u->suspended; i++) {
        for (const struct access_holding *h = part->holdings; h != nullptr; h = h->hh.next) {
            if (!part->suspended && access_scope_holds(space, &h->scope) &&
                (holding_rights(h, at_ms) & rights) != 0) {
                return &h->scope;
            }
        }
    }
    return nullptr;
}

uint32_t access_rights_within(const struct access_user *u, const struct access_scope *scope,
                              uint64_t at_ms)
{
    if (access_scope_is_cluster(scope)) {
        return 0;
    }
    const size_t space = strcspn(scope->text, "/"), whole = strlen(scope->text);
    const uint32_t rights = rights_at(u, scope->text, space, at_ms);
    return whole == space ? rights : rights | rights_at(u, scope->text, whole, at_ms);
}

uint32_t access_rights(const struct access_user *u, const struct access_scope *scope,
                       uint64_t at_ms)
{
    return access_rights_within(u, scope, at_ms) |
           rights_at(u, access_cluster.text, strlen(access_cluster.text), at_ms);
}

static const struct access_binding *holding_giving(const struct access_holding *h, uint32_t rights,
                                                   uint64_t at_ms)
{
    const struct access_binding *b = h == nullptr ? nullptr : h->bindings;
    while (b != nullptr && (!access_binding_live(b, at_ms) ||
                            (access_role_rights(b->role, &b->scope) & rights) == 0)) {
        b = b->next;
    }
    return b;
}

/* Searches the user, then the user's groups. scope NULL: in any scope. */
static const struct access_binding *binding_at(const struct access_user *u, uint32_t rights,
                                               const char *scope, size_t size, uint64_t at_ms)
{
    const struct access_binding *b = nullptr;
    const struct access_user *part;
    for (size_t i = 0; b == nullptr && (part = sso_user_or_group(u, i)) != nullptr && !u->suspended;
         i++) {
        const struct access_holding *h =
            scope == nullptr ? part->holdings : holding_find(part, scope, size);
        for (; h != nullptr && b == nullptr && !part->suspended;
             h = scope == nullptr ? h->hh.next : nullptr) {
            b = holding_giving(h, rights, at_ms);
        }
    }
    return b;
}

const struct access_binding *access_binding_giving(const struct access *a,
                                                   const struct access_user *u, uint32_t rights,
                                                   const struct access_scope *scope, uint64_t at_ms)
{
    if (scope == nullptr) {
        return binding_at(u, rights, nullptr, 0, at_ms);
    }
    const struct access_binding *b = nullptr;
    const size_t sizes[] = {strlen(scope->text), strcspn(scope->text, "/")};
    for (size_t i = 0; i < 2 && b == nullptr; i++) {
        b = binding_at(u, rights, scope->text, sizes[i], at_ms);
    }
    return b != nullptr
               ? b
               : binding_at(u, access_is_private(a, scope) ? rights & ~RIGHTS_PRIVATE : rights,
                            access_cluster.text, strlen(access_cluster.text), at_ms);
}

bool access_somewhere(const struct access_user *u, uint32_t rights, uint64_t at_ms)
{
    return binding_at(u, rights, nullptr, 0, at_ms) != nullptr;
}

bool access_use_allowed(const struct access *a, const struct access_use *use, uint64_t at_ms)
{
    const struct access_user *u = access_user_find(a, use->key.user);
    uint32_t right = UINT32_C(1) << use->key.permission;
    return use->key.scope.text[0] == '\0' ? access_somewhere(u, right, at_ms)
                                          : (access_rights(u, &use->key.scope, at_ms) & right) != 0;
}

uint32_t access_joiner_rights(const char *role)
{
    enum role parsed = ROLE_NONE;
    status_ignore(role_parse(role, &parsed, nullptr));
    return parsed == ROLE_AGENT  ? MAY(NODE_CHANGE)
           : parsed == ROLE_USER ? MAY(ACCESS_CHANGE)
           : parsed == ROLE_WEB  ? MAY(MEMBER_CHANGE)
                                 : MAY(MEMBER_JOIN);
}

/* Finds the user whose invitation or login the token may be. k may be NULL. */
static const struct access_user *person_of(const struct access *a, const struct access_token *k)
{
    return k != nullptr && k->kind != TOKEN_PROGRAM ? access_user_find(a, k->name) : nullptr;
}

uint32_t access_token_rights(const struct access *a, const struct access_token *k,
                             const struct access_scope *scope, uint64_t at_ms)
{
    bool holds = k != nullptr && at_ms < k->until_ms &&
                 (scope == nullptr || access_scope_holds(&k->scope, scope));
    uint32_t rights =
        holds ? access_role_usable(a, k->role, &k->scope, scope == nullptr ? &k->scope : scope) &
                    RIGHTS_OF_TOKENS
              : 0;
    if (rights == 0 || k->kind == TOKEN_LOGIN) {
        return 0;
    }
    const struct access_user *person = person_of(a, k);
    if (person != nullptr && person->suspended) {
        return 0;
    }
    const struct access_user *creator = access_user_find(a, k->by);
    bool held =
        k->delegated && (a->mode == ACCESS_ENFORCE || (creator != nullptr && creator->suspended));
    return held ? rights & access_rights(creator, scope == nullptr ? &k->scope : scope, at_ms)
                : rights;
}

/* "alice or bob": some who can grant those rights in the whole cluster. */
static void grantors_text(const struct access *a, uint32_t rights, uint64_t now_ms, char *out,
                          size_t size)
{
    const struct access_user *named[GRANTORS_NAMED] = {nullptr};
    size_t count = 0, used = 0;
    rights |= MAY(ACCESS_GRANT);
    (void)snprintf(out, size, "a root");
    const struct access_binding *b = a->of_cluster;
    for (int i = 0; b != nullptr && i < GRANTORS_LOOKED_AT && count < GRANTORS_NAMED && used < size;
         i++, b = b->cluster_next) {
        if (b->user != named[0] && b->user != named[1] &&
            (access_rights(b->user, &access_cluster, now_ms) & rights) == rights) {
            used += (size_t)snprintf(out + used, size - used, "%s%s", count == 0 ? "" : " or ",
                                     b->user->name);
            named[count++] = b->user;
        }
    }
}

/* Whether the user would have the right if the namespace were not private. */
static bool privacy_refuses(const struct access *a, const char *user, uint32_t right,
                            const struct access_scope *scope, uint64_t now_ms)
{
    const struct access_token *k = access_token_find(a, user);
    const uint32_t elsewhere =
        k != nullptr ? access_token_rights(a, k, &access_cluster, now_ms)
        : a->mode != ACCESS_ENFORCE
            ? RIGHTS_ALL
            : access_rights(access_user_find(a, user), &access_cluster, now_ms);
    return (elsewhere & right & RIGHTS_PRIVATE) != 0 && access_is_private(a, scope);
}

/* Owners are not named: that would tell which namespaces exist. */
struct status access_refusal(const struct access *a, const char *user, uint32_t rights,
                             const struct access_scope *scope, uint64_t now_ms, struct errmsg *msg)
{
    CHECK(rights != 0);
    const enum permission p = (enum permission)__builtin_ctz(rights);
    const uint32_t lacking = UINT32_C(1) << p;
    const struct access_token *k = access_token_find(a, user);
    const struct access_user *u = k != nullptr ? person_of(a, k) : access_user_find(a, user);
    const struct access_role *role = access_role_built_in(access_role_weakest(a, lacking));
    const char *limit = access_role_is_reader(role) ? " --for 4h --reason TEXT" : "";
    bool spaced = (lacking & RIGHTS_OF_NAMESPACES) != 0 &&
                  (scope == nullptr || !access_scope_is_cluster(scope));
    const struct access_scope space = !spaced ? access_cluster
                                      : scope != nullptr
                                          ? access_scope_namespace(scope)
                                          : (struct access_scope){.text = "NAMESPACE"};
    char who[2 * NAME_BYTES_MAX];
    grantors_text(a, u != nullptr && u->suspended ? MAY(ACCESS_CHANGE) : lacking, now_ms, who,
                  sizeof who);
    if (u != nullptr && u->suspended) {
        return status_fail(msg, STATUS_DENIED,
                           "%s is suspended; %s can resume the user: skep user resume %s", u->name,
                           who, u->name);
    }
    if (scope != nullptr && privacy_refuses(a, user, lacking, scope, now_ms)) {
        return status_fail(
            msg, STATUS_DENIED,
            "namespace %s is private, so %s needs %s from a role in it; its owner can "
            "give that: skep %s %s %s --in %s%s",
            space.text, user, permission_name(p),
            k != nullptr ? "token create NAME" : "access grant", k != nullptr ? "--role" : user,
            role->name, space.text, k != nullptr ? "" : limit);
    }
    if (k != nullptr && (lacking & RIGHTS_OF_TOKENS) == 0) {
        return status_fail(msg, STATUS_DENIED,
                           "tokens cannot have %s; it requires a user, such as %s",
                           permission_name(p), who);
    }
    if (k != nullptr && now_ms < k->until_ms &&
        (access_role_rights(k->role, &k->scope) & lacking) != 0 &&
        (scope == nullptr || access_scope_holds(&k->scope, scope))) {
        return status_fail(msg, STATUS_DENIED,
                           "token %s lacks %s because its creator %s lacks it or is suspended; %s "
                           "can create another token: skep token create",
                           k->name, permission_name(p), k->by, who);
    }
    const struct access_binding *elsewhere = binding_at(u, lacking, nullptr, 0, now_ms);
    if (k == nullptr && elsewhere != nullptr && u->invited && spaced &&
        strcmp(space.text, NAMESPACE_DEFAULT) == 0 &&
        !access_scope_holds(&space, &elsewhere->scope)) {
        const struct access_scope own = access_scope_namespace(&elsewhere->scope);
        return status_fail(msg, STATUS_DENIED,
                           "%s, %s in %s, lacks %s in default, where names without a namespace "
                           "are; write %s/NAME, or deploy with --in %s",
                           user, elsewhere->role->name, elsewhere->scope.text, permission_name(p),
                           own.text, own.text);
    }
    if (k != nullptr && spaced && strcmp(space.text, NAMESPACE_DEFAULT) == 0 &&
        (access_role_rights(k->role, &k->scope) & lacking) != 0) {
        const struct access_scope own = access_scope_namespace(&k->scope);
        if (!access_scope_is_cluster(&own) && strcmp(own.text, NAMESPACE_DEFAULT) != 0) {
            return status_fail(msg, STATUS_DENIED,
                               "token %s, %s in %s, lacks %s in default, where names without a "
                               "namespace are; write %s/NAME, or deploy with --in %s",
                               k->name, k->role->name, k->scope.text, permission_name(p), own.text,
                               own.text);
        }
    }
    if (k != nullptr) {
        return status_fail(
            msg, STATUS_DENIED,
            "token %s, %s in %s, lacks %s%s%s; %s can create another token: skep token create",
            k->name, k->role->name, k->scope.text, permission_name(p),
            scope == nullptr ? "" : " in ", scope == nullptr ? "" : space.text, who);
    }
    if (strcmp(role->name, "root") == 0) {
        return status_fail(msg, STATUS_DENIED,
                           "%s lacks %s%s%s; %s can grant it: skep role create ROLE --may %s && "
                           "skep access grant %s ROLE --in %s",
                           user, permission_name(p), scope == nullptr ? "" : " in ",
                           scope == nullptr ? "" : space.text, who, permission_name(p), user,
                           space.text);
    }
    return status_fail(
        msg, STATUS_DENIED, "%s lacks %s%s%s; %s%s can grant it: skep access grant %s %s --in %s%s",
        user, permission_name(p), scope == nullptr ? "" : " in ",
        scope == nullptr ? "" : space.text,
        spaced && p != PERMISSION_PLACEMENT_PRIORITY ? "an owner of the namespace or " : "", who,
        user, role->name, space.text, limit);
}

/* ---- Who can always change access ---- */

static bool is_keeper(const struct catalog *c, const struct access_user *u,
                      const struct access_loss *loss)
{
    const struct access_holding *h =
        holding_find(u, access_cluster.text, strlen(access_cluster.text));
    bool keeps = u->emergency && u != loss->emergency;
    for (const struct access_binding *b = h == nullptr ? nullptr : h->bindings; b != nullptr;
         b = b->next) {
        keeps =
            keeps || (b != loss->binding && b->until_ms == 0 && strcmp(b->role->name, "root") == 0);
    }
    if (!keeps || u->suspended || u == loss->user || u->link != nullptr || u->invited ||
        sso_is_group(&c->access, u)) {
        return false;
    }
    const struct catalog_revoked *r = catalog_revoked_find(c, role_name(ROLE_USER), u->name);
    return r == nullptr || r->kept[0] != '\0';
}

static uint32_t keepers_without(const struct catalog *c, const struct access_loss *loss,
                                uint32_t enough)
{
    uint32_t count = 0;
    for (const struct access_user *u = c->access.users; u != nullptr && count < enough;
         u = u->hh.next) {
        count += is_keeper(c, u, loss);
    }
    return count;
}

uint32_t access_keepers(const struct catalog *c)
{
    return keepers_without(c, &(struct access_loss){}, UINT32_MAX);
}

struct status access_keepers_check(const struct catalog *c, const struct access_loss *loss,
                                   struct errmsg *msg)
{
    const struct access_user *u = loss->binding != nullptr ? loss->binding->user
                                  : loss->user != nullptr  ? loss->user
                                                           : loss->emergency;
    if (c->access.mode != ACCESS_ENFORCE || u == nullptr ||
        !is_keeper(c, u, &(struct access_loss){}) || is_keeper(c, u, loss) ||
        keepers_without(c, loss, ACCESS_KEEPERS_MIN) == ACCESS_KEEPERS_MIN) {
        return status_ok();
    }
    return status_fail(
        msg, STATUS_CONFLICT,
        "without %s, fewer than %d users could always change access; first add another root (skep "
        "access grant NAME root --in cluster) or break-glass user",
        u->name, ACCESS_KEEPERS_MIN);
}
