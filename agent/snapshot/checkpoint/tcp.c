/* TCP sockets. A snapshot carries a listener that only the cell itself can reach, and a connection
 * that both sides have ended. An open connection has state at its peer, and is refused. */
#include "agent/snapshot/checkpoint/descriptors.h"

#include "common/cleanup.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

/* The options that decide how a listener binds, or that accepted connections inherit. Buffer sizes
 * and timeouts are in the descriptor's row. */
static const struct {
    int level, name;
} options[] = {
    {SOL_SOCKET, SO_REUSEADDR},      {SOL_SOCKET, SO_REUSEPORT},
    {SOL_SOCKET, SO_KEEPALIVE},      {SOL_SOCKET, SO_LINGER},
    {SOL_SOCKET, SO_OOBINLINE},      {SOL_SOCKET, SO_RCVLOWAT},
    {IPPROTO_IP, IP_FREEBIND},       {IPPROTO_IP, IP_TOS},
    {IPPROTO_IPV6, IPV6_V6ONLY},     {IPPROTO_IPV6, IPV6_TCLASS},
    {IPPROTO_TCP, TCP_NODELAY},      {IPPROTO_TCP, TCP_CORK},
    {IPPROTO_TCP, TCP_MAXSEG},       {IPPROTO_TCP, TCP_DEFER_ACCEPT},
    {IPPROTO_TCP, TCP_FASTOPEN},     {IPPROTO_TCP, TCP_KEEPIDLE},
    {IPPROTO_TCP, TCP_KEEPINTVL},    {IPPROTO_TCP, TCP_KEEPCNT},
    {IPPROTO_TCP, TCP_USER_TIMEOUT}, {IPPROTO_TCP, TCP_NOTSENT_LOWAT},
};

enum { OPTIONS_COUNT = sizeof options / sizeof options[0] };
_Static_assert((int)OPTIONS_COUNT <= (int)SNAPSHOT_TCP_OPTIONS_MAX, "all options fit");
_Static_assert(sizeof(struct sockaddr_in6) == SNAPSHOT_TCP_ADDRESS_BYTES, "both addresses fit");

union address {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

static bool is_local_v4(uint32_t address)
{
    return address == htonl(INADDR_ANY) || ntohl(address) >> 24 == IN_LOOPBACKNET;
}

/* Whether every cell has the address. That of an instance's own network differs in each. */
static bool is_local(const union address *a)
{
    if (a->any.sa_family == AF_INET) {
        return is_local_v4(a->v4.sin_addr.s_addr);
    }
    const struct in6_addr *v6 = &a->v6.sin6_addr;
    return IN6_IS_ADDR_UNSPECIFIED(v6) || IN6_IS_ADDR_LOOPBACK(v6) ||
           (IN6_IS_ADDR_V4MAPPED(v6) && is_local_v4(v6->s6_addr32[3]));
}

/* Keeps the options in which the listener differs from a new socket. */
static void options_read(int fd, int fresh, struct snapshot_tcp_listener *l)
{
    for (size_t i = 0; i < OPTIONS_COUNT; i++) {
        struct snapshot_tcp_option o = {.level = options[i].level, .name = options[i].name};
        int32_t usual[2] = {0};
        socklen_t size = sizeof o.value;
        if (getsockopt(fd, o.level, o.name, o.value, &size) == 0 &&
            getsockopt(fresh, o.level, o.name, usual, &size) == 0 &&
            memcmp(o.value, usual, sizeof usual) != 0) {
            o.bytes = size;
            l->options[l->options_count++] = o;
        }
    }
}

static struct status listener_write(struct descriptors *all, struct descriptor *d, int fd,
                                    const struct tcp_info *info, struct errmsg *msg)
{
    union address name = {0};
    socklen_t size = sizeof name;
    if (getsockname(fd, &name.any, &size) != 0 || !is_local(&name)) {
        return descriptor_refuse(d, "a TCP listener on neither the loopback nor all addresses",
                                 msg);
    }
    /* For a listener, the kernel reports its queue's length and bound in these two fields. */
    if (info->tcpi_unacked > 0) {
        return descriptor_refuse(d, "a TCP listener with pending connections", msg);
    }
    d->row.position = info->tcpi_sacked;
    TRY(descriptors_join_network(all, msg)); /* A new socket's options depend on the namespace. */
    AUTO_CLOSE int fresh = socket(name.any.sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    TRY(socket_options_write(d, fd, fresh, msg));
    struct snapshot_tcp_listener l = {.address_bytes = size};
    memcpy(l.address, &name, size);
    options_read(fd, fresh, &l);
    d->row.kind = SNAPSHOT_FD_TCP_LISTENER;
    d->row.type = name.any.sa_family;
    d->row.bytes = sizeof l;
    d->row.offset = memory_reserve(all->memory, sizeof l);
    return memory_put(all->memory, &l, sizeof l, d->row.offset, msg);
}

static bool has_ended(int fd, const struct tcp_info *info)
{
    struct pollfd end = {.fd = fd, .events = POLLRDHUP};
    int unread = 0;
    return info->tcpi_state == TCP_CLOSE && poll(&end, 1, 0) == 1 &&
           (end.revents & POLLRDHUP) != 0 && ioctl(fd, FIONREAD, &unread) == 0 && unread == 0;
}

struct status tcp_write(struct descriptors *all, struct descriptor *d, int fd, struct errmsg *msg)
{
    struct tcp_info info;
    socklen_t size = sizeof info;
    if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &size) != 0) {
        return status_fail(msg, status_from_errno(errno), "descriptor %u: %s", d->there,
                           strerror(errno));
    }
    if (info.tcpi_state == TCP_LISTEN) {
        return listener_write(all, d, fd, &info, msg);
    }
    if (!has_ended(fd, &info)) {
        return descriptor_refuse(
            d, info.tcpi_state == TCP_CLOSE ? "a TCP socket" : "a TCP connection", msg);
    }
    /* A server may not have closed the readiness probe's connection yet. A Unix socket without its
     * peer reads and writes the same. */
    d->row.kind = SNAPSHOT_FD_SOCKET;
    d->row.type = SOCK_STREAM;
    d->row.other = SNAPSHOT_FD_NONE;
    return status_ok();
}
