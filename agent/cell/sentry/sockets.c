/* Sockets with addresses, and their closing. The cell's network namespace decides what can be
 * reached; addresses of machines' metadata are refused here as well. */
#include "agent/cell/sentry/calls.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <stddef.h>
#include <string.h>
#include <sys/time.h>
#include <unistd.h>

enum { SEND_BYTES_MAX = 1 << 20 };

struct address {
    struct sockaddr_storage at;
    socklen_t size;
};

static bool is_link_local_4(uint32_t address)
{
    return (ntohl(address) & 0xffff0000U) == 0xa9fe0000U; /* 169.254.0.0/16 */
}

/* Link-local addresses, where clouds keep what a machine may know and nobody else. */
static bool is_refused(const struct address *a)
{
    static const uint8_t metadata[16] = {0xfd, 0x00, 0x0e, 0xc2, [14] = 0x02, [15] = 0x54};
    if (a->at.ss_family == AF_INET && a->size >= sizeof(struct sockaddr_in)) {
        struct sockaddr_in in;
        memcpy(&in, &a->at, sizeof in);
        return is_link_local_4(in.sin_addr.s_addr);
    }
    if (a->at.ss_family == AF_INET6 && a->size >= offsetof(struct sockaddr_in6, sin6_scope_id)) {
        struct sockaddr_in6 in;
        memcpy(&in, &a->at, sizeof in);
        uint32_t last;
        memcpy(&last, in.sin6_addr.s6_addr + 12, sizeof last);
        return IN6_IS_ADDR_LINKLOCAL(&in.sin6_addr) ||
               memcmp(in.sin6_addr.s6_addr, metadata, sizeof metadata) == 0 ||
               (IN6_IS_ADDR_V4MAPPED(&in.sin6_addr) && is_link_local_4(last));
    }
    return false;
}

static int address_read(struct sentry *s, const struct call *c, uint64_t from, uint64_t size,
                        struct address *out)
{
    if (size > sizeof out->at) {
        return -EINVAL;
    }
    memset(out, 0, sizeof *out);
    out->size = (socklen_t)size;
    int error = size > 0 ? guest_read(&c->guest, from, &out->at, size) : 0;
    return error == 0 && is_refused(out)
               ? (int)refuse(s, c->number, ENETUNREACH, "a link-local or metadata address").value
               : error;
}

/* The kernel itself connects, binds and sends where the address is that of a Unix socket: so the
 * other side learns who it is (SO_PEERCRED), and not that it is the sentry. It reads the address
 * again, which may be another one by then, of another socket. Nothing is decided by it: names are
 * looked up below the cell's root, and for all else the cell's network says what is reached, which
 * refuses what is_refused does; sendmsg(2) is native as well. A netlink socket that the sentry
 * bound would get the sentry's process ID outside the cell as its address. */
static bool is_kernels(const struct sentry *s, const struct address *a)
{
    return s->interruptible || ((a->at.ss_family == AF_UNIX || a->at.ss_family == AF_NETLINK) &&
                                a->size >= sizeof a->at.ss_family);
}

static struct answer leave_to_kernel(struct sentry *s, const struct call *c)
{
    if (!s->interruptible) { /* Otherwise EINTR may also mean that the call has not begun. */
        restart_leave(s, c->guest.tid, c->at);
    }
    return answer_go_on();
}

/* connect(2) that does not wait, whatever the socket's own mode: 0 or a negative errno. */
static int connect_now(int fd, const struct sockaddr_storage *at, socklen_t size, bool *blocking)
{
    int flags = fcntl(fd, F_GETFL);
    if (flags < 0) {
        return -errno;
    }
    *blocking = (flags & O_NONBLOCK) == 0;
    if (*blocking && fcntl(fd, F_SETFL, flags | O_NONBLOCK) != 0) {
        return -errno;
    }
    int error = connect(fd, (const struct sockaddr *)at, size) == 0 ? 0 : -errno;
    if (*blocking) {
        (void)fcntl(fd, F_SETFL, flags);
    }
    return error;
}

static bool is_under_way(int error)
{
    return error == -EINPROGRESS || error == -EALREADY;
}

/* What has ended the connecting, as another thread's shutdown(2) does; the socket can be used again
 * then, as after a connect that failed. */
static int connect_error(int fd)
{
    const struct sockaddr none = {.sa_family = AF_UNSPEC};
    int error = 0;
    socklen_t size = sizeof error;
    if (getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &size) != 0 || error == 0) {
        return 0;
    }
    (void)connect(fd, &none, sizeof none);
    return -error;
}

/* Only the second connect tells the socket that it is connected. */
bool wait_step(const struct wait *w, int *result)
{
    struct pollfd ready = {.fd = w->fd, .events = POLLOUT};
    bool blocking = false;
    if (poll(&ready, 1, 0) != 1) {
        *result = w->late;
        return sentry_clock_ms() >= w->until_ms;
    }
    *result = connect_error(w->fd);
    if (*result != 0) {
        return true;
    }
    *result = connect_now(w->fd, &w->address, w->size, &blocking);
    *result = *result == -EISCONN ? 0 : *result; /* Another thread has asked meanwhile. */
    return !is_under_way(*result);
}

