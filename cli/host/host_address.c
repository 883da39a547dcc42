#include "cli/host/host_address.h"

#include "common/cleanup.h"
#include "common/net/own_address.h"

#include <arpa/inet.h>
#include <errno.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>

struct status host_address_parse(const char *text, uint16_t port, struct host_address *out,
                                 struct errmsg *msg)
{
    struct host_address a;
    struct in6_addr v6;
    const char *colon = strrchr(text, ':'), *bracket = strrchr(text, ']');
    if (inet_pton(AF_INET6, text, &v6) == 1) {
        (void)snprintf(a.text, sizeof a.text, "[%s]:%u", text, port);
    } else if (colon == nullptr || (bracket != nullptr && bracket > colon)) {
        (void)snprintf(a.text, sizeof a.text, "%s:%u", text, port);
    } else {
        (void)snprintf(a.text, sizeof a.text, "%s", text);
    }
    TRY(status_prefix(msg, address_check(a.text, 1, msg), "--address"));
    colon = strrchr(a.text, ':');
    (void)snprintf(a.host, sizeof a.host, "%.*s", (int)(colon - a.text), a.text);
    if (strcmp(a.host, "0.0.0.0") == 0 || strcmp(a.host, "[::]") == 0) {
        return status_fail(msg, STATUS_INVALID, "--address: other machines cannot connect to %s",
                           a.host);
    }
    const char *all = a.host[0] == '[' ? "[::]" : "0.0.0.0";
    (void)snprintf(a.listen, sizeof a.listen, "%s%.6s", address_is_loopback(a.text) ? a.host : all,
                   colon);
    *out = a;
    return status_ok();
}

bool host_address_loopback(const char *listen, char out[HOST_LOOPBACK_BYTES])
{
    (void)snprintf(out, HOST_LOOPBACK_BYTES, "%s%.6s", listen[0] == '[' ? "[::1]" : "127.0.0.1",
                   listen + address_host_size(listen));
    return config_address_is_any(listen);
}

/* NULL when HOST:PORT does not resolve. */
static struct addrinfo *resolve(const char *address, int type)
{
    char host[CONFIG_ADDRESS_BYTES_MAX + 1];
    const char *colon = strrchr(address, ':');
    const int brackets = address[0] == '[';
    struct addrinfo *found = nullptr;
    if (colon == nullptr) {
        return nullptr;
    }
    (void)snprintf(host, sizeof host, "%.*s", (int)(colon - address) - 2 * brackets,
                   address + brackets);
    const struct addrinfo hints = {.ai_socktype = type, .ai_flags = AI_NUMERICSERV};
    return getaddrinfo(host, colon + 1, &hints, &found) == 0 ? found : nullptr;
}

/* Connecting a datagram socket only chooses the route. */
static bool source_of(const struct addrinfo *to, char out[NI_MAXHOST])
{
    struct sockaddr_storage own;
    socklen_t size = sizeof own;
    AUTO_CLOSE int fd = socket(to->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    return fd >= 0 && connect(fd, to->ai_addr, to->ai_addrlen) == 0 &&
           getsockname(fd, (struct sockaddr *)&own, &size) == 0 &&
           getnameinfo((struct sockaddr *)&own, size, out, NI_MAXHOST, nullptr, 0,
                       NI_NUMERICHOST) == 0;
}

struct status host_address_towards(const char *peer, uint16_t port, struct host_address *out,
                                   struct errmsg *msg)
{
    char own[NI_MAXHOST];
    struct addrinfo *all = resolve(peer, SOCK_DGRAM);
    bool found = false;
    for (const struct addrinfo *to = all; to != nullptr && !found; to = to->ai_next) {
        found = source_of(to, own);
    }
    if (all != nullptr) {
        freeaddrinfo(all);
    }
    if (!found) {
        return status_fail(msg, STATUS_UNAVAILABLE, "no route to %s; give --address", peer);
    }
    /* A scheduler's name may resolve to loopback on its own host: others reach both by the name. */
    if (strncmp(own, "127.", 4) == 0 || strcmp(own, "::1") == 0) {
        (void)snprintf(own, sizeof own, "%.*s", (int)(strrchr(peer, ':') - peer), peer);
    }
    return host_address_parse(own, port, out, msg);
}

/* "" without a default route. The kernel lists routes to one destination by their metric. */
static void default_interface(char out[IF_NAMESIZE])
{
    char line[256], to[16], mask[16];
    AUTO_FILE FILE *routes = fopen("/proc/net/route", "re");
    while (routes != nullptr && fgets(line, sizeof line, routes) != nullptr) {
        if (sscanf(line, "%15s %15s %*s %*s %*s %*s %*s %15s", out, to, mask) == 3 &&
            strcmp(to, "00000000") == 0 && strcmp(mask, "00000000") == 0) {
            return;
        }
    }
    out[0] = '\0';
}

struct status host_address_default(uint16_t port, struct host_address *out, struct errmsg *msg)
{
    char interface[IF_NAMESIZE], own[NI_MAXHOST];
    struct ifaddrs *all = nullptr;
    unsigned count = 0;
    default_interface(interface);
    if (getifaddrs(&all) != 0) {
        return status_fail(msg, STATUS_IO, "list this host's addresses: %s", strerror(errno));
    }
    for (const struct ifaddrs *a = all; a != nullptr; a = a->ifa_next) {
        bool usable = a->ifa_addr != nullptr && a->ifa_addr->sa_family == AF_INET &&
                      (a->ifa_flags & (IFF_UP | IFF_LOOPBACK)) == IFF_UP;
        bool chosen = interface[0] == '\0' || (count == 0 && strcmp(a->ifa_name, interface) == 0);
        count += usable && chosen &&
                 getnameinfo(a->ifa_addr, sizeof(struct sockaddr_in), own, sizeof own, nullptr, 0,
                             NI_NUMERICHOST) == 0;
    }
    freeifaddrs(all);
    return count == 1 ? host_address_parse(own, port, out, msg)
                      : status_fail(msg, STATUS_INVALID,
                                    "cannot tell by which address others reach this host: give "
                                    "--address");
}

bool host_address_is_free(const char *listen)
{
    struct addrinfo *at = resolve(listen, SOCK_STREAM);
    if (at == nullptr) {
        return true;
    }
    AUTO_CLOSE int fd = socket(at->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    bool taken = fd >= 0 && bind(fd, at->ai_addr, at->ai_addrlen) != 0 && errno == EADDRINUSE;
    freeaddrinfo(at);
    return !taken;
}
