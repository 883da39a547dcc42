/* Whose certificates the cluster takes: join tokens, revocations, and names that change hands. */
#include "proto/stored_versions.h"
#include "scheduler/state/access_clock.h"
#include "scheduler/state/access_internal.h"
#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/catalog_restore.h"
#include "scheduler/state/namespace_limits.h"
#include "scheduler/state/node_labels.h"
#include "scheduler/state/personal_tokens.h"
#include "scheduler/state/pool_joins.h"
#include "scheduler/state/pools_internal.h"
#include "scheduler/state/revoked_list.h"
#include "scheduler/state/user_certificates.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { HOUR_MS = 3600 * 1000 };

/* The reason of revocations that no person has asked for. */
static const char given_anew[] = "joined by another machine";

/* ---- Revocations ---- */

static void who_format(const char *role, const char *name, char out[CATALOG_TEXT_BYTES_MAX])
{
    (void)snprintf(out, CATALOG_TEXT_BYTES_MAX, "%s/%s", role, name);
}

struct catalog_revoked *catalog_revoked_find(const struct catalog *c, const char *role,
                                             const char *name)
{
    struct catalog_revoked *r;
    char who[CATALOG_TEXT_BYTES_MAX];
    who_format(role, name, who);
    HASH_FIND_STR(c->revoked, who, r);
    return r;
}

bool catalog_revocation_is_automatic(const char *reason)
{
    return strcmp(reason, given_anew) == 0;
}

const char *catalog_family_of(const struct catalog *c, const char *user)
{
    const struct catalog_revoked *name = catalog_revoked_find(c, role_name(ROLE_USER), user);
    for (const struct catalog_revoked *r = c->revoked; name != nullptr && r != nullptr;
         r = r->hh.next) {
        if (serial_is_of(r->what, name->kept)) {
            return "";
        }
    }
    return name == nullptr ? "" : name->kept;
}

/* A serial may be a user's. */
static uint64_t needed_until_ms(const struct catalog *c, const struct catalog_revoked *r)
{
    const bool of_user = strchr(r->what, '/') == nullptr ||
                         access_actor(&(struct command){.by = r->what})[0] != '\0';
    const uint32_t since = of_user ? VERSION_19 : VERSION_20;
    return r->time_ms + (catalog_cluster_version(c) >= since ? CATALOG_REVOKED_USER_MS_MIN
                                                             : CATALOG_REVOKED_MS_MIN);
}

/* The oldest goes, once no certificate can live that schedulers signed before. Certificates that
 * people issue may live longer: nothing goes before its place is needed. */
static struct status revoked_make_room(struct catalog *c, struct errmsg *msg)
{
    if (HASH_COUNT(c->revoked) < CATALOG_REVOKED_MAX) {
        return status_ok();
    }
    struct catalog_revoked *oldest = c->revoked;
    for (struct catalog_revoked *r = c->revoked; r != nullptr; r = r->hh.next) {
        oldest = needed_until_ms(c, r) < needed_until_ms(c, oldest) ? r : oldest;
    }
    if (catalog_cluster_version(c) < VERSION_5) {
        return status_fail(msg, STATUS_LIMIT,
                           "%d revocations are stored, which is the limit; dropping the oldest "
                           "needs cluster version %d: see skep cluster status",
                           CATALOG_REVOKED_MAX, VERSION_5);
    }
    uint64_t ends_ms = needed_until_ms(c, oldest);
    if (ends_ms > c->time_ms) {
        return status_fail(msg, STATUS_LIMIT,
                           "%d revocations are stored, which is the limit, and the oldest is still "
                           "needed: try again in %" PRIu64 " hours",
                           CATALOG_REVOKED_MAX, (ends_ms - c->time_ms + HOUR_MS - 1) / HOUR_MS);
    }
    revoked_list_entry_removed(c);
    HASH_DEL(c->revoked, oldest);
    mem_free(oldest);
    return status_ok();
}

