/* Pipes and pairs of sockets whose both ends are in the cell. What was written and not read yet
 * is looked at, never taken: the processes go on with it. */
#include "agent/snapshot/checkpoint/descriptors.h"

#include "agent/snapshot/checkpoint/proc.h"
#include "common/cleanup.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

#include <linux/netlink.h>
#include <linux/rtnetlink.h>
#include <linux/sock_diag.h>
#include <linux/unix_diag.h>

enum { MESSAGES_MAX = 4096 };

/* The two know each other; `second` is made when `d` is. */
static void join(struct descriptor *d, struct descriptor *second, uint16_t kind)
{
    d->row.kind = kind;
    d->row.other = second != nullptr ? second->fd : SNAPSHOT_FD_NONE;
    if (second != nullptr) {
        second->row.kind = SNAPSHOT_FD_SECOND;
        second->row.other = d->fd;
        second->done = true;
    }
}

/* ---- Pipes ---- */

/* Copies what is in the pipe to the memory. tee(2) leaves it there. */
static struct status pipe_content(struct descriptors *all, int pipe_fd,
                                  struct snapshot_descriptor *row, struct errmsg *msg)
{
    int size = 0;
    int ends[2];
    if (ioctl(pipe_fd, FIONREAD, &size) != 0) {
        return status_fail(msg, status_from_errno(errno), "the content of a pipe: %s",
                           strerror(errno));
    }
    if (size == 0) {
        return status_ok();
    }
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return status_fail(msg, status_from_errno(errno), "pipe: %s", strerror(errno));
    }
    (void)fcntl(ends[1], F_SETPIPE_SZ, (int)row->position);
    struct status s = status_fail(msg, STATUS_IO, "the content of a pipe");
    if (tee(pipe_fd, ends[1], (size_t)size, SPLICE_F_NONBLOCK) == size) {
        static uint8_t block[64 << 10];
        row->bytes = (uint64_t)size;
        row->offset = memory_reserve(all->memory, row->bytes);
        s = status_ok();
        for (uint64_t at = 0; at < row->bytes && status_is_ok(s);) {
            ssize_t got = read(ends[0], block, sizeof block);
            s = got > 0 ? memory_put(all->memory, block, (size_t)got, row->offset + at, msg)
                        : status_fail(msg, STATUS_IO, "the content of a pipe");
            at += got > 0 ? (uint64_t)got : 0;
        }
    }
    (void)close(ends[0]);
    (void)close(ends[1]);
    return s;
}

/* NULL: nobody in the cell has it. */
static struct descriptor *other_end(const struct descriptors *all, const struct descriptor *d)
{
    for (size_t i = 0; i < all->count; i++) {
        struct descriptor *o = &all->items[i];
        if (o->inode == d->inode && strcmp(o->link, d->link) == 0 &&
            ((o->flags ^ d->flags) & O_ACCMODE) != 0) {
            return o;
        }
    }
    return nullptr;
}

bool pipe_leads_outside(const struct descriptors *all, const struct descriptor *d)
{
    AUTO_CLOSE int fd = descriptor_borrow(d);
    struct pollfd end = {.fd = fd}; /* That the other end is closed is told unasked (poll(2)). */
    return other_end(all, d) == nullptr && fd >= 0 && poll(&end, 1, 0) == 0;
}

struct status pipe_write(struct descriptors *all, struct descriptor *d, struct errmsg *msg)
{
    struct descriptor *second = other_end(all, d);
    if ((d->flags & O_ACCMODE) == O_RDWR) {
        return descriptor_refuse(d, "a pipe open for reading and writing", msg);
    }
    if (pipe_leads_outside(all, d)) {
        /* The log is all that a cell can write to there. */
        d->row.kind = SNAPSHOT_FD_LOG;
        return (d->flags & O_ACCMODE) == O_WRONLY
                   ? status_ok()
                   : descriptor_refuse(d, "a pipe that leads outside the cell", msg);
    }
    AUTO_CLOSE int fd = descriptor_borrow(d);
    if (fd < 0) {
        return status_fail(msg, status_from_errno(errno), "descriptor %u: %s", d->there,
                           strerror(errno));
    }
    join(d, second, SNAPSHOT_FD_PIPE);
    d->row.position = (uint64_t)fcntl(fd, F_GETPIPE_SZ);
    if ((d->flags & O_ACCMODE) == O_RDONLY) {
        return pipe_content(all, fd, &d->row, msg);
    }
    if (second == nullptr) {
        return status_ok();
    }
    AUTO_CLOSE int reading = descriptor_borrow(second);
    return pipe_content(all, reading, &d->row, msg);
}

