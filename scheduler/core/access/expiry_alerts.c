#include "scheduler/core/access/expiry_alerts.h"

#include "common/dates.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/state/access_callers.h"
#include "scheduler/state/access_clock.h"
#include "scheduler/state/access_holders.h"
#include "scheduler/state/pool_joins.h"
#include "scheduler/state/sso.h"
#include "scheduler/state/user_certificates.h"

#include <stdio.h>
#include <string.h>

struct expiry {
    const char *object, *command;
    const char *scope; /* NULL: the cluster */
    uint64_t until_ms;
    char what[3 * ACCESS_SCOPE_BYTES], remedy[3 * ACCESS_SCOPE_BYTES];
};

static bool is_due(uint64_t from_ms, uint64_t until_ms, uint64_t now_ms)
{
    const uint64_t life_ms = until_ms > from_ms ? until_ms - from_ms : 0;
    const uint64_t warn_ms = life_ms / 3 < EXPIRY_WARN_MS ? life_ms / 3 : EXPIRY_WARN_MS;
    return life_ms > EXPIRY_LIFETIME_MS_MIN && now_ms + warn_ms >= until_ms &&
           now_ms < until_ms + warn_ms;
}

static void expiry_raise(struct core *c, struct core_time now, const struct expiry *e)
{
    char date[DATE_STRING_BYTES];
    const struct alert_found found = {.kind = ALERT_CREDENTIAL_EXPIRES,
                                      .object = e->object,
                                      .command = e->command,
                                      .scope =
                                          e->scope != nullptr ? e->scope : access_cluster.text};
    date_format(e->until_ms, date);
    alert_raise(c, now, &found, "%s %s %s; %s", e->what,
                core_rights_ms(c, now) < e->until_ms ? "expires at" : "expired at", date,
                e->remedy);
}

/* A program may use its token only once a month, so any use counts. */
static void api_tokens_check(struct core *c, struct core_time now)
{
    for (const struct access_token *k = c->catalog.access.tokens; k != nullptr; k = k->hh.next) {
        const uint64_t from_ms = k->until_ms - access_token_lifetime_ms(k);
        const uint64_t now_ms = core_rights_ms(c, now);
        const struct sso_link *link = sso_token_lapse_find(&c->catalog.access, k);
        const bool lapses = link != nullptr && is_due(link->login_ms, link->lapse_ms, now_ms);
        if (k->used_ms != 0 && (lapses || is_due(from_ms, k->until_ms, now_ms))) {
            struct expiry e = {.object = k->user,
                               .command = "skep token list",
                               .scope = k->scope.text,
                               .until_ms = lapses ? link->lapse_ms : k->until_ms};
            const struct access_scope space = access_scope_namespace(&k->scope);
            if (k->kind == TOKEN_LOGIN) {
                (void)snprintf(e.what, sizeof e.what, "the login of %s", k->name);
                (void)snprintf(e.remedy, sizeof e.remedy, "run skep invite %s --replace --in %s",
                               k->name, space.text);
            } else {
                (void)snprintf(e.what, sizeof e.what, "the API token %s, which is in use,",
                               k->name);
                (void)snprintf(e.remedy, sizeof e.remedy, "run skep token rotate %s --in %s",
                               k->name, space.text);
            }
            if (lapses) {
                (void)snprintf(
                    e.remedy, sizeof e.remedy,
                    "%s must log in, or a service account must run skep token rotate %s --in %s",
                    k->by, k->name, space.text);
            }
            expiry_raise(c, now, &e);
        }
    }
}

static bool admits_machines(const struct catalog *k, const struct catalog_token *t)
{
    return token_is_reusable(t) && t->uses < t->uses_max && access_join_ended(k, t) == nullptr;
}

struct latest {
    const char *name;
    const void *item;
    uint64_t until_ms;
    UT_hash_handle hh;
};

/* Keeps the item of that name which expires last. */
static void latest_put(struct latest **all, struct arena *a, const struct latest *like)
{
    struct latest *l;
    HASH_FIND_STR(*all, like->name, l);
    if (l == nullptr) {
        l = mem_must(arena_zalloc(a, 1, sizeof *l));
        l->name = like->name;
        HASH_ADD_KEYPTR(hh, *all, l->name, strlen(l->name), l);
    }
    if (like->until_ms >= l->until_ms) {
        l->item = like->item;
        l->until_ms = like->until_ms;
    }
}

