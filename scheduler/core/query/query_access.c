/* What people ask about access. Everybody sees his own bindings; those of others take access.read
 * in their scope. */
#include "common/units.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/model/reserved_nodes.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/core/scaling/namespace_capacity.h"
#include "scheduler/state/access_callers.h"
#include "scheduler/state/access_holders.h"
#include "scheduler/state/access_invitations.h"
#include "scheduler/state/access_private.h"
#include "scheduler/state/sso.h"
#include "scheduler/state/user_certificates.h"

#include <stdio.h>
#include <string.h>

enum { OWNERS_TEXT_BYTES = 256, WORDS_MAX = 3, DAY_MS = 24 * 3600 * 1000, ADOPT_DAYS_MAX = 3650 };

static const char *asker_name(const struct core *c)
{
    return c->gate.asker == nullptr ? "" : c->gate.asker->who.name.text;
}

static void put_rights(struct table *t, const char *key, uint32_t rights)
{
    char text[ACCESS_RIGHTS_TEXT_BYTES];
    rights_text(rights, text);
    put(t, key, VALUE_TEXT, text);
}

/* ---- Bindings ---- */

static void binding_row(struct table *t, const struct access_binding *b)
{
    row_begin(t);
    put_number(t, "id", b->id);
    put(t, "user", VALUE_TEXT, b->user->name);
    put(t, "role", VALUE_TEXT, b->role->name);
    put(t, "scope", VALUE_TEXT, b->scope.text);
    put_number(t, "until_ms", b->until_ms);
    put(t, "by", VALUE_TEXT, b->by);
    put(t, "reason", VALUE_TEXT, b->reason);
    put_number(t, "created_ms", b->time_ms);
}

static bool binding_applies(const struct core *c, const struct access_binding *b, const char *user)
{
    return sso_binding_applies(access_user_find(&c->catalog.access, user), b);
}

static bool binding_shows(const struct core *c, const struct table *t,
                          const struct access_binding *b)
{
    return access_binding_live(b, core_rights_ms(c, t->now)) &&
           (binding_applies(c, b, asker_name(c)) || gate_may(c, MAY(ACCESS_READ), &b->scope));
}

struct status ask_bindings(const struct core *c, const struct query *q, struct table *t,
                           struct errmsg *)
{
    for (const struct access_binding *b = c->catalog.access.bindings; b != nullptr;
         b = b->hh.next) {
        if ((q->name[0] == '\0' || binding_applies(c, b, q->name)) && binding_shows(c, t, b)) {
            binding_row(t, b);
        }
    }
    return status_ok();
}

static void roles_append(char *out, size_t size, const struct access_role *role,
                         const struct access_scope *scope)
{
    size_t used = strlen(out);
    (void)snprintf(out + used, size - used, "%s%s@%s", used == 0 ? "" : ",", role->name,
                   scope->text);
}

static void own_roles_append(char *out, size_t size, const struct access_holding *h,
                             uint64_t now_ms)
{
    for (; h != nullptr; h = h->hh.next) {
        for (const struct access_binding *b = h->bindings; b != nullptr; b = b->next) {
            if (access_binding_live(b, now_ms)) {
                roles_append(out, size, b->role, &b->scope);
            }
        }
    }
}

/* The text is cut; skep access list has all. */
static void put_roles(struct table *t, const struct access_user *u, const struct access_token *k,
                      uint64_t now_ms)
{
    char text[4 * OWNERS_TEXT_BYTES] = "";
    if (k != nullptr) {
        roles_append(text, sizeof text, k->role, &k->scope);
    }
    const struct access_user *part;
    for (size_t i = 0; (part = sso_user_or_group(u, i)) != nullptr; i++) {
        own_roles_append(text, sizeof text, i > 0 && part->suspended ? nullptr : part->holdings,
                         now_ms);
    }
    put(t, "roles", VALUE_TEXT, text);
}

