/* TCP sockets, except the connections within the cell (tcp_connections.c). A snapshot carries a
 * listener that only the cell itself can reach. A connection that leaves the cell has state at its
 * peer, so it is restored as closed by that peer. That suits a connection that has ended, and one
 * that is idle in a client's pool. Any other connection is refused. */
#include "agent/snapshot/checkpoint/tcp.h"

#include "common/check.h"
#include "common/cleanup.h"

#include <arpa/inet.h>
#include <errno.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

/* Buffer sizes and timeouts are in the descriptor's row. */
static const struct {
    int level, name;
    bool only_listeners; /* it has no effect on a connection that exists, or cannot be set then */
} options[] = {
    {SOL_SOCKET, SO_REUSEADDR, false},      {SOL_SOCKET, SO_REUSEPORT, false},
    {SOL_SOCKET, SO_KEEPALIVE, false},      {SOL_SOCKET, SO_LINGER, false},
    {SOL_SOCKET, SO_OOBINLINE, false},      {SOL_SOCKET, SO_RCVLOWAT, false},
    {IPPROTO_IP, IP_FREEBIND, false},       {IPPROTO_IP, IP_TOS, false},
    {IPPROTO_IPV6, IPV6_V6ONLY, true},      {IPPROTO_IPV6, IPV6_TCLASS, false},
    {IPPROTO_TCP, TCP_NODELAY, false},      {IPPROTO_TCP, TCP_CORK, false},
    {IPPROTO_TCP, TCP_MAXSEG, true},        {IPPROTO_TCP, TCP_DEFER_ACCEPT, true},
    {IPPROTO_TCP, TCP_FASTOPEN, true},      {IPPROTO_TCP, TCP_KEEPIDLE, false},
    {IPPROTO_TCP, TCP_KEEPINTVL, false},    {IPPROTO_TCP, TCP_KEEPCNT, false},
    {IPPROTO_TCP, TCP_USER_TIMEOUT, false}, {IPPROTO_TCP, TCP_NOTSENT_LOWAT, false},
};

enum { OPTIONS_COUNT = countof(options) };
static_assert((int)OPTIONS_COUNT <= (int)SNAPSHOT_TCP_OPTIONS_MAX, "all options fit");
static_assert(sizeof(struct sockaddr_in6) == SNAPSHOT_TCP_ADDRESS_BYTES, "both addresses fit");

static bool is_local_v4(uint32_t address)
{
    return address == htonl(INADDR_ANY) || ntohl(address) >> 24 == IN_LOOPBACKNET;
}

bool tcp_address_is_local(const union tcp_address *a)
{
    if (a->any.sa_family == AF_INET) {
        return is_local_v4(a->v4.sin_addr.s_addr);
    }
    const struct in6_addr *v6 = &a->v6.sin6_addr;
    return IN6_IS_ADDR_UNSPECIFIED(v6) || IN6_IS_ADDR_LOOPBACK(v6) ||
           (IN6_IS_ADDR_V4MAPPED(v6) && is_local_v4(v6->s6_addr32[3]));
}

uint16_t tcp_address_port(const union tcp_address *a)
{
    return ntohs(a->any.sa_family == AF_INET ? a->v4.sin_port : a->v6.sin6_port);
}

/* Keeps the options in which the socket differs from a new socket. */
static void options_read(int fd, int fresh, bool listens, struct snapshot_tcp_socket *s)
{
    for (size_t i = 0; i < OPTIONS_COUNT; i++) {
        if (options[i].only_listeners && !listens) {
            continue;
        }
        struct snapshot_tcp_option o = {.level = options[i].level, .name = options[i].name};
        int32_t usual[2] = {};
        socklen_t size = sizeof o.value;
        if (getsockopt(fd, o.level, o.name, o.value, &size) == 0 &&
            getsockopt(fresh, o.level, o.name, usual, &size) == 0 &&
            memcmp(o.value, usual, sizeof usual) != 0) {
            o.bytes = size;
            s->options[s->options_count++] = o;
        }
    }
}

