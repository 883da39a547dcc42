#include "agent/cell/agent_channel.h"

#include "agent/cell/common/fd_packet.h"
#include "agent/cell/common/secret_set.h"
#include "common/check.h"
#include "common/cleanup.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

enum { BACKLOG = 8, ACCEPTS_PER_TURN_MAX = 16, PACKETS_PER_TURN_MAX = 16 };

static void agent_drop(struct agent_channel *c)
{
    cleanup_close(&c->agent_fd);
    c->agent_fd = -1;
}

static bool send_hello(const struct agent_channel *c)
{
    uint8_t hello = CELL_HELLO;
    return fd_packet_send(c->agent_fd, bytes_of(&hello, sizeof hello), &c->channel_fd, 1) == 0;
}

static bool send_event(const struct agent_channel *c, const struct cell_event *event)
{
    return send(c->agent_fd, event, sizeof *event, MSG_NOSIGNAL | MSG_DONTWAIT) ==
           (ssize_t)sizeof *event;
}

/* The new agent replaces the old one, which sees the end of its connection. */
static void agent_take(struct agent_channel *c, int fd)
{
    agent_drop(c);
    c->agent_fd = fd;
    if (!send_hello(c) || (c->started && !send_event(c, &c->started_event))) {
        agent_drop(c);
    }
}

static bool peer_is_trusted(int fd)
{
    struct ucred peer = {};
    socklen_t size = sizeof peer;
    return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 &&
           (peer.uid == getuid() || peer.uid == 0);
}

void agent_channel_open(struct agent_channel *c, int agent_fd, int channel_fd)
{
    *c = (struct agent_channel){.listen_fd = -1, .agent_fd = -1, .channel_fd = channel_fd};
    if (agent_fd >= 0) {
        agent_take(c, agent_fd);
    }
}

struct status agent_channel_listen(struct agent_channel *c, struct errmsg *msg)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX, .sun_path = "cell.sock"};
    mode_t mask = umask(0177);
    AUTO_CLOSE int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    (void)unlink(address.sun_path);
    bool listening = fd >= 0 && bind(fd, (struct sockaddr *)&address, sizeof address) == 0 &&
                     listen(fd, BACKLOG) == 0;
    int error = errno;
    (void)umask(mask);
    if (!listening) {
        return status_fail(msg, status_from_errno(error), "listen on cell.sock: %s",
                           strerror(error));
    }
    c->listen_fd = fd_steal(&fd);
    return status_ok();
}

void agent_channel_accept(struct agent_channel *c)
{
    for (int i = 0; i < ACCEPTS_PER_TURN_MAX; i++) {
        int fd = accept4(c->listen_fd, nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK);
        if (fd < 0 && (errno == EINTR || errno == ECONNABORTED)) {
            continue;
        }
        if (fd < 0) {
            return;
        }
        if (peer_is_trusted(fd)) {
            agent_take(c, fd);
        } else {
            (void)close(fd);
        }
    }
}

/* An agent that gets no answer withholds the cell's error messages. */
static void send_mask(const struct agent_channel *c)
{
    const uint8_t packet = CELL_MASK;
    AUTO_CLOSE int fd = -1;
    if (status_is_ok(secret_mask_memory(c->mask, &fd, nullptr))) {
        (void)fd_packet_send(c->agent_fd, bytes_of(&packet, sizeof packet), &fd, 1);
    }
}

static void send_gauge(struct agent_channel *c)
{
    const uint8_t packet = CELL_LOG;
    const int fds[] = {c->log_fd == nullptr ? -1 : *c->log_fd, loggauge_share(&c->gauge)};
    if (fds[0] >= 0 && fds[1] >= 0) {
        (void)fd_packet_send(c->agent_fd, bytes_of(&packet, sizeof packet), fds, 2);
    }
}

void agent_channel_receive(struct agent_channel *c, bool *stop, bool *kill)
{
    for (int i = 0; i < PACKETS_PER_TURN_MAX && c->agent_fd >= 0; i++) {
        uint8_t packet[2];
        struct fd_packet with;
        ssize_t size = fd_packet_receive(c->agent_fd, packet, sizeof packet, MSG_DONTWAIT, &with);
        if (size < 0 && (errno == EAGAIN || errno == EWOULDBLOCK)) {
            return;
        }
        if (size == 1 && packet[0] == CELL_STOP) {
            *stop = true;
        } else if (size == 1 && packet[0] == CELL_KILL) {
            *kill = true;
        } else if (size == 1 && packet[0] == CELL_SECRETS && with.fds_count == 1 &&
                   c->secrets != nullptr) {
            const struct cell_event answer = c->secrets(c->secrets_data, with.fds[0]);
            agent_channel_tell(c, &answer);
        } else if (size == 1 && packet[0] == CELL_MASK && c->mask != nullptr) {
            send_mask(c);
        } else if (size == 1 && packet[0] == CELL_LOG) {
            send_gauge(c);
        } else {
            agent_drop(c); /* The end, or not one of ours. */
        }
        fd_packet_close(&with);
    }
}

struct status agent_channel_await_secrets(struct agent_channel *c, int *fd, int *watch_fd,
                                          struct errmsg *msg)
{
    uint8_t packet = 0;
    struct fd_packet with;
    ssize_t size = fd_packet_receive(c->agent_fd, &packet, sizeof packet, 0, &with);
    if (size != 1 || packet != CELL_SECRETS || with.fds_count < 1 || with.fds_count > 2) {
        fd_packet_close(&with);
        return status_fail(msg, STATUS_CANCELED, "the agent sent no secrets");
    }
    *fd = with.fds[0];
    *watch_fd = with.fds_count == 2 ? with.fds[1] : -1;
    return status_ok();
}

void agent_channel_tell(struct agent_channel *c, const struct cell_event *event)
{
    if (event->kind == CELL_EVENT_STARTED) {
        c->started = true;
        c->started_event = *event;
    }
    if (c->agent_fd >= 0 && !send_event(c, event)) {
        agent_drop(c);
    }
}

void agent_channel_close(struct agent_channel *c)
{
    cleanup_close(&c->listen_fd);
    cleanup_close(&c->channel_fd);
    loggauge_close(&c->gauge);
    agent_drop(c);
    c->listen_fd = -1;
    c->channel_fd = -1;
}
