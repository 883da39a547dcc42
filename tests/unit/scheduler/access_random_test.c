/* Random access commands, namespace deletions and re-creations, compared with a model that keeps
 * flat lists. The model follows the commands that the cluster accepts, and fails if it would have
 * refused them. After every step, nobody holds a right that no live binding gives, and a namespace
 * has only what was created since its own creation. A second replica restores Raft snapshots at
 * random, and must agree with the replica that applies every command.
 *
 * The environment variable SKEP_NEW_SEED selects the sequences. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/state/access_holders.h"
#include "tests/unit/scheduler/world.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr uint64_t FOREVER = UINT64_MAX;

enum { SEQUENCES = 40, STEPS = 500, ITEMS_MAX = 4 * STEPS, MINUTE_MS = 60 * 1000, TEXT_BYTES = 96 };

/* No step takes anything from ADMIN, so that a sequence cannot lock itself out. */
enum { ADMIN, USERS = 5, NOBODY = USERS };
static const char *const users[] = {"admin", "ann", "bob", "cat", "dan", ""};

enum { VIEWER, DEVELOPER, OWNER, SECURITY, ROOT, CUSTOM, ROLES };
static const char *const roles[] = {"viewer", "developer", "owner", "security", "root", "custom"};

/* The namespaces come first. One name is a prefix of another. */
enum { CLUSTER, DEFAULT, SHOP, SHOPS, SHOP_F, SHOPS_F, SCOPES, SPACES = SHOP_F };
static const char *const scopes[] = {"cluster", "default", "shop", "shops", "shop/f", "shops/f"};
static const unsigned space_of[] = {CLUSTER, DEFAULT, SHOP, SHOPS, SHOP, SHOPS};

struct binding {
    uint64_t id, until_ms;
    unsigned user, role, scope;
};

/* One value of a token. */
struct api_token {
    const struct api_token *newer; /* the value that has replaced it; NULL: none has */
    uint64_t until_ms;
    unsigned creator, role, scope;
    const char *name;
    bool independent; /* created in an emergency, to outlast its creator's bindings */
};

struct join_token {
    uint64_t until_ms;
    unsigned creator, user, role, scope; /* role ROLES: no grant */
};

struct certificate {
    unsigned user;
    struct identity who;
    bool valid;
};

struct setting {
    char key[TEXT_BYTES];
    unsigned space;
    bool exists;
};

/* What has ended stays in its list, with until_ms 0. */
static struct model {
    uint64_t now_ms;
    bool enforced;
    uint32_t rights[ROLES]; /* 0: the role does not exist */
    struct {
        bool suspended, revoked, break_glass;
        uint64_t emergency_until_ms;
    } user[USERS + 1];
    struct {
        bool exists, function, secret;
    } space[SPACES];
    struct binding bindings[ITEMS_MAX];
    struct api_token tokens[ITEMS_MAX];
    struct join_token joins[ITEMS_MAX];
    struct certificate certificates[ITEMS_MAX];
    struct setting settings[ITEMS_MAX];
    unsigned bindings_count, tokens_count, joins_count, certificates_count, settings_count;
} m;

static struct world *leader, *follower;
static uint64_t seed, random_state;
static unsigned sequence, step;