/* ---- Sockets ---- */

/* This program needs its own network namespace no more. */
struct status descriptors_join_network(const struct descriptors *all, struct errmsg *msg)
{
    AUTO_CLOSE int space = proc_open(all->pid, "ns/net", O_RDONLY);
    return space >= 0 && setns(space, CLONE_NEWNET) == 0
               ? status_ok()
               : status_fail(msg, status_from_errno(errno), "its network namespace: %s",
                             strerror(errno));
}

/* sock_diag(7) answers for one network namespace. */
static struct status diag_open(struct descriptors *all, struct errmsg *msg)
{
    if (all->diag_fd >= 0) {
        return status_ok();
    }
    TRY(descriptors_join_network(all, msg));
    all->diag_fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
    return all->diag_fd >= 0
               ? status_ok()
               : status_fail(msg, status_from_errno(errno), "sock_diag: %s", strerror(errno));
}

/* What sock_diag(7) tells of a Unix socket. */
struct unix_facts {
    uint64_t peer;    /* the inode of the socket at the other end; 0: there is none any more */
    uint32_t backlog; /* of a listener */
    uint8_t shut;     /* shutdown(2): the directions that are closed */
};

static struct status look_up(struct descriptors *all, uint64_t inode, struct unix_facts *facts,
                             struct errmsg *msg)
{
    struct {
        struct nlmsghdr head;
        struct unix_diag_req body;
    } request = {
        .head = {.nlmsg_len = sizeof request,
                 .nlmsg_type = SOCK_DIAG_BY_FAMILY,
                 .nlmsg_flags = NLM_F_REQUEST},
        .body = {.sdiag_family = AF_UNIX,
                 .udiag_states = UINT32_MAX,
                 .udiag_ino = (uint32_t)inode,
                 .udiag_show = UDIAG_SHOW_PEER | UDIAG_SHOW_RQLEN,
                 .udiag_cookie = {UINT32_MAX, UINT32_MAX}},
    };
    union {
        struct nlmsghdr head;
        char bytes[4096];
    } answer;
    TRY(diag_open(all, msg));
    ssize_t got = send(all->diag_fd, &request, sizeof request, 0) == sizeof request
                      ? recv(all->diag_fd, &answer, sizeof answer, 0)
                      : -1;
    if (got < 0 || !NLMSG_OK(&answer.head, (size_t)got) ||
        answer.head.nlmsg_type != SOCK_DIAG_BY_FAMILY) {
        return status_fail(msg, STATUS_IO, "sock_diag does not know socket %llu",
                           (unsigned long long)inode);
    }
    struct unix_diag_msg *body = NLMSG_DATA(&answer.head);
    const struct rtattr *a = (const void *)(body + 1);
    size_t left = answer.head.nlmsg_len - NLMSG_LENGTH(sizeof *body);
    *facts = (struct unix_facts){};
    for (; RTA_OK(a, left); a = RTA_NEXT(a, left)) {
        if (a->rta_type == UNIX_DIAG_PEER) {
            uint32_t value = 0;
            memcpy(&value, RTA_DATA(a), sizeof value);
            facts->peer = value;
        } else if (a->rta_type == UNIX_DIAG_RQLEN) {
            struct unix_diag_rqlen queue;
            memcpy(&queue, RTA_DATA(a), sizeof queue);
            facts->backlog = queue.udiag_wqueue;
        } else if (a->rta_type == UNIX_DIAG_SHUTDOWN) {
            memcpy(&facts->shut, RTA_DATA(a), sizeof facts->shut);
        }
    }
    return status_ok();
}

/* Appends what waits to be received, message by message. */
static struct status copy_messages(int fd, int type, const struct descriptor *d, struct buffer *out,
                                   struct errmsg *msg)
{
    static uint8_t data[SNAPSHOT_MESSAGE_BYTES_MAX];
    for (int i = 0; i < MESSAGES_MAX; i++) {
        char control[256];
        struct iovec range = {.iov_base = data, .iov_len = sizeof data};
        struct msghdr m = {.msg_iov = &range,
                           .msg_iovlen = 1,
                           .msg_control = control,
                           .msg_controllen = sizeof control};
        ssize_t got = recvmsg(fd, &m, MSG_PEEK | MSG_DONTWAIT | MSG_CMSG_CLOEXEC);
        /* An empty message tells at least who sent it, the end of a connection nothing. */
        if (got < 0 || (got == 0 && (type == SOCK_STREAM || m.msg_controllen == 0))) {
            return status_ok();
        }
        for (struct cmsghdr *c = CMSG_FIRSTHDR(&m); c != nullptr; c = CMSG_NXTHDR(&m, c)) {
            if (c->cmsg_level == SOL_SOCKET && c->cmsg_type == SCM_RIGHTS) {
                return descriptor_refuse(d, "a socket with descriptors in flight", msg);
            }
        }
        if ((m.msg_flags & MSG_TRUNC) != 0) {
            return descriptor_refuse(d, "a socket with a large message in flight", msg);
        }
        TRY(buffer_put_u64(out, (uint64_t)got));
        TRY(buffer_append(out, data, (size_t)got));
    }
    return descriptor_refuse(d, "a socket with very many messages in flight", msg);
}

