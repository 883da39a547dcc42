/* Rights that an administrator should look at before they take effect: those that were granted
 * while nothing checked the grantor, and those that a backup restore would extend to new data. */
#include "scheduler/state/access_holders.h"
#include "scheduler/state/access_internal.h"

#include <string.h>

/* checked holds the bindings that were created with the right to do so. */
static bool could_grant(const struct access *checked, const char *creator,
                        const struct access_role *role, const struct access_scope *scope,
                        uint64_t at_ms)
{
    uint32_t needed = access_role_rights(role, scope) | MAY(ACCESS_GRANT);
    return (needed & ~access_rights(access_user_find(checked, creator), scope, at_ms)) == 0;
}

void access_unchecked_each(const struct access *a, uint64_t at_ms,
                           void (*visit)(void *data, const struct access_unchecked *found),
                           void *data)
{
    if (a->mode == ACCESS_ENFORCE) {
        return;
    }
    struct access checked = {0};
    /* The table is in the order of creation, so a grantor's binding precedes what it granted. */
    for (const struct access_binding *b = a->bindings; b != NULL; b = b->hh.next) {
        if (b->time_ms < a->lowered_ms || b->by[0] == '\0' ||
            could_grant(&checked, b->by, b->role, &b->scope, b->time_ms)) {
            struct access_binding copy = *b;
            copy.user = access_user_put(&checked, b->user->name);
            access_binding_put(&checked, &copy);
        } else if (access_binding_live(b, at_ms)) {
            visit(data, &(struct access_unchecked){.binding = b});
        }
    }
    for (const struct access_token *k = a->tokens; k != NULL; k = k->hh.next) {
        if (at_ms < k->until_ms && k->time_ms >= a->lowered_ms &&
            !could_grant(&checked, k->by, k->role, &k->scope, k->time_ms)) {
            visit(data, &(struct access_unchecked){.token = k});
        }
    }
    access_close(&checked);
    for (const struct access_user *u = a->users; u != NULL; u = u->hh.next) {
        if (u->emergency) {
            visit(data, &(struct access_unchecked){.emergency = u});
        }
    }
}

struct overlap {
    struct access backup; /* only its namespaces */
    unsigned count;
    const char *user;
    struct access_scope space;
};

static void overlap_add(struct overlap *o, const char *user, const struct access_scope *scope)
{
    const struct access_scope space = access_scope_namespace(scope);
    if (strcmp(space.text, NAMESPACE_DEFAULT) != 0 &&
        access_has_namespace(&o->backup, space.text) && o->count++ == 0) {
        o->user = user;
        o->space = space;
    }
}

void access_restore_warning(const struct catalog *c, const struct state *s, struct errmsg *msg)
{
    struct overlap o = {.count = 0};
    access_adopt(&o.backup, s);
    for (const struct access_binding *b = c->access.bindings; b != NULL; b = b->hh.next) {
        if (access_binding_live(b, c->time_ms)) {
            overlap_add(&o, b->user->name, &b->scope);
        }
    }
    for (const struct access_token *k = c->access.tokens; k != NULL; k = k->hh.next) {
        if (c->time_ms < k->until_ms) {
            overlap_add(&o, k->user, &k->scope);
        }
    }
    access_close(&o.backup);
    if (o.count > 0) {
        (void)status_fail(
            msg, STATUS_OK,
            "namespace %s already existed here, so %s has access to what was restored "
            "into it (bindings and API tokens in such namespaces: %u); review skep "
            "access list and skep token list",
            o.space.text, o.user, o.count);
    }
}