/* kept: the family that goes on, "" for none. What is revoked again is as young as new. */
static struct status revoked_put(struct catalog *c, const char *what, const char *reason,
                                 const char *kept, struct errmsg *msg)
{
    struct catalog_revoked r = {.time_ms = c->time_ms}, *known;
    TRY(catalog_take_text("what to revoke", what, r.what, sizeof r.what, msg));
    TRY(catalog_take_text("reason", reason, r.reason, sizeof r.reason, msg));
    TRY(catalog_take_text("family", kept, r.kept, sizeof r.kept, msg));
    HASH_FIND_STR(c->revoked, what, known);
    TRY(known == nullptr ? revoked_make_room(c, msg) : status_ok());
    personal_tokens_revoke(&c->access, &r);
    user_certificates_revoke(&c->access, what);
    if (kept[0] == '\0' && strncmp(what, "web/", strlen("web/")) == 0) {
        (void)catalog_texts_remove(&c->gateways, what + strlen("web/"));
    }
    if (known == nullptr) {
        known = mem_must(mem_dup(&r, sizeof r));
        HASH_ADD_STR(c->revoked, what, known);
        revoked_list_entry_put(c, known);
        return status_ok();
    }
    if (strcmp(known->kept, kept) != 0) {
        if (kept[0] == '\0') {
            memcpy(known->reason, r.reason, sizeof known->reason);
        }
        memcpy(known->kept, r.kept, sizeof known->kept);
        revoked_list_entry_put(c, known);
    }
    if (catalog_cluster_version(c) >= VERSION_5) {
        known->time_ms = r.time_ms;
    }
    return status_ok();
}

struct status catalog_apply_revoke(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    TRY(access_revoke_check(c, cmd, msg));
    const char *what = cmd->command_revoke.what;
    TRY(revoked_put(c, what, cmd->command_revoke.reason, "", msg));
    if (!access_tracks_holders(c)) {
        return status_ok();
    }
    access_joins_revoke(c, what);
    const char *user = access_actor(&(struct command){.by = what});
    if (user[0] != '\0') {
        access_tell_revoked(c, user, msg);
        access_user_tokens_end(c, user);
    }
    return status_ok();
}

struct status catalog_revocation_add(struct catalog *c, const char *what, const char *reason,
                                     struct errmsg *msg)
{
    TRY(revoked_put(c, what, reason, "", msg));
    access_joins_revoke(c, what);
    return status_ok();
}

struct status catalog_user_revoke(struct catalog *c, const char *name, const char *reason,
                                  struct errmsg *msg)
{
    char who[CATALOG_TEXT_BYTES_MAX];
    who_format(role_name(ROLE_USER), name, who);
    return catalog_revocation_add(c, who, reason, msg);
}

struct status catalog_user_keep_family(struct catalog *c, const char *name, const char *family,
                                       struct errmsg *msg)
{
    char who[CATALOG_TEXT_BYTES_MAX];
    who_format(role_name(ROLE_USER), name, who);
    return revoked_put(c, who, given_anew, family, msg);
}

struct status catalog_node_forget(struct catalog *c, const char *name, struct errmsg *msg)
{
    if (!pool_certificate_end(c, name) && catalog_cluster_version(c) >= VERSION_5) {
        char who[CATALOG_TEXT_BYTES_MAX];
        who_format(role_name(ROLE_AGENT), name, who);
        TRY(revoked_put(c, who, "node removed", "", msg));
    }
    struct catalog_node *n = catalog_node_find(c, name);
    if (n != nullptr) {
        node_labels_clear(c, n);
        HASH_DEL(c->nodes, n);
        mem_free(n);
    }
    return status_ok();
}

struct status catalog_apply_node_remove(struct catalog *c, const struct command *cmd,
                                        struct errmsg *msg)
{
    const char *name = cmd->command_node_remove.name;
    if (catalog_node_find(c, name) == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no node is named %.80s", name);
    }
    TRY(catalog_node_forget(c, name, msg));
    machines_follow_node(c, name);
    return status_ok();
}

struct status catalog_apply_gateway(struct catalog *c, const struct command *cmd,
                                    struct errmsg *msg)
{
    const struct command_gateway *g = &cmd->command_gateway;
    struct name name;
    TRY(name_parse("gateway name", g->name, strlen(g->name), &name, msg));
    if (!g->forget) {
        const struct catalog_revoked *r = catalog_revoked_find(c, role_name(ROLE_WEB), g->name);
        return r != nullptr && r->kept[0] == '\0'
                   ? status_fail(msg, STATUS_DENIED, "gateway %s is revoked", g->name)
                   : catalog_texts_put(&c->gateways, CATALOG_GATEWAYS_MAX, "gateway", g->name, "",
                                       msg);
    }
    if (!catalog_has_gateway(c, g->name)) {
        return status_fail(msg, STATUS_NOT_FOUND, "no gateway is named %s", g->name);
    }
    char who[CATALOG_TEXT_BYTES_MAX];
    who_format(role_name(ROLE_WEB), g->name, who);
    TRY(g->revoke ? revoked_put(c, who, "gateway removed", "", msg) : status_ok());
    (void)catalog_texts_remove(&c->gateways, g->name);
    return status_ok();
}

