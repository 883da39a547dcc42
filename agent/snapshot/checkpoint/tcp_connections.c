/* TCP connections within the cell, on loopback addresses. No program sees their sequence numbers,
 * so a restore connects the old addresses anew. A snapshot holds each end's options, its unread
 * bytes, and the directions that it has shut down.
 *
 * A connection is carried if processes hold both ends, or if one end has been closed. An end in a
 * listener's backlog has no descriptor through which its bytes could be read: tcp.c refuses it. */
#include "agent/snapshot/checkpoint/tcp.h"

#include "common/cleanup.h"
#include "common/mem.h"

#include <errno.h>
#include <linux/sockios.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

/* The kernel delays acknowledgments and corked bytes by up to 200 ms each. */
enum { DELIVERY_MS_MAX = 1000, DELIVERY_PAUSE_MS = 5 };

/* SO_BUF_LOCK and its bits (socket(7), Linux 5.14). */
enum { BUFFER_LOCKS = 72, SEND_BUFFER_LOCKED = 1, RECEIVE_BUFFER_LOCKED = 2 };

struct saved_tcp_end {
    struct descriptor *descriptor;
    union tcp_address own, peer;
    bool peer_has_shut_down;
};

struct saved_tcp_ends {
    struct saved_tcp_end *items;
    size_t count;
};

/* ---- Finding the ends ---- */

/* Returns a TCP_* state, or -1 for another kind of socket. */
static int state_of(int fd)
{
    struct tcp_info info;
    socklen_t size = sizeof info;
    if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &size) != 0) {
        return -1;
    }
    return info.tcpi_state;
}

/* False: the descriptor is no end of a connection on loopback addresses. */
static bool end_read(struct descriptor *d, struct saved_tcp_end *out)
{
    if (d->done || d->given || strncmp(d->link, "socket:", strlen("socket:")) != 0) {
        return false;
    }
    AUTO_CLOSE int fd = descriptor_borrow(d);
    const int state = state_of(fd);
    struct saved_tcp_end e = {.descriptor = d, .peer_has_shut_down = state == TCP_CLOSE_WAIT};
    socklen_t own_size = sizeof e.own;
    socklen_t peer_size = sizeof e.peer;
    if (state < 0 || getsockname(fd, &e.own.any, &own_size) != 0 ||
        getpeername(fd, &e.peer.any, &peer_size) != 0) {
        return false;
    }
    *out = e;
    return tcp_address_is_local(&e.own) && tcp_address_is_local(&e.peer);
}

static bool is_duplicate(const struct saved_tcp_ends *ends, const struct descriptor *d)
{
    for (size_t i = 0; i < ends->count; i++) {
        if (ends->items[i].descriptor->inode == d->inode) {
            return true;
        }
    }
    return false;
}

/* An IPv6 socket that an IPv4 client has reached sees IPv4 addresses in this form. */
static struct in6_addr host_as_v6(const union tcp_address *a)
{
    if (a->any.sa_family == AF_INET6) {
        return a->v6.sin6_addr;
    }
    struct in6_addr mapped = {.s6_addr = {[10] = 0xff, [11] = 0xff}};
    mapped.s6_addr32[3] = a->v4.sin_addr.s_addr;
    return mapped;
}

static bool is_same_address(const union tcp_address *a, const union tcp_address *b)
{
    const struct in6_addr a_host = host_as_v6(a);
    const struct in6_addr b_host = host_as_v6(b);
    return tcp_address_port(a) == tcp_address_port(b) && IN6_ARE_ADDR_EQUAL(&a_host, &b_host);
}

/* NULL: no process holds the other end. */
static const struct saved_tcp_end *other_end_find(const struct saved_tcp_ends *ends,
                                                  const struct saved_tcp_end *e)
{
    for (const struct saved_tcp_end *o = ends->items; o < ends->items + ends->count; o++) {
        if (o != e && is_same_address(&o->own, &e->peer) && is_same_address(&o->peer, &e->own)) {
            return o;
        }
    }
    return nullptr;
}

/* ---- Writing an end ---- */

/* Only received bytes can be read, so all that the end has sent must have arrived. The kernel
 * goes on delivering while the processes are frozen. */
static struct status delivery_await(const struct saved_tcp_end *e, struct errmsg *msg)
{
    AUTO_CLOSE int fd = descriptor_borrow(e->descriptor);
    for (int waited_ms = 0; waited_ms < DELIVERY_MS_MAX; waited_ms += DELIVERY_PAUSE_MS) {
        int undelivered = 0;
        if (ioctl(fd, SIOCOUTQ, &undelivered) == 0 && undelivered == 0) {
            return status_ok();
        }
        (void)poll(nullptr, 0, DELIVERY_PAUSE_MS);
    }
    return descriptor_refuse(e->descriptor,
                             "a TCP connection with more unread data than its receiver holds", msg);
}