static void user_row(const struct core *c, struct table *t, const char *name,
                     const struct access_token *k)
{
    const struct access_user *u = access_user_find(&c->catalog.access, name);
    row_begin(t);
    put(t, "user", VALUE_TEXT, name);
    put(t, "kind", VALUE_TEXT,
        k != nullptr                          ? "token"
        : u != nullptr && u->emergency        ? "emergency"
        : sso_is_group(&c->catalog.access, u) ? "group"
        : access_is_caller(u)                 ? "function"
                                              : "person");
    put(t, "state", VALUE_TEXT,
        access_user_revoked(&c->catalog, name) ? "revoked"
        : u != nullptr && u->suspended         ? "suspended"
                                               : "active");
    put_roles(t, u, k, core_rights_ms(c, t->now));
    put_number(t, "seen_ms", k != nullptr ? k->used_ms : u != nullptr ? u->seen_ms : 0);
}

struct status ask_whoami(const struct core *c, const struct query *, struct table *t,
                         struct errmsg *)
{
    bool token = c->gate.asker != nullptr && c->gate.asker->by_token;
    user_row(c, t, asker_name(c),
             token ? access_token_shown(&c->catalog.access, &c->gate.asker->token, 0) : nullptr);
    put(t, "mode", VALUE_TEXT, access_mode_name(core_access_mode(c)));
    put_bool(t, "audit_by_namespace",
             !gate_may(c, MAY(AUDIT_READ), &access_cluster) &&
                 access_somewhere(access_user_find(&c->catalog.access, asker_name(c)),
                                  MAY(ACCESS_READ), core_rights_ms(c, t->now)));
    const struct access_user *u = access_user_find(&c->catalog.access, asker_name(c));
    put_bool(t, "personal_token",
             c->gate.asker != nullptr && c->gate.asker->personal && !c->gate.asker->invited);
    if (u != nullptr && u->link != nullptr) {
        put(t, "login_strength", VALUE_TEXT, u->link->strength);
        put_number(t, "login_until_ms", (uint64_t)c->gate.asker->who.not_after_s * 1000);
    }
    return status_ok();
}

static bool is_current(const struct core *c, const struct table *t,
                       const struct user_certificate *k)
{
    return core_rights_ms(c, t->now) < k->until_ms && !user_certificate_has_ended(&c->catalog, k);
}

/* The serials of a user's certificates, separated by spaces. */
struct serials {
    char text[USER_CERTIFICATES_USER_MAX * SERIAL_STRING_BYTES];
    UT_hash_handle hh;
};

static struct serials *serials_by_user(const struct core *c, const struct table *t, struct arena *a)
{
    struct serials *all = nullptr, *s;
    for (const struct user_certificate *k = c->catalog.access.certificates; k != nullptr;
         k = k->hh.next) {
        if (!is_current(c, t, k)) {
            continue;
        }
        HASH_FIND_STR(all, k->user, s);
        if (s == nullptr) {
            s = mem_must(arena_zalloc(a, 1, sizeof *s));
            HASH_ADD_KEYPTR(hh, all, k->user, strlen(k->user), s);
        }
        const size_t used = strlen(s->text);
        (void)snprintf(s->text + used, sizeof s->text - used, "%s%s", used == 0 ? "" : " ",
                       k->serial);
    }
    return all;
}

/* u may be NULL. */
static void holder_user_row(const struct core *c, struct table *t, const char *name,
                            const struct access_user *u, const struct serials *all)
{
    const struct serials *own;
    HASH_FIND_STR(all, name, own);
    user_row(c, t, name, nullptr);
    put(t, "certificates", VALUE_TEXT, own == nullptr ? "" : own->text);
    put_number(t, "certificate_ms", u == nullptr || u->invited ? 0 : u->holder_ms);
    put(t, "invited_by", VALUE_TEXT, u == nullptr ? "" : u->invited_by);
}

struct status ask_users(const struct core *c, const struct query *, struct table *t,
                        struct errmsg *)
{
    struct arena a = {};
    struct serials *serials = serials_by_user(c, t, &a);
    for (const struct access_user *u = c->catalog.access.users; u != nullptr; u = u->hh.next) {
        holder_user_row(c, t, u->name, u, serials);
    }
    static const char prefix[] = "user/";
    for (const struct catalog_revoked *r = c->catalog.revoked; r != nullptr; r = r->hh.next) {
        const char *name = r->what + strlen(prefix);
        if (strncmp(r->what, prefix, strlen(prefix)) == 0 &&
            access_user_find(&c->catalog.access, name) == nullptr) {
            holder_user_row(c, t, name, nullptr, serials);
        }
    }
    HASH_CLEAR(hh, serials);
    arena_close(&a);
    return status_ok();
}

