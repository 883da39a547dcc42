/* TCP listeners, and connections within the cell. A connection is made by an ordinary connect
 * between its old addresses, through a temporary listener.
 *
 * Accepted connections share their port with each other and with their listener. The kernel allows
 * such binds only while all of these sockets have SO_REUSEADDR, and none of them listens. So the
 * connections come first, and each socket gets its own value of that option last. */
#include "agent/snapshot/restore/files.h"
#include "agent/snapshot/restore/sys.h"

#include <asm/socket.h>

enum { STREAM = 1, SHUT_READS = 0, SHUT_WRITES = 1, DONT_WAIT = 0x40 };

static void content_read(const struct restore *r, void *out, uint64_t bytes, uint64_t offset)
{
    const long got = sys4(__NR_pread64, (uint64_t)r->memory_fd, address_of(out), bytes, offset);
    if (must(got, "read a TCP socket") != bytes) {
        restore_fail(RESTORE_EXIT_FILES, "the memory is too short", (long)offset);
    }
}

/* The content of both kinds of rows begins with this struct. */
static void socket_read(const struct restore *r, const struct snapshot_descriptor *d,
                        struct snapshot_tcp_socket *out)
{
    content_read(r, out, sizeof *out, d->offset);
    bool valid =
        out->address_bytes <= sizeof out->address && out->options_count <= SNAPSHOT_TCP_OPTIONS_MAX;
    for (uint32_t i = 0; valid && i < out->options_count; i++) {
        valid = out->options[i].bytes <= sizeof out->options[i].value;
    }
    if (!valid) {
        restore_fail(RESTORE_EXIT_FILES, "a TCP socket", d->fd);
    }
}

static void options_set(uint64_t fd, const struct snapshot_descriptor *d,
                        const struct snapshot_tcp_socket *s)
{
    for (const struct snapshot_tcp_option *o = s->options; o < s->options + s->options_count; o++) {
        (void)must(sys6(__NR_setsockopt, fd, (uint64_t)o->level, (uint64_t)o->name,
                        address_of(o->value), o->bytes, 0),
                   "option of a TCP socket");
    }
    fd_set_options(fd, d);
    fd_set_flags(fd, d);
}

static void reuse_set(uint64_t fd, int32_t on)
{
    (void)must(sys6(__NR_setsockopt, fd, SOL_SOCKET, SO_REUSEADDR, address_of(&on), sizeof on, 0),
               "SO_REUSEADDR");
}

static uint64_t socket_make(uint32_t family)
{
    const uint64_t fd = must(sys3(__NR_socket, family, STREAM, 0), "socket");
    reuse_set(fd, 1);
    return fd;
}

static void socket_bind(uint64_t fd, const uint8_t *address, uint32_t bytes)
{
    (void)must(sys3(__NR_bind, fd, address_of(address), bytes), "bind a TCP socket");
}

/* ---- Connections ---- */

struct restored_tcp_end {
    const struct snapshot_descriptor *row; /* NULL: this end was closed */
    uint32_t family;
    struct snapshot_tcp_end saved;
};

static void end_read(const struct restore *r, const struct snapshot_descriptor *d,
                     struct restored_tcp_end *out)
{
    out->row = d;
    out->family = d->type;
    socket_read(r, d, &out->saved.own);
    content_read(r, out->saved.peer, sizeof out->saved.peer,
                 d->offset + offsetof(struct snapshot_tcp_end, peer));
}

/* Only the address of a closed end is known, from the end that is still open. */
static void closed_end_describe(const struct restored_tcp_end *open, struct restored_tcp_end *out)
{
    out->row = nullptr;
    out->family = open->family;
    out->saved.own.address_bytes = open->saved.own.address_bytes;
    for (size_t i = 0; i < sizeof open->saved.peer; i++) {
        out->saved.own.address[i] = open->saved.peer[i];
    }
}

static void ends_connect(const struct restored_tcp_end ends[2], int32_t fds[2])
{
    const struct snapshot_tcp_end *caller = &ends[0].saved;
    const struct snapshot_tcp_end *callee = &ends[1].saved;
    const uint64_t listener = socket_make(ends[1].family);
    socket_bind(listener, callee->own.address, callee->own.address_bytes);
    (void)must(sys2(__NR_listen, listener, 1), "listen");

    const uint64_t fd = socket_make(ends[0].family);
    socket_bind(fd, caller->own.address, caller->own.address_bytes);
    (void)must(sys3(__NR_connect, fd, address_of(caller->peer), caller->own.address_bytes),
               "connect a TCP socket");
    fds[0] = (int32_t)fd;
    fds[1] = (int32_t)must(sys4(__NR_accept4, listener, 0, 0, 0), "accept");
    (void)sys1(__NR_close, listener);
}

