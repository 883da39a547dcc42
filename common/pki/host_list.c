#include "common/pki/host_list.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <stdio.h>
#include <string.h>

static bool is_within(uint32_t address, uint32_t network, unsigned bits)
{
    return (address ^ network) >> (32 - bits) == 0;
}

enum host_kind host_kind_of(const char *host)
{
    struct in_addr v4;
    struct in6_addr v6;
    if (inet_pton(AF_INET6, host, &v6) == 1) {
        return IN6_IS_ADDR_LOOPBACK(&v6)        ? HOST_LOOPBACK
               : (v6.s6_addr[0] & 0xFE) == 0xFC ? HOST_PRIVATE_ADDRESS
                                                : HOST_PUBLIC_ADDRESS;
    }
    if (inet_pton(AF_INET, host, &v4) != 1) {
        return strcmp(host, "localhost") == 0 ? HOST_LOOPBACK : HOST_NAME;
    }
    /* RFC 1918, and the shared range of RFC 6598, which VPNs use. */
    const uint32_t a = ntohl(v4.s_addr);
    const bool is_private = is_within(a, 0x0A000000, 8) || is_within(a, 0xAC100000, 12) ||
                            is_within(a, 0xC0A80000, 16) || is_within(a, 0x64400000, 10);
    return is_within(a, INADDR_LOOPBACK, 8) ? HOST_LOOPBACK
           : is_private                     ? HOST_PRIVATE_ADDRESS
                                            : HOST_PUBLIC_ADDRESS;
}

bool host_list_next(const char **at, char out[HOST_LIST_ENTRY_BYTES])
{
    *at += strspn(*at, ", ");
    const size_t size = strcspn(*at, ", ");
    const size_t kept = size < HOST_LIST_ENTRY_BYTES ? size : 0;
    memcpy(out, *at, kept);
    out[kept] = '\0';
    *at += size;
    return size > 0;
}

bool host_list_has(const char *list, const char *host)
{
    char each[HOST_LIST_ENTRY_BYTES];
    while (host_list_next(&list, each)) {
        if (strcmp(each, host) == 0) {
            return true;
        }
    }
    return false;
}

void host_list_add(struct host_list *l, const char *host)
{
    char plain[HOST_LIST_ENTRY_BYTES] = "";
    struct in6_addr v6;
    if (inet_pton(AF_INET6, host, &v6) == 1) {
        const bool mapped = IN6_IS_ADDR_V4MAPPED(&v6);
        (void)inet_ntop(mapped ? AF_INET : AF_INET6, &v6.s6_addr[mapped ? 12 : 0], plain,
                        sizeof plain);
    } else if (strlen(host) < sizeof plain && strpbrk(host, ", :") == nullptr) {
        for (size_t i = 0; host[i] != '\0'; i++) {
            plain[i] = (char)tolower((unsigned char)host[i]);
        }
    }
    const size_t used = strlen(l->text);
    if (plain[0] != '\0' && used + strlen(plain) + 1 < sizeof l->text &&
        !host_list_has(l->text, plain)) {
        (void)snprintf(l->text + used, sizeof l->text - used, "%s%s", used > 0 ? "," : "", plain);
    }
}

void host_list_add_authority(struct host_list *l, const char *authority)
{
    char host[HOST_LIST_ENTRY_BYTES];
    const bool bracketed = authority[0] == '[';
    (void)snprintf(host, sizeof host, "%.*s",
                   (int)strcspn(authority + bracketed, bracketed ? "]" : ":/"),
                   authority + bracketed);
    host_list_add(l, host);
}

/* False: clients have no use for the address. */
static bool interface_format(const struct ifaddrs *i, bool with_ipv6, char out[INET6_ADDRSTRLEN])
{
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
    const int family = i->ifa_addr != nullptr ? i->ifa_addr->sa_family : AF_UNSPEC;
    if (family == AF_INET) {
        memcpy(&v4, i->ifa_addr, sizeof v4);
        return !is_within(ntohl(v4.sin_addr.s_addr), 0xA9FE0000, 16) &&
               inet_ntop(AF_INET, &v4.sin_addr, out, INET6_ADDRSTRLEN) != nullptr;
    }
    if (family == AF_INET6 && with_ipv6) {
        memcpy(&v6, i->ifa_addr, sizeof v6);
        return !IN6_IS_ADDR_LINKLOCAL(&v6.sin6_addr) &&
               inet_ntop(AF_INET6, &v6.sin6_addr, out, INET6_ADDRSTRLEN) != nullptr;
    }
    return false;
}

void host_list_add_interfaces(struct host_list *l, bool with_ipv6)
{
    struct ifaddrs *all = nullptr;
    if (getifaddrs(&all) != 0) {
        return;
    }
    unsigned count = 0;
    for (const struct ifaddrs *i = all; i != nullptr && count < HOST_LIST_INTERFACES_MAX;
         i = i->ifa_next) {
        char text[INET6_ADDRSTRLEN];
        if ((i->ifa_flags & IFF_RUNNING) != 0 && interface_format(i, with_ipv6, text) &&
            host_kind_of(text) != HOST_LOOPBACK) {
            host_list_add(l, text);
            count++;
        }
    }
    freeifaddrs(all);
}
