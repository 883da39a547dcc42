#include "common/net/own_address.h"

#include "common/cleanup.h"
#include "common/file.h"
#include "common/log.h"
#include "common/mem.h"

#include <arpa/inet.h>
#include <net/if.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>

static_assert(OWN_INTERFACE_BYTES == IFNAMSIZ, "an interface's name fits");

enum { LINE_BYTES = OWN_ADDRESS_BYTES + OWN_INTERFACE_BYTES + 2, LINK_LOCAL_PREFIX = 0xa9fe };

int address_host_size(const char *address)
{
    const char *colon = strrchr(address, ':');
    return (int)(colon != nullptr ? (size_t)(colon - address) : strlen(address));
}

static bool host_is(const char *address, const char *host)
{
    return (size_t)address_host_size(address) == strlen(host) &&
           strncmp(address, host, strlen(host)) == 0;
}

/* out: a struct in_addr or in6_addr, by the family. */
static bool host_parse(const char *address, int family, void *out)
{
    char host[OWN_ADDRESS_BYTES];
    const int size = address_host_size(address), brackets = address[0] == '[' && size >= 2;
    (void)snprintf(host, sizeof host, "%.*s", size - 2 * brackets, address + brackets);
    return inet_pton(family, host, out) == 1;
}

bool address_is_loopback(const char *address)
{
    struct in_addr v4;
    return host_is(address, "localhost") || host_is(address, "[::1]") ||
           (host_parse(address, AF_INET, &v4) && ntohl(v4.s_addr) >> 24 == IN_LOOPBACKNET);
}

static bool is_any(const char *address)
{
    return host_is(address, "0.0.0.0") || host_is(address, "[::]");
}

bool address_is_for_others(const char *address)
{
    return address[0] != '\0' && !is_any(address) && !address_is_loopback(address);
}

bool address_is_local(const char *address)
{
    struct sockaddr_in v4 = {.sin_family = AF_INET};
    struct sockaddr_in6 v6 = {.sin6_family = AF_INET6};
    const bool is_v4 = host_parse(address, AF_INET, &v4.sin_addr);
    if (!is_v4 && !host_parse(address, AF_INET6, &v6.sin6_addr)) {
        return false;
    }
    AUTO_CLOSE int fd = socket(is_v4 ? AF_INET : AF_INET6, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    return fd >= 0 && (is_v4 ? bind(fd, (struct sockaddr *)&v4, sizeof v4)
                             : bind(fd, (struct sockaddr *)&v6, sizeof v6)) == 0;
}

/* Lists the machine's IPv4 addresses, each interface's primary one first. The caller frees them. */
static struct ifreq *interfaces_list(size_t *count)
{
    struct ifconf list = {.ifc_len = 0};
    AUTO_CLOSE int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    *count = 0;
    if (fd >= 0 && ioctl(fd, SIOCGIFCONF, &list) == 0 && list.ifc_len > 0) {
        list.ifc_req = mem_zalloc(1, (size_t)list.ifc_len);
    }
    if (list.ifc_req != nullptr && ioctl(fd, SIOCGIFCONF, &list) == 0) {
        *count = (size_t)list.ifc_len / sizeof *list.ifc_req;
    }
    return list.ifc_req;
}

/* An interface without an address, or with only a link-local one, is waiting for its lease. */
static void look(struct own_address *a)
{
    struct in_addr configured = {};
    struct sockaddr_in at;
    char host[INET_ADDRSTRLEN] = "";
    size_t count;
    struct ifreq *all = interfaces_list(&count);
    (void)host_parse(a->configured, AF_INET, &configured);
    for (size_t i = 0; i < count; i++) {
        memcpy(&at, &all[i].ifr_addr, sizeof at);
        const bool same = strncmp(all[i].ifr_name, a->interface, IFNAMSIZ) == 0;
        if (at.sin_addr.s_addr == configured.s_addr) {
            a->saved = a->saved && same;
            memcpy(a->interface, all[i].ifr_name, IFNAMSIZ - 1);
            (void)inet_ntop(AF_INET, &at.sin_addr, host, sizeof host);
            break;
        }
        const uint32_t number = ntohl(at.sin_addr.s_addr);
        if (same && host[0] == '\0' && number >> 16 != LINK_LOCAL_PREFIX &&
            number >> 24 != IN_LOOPBACKNET) {
            (void)inet_ntop(AF_INET, &at.sin_addr, host, sizeof host);
        }
    }
    mem_free(all);
    if (host[0] != '\0') {
        (void)snprintf(a->text, sizeof a->text, "%s%.6s", host,
                       a->configured + address_host_size(a->configured));
    }
}

void own_address_init(struct own_address *a, const char *listen, const char *advertise,
                      const char *data)
{
    struct in_addr v4;
    char line[LINE_BYTES];
    *a = (struct own_address){.saved = true};
    (void)snprintf(a->configured, sizeof a->configured, "%s", advertise);
    memcpy(a->text, a->configured, sizeof a->text);
    if (!is_any(listen) || !address_is_for_others(advertise) ||
        !host_parse(advertise, AF_INET, &v4)) {
        return;
    }
    (void)snprintf(a->path, sizeof a->path, "%s/interface", data);
    const size_t size = strlen(a->configured);
    if (file_read_text(AT_FDCWD, a->path, O_NOFOLLOW | O_NONBLOCK, line, sizeof line) &&
        strncmp(line, a->configured, size) == 0 && line[size] == ' ') {
        const char *name = line + size + 1;
        (void)snprintf(a->interface, sizeof a->interface, "%.*s", (int)strcspn(name, "\n"), name);
    }
    look(a);
}

bool own_address_refresh(struct own_address *a, uint64_t now_ms)
{
    char before[OWN_ADDRESS_BYTES], line[LINE_BYTES];
    if (a->path[0] == '\0' || now_ms < a->check_ms) {
        return false;
    }
    a->check_ms = now_ms + OWN_ADDRESS_CHECK_MS;
    memcpy(before, a->text, sizeof before);
    look(a);
    if (!a->saved) { /* A full disk makes the next look try again. */
        (void)snprintf(line, sizeof line, "%s %s\n", a->configured, a->interface);
        a->saved = status_is_ok(file_replace(a->path, 0644, bytes_of(line, strlen(line)), nullptr));
    }
    if (strcmp(before, a->text) == 0) {
        return false;
    }
    LOG_WARN("this machine's address has changed", LOG_STR("from", before), LOG_STR("to", a->text));
    return true;
}
