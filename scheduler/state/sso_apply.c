/* Applies the commands of single sign-on. Only a permanent root changes the provider or a link,
 * because the provider decides who is which user. */
#include "common/units.h"
#include "proto/stored_versions.h"
#include "scheduler/state/access_callers.h"
#include "scheduler/state/access_clock.h"
#include "scheduler/state/access_internal.h"
#include "scheduler/state/access_invitations.h"
#include "scheduler/state/access_private.h"
#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/namespace_limits.h"
#include "scheduler/state/personal_tokens.h"
#include "scheduler/state/sso.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

/* No certificate has this family. It readmits a revoked name until its first login. */
#define NO_FAMILY "0000000000000000"

static struct status root_check(const struct catalog *c, const struct command *cmd,
                                struct errmsg *msg)
{
    TRY(access_has_all(c, access_actor(cmd), RIGHTS_ALL, &access_cluster, msg));
    return access_may_give(c, access_actor(cmd), RIGHTS_ALL, &access_cluster, 0, msg);
}

static struct status off_fail(struct errmsg *msg)
{
    return status_fail(msg, STATUS_CONFLICT,
                       "single sign-on is not set up; see skep sso set --issuer URL --client ID");
}

/* ---- The provider and its groups ---- */

/* A mapping's value is ROLE@SCOPE. */
static struct status mapping_judge(const struct catalog *c, const char *actor, const struct pair *m,
                                   struct access_gift *g, struct errmsg *msg)
{
    const char *at = strchr(m->value, '@');
    struct name role;
    if (at == nullptr) {
        return status_fail(msg, STATUS_INVALID,
                           "write GROUP=ROLE@SCOPE, such as sre=operator@cluster");
    }
    TRY(name_parse("role", m->value, (size_t)(at - m->value), &role, msg));
    *g = (struct access_gift){};
    return access_gift_judge(c, actor, role.text, at + 1, g, msg);
}

static struct status mapping_check(const struct catalog *c, const struct command *cmd, size_t i,
                                   struct errmsg *msg)
{
    const struct pair *m = &cmd->command_sso_set.groups[i];
    const struct access_user *u = access_user_find(&c->access, sso_group_name(m->key).text);
    if (m->key[0] == '\0' || strlen(m->key) >= SSO_TEXT_BYTES) {
        return status_fail(msg, STATUS_INVALID, "a group has 1 to %d bytes", SSO_TEXT_BYTES - 1);
    }
    if (u != nullptr && (u->holder_ms != 0 || u->emergency)) {
        return status_fail(msg, STATUS_CONFLICT, "a person has the name %s", u->name);
    }
    if (m->value[0] == '\0') {
        return u != nullptr && u->holdings != nullptr
                   ? status_ok()
                   : status_fail(msg, STATUS_NOT_FOUND, "it has no binding; see skep sso groups");
    }
    struct access_gift g;
    TRY(mapping_judge(c, access_actor(cmd), m, &g, msg));
    return namespace_fits(c, STORED_BINDINGS, access_scope_namespace(&g.scope).text,
                          cmd->command_sso_set.groups_count, msg);
}

static void group_unmap(struct catalog *c, const char *name)
{
    struct access_binding *b, *next;
    HASH_ITER(hh, c->access.bindings, b, next) {
        if (strcmp(b->user->name, name) == 0) {
            access_binding_end(&c->access, b);
        }
    }
}

/* All mappings are judged before any removal, which may take the actor's own rights. */
static void mappings_apply(struct catalog *c, const struct command *cmd)
{
    const struct command_sso_set *set = &cmd->command_sso_set;
    struct access_gift gifts[SSO_MAPPINGS_MAX] = {};
    for (size_t i = 0; i < set->groups_count; i++) {
        CHECK(
            set->groups[i].value[0] == '\0' ||
            status_is_ok(mapping_judge(c, access_actor(cmd), &set->groups[i], &gifts[i], nullptr)));
    }
    for (size_t i = 0; i < set->groups_count; i++) {
        if (gifts[i].role == nullptr) {
            group_unmap(c, sso_group_name(set->groups[i].key).text);
        }
    }
    for (size_t i = 0; i < set->groups_count; i++) {
        const char *text = set->groups[i].key;
        char quoted[QUOTE_STRING_BYTES], reason[ACCESS_REASON_BYTES];
        text_quote(text, strlen(text), quoted);
        (void)snprintf(reason, sizeof reason, "group %s", quoted);
        if (gifts[i].role != nullptr) {
            access_binding_make(c, sso_group_name(text).text, &gifts[i], access_actor(cmd), reason);
        }
    }
}

