#include "scheduler/web/proxy/route_table.h"

#include "common/function/web_address.h"
#include "common/hash.h"
#include "common/units.h"
#include "proto/public_caller.h"

#include <stdio.h>
#include <string.h>

/* Its key is the prefix without a final slash. */
struct route_path {
    const struct proxy_function_route *route;
    UT_hash_handle hh;
};

struct route_host {
    struct route_path *paths;
    size_t longest; /* of its prefixes */
    bool has_public, has_confidential;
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

static struct route_host *host_put(struct route_table *t, const char *name)
{
    struct route_host *h = host_find(t, name);
    const char *key = h == nullptr ? copy(t, name) : nullptr;
    if (key != nullptr && (h = arena_zalloc(&t->arena, 1, sizeof *h)) != nullptr) {
        HASH_ADD_KEYPTR(hh, t->hosts, key, strlen(key), h);
    }
    return h;
}

static struct status host_add(struct route_table *t, const char *name, const struct web_route *r,
                              const struct proxy_function_route *route)
{
    struct route_host *h = host_put(t, name);
    for (size_t i = 0; i < r->paths_count || i == 0; i++) {
        const char *prefix = copy(t, r->paths_count > 0 ? r->paths[i].text : "/");
        struct route_path *p = arena_zalloc(&t->arena, 1, sizeof *p);
        if (h == nullptr || prefix == nullptr || p == nullptr) {
            return status_of(STATUS_NOMEM);
        }
        const size_t size = web_path_size(prefix);
        p->route = route;
        h->has_public = h->has_public || r->is_public;
        h->has_confidential = h->has_confidential || r->is_confidential;
        HASH_ADD_KEYPTR(hh, h->paths, prefix, size, p);
        h->longest = size > h->longest ? size : h->longest;
    }
    return status_ok();
}

void route_table_port_host(uint16_t port, char out[ROUTE_PORT_HOST_BYTES])
{
    (void)snprintf(out, ROUTE_PORT_HOST_BYTES, ":%u", port);
}

struct status route_table_add(struct route_table *t, const struct web_route *r)
{
    struct name space;
    char credential[sizeof PUBLIC_CREDENTIAL + sizeof space.text];
    qname_namespace(r->function, &space);
    (void)snprintf(credential, sizeof credential, PUBLIC_CREDENTIAL "%s", space.text);
    struct proxy_function_route *route = arena_zalloc(&t->arena, 1, sizeof *route);
    if (route == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    *route = (struct proxy_function_route){.function = copy(t, r->function),
                                           .public_credential =
                                               r->is_public ? copy(t, credential) : nullptr,
                                           .idle_ms = r->idle_ms,
                                           .affinity = r->affinity};
    if (route->function == nullptr || (r->is_public && route->public_credential == nullptr)) {
        return status_of(STATUS_NOMEM);
    }
    route->confined = r->paths_count > 0;
    for (size_t i = 0; i < r->paths_count; i++) {
        route->confined = route->confined && web_path_size(r->paths[i].text) > 0;
    }
    for (size_t i = 0; i < r->hosts_count; i++) {
        TRY(host_add(t, r->hosts[i].text, r, route));
    }
    if (r->port > 0 && r->port <= UINT16_MAX && !port_set_has(&t->ports, (uint16_t)r->port)) {
        char host[ROUTE_PORT_HOST_BYTES];
        route_table_port_host((uint16_t)r->port, host);
        port_set_flip(&t->ports, (uint16_t)r->port);
        TRY(host_add(t, host, r, route));
    }
    return host_add(t, r->label, r, route);
}

void route_table_close(struct route_table *t)
{
    for (struct route_host *h = t->hosts; h != nullptr; h = h->hh.next) {
        HASH_CLEAR(hh, h->paths);
    }
    HASH_CLEAR(hh, t->hosts);
    arena_close(&t->arena);
    memset(&t->ports, 0, sizeof t->ports);
}

/* Tries the path's own prefixes, so the work does not grow with the functions on the host. */
const struct proxy_function_route *route_table_find(const struct route_table *t, const char *host,
                                                    const char *path)
{
    const struct route_host *h = host_find(t, host);
    const struct route_path *p = nullptr;
    for (size_t end = h != nullptr ? strnlen(path, h->longest) + 1 : 0; end > 0 && p == nullptr;
         end--) {
        if (path[end - 1] == '/' || path[end - 1] == '\0') {
            HASH_FIND(hh, h->paths, path, end - 1, p);
        }
    }
    return p != nullptr ? p->route : nullptr;
}

bool route_table_has_public(const struct route_table *t, const char *host)
{
    const struct route_host *h = host_find(t, host);
    return h != nullptr && h->has_public;
}

bool route_table_logs_paths(const struct route_table *t, const char *host)
{
    const struct route_host *h = host_find(t, host);
    return h != nullptr && !h->has_confidential;
}

bool route_table_has_host(const struct route_table *t, const char *host)
{
    return host_find(t, host) != nullptr;
}