static struct status shutdowns_write(struct descriptor *d, int fd, struct errmsg *msg)
{
    const int state = state_of(fd);
    struct pollfd events = {.fd = fd, .events = POLLRDHUP | POLLPRI};
    if (state != TCP_ESTABLISHED && state != TCP_FIN_WAIT2 && state != TCP_CLOSE_WAIT) {
        return descriptor_refuse(d, "a TCP connection that is being closed", msg);
    }
    if (poll(&events, 1, 0) < 0 || (events.revents & POLLPRI) != 0) {
        return descriptor_refuse(d, "a TCP connection with urgent data", msg);
    }
    if (state == TCP_FIN_WAIT2) {
        d->row.position |= SNAPSHOT_TCP_WRITES_SHUT;
    }
    /* In CLOSE_WAIT, the other end's shutdown is the cause, and is repeated by a restore. */
    if ((events.revents & POLLRDHUP) != 0 && state != TCP_CLOSE_WAIT) {
        d->row.position |= SNAPSHOT_TCP_READS_SHUT;
    }
    return status_ok();
}

/* The kernel tunes the size of a buffer unless the program has set it. Restoring a tuned size would
 * end the tuning. */
static void tuned_sizes_drop(struct descriptor *d, int fd)
{
    int locks = 0;
    socklen_t size = sizeof locks;
    (void)getsockopt(fd, SOL_SOCKET, BUFFER_LOCKS, &locks, &size);
    if ((locks & SEND_BUFFER_LOCKED) == 0) {
        d->row.send_bytes = 0;
    }
    if ((locks & RECEIVE_BUFFER_LOCKED) == 0) {
        d->row.receive_bytes = 0;
    }
}

static struct status content_write(struct descriptors *all, struct descriptor *d, int fd,
                                   const struct snapshot_tcp_end *head, struct errmsg *msg)
{
    static uint8_t unread[SNAPSHOT_TCP_UNREAD_BYTES_MAX];
    int size = 0;
    if (ioctl(fd, FIONREAD, &size) != 0) {
        return status_fail(msg, status_from_errno(errno), "descriptor %u: %s", d->there,
                           strerror(errno));
    }
    if (size > SNAPSHOT_TCP_UNREAD_BYTES_MAX) {
        return descriptor_refuse(d, "a TCP connection with over 256 KiB of unread data", msg);
    }
    if (size > 0 && recv(fd, unread, (size_t)size, MSG_PEEK | MSG_DONTWAIT) != size) {
        return descriptor_refuse(d, "a TCP connection whose unread data cannot be copied", msg);
    }
    d->row.bytes = sizeof *head + (size_t)size;
    d->row.offset = memory_reserve(all->memory, d->row.bytes);
    TRY(memory_put(all->memory, head, sizeof *head, d->row.offset, msg));
    return memory_put(all->memory, unread, (size_t)size, d->row.offset + sizeof *head, msg);
}

static struct status end_write(struct descriptors *all, const struct saved_tcp_end *e,
                               uint32_t other_fd, struct errmsg *msg)
{
    struct descriptor *d = e->descriptor;
    struct snapshot_tcp_end head;
    AUTO_CLOSE int fd = descriptor_borrow(d);
    d->done = true;
    d->row.kind = SNAPSHOT_FD_TCP_CONNECTION;
    d->row.other = other_fd;
    TRY(shutdowns_write(d, fd, msg));
    TRY(tcp_socket_read(all, d, fd, &e->own, &head.own, msg));
    tuned_sizes_drop(d, fd);
    memcpy(head.peer, &e->peer, sizeof head.peer);
    return content_write(all, d, fd, &head, msg);
}

static struct status connection_write(struct descriptors *all, const struct saved_tcp_ends *ends,
                                      const struct saved_tcp_end *e, struct errmsg *msg)
{
    if (e->descriptor->done) {
        return status_ok();
    }
    const struct saved_tcp_end *other = other_end_find(ends, e);
    if (other != nullptr) {
        TRY(delivery_await(e, msg));
        TRY(delivery_await(other, msg));
        TRY(end_write(all, e, other->descriptor->fd, msg));
        return end_write(all, other, e->descriptor->fd, msg);
    }
    if (e->peer_has_shut_down) {
        return end_write(all, e, SNAPSHOT_FD_NONE, msg);
    }
    return status_ok();
}

struct status tcp_connections_write(struct descriptors *all, struct errmsg *msg)
{
    struct saved_tcp_ends ends = {.items = mem_zalloc(all->count + 1, sizeof *ends.items)};
    if (ends.items == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "TCP connections");
    }
    for (struct descriptor *d = all->items; d < all->items + all->count; d++) {
        if (!is_duplicate(&ends, d) && end_read(d, &ends.items[ends.count])) {
            ends.count++;
        }
    }
    struct status s = status_ok();
    for (size_t i = 0; i < ends.count && status_is_ok(s); i++) {
        s = connection_write(all, &ends, &ends.items[i], msg);
    }
    mem_free(ends.items);
    return s;
}
