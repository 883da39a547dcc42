/* The holders of user certificates, and what ends when a user is revoked or removed, or when the
 * user's name goes to a newcomer. */
#include "scheduler/state/access_holders.h"

#include "proto/stored_versions.h"
#include "scheduler/state/access_callers.h"
#include "scheduler/state/access_internal.h"
#include "scheduler/state/access_invitations.h"
#include "scheduler/state/catalog_internal.h"
#include "scheduler/state/former_holders.h"
#include "scheduler/state/namespace_limits.h"
#include "scheduler/state/sso.h"
#include "scheduler/state/user_certificates.h"

#include <stdio.h>
#include <string.h>

bool access_tracks_holders(const struct catalog *c)
{
    return catalog_cluster_version(c) >= VERSION_10;
}

bool access_user_revoked(const struct catalog *c, const char *name)
{
    const struct catalog_revoked *r = catalog_revoked_find(c, role_name(ROLE_USER), name);
    return r != nullptr && r->kept[0] == '\0';
}

bool access_name_vacant(const struct catalog *c, const char *name, uint64_t at_ms)
{
    const struct access_user *u = access_user_find(&c->access, name);
    return access_tracks_holders(c) && c->access.mode == ACCESS_ENFORCE &&
           (u == nullptr || (!u->emergency && !access_somewhere(u, RIGHTS_ALL, at_ms)));
}

/* A join revokes the certificates of a known former holder. This check is for a holder whom the
 * cluster has never seen. The newcomer's own family is exempt, because the clocks that sign
 * certificates may be behind the cluster's time. */
struct status access_certificate_check(const struct access_user *u, const struct identity *who,
                                       struct errmsg *msg)
{
    if (u == nullptr || u->link != nullptr || who->not_before_s == 0 ||
        who->not_before_s + ACCESS_BACKDATE_S >= (int64_t)(u->since_ms / 1000) ||
        (u->family[0] != '\0' && serial_is_of(who->serial, u->family))) {
        return status_ok();
    }
    return status_fail(msg, STATUS_DENIED,
                       "this certificate is older than the current user %s; join again with a "
                       "token from 'skep ca token'",
                       u->name);
}

bool access_in_emergency(const struct access_user *u, uint64_t at_ms)
{
    return u != nullptr && u->emergency_ms != 0 && at_ms < u->emergency_ms + ACCESS_EMERGENCY_MS;
}

/* ---- Recording holders ---- */

static uint64_t last_known_ms(const struct access_user *u)
{
    return u->seen_ms > u->holder_ms ? u->seen_ms : u->holder_ms;
}

void access_holder_evict(struct catalog *c)
{
    struct access_user *oldest = nullptr;
    for (struct access_user *u = c->access.users; u != nullptr; u = u->hh.next) {
        if (!access_user_configured(u) && !access_in_emergency(u, c->time_ms) &&
            (oldest == nullptr || last_known_ms(u) < last_known_ms(oldest))) {
            oldest = u;
        }
    }
    if (oldest != nullptr) {
        HASH_DEL(c->access.users, oldest);
        mem_free(oldest);
    }
}

bool access_holder_recordable(const struct catalog *c, const char *name)
{
    return HASH_COUNT(c->access.users) < namespaces_users_max(c) &&
           status_is_ok(access_person_check(name, nullptr));
}

void access_holder_seen(struct catalog *c, const char *name, uint64_t time_ms)
{
    if (access_user_find(&c->access, name) == nullptr && !access_holder_recordable(c, name)) {
        return;
    }
    struct access_user *u = access_user_put(&c->access, name);
    u->holder_ms = u->holder_ms == 0 ? c->time_ms : u->holder_ms;
    u->seen_ms = time_ms;
}

/* ---- The end of a user ---- */

static bool ends_with(const struct access_token *value, const char *name, bool independent_too)
{
    return strcmp(value->by, name) == 0 && (value->delegated || independent_too);
}

static void tokens_end(struct catalog *c, const char *name, bool independent_too)
{
    struct access_token *k, *next;
    HASH_ITER(hh, c->access.tokens, k, next) {
        for (struct access_token *v = k; v->older != nullptr;) {
            if (ends_with(v->older, name, independent_too)) {
                access_token_older_free(&c->access, v);
            } else {
                v = v->older;
            }
        }
        if (ends_with(k, name, independent_too)) {
            access_token_end(c, k);
        }
    }
}

void access_user_tokens_end(struct catalog *c, const char *name)
{
    tokens_end(c, name, true);
    struct access_token *k, *next;
    HASH_ITER(hh, c->access.tokens, k, next) {
        if (k->kind != TOKEN_PROGRAM && strcmp(k->name, name) == 0) {
            access_token_end(c, k);
        }
    }
}

/* Whoever has the name from now on gets nothing from its former holder. */
static void name_reset(struct catalog *c, struct access_user *u)
{
    struct access_use *use, *next;
    HASH_ITER(hh, c->access.uses, use, next) {
        if (strcmp(use->key.user, u->name) == 0) {
            HASH_DEL(c->access.uses, use);
            mem_free(use);
        }
    }
    u->since_ms = c->time_ms;
    u->family[0] = '\0';
    u->token_user[0] = '\0';
    u->token_since_ms = 0;
}

