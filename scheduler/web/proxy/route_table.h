/* The routes of web functions, by host and path.
 *
 * Thread: the owner's; no shared state. */
#ifndef SCHEDULER_WEB_PROXY_ROUTE_TABLE_H
#define SCHEDULER_WEB_PROXY_ROUTE_TABLE_H

#include "common/arena.h"
#include "common/status.h"
#include "proto/message.h"

struct proxy_function_route {
    const char *function;
    const char *public_credential; /* proto/public_caller.h; NULL: the function needs a token */
    uint64_t idle_ms;
    bool affinity;
    bool confined; /* its web.paths leave some paths out */
};

enum { ROUTE_PORT_HOST_BYTES = sizeof ":65535" };

struct port_set {
    uint64_t words[(UINT16_MAX + 1) / 64];
};

/* All zeros is empty. */
struct route_table {
    struct port_set ports; /* that functions have */
    struct arena arena;
    struct route_host *hosts;
};

static inline bool port_set_has(const struct port_set *s, uint16_t port)
{
    return (s->words[port / 64] >> port % 64 & 1) != 0;
}

static inline void port_set_flip(struct port_set *s, uint16_t port)
{
    s->words[port / 64] ^= UINT64_C(1) << port % 64;
}

/* Writes the text that stands for a function's port where the table takes a host. */
void route_table_port_host(uint16_t port, char out[ROUTE_PORT_HOST_BYTES]);

/* Copies the route. NOMEM; the table may have a part of it then. */
struct status route_table_add(struct route_table *t, const struct web_route *r);
void route_table_close(struct route_table *t);

/* host: a custom host, or the label of a default host. A label has no dot, so the two never meet.
 * Returns the route with the longest matching path; NULL: there is none. */
const struct proxy_function_route *route_table_find(const struct route_table *t, const char *host,
                                                    const char *path);
/* Whether a public function serves any path of the host. */
bool route_table_has_public(const struct route_table *t, const char *host);
/* Whether the host has functions, and none is confidential. */
bool route_table_logs_paths(const struct route_table *t, const char *host);
bool route_table_has_host(const struct route_table *t, const char *host);

#endif
