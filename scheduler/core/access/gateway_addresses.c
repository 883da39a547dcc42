#include "scheduler/core/access/gateway_addresses.h"

#include "scheduler/core/access/gateway_members.h"
#include "scheduler/core/base/core_internal.h"

#include <stdio.h>
#include <string.h>

const char *gateway_own_host(const struct gateway *g)
{
    const size_t count = g->said.client_hosts_count;
    return count > 0 ? g->said.client_hosts[count - 1].text : nullptr;
}

static bool is_listed(const char *list, const char *address)
{
    const size_t size = strlen(address);
    for (const char *at = list; *at != '\0'; at += strspn(at, " ")) {
        const size_t length = strcspn(at, " ");
        if (length == size && memcmp(at, address, size) == 0) {
            return true;
        }
        at += length;
    }
    return false;
}

/* Leaves room for the word that ends a partial list. */
static void address_add(char list[GATEWAY_HEADER_BYTES], const char *host, uint32_t port)
{
    char address[GATEWAY_ADDRESS_BYTES];
    const size_t used = strlen(list);
    const size_t size = (size_t)snprintf(address, sizeof address, "%s:%u", host, port);
    const bool fits = size < sizeof address &&
                      used + 1 + size + sizeof " " GATEWAY_HEADER_PARTIAL <= GATEWAY_HEADER_BYTES;
    if (fits && !is_listed(list, address)) {
        (void)snprintf(list + used, GATEWAY_HEADER_BYTES - used, "%s%s", used > 0 ? " " : "",
                       address);
    }
}

void gateway_addresses_list(const struct core *c, char out[GATEWAY_HEADER_BYTES])
{
    bool partial = gateway_members_ready(c) < HASH_COUNT(c->catalog.gateways);
    out[0] = '\0';
    for (const struct gateway *g = c->gateways; g != nullptr; g = g->next) {
        const char *own = gateway_own_host(g);
        if (own != nullptr) {
            address_add(out, own, g->said.port);
        } else {
            partial = true;
        }
    }
    for (const struct gateway *g = c->gateways; g != nullptr; g = g->next) {
        for (size_t i = 0; i + 1 < g->said.client_hosts_count; i++) {
            address_add(out, g->said.client_hosts[i].text, g->said.port);
        }
    }
    const size_t used = strlen(out);
    if (partial && used > 0) {
        (void)snprintf(out + used, GATEWAY_HEADER_BYTES - used, " " GATEWAY_HEADER_PARTIAL);
    }
}