static struct status set_check(struct catalog *c, const struct command *cmd,
                               struct sso_options *options, struct errmsg *msg)
{
    const struct command_sso_set *set = &cmd->command_sso_set;
    for (size_t i = 0; i < set->options_count; i++) {
        TRY(sso_options_put(options, set->options[i].key, set->options[i].value, msg));
    }
    if (set->off) {
        TRY(sso_options_find(&c->access) == nullptr ? off_fail(msg) : status_ok());
        sso_options_close(options);
    } else if (options->values[SSO_ISSUER] == nullptr || options->values[SSO_CLIENT] == nullptr) {
        return status_fail(msg, STATUS_INVALID, "single sign-on needs --issuer and --client");
    }
    if (set->groups_count > SSO_MAPPINGS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "at most %d groups change at once", SSO_MAPPINGS_MAX);
    }
    for (size_t i = 0; i < set->groups_count; i++) {
        char quoted[QUOTE_STRING_BYTES];
        text_quote(set->groups[i].key, strlen(set->groups[i].key), quoted);
        TRY(status_prefix(msg, mapping_check(c, cmd, i, msg), "group %s", quoted));
    }
    return set->groups_count == 0 ? status_ok()
                                  : access_bindings_make_room(c, set->groups_count, msg);
}

/* Returns how many users had a login. With another issuer, the same group names mean other
 * groups. */
static unsigned logins_end(struct catalog *c, bool other_issuer)
{
    unsigned count = 0;
    for (struct access_user *u = c->access.users; u != nullptr; u = u->hh.next) {
        if (u->link == nullptr) {
            continue;
        }
        count += u->link->until_ms > c->time_ms;
        u->link->family[0] = '\0';
        u->link->until_ms = 0;
        if (other_issuer) {
            sso_link_groups_clear(&c->access, u->link);
        }
    }
    return count;
}

static bool same_identities(const struct sso_options *a, const struct sso_options *b)
{
    static const enum sso_option deciding[] = {SSO_ISSUER, SSO_CLIENT, SSO_CA, SSO_NAME_CLAIM,
                                               SSO_GROUPS_CLAIM};
    for (size_t i = 0; i < countof(deciding); i++) {
        if (strcmp(sso_option_get(a, deciding[i]), sso_option_get(b, deciding[i])) != 0) {
            return false;
        }
    }
    return true;
}

static void set_tell(const struct catalog *c, unsigned ended, struct errmsg *msg)
{
    char logins[48] = "";
    if (ended > 0) {
        (void)snprintf(logins, sizeof logins, "logged out %u user%s", ended, ended == 1 ? "" : "s");
    }
    const bool open = sso_options_find(&c->access) != nullptr && c->access.mode != ACCESS_ENFORCE;
    status_ignore(
        status_fail(msg, STATUS_OK, "%s%s%s", logins, ended > 0 && open ? "; " : "",
                    open ? "until skep access mode enforce, any role gives full access" : ""));
}

struct status sso_apply_set(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    TRY(root_check(c, cmd, msg));
    struct sso_options options = {{nullptr}};
    if (c->access.sso != nullptr) {
        options = sso_options_copy(&c->access.sso->options);
    }
    const struct status checked = set_check(c, cmd, &options, msg);
    if (!status_is_ok(checked)) {
        sso_options_close(&options);
        return checked;
    }
    access_tokens_delegate(c);
    mappings_apply(c, cmd);
    struct sso *s = sso_put(&c->access);
    if (!cmd->command_sso_set.off && !same_identities(&s->options, &options)) {
        access_private_provider_changed(c, access_actor(cmd));
    }
    unsigned ended = 0;
    if (!sso_options_same_policy(&s->options, &options)) {
        s->index = c->index;
        ended = logins_end(c, strcmp(sso_option_get(&s->options, SSO_ISSUER),
                                     sso_option_get(&options, SSO_ISSUER)) != 0);
    }
    sso_options_close(&s->options);
    s->options = options;
    c->routes_index = c->index;
    set_tell(c, ended, msg);
    return status_ok();
}

