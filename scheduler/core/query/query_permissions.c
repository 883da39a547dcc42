/* The query `permissions`: what the gate lets the asker do, by scope. The first row is the
 * cluster's. A namespace or a function has a row only if its permissions differ from those of the
 * scope around it, so the narrowest row that holds an object decides. */
#include "scheduler/core/access/gate.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/state/sso.h"

#include <string.h>

static uint32_t rights_at(const struct core *c, const struct access_scope *scope)
{
    uint32_t rights = 0;
    for (uint32_t right = 1; right <= RIGHTS_ALL; right <<= 1) {
        rights |= gate_may(c, right, scope) ? right : 0;
    }
    return rights;
}

static void scope_row(struct table *t, const struct access_scope *scope, uint32_t rights)
{
    char text[ACCESS_RIGHTS_TEXT_BYTES];
    rights_text(rights, text);
    row_begin(t);
    put(t, "scope", VALUE_TEXT, scope->text);
    put(t, "may", VALUE_TEXT, text);
}

/* A scope without any permission has no row, which would reveal that it exists. */
static void scope_row_if_other(const struct core *c, struct table *t,
                               const struct access_scope *scope, uint32_t around)
{
    const uint32_t rights = rights_at(c, scope) & RIGHTS_OF_NAMESPACES;
    if (rights != 0 && rights != (around & RIGHTS_OF_NAMESPACES)) {
        scope_row(t, scope, rights);
    }
}

static void function_row(const struct core *c, struct table *t, const struct access_scope *scope)
{
    const struct access_scope space = access_scope_namespace(scope);
    if (strcmp(space.text, scope->text) != 0) {
        scope_row_if_other(c, t, scope, rights_at(c, &space));
    }
}

static void function_rows(const struct core *c, struct table *t, const struct peer *asker)
{
    const struct access *a = &c->catalog.access;
    if (asker->by_token) {
        const struct access_token *k = access_token_shown(a, &asker->token, 0);
        if (k != nullptr) {
            function_row(c, t, &k->scope);
        }
        return;
    }
    const struct access_user *u = access_user_find(a, asker->who.name.text), *part;
    for (size_t i = 0; (part = sso_user_or_group(u, i)) != nullptr; i++) {
        for (const struct access_holding *h = part->holdings; h != nullptr; h = h->hh.next) {
            function_row(c, t, &h->scope);
        }
    }
}

struct status ask_permissions(const struct core *c, const struct query *, struct table *t,
                              struct errmsg *)
{
    const uint32_t everywhere = rights_at(c, &access_cluster);
    scope_row(t, &access_cluster, everywhere);
    scope_row_if_other(c, t, &(struct access_scope){.text = NAMESPACE_DEFAULT}, everywhere);
    for (const struct access_namespace *n = c->catalog.access.namespaces; n != nullptr;
         n = n->hh.next) {
        struct access_scope space = {.text = ""};
        memcpy(space.text, n->name, sizeof n->name);
        scope_row_if_other(c, t, &space, everywhere);
    }
    if (c->gate.asker != nullptr) {
        function_rows(c, t, c->gate.asker);
    }
    return status_ok();
}