struct status ask_certificates(const struct core *c, const struct query *, struct table *t,
                               struct errmsg *)
{
    for (const struct user_certificate *k = c->catalog.access.certificates; k != nullptr;
         k = k->hh.next) {
        if (is_current(c, t, k)) {
            row_begin(t);
            put(t, "serial", VALUE_TEXT, k->serial);
            put(t, "user", VALUE_TEXT, k->user);
            put(t, "address", VALUE_TEXT, k->address);
            put_number(t, "created_ms", k->time_ms);
            put_number(t, "seen_ms", k->seen_ms);
            put_number(t, "until_ms", k->until_ms);
        }
    }
    return status_ok();
}

static const char *token_state(const struct access *a, const struct access_token *k,
                               uint64_t now_ms)
{
    if (now_ms >= k->until_ms) {
        return "expired";
    }
    if (!status_is_ok(sso_token_check(a, k, now_ms, nullptr))) {
        return "lapsed";
    }
    return access_token_restricted(a, k, now_ms) ? "restricted" : "active";
}

/* Returns when the last of the token's older values expires; 0: none is valid. */
static uint64_t overlap_until_ms(const struct access_token *k, uint64_t now_ms)
{
    uint64_t until_ms = 0;
    for (const struct access_token *v = k->older; v != nullptr; v = v->older) {
        until_ms = v->until_ms > now_ms && v->until_ms > until_ms ? v->until_ms : until_ms;
    }
    return until_ms;
}

static const char *token_kind_name(enum token_kind kind)
{
    static const char *const names[TOKEN_KINDS] = {[TOKEN_PROGRAM] = "token",
                                                   [TOKEN_EARLIER] = "token",
                                                   [TOKEN_INVITATION] = "invitation",
                                                   [TOKEN_LOGIN] = "login",
                                                   [TOKEN_REPLACEMENT] = "invitation"};
    return names[kind];
}

struct status ask_api_tokens(const struct core *c, const struct query *, struct table *t,
                             struct errmsg *)
{
    for (const struct access_token *k = c->catalog.access.tokens; k != nullptr; k = k->hh.next) {
        if (gate_may(c, MAY(ACCESS_READ), &k->scope)) {
            row_begin(t);
            put(t, "token", VALUE_TEXT, k->name);
            put(t, "role", VALUE_TEXT, k->role->name);
            put(t, "scope", VALUE_TEXT, k->scope.text);
            put(t, "state", VALUE_TEXT,
                token_state(&c->catalog.access, k, core_rights_ms(c, t->now)));
            put_number(t, "until_ms", k->until_ms);
            put_number(t, "used_ms", k->used_ms);
            put(t, "by", VALUE_TEXT, access_token_giver(&c->catalog.access, k));
            put_number(t, "created_ms", k->time_ms);
            put(t, "user", VALUE_TEXT, k->kind == TOKEN_LOGIN ? k->name : k->user);
            put_number(t, "overlap_until_ms", overlap_until_ms(k, core_rights_ms(c, t->now)));
            put(t, "kind", VALUE_TEXT, token_kind_name(k->kind));
        }
    }
    return status_ok();
}

static void role_row(struct table *t, const struct access_role *r, bool built_in)
{
    row_begin(t);
    put(t, "role", VALUE_TEXT, r->name);
    put_bool(t, "built_in", built_in);
    put_rights(t, "may", r->rights);
}

struct status ask_roles(const struct core *c, const struct query *, struct table *t,
                        struct errmsg *)
{
    for (size_t i = 0; access_role_built_in(i) != nullptr; i++) {
        const struct access_role *r = access_role_built_in(i);
        if (access_role_find(&c->catalog.access, r->name) == r) {
            role_row(t, r, true);
        }
    }
    for (const struct access_role *r = c->catalog.access.roles; r != nullptr; r = r->hh.next) {
        role_row(t, r, false);
    }
    return status_ok();
}

/* ---- Namespaces ---- */

struct access_tally {
    struct access_scope space;
    uint64_t time_ms, functions;
    char owners[OWNERS_TEXT_BYTES];
    UT_hash_handle hh;
};