/* ---- Links ---- */

static struct status linkable_check(struct catalog *c, const char *name, struct errmsg *msg)
{
    const struct access_user *u = access_user_find(&c->access, name);
    TRY(access_person_check(name, msg));
    if (strncmp(name, SSO_GROUP_PREFIX, strlen(SSO_GROUP_PREFIX)) == 0) {
        return status_fail(msg, STATUS_DENIED, "%s is the name of a group, not of a user", name);
    }
    TRY(access_caller_name_check(c, name, msg));
    if (u != nullptr && u->emergency) {
        return status_fail(msg, STATUS_DENIED,
                           "%s is a break-glass user, who must not depend on the identity provider",
                           name);
    }
    return access_keepers_check(c, &(struct access_loss){.user = u}, msg);
}

static struct sso_link *link_make(struct catalog *c, const char *name, const char *subject)
{
    struct sso_link *l = sso_link_put(access_user_put(&c->access, name));
    (void)snprintf(l->issuer, sizeof l->issuer, "%s",
                   sso_option_get(&c->access.sso->options, SSO_ISSUER));
    (void)snprintf(l->subject, sizeof l->subject, "%s", subject);
    return l;
}

static struct status link_apply(struct catalog *c, const char *actor,
                                const struct command_sso_user *m, struct errmsg *msg)
{
    char subject[SSO_TEXT_BYTES];
    TRY(sso_options_find(&c->access) == nullptr ? off_fail(msg) : status_ok());
    TRY(catalog_take_text("subject", m->subject, subject, sizeof subject, msg));
    TRY(linkable_check(c, m->name, msg));
    const struct access_user *other =
        subject[0] == '\0' ? nullptr : sso_user_find(&c->access, subject);
    if (other != nullptr && strcmp(other->name, m->name) != 0) {
        return status_fail(msg, STATUS_EXISTS, "that account is linked to %s; see skep sso unlink",
                           other->name);
    }
    if (access_user_find(&c->access, m->name) == nullptr) {
        TRY(access_bindings_make_room(c, 0, msg));
    }
    if (access_user_revoked(c, m->name)) {
        TRY(catalog_user_keep_family(c, m->name, NO_FAMILY, msg));
    }
    access_tokens_delegate(c);
    access_private_user_opened(c, actor, m->name, "linked an account to");
    struct sso_link *l = link_make(c, m->name, subject);
    l->email[0] = '\0';
    sso_lapse_defer(c, l, c->time_ms, SSO_LAPSE_DAYS);
    access_user_find(&c->access, m->name)->invited = false;
    access_logins_end(c, m->name, nullptr);
    sso_link_reset(&c->access, access_user_find(&c->access, m->name));
    return subject[0] != '\0' ? status_ok()
                              : status_fail(msg, STATUS_OK,
                                            "the first account that logs in under this name gets "
                                            "it; if people can choose their names, give --subject");
}

struct status sso_apply_user(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_sso_user *m = &cmd->command_sso_user;
    if (m->change < SSO_LINK || m->change > SSO_LOGOUT) {
        return status_fail(msg, STATUS_INVALID, "no such change of a link");
    }
    if (m->change != SSO_LOGOUT || strcmp(access_actor(cmd), m->name) != 0) {
        TRY(root_check(c, cmd, msg));
    }
    if (m->change == SSO_LINK) {
        return link_apply(c, access_actor(cmd), m, msg);
    }
    struct access_user *u = access_user_find(&c->access, m->name);
    if (u == nullptr || u->link == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "%.80s is not linked to the identity provider; see skep sso users",
                           m->name);
    }
    if (m->change == SSO_LOGOUT) {
        u->link->family[0] = '\0';
        u->link->until_ms = 0;
        return status_ok();
    }
    /* Without the link, a login's certificate could be renewed forever. */
    TRY(catalog_user_revoke(c, u->name, "unlinked from the identity provider", msg));
    access_logins_end(c, u->name, nullptr); /* A restore may have brought a login back. */
    access_tokens_delegate(c);
    sso_link_reset(&c->access, u);
    mem_free(u->link);
    u->link = nullptr;
    access_user_tidy(&c->access, u);
    return status_ok();
}