/* SO_SNDTIMEO (socket(7)) is the longest that it may take. */
static int64_t time_limit(int fd)
{
    struct timeval limit = {0};
    socklen_t size = sizeof limit;
    if (getsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &limit, &size) != 0 ||
        (limit.tv_sec == 0 && limit.tv_usec == 0)) {
        return INT64_MAX;
    }
    return sentry_clock_ms() + (int64_t)limit.tv_sec * 1000 + limit.tv_usec / 1000;
}

struct answer call_connect(struct sentry *s, const struct call *c)
{
    struct address a;
    int error = address_read(s, c, c->a[1], c->a[2], &a);
    if (error == 0 && is_kernels(s, &a)) {
        return leave_to_kernel(s, c);
    }
    int fd = error < 0 ? error : guest_take_fd(&c->guest, (int)c->a[0]);
    if (fd < 0) {
        return answer(fd);
    }
    bool blocking = false;
    error = connect_now(fd, &a.at, a.size, &blocking);
    if (blocking && is_under_way(error)) {
        const struct wait w = {.id = c->id,
                               .guest = c->guest,
                               .at = c->at,
                               .fd = fd,
                               .until_ms = time_limit(fd),
                               .late = error,
                               .address = a.at,
                               .size = a.size};
        return sentry_wait(s, &w);
    }
    (void)close(fd);
    return answer(error);
}

struct answer call_bind(struct sentry *s, const struct call *c)
{
    struct address a;
    int error = address_read(s, c, c->a[1], c->a[2], &a);
    if (error == 0 && is_kernels(s, &a)) {
        return leave_to_kernel(s, c);
    }
    int fd = error < 0 ? error : guest_take_fd(&c->guest, (int)c->a[0]);
    if (fd < 0) {
        return answer(fd);
    }
    error = bind(fd, (const struct sockaddr *)&a.at, a.size) == 0 ? 0 : -errno;
    (void)close(fd);
    return answer(error);
}

/* ---- sendto ---- */

static int64_t send_copy(const struct call *c, const struct address *a, int flags)
{
    size_t size = c->a[2];
    uint8_t *data = mem_alloc(size + 1);
    if (data == NULL) {
        return -ENOBUFS;
    }
    int64_t result = size > 0 ? guest_read(&c->guest, c->a[1], data, size) : 0;
    int fd = result < 0 ? (int)result : guest_take_fd(&c->guest, (int)c->a[0]);
    result = fd;
    if (fd >= 0) {
        result =
            sendto(fd, data, size, flags | MSG_NOSIGNAL, (const struct sockaddr *)&a->at, a->size);
        result = result < 0 ? -errno : result;
        (void)close(fd);
    }
    mem_free(data);
    return result;
}

static bool socket_waits(const struct call *c)
{
    int fd = guest_take_fd(&c->guest, (int)c->a[0]);
    bool waits = fd >= 0 && (fcntl(fd, F_GETFL) & O_NONBLOCK) == 0;
    if (fd >= 0) {
        (void)close(fd);
    }
    return waits && (c->a[3] & MSG_DONTWAIT) == 0;
}

static struct answer send_to(struct sentry *s, const struct call *c, bool may_wait);

/* In a helper. */
static struct answer send_blocking(struct sentry *s, const struct call *c)
{
    return send_to(s, c, true);
}

static struct answer send_to(struct sentry *s, const struct call *c, bool may_wait)
{
    struct address a;
    int error = address_read(s, c, c->a[4], c->a[5], &a);
    if (error < 0) {
        return answer(error);
    }
    if (is_kernels(s, &a)) {
        return leave_to_kernel(s, c);
    }
    if (c->a[2] > SEND_BYTES_MAX) {
        return refuse(s, c->number, EMSGSIZE, "more than 1 MiB with an address");
    }
    int64_t result = send_copy(c, &a, (int)c->a[3] | (may_wait ? 0 : MSG_DONTWAIT));
    if (result == -EAGAIN && !may_wait && socket_waits(c)) {
        return sentry_help(s, c, send_blocking);
    }
    return answer(result);
}

struct answer call_sendto(struct sentry *s, const struct call *c)
{
    return send_to(s, c, false);
}

/* ---- setsockopt ---- */

/* Whoever lets go of a socket last would wait for its peer, at most as long as SO_LINGER says: that
 * may be the agent, to which the cell has passed it, and all cells of the node would wait along. It
 * is off here whatever the program wants, so that closing goes on behind its back; that a
 * connection is cut at once (a time of 0) stays possible. */
struct answer call_setsockopt(struct sentry *s, const struct call *c)
{
    (void)s;
    struct linger l;
    if ((int)c->a[1] != SOL_SOCKET || (int)c->a[2] != SO_LINGER) {
        return answer_go_on();
    }
    if ((int)c->a[4] < (int)sizeof l) {
        return answer(-EINVAL);
    }
    int error = guest_read(&c->guest, c->a[3], &l, sizeof l);
    int fd = error < 0 ? error : guest_take_fd(&c->guest, (int)c->a[0]);
    if (fd < 0) {
        return answer(fd);
    }
    l.l_onoff = l.l_onoff != 0 && l.l_linger == 0;
    error = setsockopt(fd, SOL_SOCKET, SO_LINGER, &l, sizeof l) == 0 ? 0 : -errno;
    (void)close(fd);
    return answer(error);
}