static void tally_add(const struct core *c, const struct query *q, struct table *t,
                      struct access_tally **all, const struct access_namespace *n)
{
    struct access_scope space = {.text = ""};
    memcpy(space.text, n->name, sizeof n->name);
    if ((q->name[0] == '\0' || strcmp(q->name, n->name) == 0) && gate_may(c, RIGHTS_ALL, &space)) {
        struct access_tally *k = mem_must(arena_zalloc(&t->arena, 1, sizeof *k));
        *k = (struct access_tally){.space = space, .time_ms = n->time_ms};
        HASH_ADD_STR(*all, space.text, k);
    }
}

static void put_quota(struct table *t, const char *key, uint64_t limit)
{
    if (limit != CAPACITY_NO_QUOTA) {
        put_number(t, key, limit);
    }
}

static void put_capacity(struct table *t, struct namespace_capacity n)
{
    put_number(t, "weight", n.weight);
    put_number(t, "share_percent", (n.share_milli + 5) / 10);
    put_number(t, "fair_share_percent", (n.fair_share_milli + 5) / 10);
    put_number(t, "cpu_reserved_millis", n.cpu_millis);
    put_quota(t, "cpu_quota_millis", n.cpu_quota_millis);
    put_number(t, "memory_reserved_bytes", n.memory_bytes);
    put_quota(t, "memory_quota_bytes", n.memory_quota_bytes);
    put_number(t, "gpu_reserved_millis", n.gpu_millis);
    put_quota(t, "gpu_quota_millis", n.gpu_quota_millis);
    /* Unlike a node's, cpu_reserved_millis includes idle instances. Clients read it, so it
     * stays. */
    put_number(t, "cpu_requested_millis", n.cpu_millis);
}

static void put_switches(const struct core *c, struct table *t, const struct access_scope *space)
{
    const struct access_namespace *n = access_namespace_find(&c->catalog.access, space->text);
    put_bool(t, "private", n != nullptr && n->is_private);
    put_bool(t, "gvisor", n != nullptr && n->gvisor);
    const char *nodes = reserved_nodes_of(&c->catalog, space->text);
    const bool confined = reserved_nodes_confine(&c->catalog, space->text);
    if (nodes[0] != '\0' || confined) {
        put(t, "nodes", VALUE_TEXT, nodes);
        put_bool(t, "confined", confined);
    }
    if (n != nullptr && n->opened_ms != 0) {
        put_number(t, "opened_ms", n->opened_ms);
        put(t, "opened", VALUE_TEXT, n->opened);
    }
}

struct status ask_namespaces(const struct core *c, const struct query *q, struct table *t,
                             struct errmsg *msg)
{
    struct access_tally *all = nullptr, *k;
    tally_add(c, q, t, &all, &(struct access_namespace){.name = NAMESPACE_DEFAULT});
    for (const struct access_namespace *n = c->catalog.access.namespaces; n != nullptr;
         n = n->hh.next) {
        tally_add(c, q, t, &all, n);
    }
    if (all == nullptr && q->name[0] != '\0') {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "no namespace is named %.80s; see skep namespace list", q->name);
    }
    for (const struct catalog_function *f = c->catalog.functions; f != nullptr; f = f->hh.next) {
        struct name space;
        qname_namespace(f->name, &space);
        HASH_FIND_STR(all, space.text, k);
        if (k != nullptr) {
            k->functions++;
        }
    }
    for (const struct access_binding *b = c->catalog.access.bindings; b != nullptr;
         b = b->hh.next) {
        HASH_FIND_STR(all, b->scope.text, k);
        if (k != nullptr && strcmp(b->role->name, "owner") == 0 &&
            access_binding_live(b, core_rights_ms(c, t->now))) {
            size_t used = strlen(k->owners);
            (void)snprintf(k->owners + used, sizeof k->owners - used, "%s%s", used == 0 ? "" : ",",
                           b->user->name);
        }
    }
    const uint64_t active_weight = namespace_active_weight(c);
    for (k = all; k != nullptr; k = k->hh.next) {
        row_begin(t);
        put(t, "namespace", VALUE_TEXT, k->space.text);
        put(t, "owners", VALUE_TEXT, k->owners);
        put_number(t, "functions", k->functions);
        put_number(t, "created_ms", k->time_ms);
        put_switches(c, t, &k->space);
        put_capacity(t, namespace_capacity_among(c, k->space.text, active_weight));
    }
    HASH_CLEAR(hh, all);
    return status_ok();
}