void access_name_hand_over(struct catalog *c, struct access_user *u,
                           const struct access_token *kept)
{
    CHECK(kept == nullptr || strcmp(kept->by, u->name) != 0);
    name_reset(c, u);
    /* An independent token gains nothing from the newcomer, and a program may still need it. */
    tokens_end(c, u->name, false);
    access_logins_end(c, u->name, kept);
    access_callers_end_deployer(c, u->name);
    u->seen_ms = 0;
}

void access_holder_join(struct catalog *c, const struct catalog_token *t,
                        const struct command_token_use *use, bool newcomer)
{
    if (!status_is_ok(access_person_check(use->name, nullptr))) {
        return;
    }
    struct access_user *u = access_user_put(&c->access, use->name);
    if (newcomer) {
        access_name_hand_over(c, u, nullptr);
        (void)snprintf(u->family, sizeof u->family, "%s",
                       use->family == nullptr ? "" : use->family);
    } else if (u->invited && strcmp(t->by, u->invited_by) != 0) {
        /* Any owner can invite a name before an administrator admits the real person. */
        access_logins_end(c, u->name, nullptr);
    }
    u->invited = false;
    u->holder_ms = newcomer || u->holder_ms == 0 ? c->time_ms : u->holder_ms;
    if (strcmp(t->by, u->name) != 0) {
        memcpy(u->invited_by, t->by, sizeof u->invited_by);
    }
    if (catalog_cluster_version(c) >= VERSION_19 && use->family != nullptr) {
        char serial[SERIAL_STRING_BYTES];
        (void)snprintf(serial, sizeof serial, "%.*s%0*d", SERIAL_FAMILY_DIGITS, use->family,
                       SERIAL_FAMILY_DIGITS, 0);
        user_certificate_put(c, &(struct state_certificate){
                                    .user = u->name,
                                    .serial = serial,
                                    .address = "",
                                    .time_ms = c->time_ms,
                                    .until_ms = c->time_ms + USER_CERTIFICATE_S * UINT64_C(1000)});
    }
}

void access_user_remove(struct catalog *c, struct access_user *u, struct errmsg *msg)
{
    unsigned bindings = 0;
    struct access_binding *b, *next;
    HASH_ITER(hh, c->access.bindings, b, next) {
        if (b->user == u) {
            bindings += access_binding_live(b, c->time_ms);
            access_binding_free(&c->access, b);
        }
    }
    u->emergency = false;
    u->suspended = false;
    sso_link_reset(&c->access, u);
    access_tenant_settings_end(c, u->name);
    status_ignore(
        status_fail(msg, STATUS_OK, "revoked %u binding%s", bindings, bindings == 1 ? "" : "s"));
    access_tell_revoked(c, u->name, msg);
    access_user_tokens_end(c, u->name);
    former_holders_follow_removal(c, u->name);
    name_reset(c, u);
}

static bool is_tenant_setting(const char *key, const char *prefix)
{
    const size_t size = strlen(prefix);
    return strncmp(key, prefix, size) == 0 && strchr(key + size, '.') == nullptr;
}

void access_tenant_settings_move(struct catalog *c, const char *from, const char *to)
{
    if (strcmp(to, "default") == 0) {
        return;
    }
    char prefix[CATALOG_TEXT_BYTES_MAX], key[CATALOG_TEXT_BYTES_MAX];
    (void)snprintf(prefix, sizeof prefix, "tenant.%s.", from);
    struct catalog_setting *s, *next;
    HASH_ITER(hh, c->settings, s, next) {
        if (!is_tenant_setting(s->key, prefix)) {
            continue;
        }
        const struct catalog_setting moved = *s;
        (void)snprintf(key, sizeof key, "tenant.%s.%s", to, moved.key + strlen(prefix));
        CHECK(status_is_ok(catalog_setting_put(c, moved.key, "", nullptr)));
        if (catalog_setting_find(c, key, nullptr) == nullptr) {
            CHECK(status_is_ok(catalog_setting_load(c, key, moved.value, nullptr)));
        }
    }
}

void access_tenant_settings_end(struct catalog *c, const char *tenant)
{
    /* The settings tenant.default.* apply to all tenants. */
    if (strcmp(tenant, "default") == 0) {
        return;
    }
    char prefix[CATALOG_TEXT_BYTES_MAX], key[CATALOG_TEXT_BYTES_MAX];
    (void)snprintf(prefix, sizeof prefix, "tenant.%s.", tenant);
    struct catalog_setting *s, *next;
    HASH_ITER(hh, c->settings, s, next) {
        if (is_tenant_setting(s->key, prefix)) {
            memcpy(key, s->key, sizeof key);
            CHECK(status_is_ok(catalog_setting_put(c, key, "", nullptr)));
        }
    }
}
