#include "agent/egress/shield.h"

#include "common/check.h"
#include "common/config/config.h"
#include "common/hash.h"

#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

/* As getaddrinfo. */
static int look_up(const char *address, struct addrinfo **found)
{
    char host[CONFIG_ADDRESS_BYTES_MAX + 1];
    const char *colon = strrchr(address, ':');
    const char *from = address[0] == '[' ? address + 1 : address;
    size_t size = colon == nullptr ? strlen(from) : (size_t)(colon - from);
    size -= size > 0 && from[size - 1] == ']' ? 1 : 0;
    (void)snprintf(host, sizeof host, "%.*s", (int)size, from);
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    return getaddrinfo(host, nullptr, &hints, found);
}

void shield_look_up(char *const *addresses, size_t count, struct shield_found *out)
{
    CHECK(count <= SHIELD_MAX);
    *out = (struct shield_found){};
    for (size_t i = 0; i < count; i++) {
        struct addrinfo *found = nullptr;
        out->errors[i] = look_up(addresses[i], &found);
        for (const struct addrinfo *a = found; a != nullptr && out->count < SHIELD_MAX;
             a = a->ai_next) {
            struct ip_range *r = &out->ranges[out->count];
            if (a->ai_family == AF_INET) {
                const struct sockaddr_in *in = (const void *)a->ai_addr;
                *r = (struct ip_range){.bits = IP_V4_BITS};
                memcpy(r->address, &in->sin_addr, 4);
            } else if (a->ai_family == AF_INET6) {
                const struct sockaddr_in6 *in = (const void *)a->ai_addr;
                *r = (struct ip_range){.v6 = true, .bits = IP_V6_BITS};
                memcpy(r->address, &in->sin6_addr, 16);
            } else {
                continue;
            }
            out->names[out->count++] = (uint8_t)i;
        }
        if (found != nullptr) {
            freeaddrinfo(found);
        }
    }
}

static uint64_t name_hash(const char *address)
{
    return hash_fnv1a(HASH_FNV1A, address, strlen(address));
}

static void range_put(struct shield *r, uint64_t name, const struct ip_range *range)
{
    if (r->count < SHIELD_MAX) {
        r->ranges[r->count] = *range;
        r->names[r->count++] = name;
    }
}

/* False: the name had no address. */
static bool name_keep(struct shield *r, const struct shield *before, uint64_t name)
{
    bool had = false;
    for (size_t i = 0; i < before->count; i++) {
        if (before->names[i] == name) {
            range_put(r, name, &before->ranges[i]);
            had = true;
        }
    }
    return had;
}

/* Is each address of a one of b? */
static bool is_within(const struct shield *a, const struct shield *b)
{
    for (size_t i = 0; i < a->count; i++) {
        size_t k = 0;
        while (k < b->count && !ip_range_holds(&b->ranges[k], &a->ranges[i])) {
            k++;
        }
        if (k == b->count) {
            return false;
        }
    }
    return true;
}

bool shield_equal(const struct shield *a, const struct shield *b)
{
    return is_within(a, b) && is_within(b, a);
}

struct status shield_next(const struct shield *before, char *const *addresses, size_t count,
                          const struct shield_found *found, struct shield *out, struct errmsg *msg)
{
    struct status known = status_ok();
    struct shield now = {};
    for (size_t i = 0; i < found->count; i++) {
        range_put(&now, name_hash(addresses[found->names[i]]), &found->ranges[i]);
    }
    for (size_t i = 0; i < count; i++) {
        if (found->errors[i] != 0 && !name_keep(&now, before, name_hash(addresses[i]))) {
            known = status_fail(msg, STATUS_UNAVAILABLE,
                                "cannot block cells from reaching scheduler %s: %s", addresses[i],
                                gai_strerror(found->errors[i]));
        }
    }
    *out = now;
    return known;
}