/* A reusable token is in the user data of an autoscaling group. */
static void join_tokens_check(struct core *c, struct core_time now, struct arena *a)
{
    struct latest *pools = nullptr;
    for (const struct catalog_token *t = c->catalog.tokens; t != nullptr; t = t->hh.next) {
        if (admits_machines(&c->catalog, t)) {
            latest_put(&pools, a,
                       &(struct latest){.name = t->pool, .item = t, .until_ms = t->expires_ms});
        }
    }
    for (const struct latest *l = pools; l != nullptr; l = l->hh.next) {
        const struct catalog_token *t = l->item;
        if (t->uses > 0 && is_due(0, l->until_ms, core_rights_ms(c, now))) {
            struct expiry e = {
                .object = t->pool, .command = "skep ca list", .until_ms = l->until_ms};
            (void)snprintf(e.what, sizeof e.what, "the join token of pool %s", t->pool);
            (void)snprintf(e.remedy, sizeof e.remedy,
                           "create new user data with skep ca token --role agent --pool %s",
                           t->pool);
            expiry_raise(c, now, &e);
        }
    }
    HASH_CLEAR(hh, pools);
}

static void callers_check(struct core *c, struct core_time now)
{
    for (const struct access_binding *b = c->catalog.access.bindings; b != nullptr;
         b = b->hh.next) {
        if (b->until_ms != 0 && b->used_ms != 0 && access_is_caller(b->user) &&
            is_due(b->time_ms, b->until_ms, core_rights_ms(c, now)) &&
            access_caller_binding_serves(&c->catalog, b) &&
            access_caller_binding(&c->catalog, b->user, MAY(FUNCTION_CALL), &b->scope,
                                  b->until_ms) == nullptr) {
            struct expiry e = {.object = b->user->name,
                               .command = "skep access list",
                               .scope = b->scope.text,
                               .until_ms = b->until_ms};
            (void)snprintf(e.what, sizeof e.what, "the binding of %s in %s", b->user->name,
                           b->scope.text);
            (void)snprintf(e.remedy, sizeof e.remedy, "its calls need a new grant from an owner");
            expiry_raise(c, now, &e);
        }
    }
}

/* A certificate is renewed when it is used, so this user has been away for weeks. */
static void certificates_check(struct core *c, struct core_time now, struct arena *a)
{
    const struct catalog *k = &c->catalog;
    const uint64_t now_ms = core_rights_ms(c, now);
    struct latest *users = nullptr;
    for (const struct user_certificate *x = k->access.certificates; x != nullptr; x = x->hh.next) {
        if (!user_certificate_has_ended(k, x)) {
            latest_put(&users, a,
                       &(struct latest){.name = x->user, .item = x, .until_ms = x->until_ms});
        }
    }
    for (const struct latest *l = users; l != nullptr; l = l->hh.next) {
        const struct user_certificate *x = l->item;
        const struct access_user *u = access_user_find(&k->access, x->user);
        if (u != nullptr && !u->suspended && is_due(x->time_ms, x->until_ms, now_ms) &&
            (u->emergency || access_somewhere(u, RIGHTS_ALL, now_ms))) {
            struct expiry e = {
                .object = u->name, .command = "skep ca list certificates", .until_ms = x->until_ms};
            (void)snprintf(e.what, sizeof e.what, "the last certificate of user %s", u->name);
            (void)snprintf(e.remedy, sizeof e.remedy, "%s",
                           u->emergency           ? "issue a new certificate with skep ca issue"
                           : now_ms < x->until_ms ? "any command of that user renews it"
                                                  : "the user must join again");
            expiry_raise(c, now, &e);
        }
    }
    HASH_CLEAR(hh, users);
}

void expiry_alerts_raise(struct core *c, struct core_time now)
{
    struct arena a = {};
    join_tokens_check(c, now, &a);
    certificates_check(c, now, &a);
    api_tokens_check(c, now);
    callers_check(c, now);
    arena_close(&a);
}