/* ---- Who can, and can he ---- */

struct inquiry {
    char user[ACCESS_SCOPE_BYTES + 1];
    uint32_t right;
    struct access_scope scope;
};

/* "[USER] PERMISSION [SCOPE]"; without a scope, the cluster. */
static struct status inquiry_parse(const char *text, bool with_user, struct inquiry *out,
                                   struct errmsg *msg)
{
    char words[WORDS_MAX][ACCESS_SCOPE_BYTES + 1] = {""};
    size_t at = with_user ? 0 : 1;
    for (text += strspn(text, " "); *text != '\0'; text += strspn(text, " ")) {
        size_t size = strcspn(text, " ");
        if (at == WORDS_MAX || size > ACCESS_SCOPE_BYTES) {
            return status_fail(msg, STATUS_INVALID, "expected %sPERMISSION [SCOPE]",
                               with_user ? "USER " : "");
        }
        memcpy(words[at++], text, size);
        text += size;
    }
    enum permission p = PERMISSION_COUNT_;
    TRY(permission_parse(words[1], &p, msg));
    memcpy(out->user, words[0], sizeof out->user);
    out->right = UINT32_C(1) << p;
    return access_scope_parse(words[2][0] == '\0' ? access_cluster.text : words[2], &out->scope,
                              msg);
}

static bool binding_gives(const struct access *a, const struct access_binding *b,
                          const struct inquiry *i, uint64_t now_ms)
{
    return access_binding_live(b, now_ms) && !b->user->suspended &&
           access_scope_holds(&b->scope, &i->scope) &&
           (access_role_usable(a, b->role, &b->scope, &i->scope) & i->right) != 0;
}

static void holder_row(struct table *t, const char *user, const struct access_role *role,
                       const struct access_scope *scope, uint64_t until_ms, uint64_t binding)
{
    row_begin(t);
    put(t, "user", VALUE_TEXT, user);
    put(t, "role", VALUE_TEXT, role->name);
    put(t, "scope", VALUE_TEXT, scope->text);
    put_number(t, "until_ms", until_ms);
    put_number(t, "binding", binding);
}

/* Lists the users who have a group's binding, as of their last logins. */
static void member_rows(const struct core *c, struct table *t, const struct access_binding *b)
{
    for (const struct access_user *u = c->catalog.access.users;
         u != nullptr && b->user->members > 0; u = u->hh.next) {
        if (u->link != nullptr && !u->suspended && sso_binding_applies(u, b)) {
            holder_row(t, u->name, b->role, &b->scope, b->until_ms, b->id);
            put(t, "group", VALUE_TEXT, b->user->name);
        }
    }
}

/* Narrows the inquiry to a holder's scope that lies inside it. Everybody may ask about the cluster,
 * but learns only of the namespaces that are visible to them. */
static struct inquiry inquiry_at(const struct core *c, const struct inquiry *i,
                                 const struct access_scope *held)
{
    struct inquiry at = *i;
    if (access_scope_holds(&i->scope, held) && gate_may(c, RIGHTS_ALL, held)) {
        at.scope = *held;
    }
    return at;
}

/* For everybody who has any right in the scope: people may know who reads their data. */
struct status ask_access_who(const struct core *c, const struct query *q, struct table *t,
                             struct errmsg *msg)
{
    const struct access *a = &c->catalog.access;
    const uint64_t now_ms = core_rights_ms(c, t->now);
    struct inquiry i;
    TRY(inquiry_parse(q->name, false, &i, msg));
    if (!access_scope_is_cluster(&i.scope) && !gate_may(c, RIGHTS_ALL, &i.scope)) {
        return access_refusal(a, asker_name(c), MAY(FUNCTION_READ), &i.scope, now_ms, msg);
    }
    for (const struct access_binding *b = a->bindings; b != nullptr; b = b->hh.next) {
        const struct inquiry at = inquiry_at(c, &i, &b->scope);
        if (binding_gives(a, b, &at, now_ms) && !access_user_revoked(&c->catalog, b->user->name)) {
            holder_row(t, b->user->name, b->role, &b->scope, b->until_ms, b->id);
            member_rows(c, t, b);
        }
    }
    for (const struct access_token *k = a->tokens; k != nullptr; k = k->hh.next) {
        const struct inquiry at = inquiry_at(c, &i, &k->scope);
        if ((access_token_rights(a, k, &at.scope, now_ms) & i.right) != 0) {
            holder_row(t, k->user, k->role, &k->scope, k->until_ms, 0);
        }
    }
    return status_ok();
}

