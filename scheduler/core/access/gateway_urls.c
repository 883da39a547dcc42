#include "scheduler/core/access/gateway_urls.h"

#include "scheduler/core/base/core_internal.h"

#include <string.h>

/* The catalog lists its gateways in the order in which they joined. */
static size_t place_among_members(const struct core *c, const struct gateway *g)
{
    size_t before = 0;
    for (const struct catalog_setting *m = c->catalog.gateways;
         m != nullptr && strcmp(m->key, g->name.text) != 0; m = m->hh.next) {
        before++;
    }
    return before;
}

static bool has_domain(const struct core *c, const struct gateway *g)
{
    return gateway_domain(c, g)[0] != '\0';
}

/* A skep-web with a functions.domain comes first, and then the oldest member. So URLs change
 * neither when a gateway is added, nor with the order in which the gateways connect. */
static bool is_better_for_urls(const struct core *c, const struct gateway *g,
                               const struct gateway *other)
{
    if (has_domain(c, g) != has_domain(c, other)) {
        return has_domain(c, g);
    }
    if (place_among_members(c, g) != place_among_members(c, other)) {
        return place_among_members(c, g) < place_among_members(c, other);
    }
    return strcmp(g->name.text, other->name.text) < 0;
}

const struct gateway *gateway_for_urls(const struct core *c)
{
    const struct gateway *best = nullptr;
    for (const struct gateway *g = c->gateways; g != nullptr; g = g->next) {
        if (best == nullptr || is_better_for_urls(c, g, best)) {
            best = g;
        }
    }
    return best;
}

bool gateway_listens_on_loopback(const struct gateway *g)
{
    return strncmp(g->said.host, "127.", strlen("127.")) == 0 || strcmp(g->said.host, "[::1]") == 0;
}

/* The first host is the name of the skep-web, which need not be in DNS. */
const char *gateway_api_host(const struct gateway *g)
{
    const struct text *hosts = g->said.hosts;
    for (size_t i = 1; i < g->said.hosts_count; i++) {
        if (hosts[i].text[0] != '*') {
            return hosts[i].text;
        }
    }
    const bool has_host = g->said.host[0] != '\0';
    if ((!has_host || gateway_listens_on_loopback(g)) && g->said.hosts_count > 0 &&
        strchr(hosts[0].text, '.') != nullptr) {
        return hosts[0].text;
    }
    return has_host ? g->said.host : nullptr;
}
