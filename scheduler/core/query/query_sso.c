/* What administrators ask about single sign-on. */
#include "scheduler/core/query/query_internal.h"
#include "scheduler/state/access_holders.h"
#include "scheduler/state/sso.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

/* Values that RFC 8176 and the providers define for methods that can be phished. Whether any other
 * value means a security key is the provider's policy. */
static bool is_phishable(const char *value, size_t size)
{
    static const char *const weak[] = {"pwd", "otp", "sms", "tel",  "kba", "mfa", "mca",
                                       "pin", "rba", "geo", "user", "wia", "0",   "1"};
    static const char okta[] = "urn:okta:loa:";
    bool found = size > strlen(okta) && strncmp(value, okta, strlen(okta)) == 0;
    for (size_t i = 0; i < countof(weak); i++) {
        found = found || (strlen(weak[i]) == size && strncmp(weak[i], value, size) == 0);
    }
    return found;
}

static bool resists_phishing(const char *strong)
{
    bool resists = strong[0] != '\0';
    for (const char *at = strong + strspn(strong, ", "); *at != '\0'; at += strspn(at, ", ")) {
        resists = resists && !is_phishable(at, strcspn(at, ", "));
        at += strcspn(at, ", ");
    }
    return resists;
}

/* The people who can grant access with a certificate alone. Break-glass users are meant to. */
static uint64_t bypassing_count(const struct catalog *k, uint64_t now_ms)
{
    uint64_t count = 0;
    for (const struct access_user *u = k->access.users; u != nullptr; u = u->hh.next) {
        count += u->link == nullptr && !u->emergency && u->holder_ms != 0 &&
                 access_somewhere(u, MAY(ACCESS_GRANT), now_ms) && !access_user_revoked(k, u->name);
    }
    return count;
}

struct status ask_sso(const struct core *c, const struct query *, struct table *t, struct errmsg *)
{
    const struct sso_options *o = sso_options_find(&c->catalog.access);
    row_begin(t);
    put_bool(t, "enabled", o != nullptr);
    for (enum sso_option i = 0; i < SSO_OPTION_COUNT_ && o != nullptr; i++) {
        char redirect[SSO_REDIRECT_BYTES];
        if (i == SSO_CLIENT_SECRET || i == SSO_CA) {
            put_bool(t, sso_option_key(i), o->values[i] != nullptr);
        } else if (i == SSO_PORT) {
            sso_redirect_uri(o, false, redirect);
            put(t, "redirect_uri", VALUE_TEXT, redirect);
        } else {
            put(t, sso_option_key(i), VALUE_TEXT, sso_option_get(o, i));
        }
    }
    if (o != nullptr) {
        put_bool(t, "phishing_resistant", resists_phishing(sso_option_get(o, SSO_STRONG)));
        put_number(t, "unlinked_administrators",
                   bypassing_count(&c->catalog, core_wall_ms(c, t->now)));
    }
    if (o != nullptr && o->values[SSO_URL] != nullptr) {
        char redirect[SSO_REDIRECT_BYTES];
        sso_redirect_uri(o, true, redirect);
        put(t, "web_redirect_uri", VALUE_TEXT, redirect);
    }
    return status_ok();
}

struct status ask_sso_groups(const struct core *c, const struct query *, struct table *t,
                             struct errmsg *)
{
    for (const struct access_binding *b = c->catalog.access.bindings; b != nullptr;
         b = b->hh.next) {
        if (sso_is_group(&c->catalog.access, b->user) &&
            access_binding_live(b, core_wall_ms(c, t->now))) {
            row_begin(t);
            put(t, "group", VALUE_TEXT, b->user->name);
            put(t, "role", VALUE_TEXT, b->role->name);
            put(t, "scope", VALUE_TEXT, b->scope.text);
            put_number(t, "members", b->user->members);
            put_number(t, "binding", b->id);
            put(t, "reason", VALUE_TEXT, b->reason);
        }
    }
    return status_ok();
}

struct status ask_sso_users(const struct core *c, const struct query *, struct table *t,
                            struct errmsg *)
{
    for (const struct access_user *u = c->catalog.access.users; u != nullptr; u = u->hh.next) {
        const struct sso_link *l = u->link;
        if (l == nullptr) {
            continue;
        }
        char groups[SSO_GROUPS_MAX * (NAME_BYTES_MAX + 1) + 1] = "";
        for (size_t i = 0, used = 0; i < l->groups_count; i++) {
            used += (size_t)snprintf(groups + used, sizeof groups - used, "%s%s", i == 0 ? "" : ",",
                                     l->groups[i]->name);
        }
        row_begin(t);
        put(t, "user", VALUE_TEXT, u->name);
        put(t, "issuer", VALUE_TEXT, l->issuer);
        put(t, "subject", VALUE_TEXT, l->subject);
        put(t, "email", VALUE_TEXT, l->email);
        put(t, "groups", VALUE_TEXT, groups);
        put(t, "strength", VALUE_TEXT, l->strength);
        put_number(t, "login_ms", l->login_ms);
        put_number(t, "until_ms", l->until_ms);
    }
    return status_ok();
}
