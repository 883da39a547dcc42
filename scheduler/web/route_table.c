#include "scheduler/web/route_table.h"

#include "common/function/web_address.h"
#include "common/hash.h"
#include "common/units.h"
#include "proto/public_caller.h"

#include <stdio.h>
#include <string.h>

/* A function with its path prefixes. */
struct route_paths {
    struct function_route route;
    const char **paths;
    size_t count;
};

struct route_entry {
    const struct route_paths *of;
    struct route_entry *next;
};

struct route_host {
    struct route_entry *entries;
    UT_hash_handle hh;
};

static struct route_host *host_find(const struct route_table *t, const char *name)
{
    struct route_host *h;
    HASH_FIND_STR(t->hosts, name, h);
    return h;
}

static const char *copy(struct route_table *t, const char *text)
{
    return arena_text(&t->arena, text, strlen(text));
}

static struct status entry_add(struct route_table *t, const char *name,
                               const struct route_paths *of)
{
    struct route_host *h = host_find(t, name);
    struct route_entry *e = arena_zalloc(&t->arena, 1, sizeof *e);
    if (h == NULL) {
        const char *key = copy(t, name);
        h = key != NULL ? arena_zalloc(&t->arena, 1, sizeof *h) : NULL;
        if (h != NULL) {
            HASH_ADD_KEYPTR(hh, t->hosts, key, strlen(key), h);
        }
    }
    if (h == NULL || e == NULL) {
        return status_of(STATUS_NOMEM);
    }
    *e = (struct route_entry){.of = of, .next = h->entries};
    h->entries = e;
    return status_ok();
}

struct status route_table_add(struct route_table *t, const struct web_route *r)
{
    struct name space;
    char credential[sizeof PUBLIC_CREDENTIAL + sizeof space.text];
    qname_namespace(r->function, &space);
    (void)snprintf(credential, sizeof credential, PUBLIC_CREDENTIAL "%s", space.text);
    struct route_paths *of = arena_zalloc(&t->arena, 1, sizeof *of);
    if (of == NULL) {
        return status_of(STATUS_NOMEM);
    }
    of->route =
        (struct function_route){.function = copy(t, r->function),
                                .public_credential = r->is_public ? copy(t, credential) : NULL,
                                .idle_ms = r->idle_ms};
    of->count = r->paths_count > 0 ? r->paths_count : 1;
    of->paths = (const char **)arena_zalloc(&t->arena, of->count, sizeof of->paths[0]);
    if (of->route.function == NULL || (r->is_public && of->route.public_credential == NULL) ||
        of->paths == NULL) {
        return status_of(STATUS_NOMEM);
    }
    for (size_t i = 0; i < of->count; i++) {
        of->paths[i] = r->paths_count > 0 ? copy(t, r->paths[i].text) : "/";
        if (of->paths[i] == NULL) {
            return status_of(STATUS_NOMEM);
        }
    }
    for (size_t i = 0; i < r->hosts_count; i++) {
        TRY(entry_add(t, r->hosts[i].text, of));
    }
    return entry_add(t, r->label, of);
}

void route_table_close(struct route_table *t)
{
    HASH_CLEAR(hh, t->hosts);
    arena_close(&t->arena);
}

const struct function_route *route_table_find(const struct route_table *t, const char *host,
                                              const char *path)
{
    const struct route_host *h = host_find(t, host);
    const struct function_route *best = NULL;
    size_t best_size = 0;
    for (const struct route_entry *e = h != NULL ? h->entries : NULL; e != NULL; e = e->next) {
        for (size_t i = 0; i < e->of->count; i++) {
            const size_t size = web_path_size(e->of->paths[i]);
            if ((best == NULL || size > best_size) && web_path_matches(e->of->paths[i], path)) {
                best = &e->of->route;
                best_size = size;
            }
        }
    }
    return best;
}

bool route_table_has_host(const struct route_table *t, const char *host)
{
    return host_find(t, host) != NULL;
}