static struct status socket_content(struct descriptors *all, struct descriptor *d, int type,
                                    struct errmsg *msg)
{
    const int start = 0;
    const int on = 1;
    int before = -1;
    int told = 0;
    socklen_t size = sizeof before;
    struct buffer out = {};
    AUTO_CLOSE int fd = descriptor_borrow(d);
    /* Each look then goes on behind the last one, and says who sent what it found (socket(7),
     * unix(7)). */
    if (fd < 0 || getsockopt(fd, SOL_SOCKET, SO_PEEK_OFF, &before, &size) != 0 ||
        getsockopt(fd, SOL_SOCKET, SO_PASSCRED, &told, &size) != 0 ||
        setsockopt(fd, SOL_SOCKET, SO_PASSCRED, &on, sizeof on) != 0 ||
        setsockopt(fd, SOL_SOCKET, SO_PEEK_OFF, &start, sizeof start) != 0) {
        return status_fail(msg, status_from_errno(errno), "descriptor %u: %s", d->there,
                           strerror(errno));
    }
    struct status s = copy_messages(fd, type, d, &out, msg);
    (void)setsockopt(fd, SOL_SOCKET, SO_PEEK_OFF, &before, sizeof before);
    (void)setsockopt(fd, SOL_SOCKET, SO_PASSCRED, &told, sizeof told);
    if (status_is_ok(s) && out.size > 0) {
        d->row.bytes = out.size;
        d->row.offset = memory_reserve(all->memory, out.size);
        s = memory_put(all->memory, out.data, out.size, d->row.offset, msg);
    }
    buffer_close(&out);
    return s;
}

struct status socket_options_write(struct descriptor *d, int fd, int fresh, struct errmsg *msg)
{
    const struct {
        int option;
        uint32_t *to;
    } sizes[] = {{SO_SNDBUF, &d->row.send_bytes}, {SO_RCVBUF, &d->row.receive_bytes}};
    const struct {
        int option;
        uint64_t *to;
    } times[] = {{SO_SNDTIMEO, &d->row.send_us}, {SO_RCVTIMEO, &d->row.receive_us}};
    for (int i = 0; i < 2; i++) {
        int usual = 0;
        int bytes = 0;
        struct timeval time = {};
        socklen_t size = sizeof bytes;
        socklen_t time_size = sizeof time;
        if (getsockopt(fresh, SOL_SOCKET, sizes[i].option, &usual, &size) != 0 ||
            getsockopt(fd, SOL_SOCKET, sizes[i].option, &bytes, &size) != 0 ||
            getsockopt(fd, SOL_SOCKET, times[i].option, &time, &time_size) != 0) {
            return status_fail(msg, status_from_errno(errno), "options of descriptor %u: %s",
                               d->there, strerror(errno));
        }
        *sizes[i].to = bytes != usual ? (uint32_t)bytes : 0;
        *times[i].to = (uint64_t)time.tv_sec * 1000000 + (uint64_t)time.tv_usec;
    }
    return status_ok();
}

static struct status options_write(struct descriptor *d, int fd, struct errmsg *msg)
{
    AUTO_CLOSE int fresh = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    return socket_options_write(d, fd, fresh, msg);
}

static struct status listener_path_write(struct descriptors *all, struct descriptor *d,
                                         const struct sockaddr_un *name, struct errmsg *msg)
{
    struct stat file;
    char path[SNAPSHOT_PATH_BYTES_MAX];
    (void)snprintf(path, sizeof path, "%.*s", (int)sizeof name->sun_path, name->sun_path);
    AUTO_CLOSE int fd = path[0] == '/' ? proc_open_inside(all->pid, path) : -1;
    if (strncmp(path, "/tmp/", 5) != 0 && strncmp(path, "/dev/shm/", 9) != 0 &&
        !root_files_have(all, fd)) {
        return descriptor_refuse(
            d,
            all->root_is_writable ? "a listening Unix socket without an absolute path in the root"
                                  : "a listening Unix socket without a path below /tmp",
            msg);
    }
    if (fd < 0 || fstat(fd, &file) != 0 || !S_ISSOCK(file.st_mode)) {
        return descriptor_refuse(d, "a listening Unix socket whose file is gone", msg);
    }
    d->row.kind = SNAPSHOT_FD_LISTENER;
    d->row.other = file.st_mode & 0777;
    return snapshot_draft_text(all->draft, path, &d->row.text);
}

