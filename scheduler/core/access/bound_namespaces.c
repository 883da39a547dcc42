#include "scheduler/core/access/bound_namespaces.h"

#include "scheduler/core/access/demands.h"
#include "scheduler/state/sso.h"

#include <string.h>

struct bound_namespace {
    UT_hash_handle hh; /* Its key is the start of a scope's text. */
};

static void scope_add(struct bound_namespaces *b, const struct access_scope *scope)
{
    const size_t size = strcspn(scope->text, "/");
    struct bound_namespace *n;
    HASH_FIND(hh, b->names, scope->text, size, n);
    if (n == nullptr) {
        n = mem_must(mem_zalloc(1, sizeof *n));
        HASH_ADD_KEYPTR(hh, b->names, scope->text, size, n);
    }
}

struct bound_namespaces bound_namespaces_of(const struct core *c, uint32_t rights)
{
    struct bound_namespaces b = {.all = gate_may(c, rights, &access_cluster)};
    if (b.all) {
        return b;
    }
    const struct asker k = asker_of(c, c->gate.asker);
    if (k.token != nullptr) {
        scope_add(&b, &k.token->scope);
        /* A token has only rights of its creator, who may have them in single namespaces. */
        b.all = access_scope_is_cluster(&k.token->scope);
    }
    const struct access_user *part;
    for (size_t i = 0; (part = sso_user_or_group(k.user, i)) != nullptr; i++) {
        for (const struct access_holding *h = part->holdings; h != nullptr; h = h->hh.next) {
            scope_add(&b, &h->scope);
        }
    }
    return b;
}

bool bound_namespaces_has(const struct bound_namespaces *b, const char *space)
{
    const struct bound_namespace *n;
    HASH_FIND_STR(b->names, space, n);
    return b->all || n != nullptr;
}

void bound_namespaces_close(struct bound_namespaces *b)
{
    struct bound_namespace *n, *next;
    HASH_ITER(hh, b->names, n, next) {
        HASH_DEL(b->names, n);
        mem_free(n);
    }
}