/* Sends the bytes that the receiver had not read. Nobody reads them yet, so this must not wait. */
static void unread_send(const struct restore *r, const struct restored_tcp_end *receiver,
                        uint64_t sender_fd)
{
    static uint8_t unread[SNAPSHOT_TCP_UNREAD_BYTES_MAX];
    if (receiver->row == nullptr) {
        return;
    }
    const uint64_t bytes = receiver->row->bytes - sizeof receiver->saved;
    if (bytes > sizeof unread) {
        restore_fail(RESTORE_EXIT_FILES, "a TCP connection", receiver->row->fd);
    }
    content_read(r, unread, bytes, receiver->row->offset + sizeof receiver->saved);
    const long sent = sys6(__NR_sendto, sender_fd, address_of(unread), bytes, DONT_WAIT, 0, 0);
    if (must(sent, "send the unread data of a TCP connection") != bytes) {
        restore_fail(RESTORE_EXIT_FILES, "the unread data of a TCP connection does not fit", sent);
    }
}

static void end_finish(const struct restored_tcp_end *e, uint64_t fd)
{
    if (e->row == nullptr) {
        (void)sys1(__NR_close, fd);
        return;
    }
    options_set(fd, e->row, &e->saved.own);
    if ((e->row->position & SNAPSHOT_TCP_READS_SHUT) != 0) {
        (void)must(sys2(__NR_shutdown, fd, SHUT_READS), "shutdown");
    }
    if ((e->row->position & SNAPSHOT_TCP_WRITES_SHUT) != 0) {
        (void)must(sys2(__NR_shutdown, fd, SHUT_WRITES), "shutdown");
    }
    fd_place(fd, e->row);
}

static void connection_make(const struct restore *r, const struct snapshot_descriptor *d)
{
    static struct restored_tcp_end ends[2];
    int32_t fds[2];
    end_read(r, d, &ends[0]);
    const struct snapshot_descriptor *other = fd_find(r, d->other);
    if (other != nullptr) {
        end_read(r, other, &ends[1]);
    } else {
        closed_end_describe(&ends[0], &ends[1]);
    }
    ends_connect(ends, fds);
    fd_lift(r, fds);
    unread_send(r, &ends[0], (uint64_t)fds[1]);
    unread_send(r, &ends[1], (uint64_t)fds[0]);
    end_finish(&ends[0], (uint64_t)fds[0]);
    end_finish(&ends[1], (uint64_t)fds[1]);
}

/* ---- Listeners ---- */

/* The options come first: some decide whether the address can be bound. */
static void listener_make(const struct restore *r, const struct snapshot_descriptor *d)
{
    static struct snapshot_tcp_socket saved;
    socket_read(r, d, &saved);
    const uint64_t fd = socket_make(d->type);
    options_set(fd, d, &saved);
    socket_bind(fd, saved.address, saved.address_bytes);
    (void)must(sys2(__NR_listen, fd, d->position), "listen");
    fd_place(fd, d);
}

static void reuse_restore(const struct restore *r, const struct snapshot_descriptor *d)
{
    static struct snapshot_tcp_socket saved;
    socket_read(r, d, &saved);
    for (uint32_t i = 0; i < saved.options_count; i++) {
        if (saved.options[i].level == SOL_SOCKET && saved.options[i].name == SO_REUSEADDR) {
            return;
        }
    }
    reuse_set(d->fd, 0);
}

void restore_tcp(const struct restore *r)
{
    const struct snapshot_descriptor *first = restore_rows(r, SNAPSHOT_DESCRIPTORS);
    const struct snapshot_descriptor *end = first + restore_count(r, SNAPSHOT_DESCRIPTORS);
    for (const struct snapshot_descriptor *d = first; d < end; d++) {
        /* The lower end makes both. SNAPSHOT_FD_NONE is above all numbers. */
        if (d->kind == SNAPSHOT_FD_TCP_CONNECTION && d->fd < d->other) {
            connection_make(r, d);
        }
    }
    for (const struct snapshot_descriptor *d = first; d < end; d++) {
        if (d->kind == SNAPSHOT_FD_TCP_LISTENER) {
            listener_make(r, d);
        }
    }
    for (const struct snapshot_descriptor *d = first; d < end; d++) {
        if (d->kind == SNAPSHOT_FD_TCP_CONNECTION || d->kind == SNAPSHOT_FD_TCP_LISTENER) {
            reuse_restore(r, d);
        }
    }
}
