#include "common/manifest/defaults.h"

#include <stdcountof.h>
#include <string.h>

/* The ways to name a function's program. Setting one way inherits no key of another, and
 * setting another runtime inherits none of these keys. */
static const char *const program_keys[][6] = {
    {"runtime", "handler", "python", "arguments", "batch"}, {"command"}, {"server"}};
enum { PROGRAM_WAYS = countof(program_keys) };

/* Without a value these stay, for the loader to refuse. */
static const char *const protections[] = {"data_class", "isolation", nullptr};

static bool is_among(const char *key, const char *const *keys)
{
    while (*keys != nullptr && strcmp(*keys, key) != 0) {
        keys++;
    }
    return *keys != nullptr;
}

static const struct yamlnode *child_find(const struct yamlnode *map, const char *key)
{
    const struct yamlnode *n = map->first;
    while (n != nullptr && strcmp(n->key, key) != 0) {
        n = n->next;
    }
    return n;
}

static size_t way_of(const char *key)
{
    size_t way = 0;
    while (way < PROGRAM_WAYS && !is_among(key, program_keys[way])) {
        way++;
    }
    return way;
}

static bool changes_runtime(const struct yamlnode *function)
{
    const struct yamlnode *own = child_find(function, "runtime");
    const struct yamlnode *usual = child_find(function->parent->parent, "runtime");
    return own != nullptr && usual != nullptr && own->kind == YAMLNODE_SCALAR &&
           usual->kind == YAMLNODE_SCALAR && !own->empty && !usual->empty &&
           strcmp(own->text, usual->text) != 0;
}

static bool is_inherited(const struct yamlnode *top, const struct yamlnode *function)
{
    const size_t way = way_of(top->key);
    if (way < PROGRAM_WAYS && changes_runtime(function)) {
        return false;
    }
    for (const struct yamlnode *n = function->first; n != nullptr && way < PROGRAM_WAYS;
         n = n->next) {
        if (!n->empty && way_of(n->key) != way && way_of(n->key) < PROGRAM_WAYS) {
            return false;
        }
    }
    return top != function->parent;
}

static bool child_add(struct yamlnode *map, const struct yamlnode *child, struct arena *a)
{
    struct yamlnode *copy = child == nullptr ? nullptr : arena_alloc(a, sizeof *copy);
    if (copy == nullptr) {
        return false;
    }
    *copy = *child;
    copy->next = nullptr;
    copy->index = map->count++;
    *(map->last != nullptr ? &map->last->next : &map->first) = copy;
    map->last = copy;
    return true;
}

static struct yamlnode *merge(const struct yamlnode *defaults, const struct yamlnode *own,
                              struct arena *a)
{
    const bool top = defaults->parent == nullptr;
    struct yamlnode *map = arena_alloc(a, sizeof *map);
    bool ok = map != nullptr;
    if (ok) {
        *map = (struct yamlnode){
            .kind = YAMLNODE_MAP, .line = own->line, .parent = own->parent, .key = own->key};
    }
    for (const struct yamlnode *n = defaults->first; ok && n != nullptr; n = n->next) {
        if (child_find(own, n->key) == nullptr && (!top || is_inherited(n, own))) {
            ok = child_add(map, n, a);
        }
    }
    for (const struct yamlnode *n = own->first; ok && n != nullptr; n = n->next) {
        const struct yamlnode *usual = child_find(defaults, n->key);
        if (usual != nullptr && usual->kind == YAMLNODE_MAP && n->kind == YAMLNODE_MAP) {
            ok = child_add(map, merge(usual, n, a), a);
        } else if (usual == nullptr || !n->empty || (top && is_among(n->key, protections))) {
            ok = child_add(map, n, a);
        }
    }
    return ok ? map : nullptr;
}

struct yamlnode *manifest_defaults_apply(const struct yamlnode *function, struct arena *a)
{
    static char key[] = "name";
    const struct yamlnode name = {.kind = YAMLNODE_SCALAR,
                                  .line = function->line,
                                  .parent = function->parent,
                                  .key = key,
                                  .text = function->key};
    struct yamlnode *map = merge(function->parent->parent, function, a);
    return map != nullptr && child_add(map, &name, a) ? map : nullptr;
}