/* ---- Logins ---- */

static struct status nonce_check(const struct catalog *c, const struct digest *nonce,
                                 struct errmsg *msg)
{
    const struct sso_nonce *n;
    HASH_FIND(hh, c->access.sso->nonces, nonce, sizeof *nonce, n);
    return n == nullptr ? status_ok()
                        : status_fail(msg, STATUS_DENIED,
                                      "the ID token was replayed: its nonce was already used");
}

static void nonce_spend(struct catalog *c, const struct digest *nonce)
{
    struct sso *s = c->access.sso;
    while (s->nonces != nullptr &&
           (s->nonces->until_ms < c->time_ms || HASH_COUNT(s->nonces) >= SSO_NONCES_MAX)) {
        struct sso_nonce *oldest = s->nonces;
        HASH_DEL(s->nonces, oldest);
        mem_free(oldest);
    }
    sso_nonce_put(s, nonce, access_now_ms(c) + SSO_NONCE_MS);
}

/* An account may have chosen its name claim, so only a verified address proves that bindings were
 * meant for it. */
static bool takes_bindings(const struct catalog *c, const struct command_sso_login *m,
                           const struct access_user *u)
{
    const bool proven = m->email != nullptr && m->email[0] != '\0' &&
                        strcmp(sso_user_name(m->email).text, u->name) == 0;
    return catalog_cluster_version(c) >= VERSION_19 && !proven &&
           access_somewhere(u, RIGHTS_ALL, c->time_ms);
}

/* An account never takes over the name of a certificate holder or of an administrator by itself. */
static struct status account_check(const struct catalog *c, const struct command_sso_login *m,
                                   struct errmsg *msg)
{
    const struct access_user *u = access_user_find(&c->access, m->name);
    const struct access_user *linked = sso_user_find(&c->access, m->subject);
    if (linked != nullptr && linked != u) {
        return status_fail(msg, STATUS_CONFLICT, "the account was just linked to %s; log in again",
                           linked->name);
    }
    if (access_user_revoked(c, m->name)) {
        return status_fail(msg, STATUS_DENIED,
                           "user %s was revoked; a root can readmit the user: skep sso link %s",
                           m->name, m->name);
    }
    if (u != nullptr && u->suspended) {
        return access_refusal(&c->access, u->name, RIGHTS_ALL, nullptr, c->time_ms, msg);
    }
    bool taken = catalog_revoked_find(c, role_name(ROLE_USER), m->name) != nullptr;
    if (u != nullptr && u->link != nullptr) {
        taken = linked == nullptr &&
                (u->link->subject[0] != '\0' ||
                 strcmp(u->link->issuer, sso_option_get(&c->access.sso->options, SSO_ISSUER)) != 0);
    } else if (u != nullptr) {
        taken = taken || u->holder_ms != 0 || u->seen_ms != 0 || takes_bindings(c, m, u) ||
                (access_rights(u, &access_cluster, c->time_ms) & MAY(ACCESS_CHANGE)) != 0;
    }
    return !taken ? status_ok()
                  : status_fail(msg, STATUS_DENIED,
                                "user %s exists and is not linked to this account; if that is you, "
                                "a root can run: skep sso link %s --subject %s",
                                m->name, m->name, m->subject);
}

static struct access_user *group_find(const struct catalog *c, const char *name)
{
    struct access_user *g = access_user_find(&c->access, name);
    return sso_is_group(&c->access, g) && g->holdings != nullptr ? g : nullptr;
}

/* Not every account of the provider may fill the table of users. A linked user who lost all groups
 * still logs in, so that the loss takes effect. */
static struct status role_check(const struct catalog *c, const struct command_sso_login *m,
                                struct errmsg *msg)
{
    const struct access_user *u = access_user_find(&c->access, m->name);
    struct access_user own = {.holdings = u == nullptr ? nullptr : u->holdings};
    bool admitted = (u != nullptr && u->link != nullptr && c->access.mode == ACCESS_ENFORCE) ||
                    access_somewhere(&own, RIGHTS_ALL, c->time_ms);
    for (size_t i = 0; i < m->groups_count; i++) {
        admitted =
            admitted || access_somewhere(group_find(c, m->groups[i].text), RIGHTS_ALL, c->time_ms);
    }
    return admitted
               ? status_ok()
               : status_fail(msg, STATUS_DENIED,
                             "%s has no role, and no group in the claim %s is mapped; a root "
                             "can run: skep sso set --map GROUP=ROLE@SCOPE",
                             m->name, sso_option_get(&c->access.sso->options, SSO_GROUPS_CLAIM));
}

