/* Rights that an administrator should look at before they take effect: those that were granted
 * while nothing checked the grantor, and those that a backup restore would extend to new data. */
#include "scheduler/state/access_holders.h"
#include "scheduler/state/access_internal.h"

#include <stdio.h>
#include <string.h>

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

enum { OVERLAPS_NAMED = 3, OVERLAP_TEXT_BYTES = 2 * NAME_BYTES_MAX + sizeof ",  in " };

struct overlap {
    struct access backup; /* only its namespaces */
    struct access found;  /* the same */
    char named[OVERLAPS_NAMED * OVERLAP_TEXT_BYTES];
};

/* Names the first holder in each of the first namespaces. */
static void overlap_add(struct overlap *o, const char *user, const struct access_scope *scope)
{
    const struct access_scope space = access_scope_namespace(scope);
    if (!access_has_namespace(&o->backup, space.text) ||
        access_has_namespace(&o->found, space.text)) {
        return;
    }
    access_namespace_put(&o->found, space.text, 0);
    size_t used = strlen(o->named);
    if (HASH_COUNT(o->found.namespaces) <= OVERLAPS_NAMED) {
        (void)snprintf(o->named + used, sizeof o->named - used, "%s%s in %.63s",
                       used == 0 ? "" : ", ", user, space.text);
    }
}

void access_restore_warning(const struct catalog *c, const struct state *s, struct errmsg *msg)
{
    struct overlap o = {.named = ""};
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
    unsigned count = HASH_COUNT(o.found.namespaces);
    access_close(&o.backup);
    access_close(&o.found);
    if (count > 0) {
        (void)status_fail(
            msg, STATUS_OK,
            "%u of the backup's namespaces already existed, and their bindings and API "
            "tokens now cover the restored data (see skep access list): %s%s",
            count, o.named, count > OVERLAPS_NAMED ? " and others" : "");
    }
}
