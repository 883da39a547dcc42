/* Addresses in configurations, and the network section of an agent's. */
#include "common/config/config.h"

#include "common/check.h"
#include "common/units.h"

#include <stdcountof.h>
#include <string.h>

/* HOST of HOST:PORT: a name, an IPv4 address, or an IPv6 address in brackets. */
static bool host_ok(const char *host, size_t size)
{
    bool six = size > 2 && host[0] == '[' && host[size - 1] == ']';
    for (size_t i = six ? 1 : 0; i < (six ? size - 1 : size); i++) {
        char c = host[i];
        bool alnum = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');
        if (!alnum && c != '.' && (six ? c != ':' : c != '-')) {
            return false;
        }
    }
    return size > 0;
}

struct status address_check(const char *text, uint16_t port_min, struct errmsg *msg)
{
    size_t size = strlen(text);
    char quoted[QUOTE_STRING_BYTES];
    text_quote(text, size, quoted);
    if (size > CONFIG_ADDRESS_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "an address has at most %d bytes, this has %zu",
                           CONFIG_ADDRESS_BYTES_MAX, size);
    }
    const char *colon = strrchr(text, ':');
    uint64_t port = 0;
    if (colon == nullptr || !host_ok(text, (size_t)(colon - text)) ||
        colon[1 + strspn(colon + 1, "0123456789")] != '\0' ||
        !status_is_ok(unit_parse(UNIT_COUNT, colon + 1, strlen(colon + 1), &port, nullptr))) {
        return status_fail(msg, STATUS_INVALID, "\"%s\" is not of the form HOST:PORT", quoted);
    }
    if (port < port_min || port > UINT16_MAX) {
        return status_fail(msg, STATUS_INVALID,
                           "the port of \"%s\" is out of range; %u to %u are allowed", quoted,
                           port_min, UINT16_MAX);
    }
    return status_ok();
}

struct status network_range_parse(const char *text, bool v6, struct ip_range *out,
                                  struct errmsg *msg)
{
    struct ip_range r;
    int min = v6 ? CONFIG_RANGE6_BITS_MIN : CONFIG_RANGE_BITS_MIN;
    int max = v6 ? CONFIG_RANGE6_BITS_MAX : CONFIG_RANGE_BITS_MAX;
    TRY(ip_range_parse(text, &r, msg));
    if (r.v6 != v6 || r.bits < min || r.bits > max) {
        return status_fail(msg, STATUS_INVALID, "must be an IPv%c range of /%d to /%d",
                           v6 ? '6' : '4', min, max);
    }
    *out = r;
    return status_ok();
}

struct status network_resolver_parse(const char *text, struct ip_range *out, struct errmsg *msg)
{
    static const struct {
        const char *range, *why;
    } none[] = {
        {"127.0.0.0/8", "each cell has its own loopback"},
        {"[::]/96", "each cell has its own loopback"},
        {"[fe80::]/10", "cells cannot reach link-local addresses"},
    };
    struct ip_range r;
    TRY(ip_range_parse(text, &r, msg));
    if (r.bits != (r.v6 ? IP_V6_BITS : IP_V4_BITS)) {
        return status_fail(msg, STATUS_INVALID,
                           "must be one address, such as 10.0.0.2 or [fd00::2]");
    }
    for (size_t i = 0; i < countof(none); i++) {
        struct ip_range range;
        struct status s = ip_range_parse(none[i].range, &range, nullptr);
        CHECK(status_is_ok(s));
        if (ip_range_holds(&range, &r)) {
            return status_fail(msg, STATUS_INVALID, "%s: no resolver can be at %s", none[i].why,
                               text);
        }
    }
    *out = r;
    return status_ok();
}

bool config_address_is_any(const char *address)
{
    return strncmp(address, "0.0.0.0:", strlen("0.0.0.0:")) == 0 ||
           strncmp(address, "[::]:", strlen("[::]:")) == 0;
}

const char *agent_advertise_fault(const struct agent_config *c)
{
    if (c->listen == nullptr) {
        return c->advertise != nullptr ? "needs the key listen" : nullptr;
    }
    return c->advertise == nullptr && config_address_is_any(c->listen)
               ? "is needed when listen names no address of the machine"
               : nullptr;
}