/* It may come back wiped, with its certificate or one that people issue. What people have revoked
 * stays so, also when the name was given anew since. */
void catalog_scheduler_left(struct catalog *c, const char *name)
{
    /* With the token that it joined by, the scheduler could add itself again. */
    for (struct catalog_token *t = c->tokens;
         t != nullptr && catalog_cluster_version(c) >= VERSION_10; t = t->hh.next) {
        if (strcmp(t->role, role_name(ROLE_SCHEDULER)) == 0 && strcmp(t->used_by, name) == 0) {
            (void)snprintf(t->ended, sizeof t->ended, "its scheduler was removed");
        }
    }
    struct catalog_revoked *r = catalog_revoked_find(c, role_name(ROLE_SCHEDULER), name);
    if (r != nullptr && r->kept[0] != '\0' && catalog_revocation_is_automatic(r->reason)) {
        HASH_DEL(c->revoked, r);
        mem_free(r);
        revoked_list_entry_removed(c);
    }
}

/* ---- Join tokens ---- */

static void tokens_expire(struct catalog *c)
{
    struct catalog_token *t, *next;
    HASH_ITER(hh, c->tokens, t, next) {
        const bool spent = token_is_reusable(t) && (t->uses >= t->uses_max || t->ended[0] != '\0');
        if (spent && t->expires_ms > c->time_ms + POOL_TOKEN_LISTED_MS) {
            t->expires_ms = c->time_ms + POOL_TOKEN_LISTED_MS;
        }
        if (t->expires_ms < c->time_ms) {
            HASH_DEL(c->tokens, t);
            mem_free(t);
        }
    }
}

static struct status token_fits(const struct catalog *c, const char *grant, struct errmsg *msg)
{
    TRY(namespace_fits(c, STORED_JOIN_TOKENS, namespace_of_grant(grant).text, 1, msg));
    uint64_t count = 0;
    for (const struct catalog_token *t = c->tokens; t != nullptr; t = t->hh.next) {
        count += !token_is_of_machine(t);
    }
    return count < namespaces_total_max(c, STORED_JOIN_TOKENS)
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT,
                             "%d join tokens are outstanding, which is the limit",
                             CATALOG_TOKENS_MAX);
}

struct status catalog_apply_token_create(struct catalog *c, const struct command *cmd,
                                         struct errmsg *msg)
{
    const struct command_token_create *create = &cmd->command_token_create;
    tokens_expire(c);
    struct catalog_token t = {.expires_ms = create->expires_ms + c->clock_ahead_ms,
                              .provisional = c->clock_ahead_ms != 0};
    TRY(catalog_take_text("token id", create->id, t.id, sizeof t.id, msg));
    TRY(catalog_take_text("token role", create->role, t.role, sizeof t.role, msg));
    TRY(catalog_take_text("token name", create->name, t.name, sizeof t.name, msg));
    TRY(pool_token_describe(c, create, &t, msg));
    TRY(token_is_of_machine(&t) ? status_ok() : token_fits(c, create->grant, msg));
    if (catalog_token_find(c, create->id) != nullptr) {
        return status_fail(msg, STATUS_EXISTS, "token %.40s exists", create->id);
    }
    TRY(access_invite_check(c, cmd, msg));
    if (catalog_cluster_version(c) >= VERSION_5) {
        TRY(catalog_take_text("token's creator", access_actor(cmd), t.by, sizeof t.by, msg));
        TRY(catalog_take_text("grant", create->grant == nullptr ? "" : create->grant, t.grant,
                              sizeof t.grant, msg));
    }
    if (access_tracks_holders(c)) {
        TRY(access_has_all(c, t.by, 0, &access_cluster, msg));
        TRY(catalog_take_text("family", create->family == nullptr ? "" : create->family, t.family,
                              sizeof t.family, msg));
    }
    struct catalog_token *kept = mem_must(mem_dup(&t, sizeof t));
    HASH_ADD_STR(c->tokens, id, kept);
    return status_ok();
}

/* Whether the joiner takes the name from whoever may have it: from a node that it replaces, from a
 * scheduler that was removed and may still run, or from one that was revoked. A person may have
 * several machines, and a member goes on until it has taken its new certificate. */