struct status tcp_socket_read(const struct descriptors *all, struct descriptor *d, int fd,
                              const union tcp_address *address, struct snapshot_tcp_socket *out,
                              struct errmsg *msg)
{
    CHECK(d->row.kind == SNAPSHOT_FD_TCP_LISTENER || d->row.kind == SNAPSHOT_FD_TCP_CONNECTION);
    const sa_family_t family = address->any.sa_family;
    TRY(descriptors_join_network(all, msg)); /* A new socket's options depend on the namespace. */
    AUTO_CLOSE int fresh = socket(family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    TRY(socket_options_write(d, fd, fresh, msg));
    d->row.type = family;
    *out = (struct snapshot_tcp_socket){.address_bytes = family == AF_INET ? sizeof address->v4
                                                                           : sizeof address->v6};
    memcpy(out->address, address, out->address_bytes);
    options_read(fd, fresh, d->row.kind == SNAPSHOT_FD_TCP_LISTENER, out);
    return status_ok();
}

static struct status listener_write(struct descriptors *all, struct descriptor *d, int fd,
                                    const struct tcp_info *info, struct errmsg *msg)
{
    union tcp_address name = {};
    socklen_t size = sizeof name;
    if (getsockname(fd, &name.any, &size) != 0 || !tcp_address_is_local(&name)) {
        return descriptor_refuse(d, "a TCP listener on neither the loopback nor all addresses",
                                 msg);
    }
    /* For a listener, the kernel reports its queue's length and bound in these two fields. */
    if (info->tcpi_unacked > 0) {
        return descriptor_refuse(d, "a TCP listener with pending connections", msg);
    }
    struct snapshot_tcp_socket saved;
    d->row.kind = SNAPSHOT_FD_TCP_LISTENER;
    d->row.position = info->tcpi_sacked;
    TRY(tcp_socket_read(all, d, fd, &name, &saved, msg));
    d->row.bytes = sizeof saved;
    d->row.offset = memory_reserve(all->memory, sizeof saved);
    return memory_put(all->memory, &saved, sizeof saved, d->row.offset, msg);
}

/* ---- Connections ---- */

enum {
    PEER_BYTES = INET6_ADDRSTRLEN + sizeof "[]:65535",
    FAREWELL_BYTES_MAX = 1024, /* what a peer sends as it closes, such as a TLS alert */
};

/* Clients of these services often hold one session, and do not reconnect: SSH, LDAP, SQL Server,
 * Oracle, MySQL, PostgreSQL, AMQP, PgBouncer and CockroachDB. A cold start keeps them working. */
static const uint16_t session_ports[] = {22,   389,  636,  1433, 1521, 3306,
                                         5432, 5671, 5672, 6432, 26257};

static void host_format(const union tcp_address *a, char out[INET6_ADDRSTRLEN])
{
    const void *host =
        a->any.sa_family == AF_INET ? (const void *)&a->v4.sin_addr : &a->v6.sin6_addr;
    out[0] = '\0';
    (void)inet_ntop(a->any.sa_family, host, out, INET6_ADDRSTRLEN);
}

/* Finds the peer of a connection that leaves the cell. */
static bool peer_find(int fd, union tcp_address *peer, char text[PEER_BYTES])
{
    union tcp_address own = {};
    socklen_t size = sizeof own;
    char host[INET6_ADDRSTRLEN], own_host[INET6_ADDRSTRLEN];
    /* Unlike getpeername, this option also answers during a connect and after a reset. */
    if (getsockname(fd, &own.any, &size) != 0 ||
        getsockopt(fd, SOL_SOCKET, SO_PEERNAME, peer, &size) != 0) {
        return false;
    }
    host_format(peer, host);
    host_format(&own, own_host);
    (void)snprintf(text, PEER_BYTES, peer->any.sa_family == AF_INET ? "%s:%u" : "[%s]:%u", host,
                   (unsigned)tcp_address_port(peer));
    return !tcp_address_is_local(peer) && strcmp(host, own_host) != 0;
}

/* Whether both directions are closed, and at most that many bytes are unread. */
static bool has_ended(int fd, const struct tcp_info *info, int unread_max)
{
    struct pollfd end = {.fd = fd, .events = POLLRDHUP};
    int unread = 0;
    return info->tcpi_state == TCP_CLOSE && poll(&end, 1, 0) == 1 &&
           (end.revents & POLLRDHUP) != 0 && ioctl(fd, FIONREAD, &unread) == 0 &&
           unread <= unread_max;
}

/* tcpi_bytes_received of linux/tcp.h. The C library's struct may end before it. */
static bool has_received(int fd)
{
    enum { RECEIVED_AT = 128 / sizeof(uint64_t) };
    uint64_t info[RECEIVED_AT + 1] = {};
    socklen_t size = sizeof info;
    return getsockopt(fd, IPPROTO_TCP, TCP_INFO, info, &size) == 0 && info[RECEIVED_AT] > 0;
}

/* Returns why the connection does not look idle in a pool, or NULL. */
static const char *objection(int fd, const struct tcp_info *info, const union tcp_address *peer)
{
    int unread = 0, unsent = 0;
    const bool closed = info->tcpi_state == TCP_CLOSE_WAIT || info->tcpi_state == TCP_CLOSE;
    if ((!closed && info->tcpi_state != TCP_ESTABLISHED) || ioctl(fd, FIONREAD, &unread) != 0 ||
        ioctl(fd, SIOCOUTQNSD, &unsent) != 0 || unsent > 0 ||
        unread > (closed ? FAREWELL_BYTES_MAX : 0)) {
        return "is in use";
    }
    for (size_t i = 0; i < countof(session_ports); i++) {
        if (tcp_address_port(peer) == session_ports[i]) {
            return "holds a session";
        }
    }
    return has_received(fd) ? nullptr : "has had no response yet";
}

static void peer_note(struct descriptors *all, const char *peer)
{
    static const char more[] = "and others";
    char *list = all->closed_peers;
    const size_t used = strlen(list);
    for (const char *at = list; *at != '\0'; at += strspn(at, ", ")) {
        const size_t size = strcspn(at, ",");
        if (strcmp(at, more) == 0 || (size == strlen(peer) && memcmp(at, peer, size) == 0)) {
            return;
        }
        at += size;
    }
    const bool fits = used + strlen(peer) + 2 * strlen(", ") + sizeof more <= CLOSED_PEERS_BYTES;
    (void)snprintf(list + used, CLOSED_PEERS_BYTES - used, "%s%s", used > 0 ? ", " : "",
                   fits ? peer : more);
}

/* Keeps the unread bytes, as the one message of a SNAPSHOT_FD_SOCKET. */
static struct status farewell_write(struct descriptors *all, struct descriptor *d, int fd,
                                    struct errmsg *msg)
{
    struct {
        uint64_t size;
        uint8_t data[FAREWELL_BYTES_MAX];
    } message;
    const ssize_t got = recv(fd, message.data, sizeof message.data, MSG_PEEK | MSG_DONTWAIT);
    if (got <= 0) {
        return status_ok();
    }
    message.size = (uint64_t)got;
    d->row.bytes = sizeof message.size + message.size;
    d->row.offset = memory_reserve(all->memory, d->row.bytes);
    return memory_put(all->memory, &message, d->row.bytes, d->row.offset, msg);
}

/* A socket without a peer, or a connection within the cell that tcp_connections.c has left. */
static struct status inner_write(struct descriptors *all, struct descriptor *d, int fd,
                                 const struct tcp_info *info, const union tcp_address *peer,
                                 struct errmsg *msg)
{
    if (has_ended(fd, info, FAREWELL_BYTES_MAX)) {
        return farewell_write(all, d, fd, msg);
    }
    if (info->tcpi_state == TCP_CLOSE) {
        return descriptor_refuse(d, "a TCP socket", msg);
    }
    if (!tcp_address_is_local(peer)) {
        return descriptor_refuse(
            d, "a TCP connection within the instance that does not use a loopback address", msg);
    }
    return descriptor_refuse(d, "a TCP connection that no process has accepted", msg);
}

static struct status idle_write(struct descriptors *all, struct descriptor *d, int fd,
                                const struct tcp_info *info, struct errmsg *msg)
{
    union tcp_address peer = {};
    char name[PEER_BYTES];
    if (!peer_find(fd, &peer, name)) {
        return inner_write(all, d, fd, info, &peer, msg);
    }
    const char *why = objection(fd, info, &peer);
    if (why != nullptr) {
        return tree_blame(d->holder,
                          status_fail(msg, STATUS_UNSUPPORTED,
                                      "a TCP connection (descriptor %u) to %s that %s; close it in "
                                      "before_snapshot and open it in after_restore",
                                      d->there, name, why),
                          msg);
    }
    peer_note(all, name);
    return farewell_write(all, d, fd, msg);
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
    /* A server may not have closed the readiness probe's connection yet. */
    TRY(has_ended(fd, &info, 0) ? status_ok() : idle_write(all, d, fd, &info, msg));
    /* A Unix socket without its peer reads and writes like a closed connection. */
    d->row.kind = SNAPSHOT_FD_SOCKET;
    d->row.type = SOCK_STREAM;
    d->row.other = SNAPSHOT_FD_NONE;
    return status_ok();
}