/* A socket that others in the cell can find by its name. */
static struct status listener_write(struct descriptors *all, struct descriptor *d, int fd, int type,
                                    struct errmsg *msg)
{
    struct sockaddr_un name = {};
    socklen_t size = sizeof name;
    struct unix_facts facts;
    struct pollfd waiting = {.fd = fd, .events = POLLIN};
    if (getsockname(fd, (struct sockaddr *)&name, &size) != 0) {
        return status_fail(msg, status_from_errno(errno), "descriptor %u: %s", d->there,
                           strerror(errno));
    }
    if (poll(&waiting, 1, 0) != 0) {
        return descriptor_refuse(d, "a Unix socket with pending connections", msg);
    }
    TRY(look_up(all, d->inode, &facts, msg));
    d->row.type = (uint32_t)type;
    d->row.position = facts.backlog;
    if (name.sun_path[0] != '\0') {
        return listener_path_write(all, d, &name, msg);
    }
    /* An abstract address belongs to the cell's network namespace, so every restored copy can bind
     * it. It may contain NUL bytes, and so it is not stored as a text. */
    d->row.kind = SNAPSHOT_FD_ABSTRACT_LISTENER;
    d->row.bytes = size - sizeof name.sun_family;
    d->row.offset = memory_reserve(all->memory, d->row.bytes);
    return memory_put(all->memory, name.sun_path, d->row.bytes, d->row.offset, msg);
}

struct status socket_write(struct descriptors *all, struct descriptor *d, struct errmsg *msg)
{
    int family = 0;
    int type = 0;
    socklen_t size = sizeof family;
    int listens = 0;
    struct unix_facts facts;
    struct sockaddr_un name;
    socklen_t name_size = sizeof name;
    AUTO_CLOSE int fd = descriptor_borrow(d);
    if (fd < 0 || getsockopt(fd, SOL_SOCKET, SO_DOMAIN, &family, &size) != 0 ||
        getsockopt(fd, SOL_SOCKET, SO_TYPE, &type, &size) != 0 ||
        getsockopt(fd, SOL_SOCKET, SO_ACCEPTCONN, &listens, &size) != 0) {
        return status_fail(msg, status_from_errno(errno), "descriptor %u: %s", d->there,
                           strerror(errno));
    }
    if (family == AF_INET || family == AF_INET6) {
        return type == SOCK_STREAM ? tcp_write(all, d, fd, msg)
                                   : descriptor_refuse(d, "a UDP socket", msg);
    }
    if (family != AF_UNIX) {
        return descriptor_refuse(d, "a socket that is neither Unix, TCP nor UDP", msg);
    }
    TRY(options_write(d, fd, msg));
    if (listens != 0) {
        return listener_write(all, d, fd, type, msg);
    }
    if (getpeername(fd, (struct sockaddr *)&name, &name_size) != 0) {
        return descriptor_refuse(d, "a Unix socket without a connection", msg);
    }
    TRY(look_up(all, d->inode, &facts, msg));
    struct descriptor *second = nullptr;
    for (size_t i = 0; i < all->count && facts.peer != 0; i++) {
        if (strncmp(all->items[i].link, "socket:", 7) == 0 && all->items[i].inode == facts.peer &&
            !all->items[i].given) {
            second = &all->items[i];
            break;
        }
    }
    if (facts.peer != 0 && second == nullptr) {
        return descriptor_refuse(d, "a Unix socket that leads outside the cell", msg);
    }
    if (second != nullptr) {
        struct unix_facts back;
        TRY(look_up(all, second->inode, &back, msg));
        if (back.peer != d->inode) {
            return descriptor_refuse(d, "a Unix socket whose other end leads elsewhere", msg);
        }
        if ((facts.shut | back.shut) != 0) {
            return descriptor_refuse(d, "a Unix socket that is closed in one direction", msg);
        }
    }
    join(d, second, SNAPSHOT_FD_SOCKET);
    d->row.type = (uint32_t)type;
    TRY(socket_content(all, d, type, msg));
    if (second == nullptr) {
        return status_ok();
    }
    AUTO_CLOSE int second_fd = descriptor_borrow(second);
    TRY(options_write(second, second_fd, msg));
    return socket_content(all, second, type, msg);
}