/* Finds a token with the permission, which is or may be the login of the inquiry's user. */
static const struct access_token *person_token_giving(const struct core *c, const struct inquiry *i,
                                                      uint64_t now_ms)
{
    const struct access *a = &c->catalog.access;
    for (const struct access_token *k = a->tokens; k != nullptr; k = k->hh.next) {
        if (strcmp(k->name, i->user) == 0 && access_token_may_be_person(&c->catalog, k) &&
            (access_token_rights(a, k, &i->scope, now_ms) & i->right) != 0) {
            return k;
        }
    }
    return nullptr;
}

struct status ask_access_can(const struct core *c, const struct query *q, struct table *t,
                             struct errmsg *msg)
{
    const struct access *a = &c->catalog.access;
    const uint64_t now_ms = core_rights_ms(c, t->now);
    struct inquiry i;
    TRY(inquiry_parse(q->name, true, &i, msg));
    if (strcmp(i.user, asker_name(c)) != 0 && !gate_may(c, MAY(ACCESS_READ), &i.scope)) {
        return access_refusal(a, asker_name(c), MAY(ACCESS_READ), &i.scope, now_ms, msg);
    }
    const bool revoked = access_user_revoked(&c->catalog, i.user);
    const struct access_user *u = revoked ? nullptr : access_user_find(a, i.user);
    const struct access_binding *b =
        access_is_caller(u) ? access_caller_binding(&c->catalog, u, i.right, &i.scope, now_ms)
                            : access_binding_giving(a, u, i.right, &i.scope, now_ms);
    const struct access_token *k = access_token_find(a, i.user);
    /* A refusal names a token's role and scope, which may be another namespace. */
    bool hidden = strncmp(i.user, ACCESS_TOKEN_PREFIX, strlen(ACCESS_TOKEN_PREFIX)) == 0 &&
                  strcmp(i.user, asker_name(c)) != 0 &&
                  (k == nullptr || !gate_may(c, MAY(ACCESS_READ), &k->scope));
    k = (access_token_rights(a, k, &i.scope, now_ms) & i.right) != 0 ? k : nullptr;
    if (b == nullptr && k == nullptr && gate_may(c, MAY(ACCESS_READ), &i.scope)) {
        k = person_token_giving(c, &i, now_ms);
    }
    const char *role = b != nullptr ? b->role->name : k != nullptr ? k->role->name : "";
    const char *scope = b != nullptr ? b->scope.text : k != nullptr ? k->scope.text : "";
    struct errmsg why = {.text = ""};
    if (b != nullptr || k != nullptr) {
        (void)snprintf(why.text, sizeof why.text, "%s is %s in %s%s%s",
                       b != nullptr ? i.user : k->user, role, scope,
                       b != nullptr && b->user != u ? " through " : "",
                       b != nullptr && b->user != u ? b->user->name : "");
    } else if (revoked) {
        (void)snprintf(why.text, sizeof why.text, "%s was removed or revoked; see skep ca list",
                       i.user);
    } else if (hidden) {
        (void)snprintf(why.text, sizeof why.text,
                       "%s is not a token with that permission; see skep token list", i.user);
    } else {
        status_ignore(access_refusal(a, i.user, i.right, &i.scope, now_ms, &why));
    }
    row_begin(t);
    put_bool(t, "allowed", b != nullptr || k != nullptr);
    put_number(t, "binding", b != nullptr ? b->id : 0);
    put(t, "role", VALUE_TEXT, role);
    put(t, "scope", VALUE_TEXT, scope);
    put(t, "why", VALUE_TEXT, why.text);
    return status_ok();
}

/* ---- From what people did to bindings ---- */

struct wanted_rights {
    struct access_use_key key; /* its permission is zero */
    uint32_t rights;
    UT_hash_handle hh;
};

