/* Rights that an administrator should look at before they take effect: those that were granted
 * while nothing checked the grantor. */
#include "scheduler/state/access_holders.h"
#include "scheduler/state/access_internal.h"

/* checked holds the bindings that were created with the right to do so. */
static bool could_grant(const struct access *checked, const char *creator,
                        const struct access_role *role, const struct access_scope *scope,
                        uint64_t at_ms)
{
    uint32_t needed = access_rights_to_give(access_role_rights(role, scope)) | MAY(ACCESS_GRANT);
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
        const struct access_token *v = k;
        while (v != NULL && (at_ms >= v->until_ms || v->time_ms < a->lowered_ms ||
                             could_grant(&checked, v->by, v->role, &v->scope, v->time_ms))) {
            v = v->older;
        }
        if (v != NULL) {
            visit(data, &(struct access_unchecked){.token = v});
        }
    }
    access_close(&checked);
    for (const struct access_user *u = a->users; u != NULL; u = u->hh.next) {
        if (u->emergency) {
            visit(data, &(struct access_unchecked){.emergency = u});
        }
    }
}