static struct state_personal_token token_of(const struct catalog *c,
                                            const struct command_sso_login *m, const char *family)
{
    return (struct state_personal_token){
        .hash = m->token,
        .user = m->name,
        .family = family,
        .host = m->host,
        .time_ms = c->time_ms,
        .until_ms = access_now_ms(c) + sso_option_ms(&c->access.sso->options, SSO_VALID)};
}

static struct status login_check(struct catalog *c, const struct command_sso_login *m,
                                 struct errmsg *msg)
{
    TRY(sso_options_find(&c->access) == nullptr ? off_fail(msg) : status_ok());
    if (m->options_index != c->access.sso->index) {
        return status_fail(msg, STATUS_CONFLICT, "single sign-on was just changed; log in again");
    }
    if (m->subject[0] == '\0' || strlen(m->subject) >= SSO_TEXT_BYTES ||
        strlen(m->strength) >= SSO_STRENGTH_BYTES || strlen(m->family) != SERIAL_FAMILY_DIGITS ||
        m->groups_count > SSO_GROUPS_MAX ||
        (m->email != nullptr && strlen(m->email) >= SSO_TEXT_BYTES)) {
        return status_fail(msg, STATUS_INVALID, "a field of the login is empty or too long");
    }
    const struct state_personal_token token = token_of(c, m, m->family);
    TRY(digest_is_zero(&m->token) ? status_ok() : personal_token_check(&c->access, &token, msg));
    TRY(nonce_check(c, &m->nonce, msg));
    TRY(account_check(c, m, msg));
    TRY(linkable_check(c, m->name, msg));
    TRY(role_check(c, m, msg));
    return access_user_find(&c->access, m->name) == nullptr ? access_bindings_make_room(c, 0, msg)
                                                            : status_ok();
}

/* Logins from several machines share a family, until one of its serials is revoked. */
static const char *family_choose(const struct catalog *c, const struct command_sso_login *m)
{
    const struct access_user *u = access_user_find(&c->access, m->name);
    if (u == nullptr || u->link == nullptr || u->link->family[0] == '\0') {
        return m->family;
    }
    for (const struct catalog_revoked *r = c->revoked; r != nullptr; r = r->hh.next) {
        if (serial_is_of(r->what, u->link->family)) {
            return m->family;
        }
    }
    return u->link->family;
}

struct status sso_apply_login(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_sso_login *m = &cmd->command_sso_login;
    TRY(login_check(c, m, msg));
    char family[SERIAL_FAMILY_DIGITS + 1];
    memcpy(family, family_choose(c, m), sizeof family);
    if (catalog_revoked_find(c, role_name(ROLE_USER), m->name) != nullptr) {
        TRY(catalog_user_keep_family(c, m->name, family, msg));
    }
    access_joins_sweep(c);
    access_tokens_delegate(c);
    nonce_spend(c, &m->nonce);
    struct sso_link *l = link_make(c, m->name, m->subject);
    sso_link_groups_clear(&c->access, l);
    for (size_t i = 0; i < m->groups_count; i++) {
        struct access_user *group = group_find(c, m->groups[i].text);
        if (group != nullptr) {
            sso_link_group_add(l, group);
        }
    }
    memcpy(l->family, family, sizeof l->family);
    (void)snprintf(l->strength, sizeof l->strength, "%s", m->strength);
    (void)snprintf(l->email, sizeof l->email, "%s", m->email == nullptr ? "" : m->email);
    const struct state_personal_token token = token_of(c, m, family);
    l->until_ms = token.until_ms > l->until_ms ? token.until_ms : l->until_ms;
    l->login_ms = c->time_ms;
    sso_lapse_defer(c, l, access_now_ms(c), SSO_LAPSE_DAYS);
    if (!digest_is_zero(&m->token)) {
        personal_token_put(c, &token);
    }
    access_holder_seen(c, m->name, c->time_ms);
    return status_ok();
}