static void wanted_add(struct table *t, struct wanted_rights **all, const char *user,
                       const struct access_scope *scope, uint32_t right)
{
    const struct access_use_key key = access_use_key(user, scope, 0);
    struct wanted_rights *w;
    HASH_FIND(hh, *all, &key, sizeof key, w);
    if (w == nullptr) {
        w = mem_must(arena_zalloc(&t->arena, 1, sizeof *w));
        w->key = key;
        HASH_ADD(hh, *all, key, sizeof w->key, w);
    }
    w->rights |= right;
}

/* The strongest role that a use needs comes first, and may make others needless. */
static void wanted_rows(const struct access *a, struct table *t, const struct wanted_rights *w)
{
    for (uint32_t left = w->rights; left != 0;) {
        size_t strongest = 0;
        for (uint32_t each = left; each != 0; each &= each - 1) {
            size_t i = access_role_weakest(a, each & -each);
            strongest = i > strongest ? i : strongest;
        }
        const struct access_role *role = access_role_built_in(strongest);
        uint32_t gives = access_role_rights(role, &w->key.scope);
        row_begin(t);
        put(t, "user", VALUE_TEXT, w->key.user);
        put(t, "role", VALUE_TEXT, role->name);
        put(t, "scope", VALUE_TEXT, w->key.scope.text);
        put_rights(t, "used", gives & w->rights);
        put_rights(t, "unused", gives & ~w->rights);
        left &= ~role->rights;
    }
}

/* What was used somewhere, as a list is, counts for the namespace default. */
struct status ask_access_adopt(const struct core *c, const struct query *q, struct table *t,
                               struct errmsg *msg)
{
    const struct access *a = &c->catalog.access;
    const struct access_scope usual = {.text = NAMESPACE_DEFAULT};
    const uint64_t now_ms = core_rights_ms(c, t->now);
    uint64_t days = 30;
    if (q->name[0] != '\0' &&
        (!status_is_ok(unit_parse(UNIT_COUNT, q->name, strlen(q->name), &days, nullptr)) ||
         days == 0 || days > ADOPT_DAYS_MAX)) {
        return status_fail(msg, STATUS_INVALID, "--days: not between 1 and %d", ADOPT_DAYS_MAX);
    }
    struct wanted_rights *all = nullptr;
    for (const struct access_use *u = a->uses; u != nullptr; u = u->hh.next) {
        if (u->time_ms + days * DAY_MS > now_ms && !access_use_allowed(a, u, now_ms)) {
            wanted_add(t, &all, u->key.user, u->key.scope.text[0] == '\0' ? &usual : &u->key.scope,
                       UINT32_C(1) << u->key.permission);
        }
    }
    for (const struct wanted_rights *w = all; w != nullptr; w = w->hh.next) {
        wanted_rows(a, t, w);
    }
    HASH_CLEAR(hh, all);
    return status_ok();
}

static void unchecked_row(void *data, const struct access_unchecked *found)
{
    struct table *t = data;
    const struct access_binding *b = found->binding;
    const struct access_token *k = found->token;
    row_begin(t);
    put(t, "kind", VALUE_TEXT, b != nullptr ? "binding" : k != nullptr ? "token" : "break-glass");
    put(t, "user", VALUE_TEXT,
        b != nullptr   ? b->user->name
        : k != nullptr ? k->user
                       : found->emergency->name);
    put(t, "role", VALUE_TEXT,
        b != nullptr   ? b->role->name
        : k != nullptr ? k->role->name
                       : "root");
    put(t, "scope", VALUE_TEXT,
        b != nullptr   ? b->scope.text
        : k != nullptr ? k->scope.text
                       : access_cluster.text);
    put(t, "by", VALUE_TEXT, b != nullptr ? b->by : k != nullptr ? k->by : "");
    put_number(t, "until_ms", b != nullptr ? b->until_ms : k != nullptr ? k->until_ms : 0);
    put_number(t, "binding", b != nullptr ? b->id : 0);
}

struct status ask_access_unchecked(const struct core *c, const struct query *, struct table *t,
                                   struct errmsg *)
{
    access_unchecked_each(&c->catalog.access, core_rights_ms(c, t->now), unchecked_row, t);
    return status_ok();
}