#define EACH(type, item, list)                                                                     \
    for (struct type *item = m.list; item < m.list + m.list##_count; item++)
#define HOLDS(condition) holds(condition, #condition)

static void holds(bool condition, const char *text)
{
    if (!condition) {
        fail_msg("SKEP_NEW_SEED=%" PRIu64 ", sequence %u, step %u: %s", seed, sequence, step, text);
    }
}

static unsigned draw(size_t below)
{
    random_state = random_state * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (unsigned)((random_state >> 33) % below);
}

static unsigned draw_user(void)
{
    return 1 + draw(USERS - 1);
}

static unsigned draw_actor(void)
{
    return draw(3) == 0 ? ADMIN : draw_user();
}

static unsigned draw_space(void)
{
    return SHOP + draw(2);
}

/* Draws one of the last few items of a list that is not empty. */
static unsigned draw_recent(unsigned count)
{
    return count - 1 - draw(count < 6 ? count : 6);
}

static uint64_t draw_duration(void)
{
    return (uint64_t)(1 + draw(300)) * MINUTE_MS;
}

/* ---- The model's rules ---- */

static bool covers(unsigned outer, unsigned inner)
{
    return outer == CLUSTER || outer == inner || outer == space_of[inner];
}

static uint32_t role_rights(unsigned role, unsigned scope)
{
    return m.rights[role] & (scope == CLUSTER ? RIGHTS_ALL : RIGHTS_OF_NAMESPACES);
}

static uint32_t user_rights(unsigned user, unsigned scope, uint64_t at_ms)
{
    uint32_t all = 0;
    EACH(binding, b, bindings)
    {
        if (b->user == user && at_ms < b->until_ms && covers(b->scope, scope)) {
            all |= role_rights(b->role, b->scope);
        }
    }
    return m.user[user].suspended ? 0 : all;
}

static bool is_restricted(unsigned user)
{
    return m.enforced || m.user[user].suspended;
}

static uint32_t token_rights(const struct api_token *k, unsigned scope)
{
    if (k->until_ms <= m.now_ms || !covers(k->scope, scope)) {
        return 0;
    }
    const bool limited = is_restricted(k->creator) && !k->independent;
    return role_rights(k->role, k->scope) & RIGHTS_OF_TOKENS &
           (limited ? user_rights(k->creator, scope, m.now_ms) : RIGHTS_ALL);
}

static bool may(unsigned user, uint32_t needed, unsigned scope)
{
    return !m.user[user].revoked &&
           (!is_restricted(user) || (needed & ~user_rights(user, scope, m.now_ms)) == 0);
}

static bool may_give(unsigned user, unsigned role, unsigned scope, uint64_t until_ms)
{
    const uint32_t needed = role_rights(role, scope) | MAY(ACCESS_GRANT);
    return m.rights[role] != 0 && m.space[space_of[scope]].exists && may(user, needed, scope) &&
           (!m.enforced || (needed & ~user_rights(user, scope, until_ms - 1)) == 0 ||
            (m.user[user].break_glass && user_rights(user, scope, m.now_ms) == RIGHTS_ALL));
}

static bool join_is_backed(const struct join_token *t)
{
    return may(t->creator, MAY(ACCESS_CHANGE), CLUSTER) && !m.user[t->user].suspended &&
           (t->role == ROLES || may_give(t->creator, t->role, t->scope, FOREVER));
}

static bool is_vacant(unsigned user)
{
    bool bound = m.user[user].break_glass;
    EACH(binding, b, bindings)
    {
        bound = bound || (b->user == user && m.now_ms < b->until_ms);
    }
    return m.enforced && !bound;
}

/* Records the binding that the last command created. */
static void bind(unsigned user, unsigned role, unsigned scope, uint64_t until_ms)
{
    EACH(binding, b, bindings)
    {
        if (b->user == user && b->role == role && b->scope == scope && b->until_ms <= until_ms) {
            b->until_ms = 0;
        }
    }
    m.bindings[m.bindings_count++] = (struct binding){leader->index, until_ms, user, role, scope};
}

static void certificates_end(unsigned user)
{
    EACH(certificate, c, certificates)
    {
        c->valid = c->valid && c->user != user;
    }
}

static void user_end(unsigned user)
{
    m.user[user].revoked = true;
    certificates_end(user);
    EACH(api_token, k, tokens)
    {
        k->until_ms = k->creator == user ? 0 : k->until_ms;
    }
    EACH(join_token, t, joins)
    {
        t->until_ms = t->user == user ? 0 : t->until_ms;
    }
}

/* ---- The cluster ---- */

static const struct catalog *catalog(void)
{
    return core_catalog(leader->core);
}

/* Returns whether the cluster accepted the command. */
static bool apply(unsigned actor, struct command cmd)
{
    char by[TEXT_BYTES];
    (void)snprintf(by, sizeof by, "user/%s", users[actor]);
    cmd.by = by;
    cmd.time_ms = m.now_ms;
    const enum status_code code = world_apply(leader, &cmd).code;
    HOLDS(world_apply(follower, &cmd).code == code);
    return code == STATUS_OK;
}
#define AS(actor, upper, lower, ...)                                                               \
    apply(actor, (struct command){.type = COMMAND_##upper, .command_##lower = {__VA_ARGS__}})

static struct digest token_hash(const struct api_token *k)
{
    const size_t n = (size_t)(k - m.tokens);
    return (struct digest){{1, (uint8_t)n, (uint8_t)(n >> 8)}};
}

static const struct access_token *token_find(const struct api_token *k)
{
    const struct digest hash = token_hash(k);
    return access_token_shown(&catalog()->access, &hash, m.now_ms);
}

static struct setting *setting_find(const char *key)
{
    EACH(setting, s, settings)
    {
        if (strcmp(s->key, key) == 0) {
            return s;
        }
    }
    return nullptr;
}

/* ---- Steps. Each returns whether it changed anything. ---- */

static bool grant(unsigned actor, unsigned user, unsigned role, unsigned scope, uint64_t for_ms)
{
    const uint64_t until_ms = for_ms == 0 ? FOREVER : m.now_ms + for_ms;
    if (!AS(actor, BINDING_PUT, binding_put, .user = users[user], .role = roles[role],
            .scope = scopes[scope], .for_ms = for_ms, .reason = "")) {
        return false;
    }
    HOLDS(may_give(actor, role, scope, until_ms));
    bind(user, role, scope, until_ms);
    return true;
}

static bool step_grant(void)
{
    const unsigned actor = draw_actor(), user = draw_user(), role = draw(ROLES);
    const unsigned scope = draw(2) == 0 ? CLUSTER : draw(SCOPES);
    return grant(actor, user, role, scope, draw(2) == 0 ? 0 : draw_duration());
}

static bool step_revoke_binding(void)
{
    struct binding *b = &m.bindings[draw_recent(m.bindings_count)];
    const unsigned actor = draw_actor();
    if (b->user == ADMIN || !AS(actor, BINDING_END, binding_end, .id = b->id)) {
        return false;
    }
    HOLDS(may(actor, MAY(ACCESS_GRANT), b->scope));
    b->until_ms = 0;
    return true;
}

static bool step_put_role(void)
{
    static const enum permission some[] = {PERMISSION_FUNCTION_CALL, PERMISSION_LOG_READ,
                                           PERMISSION_ACCESS_GRANT, PERMISSION_ACCESS_CHANGE};
    struct text names[countof(some) + 1] = {{permission_name(PERMISSION_FUNCTION_READ)}};
    uint32_t rights = MAY(FUNCTION_READ);
    size_t count = 1;
    for (size_t i = 0; i < countof(some); i++) {
        if (draw(2) == 0) {
            names[count++].text = permission_name(some[i]);
            rights |= UINT32_C(1) << some[i];
        }
    }
    const unsigned actor = draw_actor();
    if (!AS(actor, ROLE_PUT, role_put, .name = roles[CUSTOM], .may = names, .may_count = count)) {
        return false;
    }
    HOLDS(may(actor, MAY(ACCESS_CHANGE) | (rights & ~m.rights[CUSTOM]), CLUSTER));
    m.rights[CUSTOM] = rights;
    return true;
}

static bool step_delete_role(void)
{
    if (!AS(ADMIN, ROLE_END, role_end, .name = roles[CUSTOM])) {
        return false;
    }
    EACH(binding, b, bindings)
    {
        b->until_ms = b->role == CUSTOM ? 0 : b->until_ms;
    }
    m.rights[CUSTOM] = 0;
    return true;
}

static bool step_invite(void)
{
    struct join_token t = {.until_ms = m.now_ms + draw_duration(), .creator = draw_actor()};
    t.user = 1 + draw(USERS);
    t.role = draw(ROLES + 1);
    t.scope = draw(SCOPES);
    char id[TEXT_BYTES], given[TEXT_BYTES] = "";
    (void)snprintf(id, sizeof id, "%u", m.joins_count);
    if (t.role != ROLES) {
        (void)snprintf(given, sizeof given, "%s@%s", roles[t.role], scopes[t.scope]);
    }
    if (!AS(t.creator, TOKEN_CREATE, token_create, .id = id, .role = "user", .name = users[t.user],
            .grant = given, .expires_ms = t.until_ms - 1)) {
        return false;
    }
    HOLDS(join_is_backed(&t));
    m.joins[m.joins_count++] = t;
    return true;
}

static bool step_join(void)
{
    if (m.joins_count == 0) {
        return false;
    }
    const unsigned n = draw_recent(m.joins_count);
    struct join_token *t = &m.joins[n];
    const unsigned user = t->user == NOBODY ? draw_user() : t->user;
    /* A leader whose state is behind offers a newcomer the former holder's family. */
    const char *kept =
        draw(4) == 0 && is_vacant(user) ? "" : catalog_family_of(catalog(), users[user]);
    char id[TEXT_BYTES], family[SERIAL_FAMILY_DIGITS + 1];
    (void)snprintf(id, sizeof id, "%u", n);
    (void)snprintf(family, sizeof family, "4%015x", step);
    memcpy(family, kept, strlen(kept));
    if (!AS(user, TOKEN_USE, token_use, .id = id, .role = "user", .name = users[user],
            .family = family)) {
        return false;
    }
    HOLDS(m.now_ms < t->until_ms);
    HOLDS(!m.user[user].suspended);
    EACH(binding, b, bindings)
    {
        HOLDS(b->user != user || b->until_ms <= m.now_ms || t->creator == user ||
              may_give(t->creator, b->role, b->scope, b->until_ms));
    }
    if (t->user == NOBODY || is_vacant(user)) {
        certificates_end(user);
        EACH(api_token, k, tokens)
        {
            const bool survives = k->independent && token_find(k) != nullptr;
            k->until_ms = k->creator == user && !survives ? 0 : k->until_ms;
        }
    }
    struct certificate *c = &m.certificates[m.certificates_count++];
    *c = (struct certificate){.user = user, .valid = true};
    c->who.not_before_s = (int64_t)(m.now_ms / 1000) - ACCESS_BACKDATE_S;
    (void)snprintf(c->who.serial, sizeof c->who.serial, "%s%016x", family, step);
    m.user[user].revoked = false;
    t->until_ms = 0;
    if (t->role != ROLES) {
        bind(user, t->role, t->scope, FOREVER);
    }
    return true;
}

static bool is_independent(const struct api_token *k)
{
    return m.enforced && (role_rights(k->role, k->scope) & RIGHTS_OF_TOKENS &
                          ~user_rights(k->creator, k->scope, k->until_ms - 1)) != 0;
}

static bool step_create_token(void)
{
    struct api_token *k = &m.tokens[m.tokens_count];
    *k = (struct api_token){.until_ms = m.now_ms + draw_duration(), .creator = draw_actor()};
    k->role = draw(ROLES);
    k->scope = draw(SCOPES);
    k->name = draw(2) == 0 ? "ci" : "job";
    if (!AS(k->creator, API_TOKEN_PUT, api_token_put, .name = k->name, .hash = token_hash(k),
            .role = roles[k->role], .scope = scopes[k->scope], .for_ms = k->until_ms - m.now_ms)) {
        return false;
    }
    HOLDS(may_give(k->creator, k->role, k->scope, k->until_ms));
    k->independent = is_independent(k);
    m.tokens_count++;
    char key[TEXT_BYTES];
    (void)snprintf(key, sizeof key, "tenant.%s.running", token_find(k)->user);
    const struct setting *inherited = setting_find(key);
    HOLDS(inherited == nullptr || !inherited->exists || inherited->space == space_of[k->scope]);
    return true;
}

static const struct api_token *token_current(const struct api_token *k)
{
    while (k->newer != nullptr) {
        k = k->newer;
    }
    return k;
}

static bool step_rotate_token(void)
{
    const struct api_token *old =
        m.tokens_count == 0 ? nullptr : token_current(&m.tokens[draw_recent(m.tokens_count)]);
    if (old == nullptr || old->until_ms <= m.now_ms) {
        return false;
    }
    char user[TEXT_BYTES];
    (void)snprintf(user, sizeof user, "%s", token_find(old)->user);
    struct api_token *k = &m.tokens[m.tokens_count];
    *k = *old;
    k->creator = draw_actor();
    k->until_ms = m.now_ms + draw_duration();
    const uint64_t overlap_ms = draw(4) == 0 ? 0 : draw_duration();
    if (!AS(k->creator, API_TOKEN_ROTATE, api_token_rotate, .name = k->name, .hash = token_hash(k),
            .scope = scopes[k->scope], .for_ms = k->until_ms - m.now_ms,
            .overlap_ms = overlap_ms)) {
        return false;
    }
    HOLDS(may_give(k->creator, k->role, k->scope, k->until_ms));
    HOLDS(k->creator == old->creator ||
          (role_rights(k->role, k->scope) & MAY(INVOCATION_SPAWN)) == 0 ||
          may(k->creator, MAY(PAYLOAD_READ), k->scope));
    HOLDS(strcmp(token_find(k)->user, user) == 0);
    k->independent = is_independent(k);
    const uint64_t end_ms =
        m.now_ms + overlap_ms < k->until_ms ? m.now_ms + overlap_ms : k->until_ms;
    m.tokens[old - m.tokens].newer = k;
    EACH(api_token, v, tokens)
    {
        v->until_ms = token_current(v) == k && v->until_ms > end_ms ? end_ms : v->until_ms;
    }
    m.tokens_count++;
    return true;
}

static bool step_revoke_token(void)
{
    if (m.tokens_count == 0) {
        return false;
    }
    const struct api_token named = m.tokens[draw_recent(m.tokens_count)];
    if (!AS(ADMIN, API_TOKEN_END, api_token_end, .name = named.name,
            .scope = scopes[named.scope])) {
        return false;
    }
    EACH(api_token, k, tokens)
    {
        if (strcmp(k->name, named.name) == 0 && space_of[k->scope] == space_of[named.scope]) {
            k->until_ms = 0;
        }
    }
    return true;
}

static bool change(unsigned user, enum user_change how)
{
    const unsigned actor = draw_actor();
    if (!AS(actor, USER_PUT, user_put, .name = users[user], .change = how)) {
        return false;
    }
    HOLDS(may(actor, how == USER_EMERGENCY ? RIGHTS_ALL : MAY(ACCESS_CHANGE), CLUSTER));
    return true;
}

static bool step_suspend_or_resume(void)
{
    const unsigned user = draw_user();
    const bool suspends = !m.user[user].suspended && draw(3) == 0;
    if (!change(user, suspends ? USER_SUSPEND : USER_RESUME)) {
        return false;
    }
    m.user[user].suspended = suspends;
    EACH(api_token, k, tokens)
    {
        k->independent = k->independent && k->creator != user;
    }
    return true;
}

static bool step_mark_break_glass(void)
{
    const unsigned user = draw_user();
    if (!change(user, m.user[user].break_glass ? USER_ORDINARY : USER_EMERGENCY)) {
        return false;
    }
    m.user[user].break_glass = !m.user[user].break_glass;
    return true;
}

static bool step_remove_user(void)
{
    const unsigned user = draw_user();
    if (!change(user, USER_REMOVE)) {
        return false;
    }
    user_end(user);
    m.user[user].suspended = m.user[user].break_glass = false;
    EACH(binding, b, bindings)
    {
        b->until_ms = b->user == user ? 0 : b->until_ms;
    }
    return true;
}

static bool step_revoke_user(void)
{
    const unsigned actor = draw_actor(), user = draw_user();
    char what[TEXT_BYTES];
    (void)snprintf(what, sizeof what, "user/%s", users[user]);
    if (!AS(actor, REVOKE, revoke, .what = what, .reason = "")) {
        return false;
    }
    HOLDS(may(actor, MAY(ACCESS_CHANGE), CLUSTER));
    user_end(user);
    return true;
}

static bool step_emergency(void)
{
    const unsigned actor = draw_actor();
    if (!AS(actor, ACCESS_EMERGENCY, access_emergency, .reason = "fire")) {
        return false;
    }
    HOLDS(m.user[actor].break_glass && !m.user[actor].suspended && !m.user[actor].revoked);
    m.user[actor].emergency_until_ms = m.now_ms + ACCESS_EMERGENCY_MS;
    bind(actor, ROOT, CLUSTER, m.user[actor].emergency_until_ms);
    return true;
}

static bool step_lower_mode(void)
{
    const unsigned actor = draw_actor(), mode = draw(2) == 0 ? ACCESS_OFF : ACCESS_REPORT;
    if (!AS(actor, ACCESS_MODE, access_mode, .mode = mode)) {
        return false;
    }
    HOLDS(may(actor, RIGHTS_ALL, CLUSTER));
    HOLDS(!m.enforced || m.now_ms < m.user[actor].emergency_until_ms);
    m.enforced = false;
    return true;
}

static bool step_enforce(void)
{
    if (m.enforced) {
        return false;
    }
    for (unsigned space = DEFAULT; space < SPACES; space++) {
        (void)grant(ADMIN, ADMIN, OWNER, space, 0);
    }
    m.enforced = AS(ADMIN, ACCESS_MODE, access_mode, .mode = ACCESS_ENFORCE, .force = true);
    return m.enforced;
}

static bool step_create_namespace(void)
{
    const unsigned actor = draw_actor(), space = draw_space(), owner = draw_user();
    if (!AS(actor, NAMESPACE_PUT, namespace_put, .name = scopes[space], .owner = users[owner])) {
        return false;
    }
    HOLDS(!m.space[space].exists && may(actor, MAY(ACCESS_CHANGE), CLUSTER));
    m.space[space].exists = true;
    HOLDS(may_give(actor, OWNER, space, FOREVER));
    bind(owner, OWNER, space, FOREVER);
    return true;
}

static bool step_delete_namespace(void)
{
    const unsigned actor = draw_actor(), space = draw_space();
    if (!AS(actor, NAMESPACE_END, namespace_end, .name = scopes[space])) {
        return false;
    }
    HOLDS(may(actor, MAY(ACCESS_CHANGE), CLUSTER));
    memset(&m.space[space], 0, sizeof m.space[space]);
    EACH(binding, b, bindings)
    {
        b->until_ms = covers(space, b->scope) ? 0 : b->until_ms;
    }
    EACH(api_token, k, tokens)
    {
        k->until_ms = covers(space, k->scope) ? 0 : k->until_ms;
    }
    EACH(setting, s, settings)
    {
        s->exists = s->exists && s->space != space;
    }
    return true;
}

/* A namespace's function and secret have the same name. */
static const char *content_name(unsigned space)
{
    return scopes[space - SHOP + SHOP_F];
}

static bool step_deploy_or_delete(void)
{
    const unsigned space = draw_space();
    const bool creates = draw(3) == 0;
    leader->spec.name = content_name(space);
    if (creates ? !AS(ADMIN, DEPLOY, deploy, .spec = &leader->spec, .revision = world_revision(1))
                : !AS(ADMIN, FUNCTION_DELETE, function_delete, .name = content_name(space))) {
        return false;
    }
    HOLDS(m.space[space].exists);
    m.space[space].function = creates;
    return true;
}

static bool step_set_or_delete_secret(void)
{
    const unsigned space = draw_space();
    const bool creates = draw(3) == 0;
    const char *name = content_name(space);
    if (creates ? !AS(ADMIN, SECRET_PUT, secret_put, .name = name, .value = bytes_of("x", 1))
                : !AS(ADMIN, SECRET_DELETE, secret_delete, .name = name)) {
        return false;
    }
    HOLDS(m.space[space].exists);
    m.space[space].secret = creates;
    return true;
}

/* Sets a limit for a namespace, or for a token's user. */
static bool step_set(void)
{
    struct setting s = {.space = draw_space(), .exists = true};
    (void)snprintf(s.key, sizeof s.key, "namespace.%s.running", scopes[s.space]);
    const struct api_token *k =
        m.tokens_count == 0 ? nullptr : &m.tokens[draw_recent(m.tokens_count)];
    if (k != nullptr && token_find(k) != nullptr) {
        (void)snprintf(s.key, sizeof s.key, "tenant.%s.running", token_find(k)->user);
        s.space = space_of[k->scope];
    }
    HOLDS(AS(ADMIN, SETTING, setting, .key = s.key, .value = "1"));
    struct setting *known = setting_find(s.key);
    *(known != nullptr ? known : &m.settings[m.settings_count++]) = s;
    return true;
}

static bool step_wait(void)
{
    const uint64_t ms = draw_duration() / 5;
    m.now_ms += ms;
    leader->now.unix_ms = m.now_ms;
    leader->now.mono_us += ms * 1000;
    follower->now = leader->now;
    return true;
}

static bool step_restore_snapshot(void)
{
    struct buffer snapshot = {};
    world_snapshot(follower, &snapshot);
    HOLDS(status_is_ok(core_restore(follower->core, follower->now,
                                    bytes_of(snapshot.data, snapshot.size), nullptr)));
    buffer_close(&snapshot);
    return true;
}

/* ---- What holds after every step ---- */

static void rights_check(unsigned scope)
{
    const struct access *a = &catalog()->access;
    struct access_scope parsed;
    HOLDS(status_is_ok(access_scope_parse(scopes[scope], &parsed, nullptr)));
    for (unsigned user = 0; user < USERS; user++) {
        HOLDS(access_rights(access_user_find(a, users[user]), &parsed, m.now_ms) ==
              user_rights(user, scope, m.now_ms));
    }
    EACH(api_token, k, tokens)
    {
        const uint32_t actual = access_token_rights(a, token_find(k), &parsed, m.now_ms);
        /* An independent token may have been tied to its creator since. */
        HOLDS((actual & ~token_rights(k, scope)) == 0);
        HOLDS(k->independent || actual == token_rights(k, scope));
    }
}

static void certificates_check(void)
{
    EACH(certificate, c, certificates)
    {
        const struct catalog_revoked *r = catalog_revoked_find(catalog(), "user", users[c->user]);
        const struct access_user *u = access_user_find(&catalog()->access, users[c->user]);
        const bool accepted = (r == nullptr || serial_is_of(c->who.serial, r->kept)) &&
                              status_is_ok(access_certificate_check(u, &c->who, nullptr));
        HOLDS(accepted == c->valid);
    }
}

static void contents_check(void)
{
    const struct catalog *c = catalog();
    for (unsigned space = SHOP; space < SPACES; space++) {
        HOLDS(access_has_namespace(&c->access, scopes[space]) == m.space[space].exists);
        HOLDS((catalog_function_find(c, content_name(space)) != nullptr) ==
              m.space[space].function);
        HOLDS((secrets_find(&c->secrets, content_name(space)) != nullptr) == m.space[space].secret);
    }
    EACH(setting, s, settings)
    {
        HOLDS((catalog_setting_find(c, s->key, nullptr) != nullptr) == s->exists);
    }
}

/* Returns whether the leader admits a call by the open peer 1, and closes the peer. */
static bool call_admitted(unsigned scope)
{
    const struct message call = {
        .type = MESSAGE_CALL, .request = 1, .call.function = scopes[scope]};
    const bool admitted = core_admit(leader->core, leader->now, 1, &call);
    core_peer_close(leader->core, leader->now, 1);
    forget_lines(leader);
    return admitted;
}

static void gate_check(void)
{
    const unsigned user = draw_user(), scope = SHOP_F + draw(2);
    struct identity who = {.role = ROLE_USER};
    (void)snprintf(who.name.text, sizeof who.name.text, "%s", users[user]);
    core_peer_open(leader->core, leader->now, 1, &who);
    HOLDS(call_admitted(scope) ==
          (!is_restricted(user) || (user_rights(user, scope, m.now_ms) & MAY(FUNCTION_CALL)) != 0));
    if (m.tokens_count > 0) {
        const struct api_token *k = &m.tokens[draw_recent(m.tokens_count)];
        const struct digest hash = token_hash(k);
        (void)snprintf(who.name.text, sizeof who.name.text, "token.%s", k->name);
        core_token_open(leader->core, 1, &who, &hash);
        HOLDS(!call_admitted(scope) || (token_rights(k, scope) & MAY(FUNCTION_CALL)) != 0);
    }
}

static void check(void)
{
    /* A join token that has lost its backing once has ended. */
    EACH(join_token, t, joins)
    {
        t->until_ms = m.now_ms < t->until_ms && join_is_backed(t) ? t->until_ms : 0;
    }
    /* Older values end with the current value. */
    EACH(api_token, k, tokens)
    {
        k->until_ms = token_current(k)->until_ms == 0 ? 0 : k->until_ms;
        HOLDS((token_find(k) != nullptr) == (m.now_ms < k->until_ms));
    }
    for (unsigned scope = 0; scope < SCOPES; scope++) {
        rights_check(scope);
    }
    certificates_check();
    contents_check();
    gate_check();
    HOLDS(catalog_digest(core_catalog(follower->core)) == catalog_digest(catalog()));
}

/* ---- Sequences ---- */

static void sequence_begin(void)
{
    const struct core_config config = {};
    leader = world_new(&config);
    follower = world_new(&config);
    leader->hold = true; /* What the leader proposes by itself would not reach the follower. */
    world_lead(leader, WORLD_TERM);
    memset(&m, 0, sizeof m);
    m.now_ms = leader->now.unix_ms;
    m.enforced = m.space[CLUSTER].exists = m.space[DEFAULT].exists = true;
    for (unsigned role = 0; role < CUSTOM; role++) {
        m.rights[role] = access_role_find(&catalog()->access, roles[role])->rights;
    }
    struct text roots[] = {{users[ADMIN]}};
    HOLDS(AS(NOBODY, ACCESS_FOUND, access_found, .mode = ACCESS_ENFORCE, .roots = roots,
             .roots_count = 1));
    bind(ADMIN, ROOT, CLUSTER, FOREVER);
    /* Mode enforce needs two break-glass users who have been seen. */
    const char *const keepers[] = {users[ADMIN], "safe"};
    for (size_t i = 0; i < countof(keepers); i++) {
        struct state_use seen = {
            .user = keepers[i], .scope = "cluster", .permission = "", .time_ms = m.now_ms};
        HOLDS(AS(ADMIN, USER_PUT, user_put, .name = keepers[i], .change = USER_EMERGENCY));
        HOLDS(AS(NOBODY, ACCESS_USED, access_used, .uses = &seen, .uses_count = 1));
    }
    m.user[ADMIN].break_glass = true;
}

static void rights_and_contents_follow_the_model(void **)
{
    static const struct {
        bool (*take)(void);
        unsigned weight;
    } steps[] = {
        {step_grant, 10},
        {step_revoke_binding, 6},
        {step_put_role, 2},
        {step_delete_role, 1},
        {step_invite, 12},
        {step_join, 10},
        {step_create_token, 8},
        {step_rotate_token, 8},
        {step_revoke_token, 1},
        {step_suspend_or_resume, 5},
        {step_mark_break_glass, 2},
        {step_remove_user, 1},
        {step_revoke_user, 1},
        {step_emergency, 2},
        {step_lower_mode, 2},
        {step_enforce, 2},
        {step_create_namespace, 6},
        {step_delete_namespace, 4},
        {step_deploy_or_delete, 3},
        {step_set_or_delete_secret, 3},
        {step_set, 3},
        {step_wait, 3},
        {step_restore_snapshot, 2},
    };
    unsigned weights = 0, taken[countof(steps)] = {};
    for (size_t i = 0; i < countof(steps); i++) {
        weights += steps[i].weight;
    }
    for (sequence = 0; sequence < SEQUENCES; sequence++) {
        sequence_begin();
        for (step = 0; step < STEPS; step++) {
            size_t i = 0;
            for (unsigned left = draw(weights); left >= steps[i].weight; i++) {
                left -= steps[i].weight;
            }
            taken[i] += steps[i].take();
            check();
        }
        (void)world_teardown((void **)&leader);
        (void)world_teardown((void **)&follower);
    }
    /* A cluster that refuses everything would pass all other checks. */
    for (size_t i = 0; i < countof(steps); i++) {
        HOLDS(taken[i] > 0);
    }
}

int main(void)
{
    const char *text = getenv("SKEP_NEW_SEED");
    seed = random_state = text == nullptr ? 1 : strtoull(text, nullptr, 10);
    const struct CMUnitTest tests[] = {cmocka_unit_test(rights_and_contents_follow_the_model)};
    return cmocka_run_group_tests_name("access_random", tests, nullptr, nullptr);
}
