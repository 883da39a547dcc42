/* What administrators ask about single sign-on. */
#include "scheduler/core/query/query_internal.h"
#include "scheduler/state/sso.h"

#include <stdio.h>
#include <string.h>

struct status ask_sso(const struct core *c, const struct query *q, struct table *t,
                      struct errmsg *msg)
{
    (void)q;
    (void)msg;
    const struct sso_options *o = sso_options_find(&c->catalog.access);
    row_begin(t);
    put_bool(t, "enabled", o != NULL);
    for (enum sso_option i = 0; i < SSO_OPTION_COUNT_ && o != NULL; i++) {
        char redirect[64];
        if (i == SSO_CLIENT_SECRET || i == SSO_CA) {
            put_bool(t, sso_option_key(i), o->values[i] != NULL);
        } else if (i == SSO_PORT) {
            (void)snprintf(redirect, sizeof redirect, "http://127.0.0.1:%s/login",
                           sso_option_get(o, i));
            put(t, "redirect_uri", VALUE_TEXT, redirect);
        } else {
            put(t, sso_option_key(i), VALUE_TEXT, sso_option_get(o, i));
        }
    }
    return status_ok();
}

struct status ask_sso_groups(const struct core *c, const struct query *q, struct table *t,
                             struct errmsg *msg)
{
    (void)q;
    (void)msg;
    for (const struct access_binding *b = c->catalog.access.bindings; b != NULL; b = b->hh.next) {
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

struct status ask_sso_users(const struct core *c, const struct query *q, struct table *t,
                            struct errmsg *msg)
{
    (void)q;
    (void)msg;
    for (const struct access_user *u = c->catalog.access.users; u != NULL; u = u->hh.next) {
        const struct sso_link *l = u->link;
        if (l == NULL) {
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
        put(t, "groups", VALUE_TEXT, groups);
        put(t, "strength", VALUE_TEXT, l->strength);
        put_number(t, "login_ms", l->login_ms);
        put_number(t, "until_ms", l->until_ms);
    }
    return status_ok();
}