static bool takes_name(const struct catalog *c, const char *role, const char *name)
{
    struct catalog_setting *member;
    HASH_FIND_STR(c->schedulers, name, member);
    return catalog_revoked_find(c, role, name) != nullptr ||
           (strcmp(role, role_name(ROLE_AGENT)) == 0 && catalog_node_find(c, name) != nullptr) ||
           (strcmp(role, role_name(ROLE_SCHEDULER)) == 0 && member == nullptr);
}

/* Refuses the certificates that the name had before. */
static struct status name_give(struct catalog *c, const struct command_token_use *use,
                               bool newcomer, struct errmsg *msg)
{
    const struct access_user *former = newcomer ? access_user_find(&c->access, use->name) : nullptr;
    bool takes =
        takes_name(c, use->role, use->name) || (former != nullptr && former->holder_ms != 0);
    if (use->family == nullptr || use->family[0] == '\0' || !takes) {
        return status_ok();
    }
    /* The leader chose the former holder's family, and the last binding ended meanwhile. */
    const struct catalog_revoked *r = catalog_revoked_find(c, use->role, use->name);
    if (newcomer && r != nullptr && strcmp(r->kept, use->family) == 0) {
        return status_fail(msg, STATUS_CONFLICT, "user %s changed during the join; try again",
                           use->name);
    }
    char who[CATALOG_TEXT_BYTES_MAX];
    who_format(use->role, use->name, who);
    return revoked_put(c, who, given_anew, use->family, msg);
}

/* The same for a pool's machine, whose family the state chooses. */
static struct status machine_name_give(struct catalog *c, const struct command_token_use *use,
                                       struct errmsg *msg)
{
    uint64_t number;
    TRY(pool_family_next(c, use->family, &number, msg));
    char family[SERIAL_FAMILY_DIGITS + 1];
    family_format(number, family);
    const struct command_token_use numbered = {
        .role = use->role, .name = use->name, .family = family};
    TRY(name_give(c, &numbered, false, msg));
    pool_certificate_put(c, use->name, number, use->join_key);
    return status_ok();
}

struct status catalog_apply_token_use(struct catalog *c, const struct command *cmd,
                                      struct errmsg *msg)
{
    const struct command_token_use *use = &cmd->command_token_use;
    if (pool_certificate_of_join(c, use->join_key) != nullptr) {
        return status_ok(); /* The joiner did not get the answer, and asks again. */
    }
    struct catalog_token *t = catalog_token_find(c, use->id);
    if (t == nullptr || t->expires_ms < access_now_ms(c)) {
        return status_fail(msg, STATUS_DENIED, "join token %.40s is not known or has expired",
                           use->id);
    }
    if (t->used_by[0] != '\0') {
        return status_fail(msg, STATUS_DENIED, "join token %.40s was used by %s", use->id,
                           t->used_by);
    }
    if (t->ended[0] != '\0') {
        return status_fail(msg, STATUS_DENIED, "join token %.40s has ended: %s", use->id, t->ended);
    }
    if (strcmp(t->role, use->role) != 0) {
        return status_fail(msg, STATUS_DENIED, "join token %.40s is for role %s", use->id, t->role);
    }
    if (t->name[0] != '\0' && strcmp(t->name, use->name) != 0) {
        return status_fail(msg, STATUS_DENIED, "join token %.40s is for name %s", use->id, t->name);
    }
    char used_by[sizeof t->used_by];
    TRY(catalog_take_text("joiner's name", use->name, used_by, sizeof used_by, msg));
    TRY(access_welcome_check(c, t, use->name, msg));
    bool holder = access_tracks_holders(c) && strcmp(t->role, role_name(ROLE_USER)) == 0;
    bool newcomer = holder && (t->name[0] == '\0' || access_name_vacant(c, use->name, c->time_ms));
    TRY(pool_join_check(c, t, use->name, msg));
    bool numbered = t->pool[0] != '\0' || pool_join_is_numbered(c, use->role, use->name);
    TRY(numbered ? machine_name_give(c, use, msg) : name_give(c, use, newcomer, msg));
    if (t->pool[0] != '\0') {
        pool_join_record(c, t, use->name);
        return status_ok();
    }
    if (holder) {
        access_holder_join(c, t, use, newcomer);
    }
    access_welcome(c, t, use->name);
    memcpy(t->used_by, used_by, sizeof used_by);
    if (catalog_cluster_version(c) >= VERSION_19 && !numbered && use->family != nullptr) {
        (void)snprintf(t->used_family, sizeof t->used_family, "%s", use->family);
    }
    return status_ok();
}
