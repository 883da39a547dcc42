#include "agent/cell/common/cell_client.h"

#include "agent/cell/common/fd_packet.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/process_stat.h"

#include <assert.h>
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

enum {
    CHILD_AGENT_FD = 3,
    PID_TEXT_BYTES_MAX = 64,
    LABEL_BYTES = 255, /* a blank cell will put its folder there */
};

static struct status fail_errno(struct errmsg *msg, const char *what, const char *name, int error)
{
    return status_fail(msg, status_from_errno(error), "%s %s: %s", what, name, strerror(error));
}

/* Signals as a fresh program expects them, whatever the daemon blocks or ignores. */
static int attributes_set(posix_spawnattr_t *attributes)
{
    sigset_t set;
    (void)sigemptyset(&set);
    int error = posix_spawnattr_setsigmask(attributes, &set);
    (void)sigfillset(&set);
    if (error == 0) {
        error = posix_spawnattr_setsigdefault(attributes, &set);
    }
    if (error == 0) {
        error = posix_spawnattr_setflags(attributes, POSIX_SPAWN_SETSID | POSIX_SPAWN_SETSIGMASK |
                                                         POSIX_SPAWN_SETSIGDEF);
    }
    return error;
}

/* dup2 to itself is defined to clear CLOEXEC (posix_spawn_file_actions_adddup2(3)). */
static int actions_set(posix_spawn_file_actions_t *actions, int log_fd, int agent_fd)
{
    int error = posix_spawn_file_actions_adddup2(actions, log_fd, STDERR_FILENO);
    if (error == 0) {
        error = posix_spawn_file_actions_adddup2(actions, agent_fd, CHILD_AGENT_FD);
    }
    if (error == 0) {
        error = posix_spawn_file_actions_addopen(actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
    }
    if (error == 0) {
        error = posix_spawn_file_actions_addopen(actions, STDOUT_FILENO, "/dev/null", O_WRONLY, 0);
    }
    return error;
}

static int spawn(const char *program, const char *label, int log_fd, int agent_fd, pid_t *pid)
{
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attributes;
    int error = posix_spawn_file_actions_init(&actions);
    if (error != 0) {
        return error;
    }
    error = posix_spawnattr_init(&attributes);
    if (error != 0) {
        goto destroy_actions;
    }
    error = attributes_set(&attributes);
    if (error == 0) {
        error = actions_set(&actions, log_fd, agent_fd);
    }
    if (error == 0) {
        char agent_fd_text[] = "3";
        char *args[] = {(char *)(uintptr_t)program, agent_fd_text, (char *)(uintptr_t)label,
                        nullptr};
        char *env[] = {nullptr}; /* skep-cell needs none, and the agent's may hold secrets. */
        static_assert(CHILD_AGENT_FD == 3, "agent_fd_text says so");
        error = posix_spawn(pid, program, &actions, &attributes, args, env);
    }
    (void)posix_spawnattr_destroy(&attributes);
destroy_actions:
    (void)posix_spawn_file_actions_destroy(&actions);
    return error;
}

static struct status connection_open(struct cell_client *ours, int *theirs, struct errmsg *msg)
{
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, pair) != 0) {
        return fail_errno(msg, "socketpair for", "skep-cell", errno);
    }
    /* Above the standard descriptors and the target, so that no action overwrites the source of a
     * later one. */
    AUTO_CLOSE int other = pair[1];
    *theirs = fcntl(other, F_DUPFD_CLOEXEC, CHILD_AGENT_FD + 1);
    if (*theirs < 0 || fcntl(*theirs, F_SETFL, 0) != 0) {
        struct status s = fail_errno(msg, "socketpair for", "skep-cell", errno);
        cleanup_close(theirs);
        (void)close(pair[0]);
        return s;
    }
    *ours = (struct cell_client){.fd = pair[0], .open = true};
    return status_ok();
}

static struct status process_start(const char *program, const char *label, int log_fd, int agent_fd,
                                   struct cell_process *process, struct errmsg *msg)
{
    AUTO_CLOSE int error_fd = fcntl(log_fd, F_DUPFD_CLOEXEC, CHILD_AGENT_FD + 1);
    if (error_fd < 0) {
        return fail_errno(msg, "dup for", program, errno);
    }
    pid_t pid = -1;
    int error = spawn(program, label, error_fd, agent_fd, &pid);
    if (error != 0) {
        return fail_errno(msg, "start", program, error);
    }
    /* Our child, not yet reaped: the number cannot have been reused. */
    int pidfd = (int)syscall(SYS_pidfd_open, pid, 0);
    if (pidfd < 0) {
        struct status s = fail_errno(msg, "pidfd_open for", program, errno);
        (void)kill(pid, SIGKILL);
        return s;
    }
    (void)fcntl(pidfd, F_SETFD, FD_CLOEXEC);
    *process = (struct cell_process){.pid = pid, .pidfd = pidfd};
    return status_ok();
}

struct status cell_spec_memory(const struct cell_spec *spec, int *fd, struct errmsg *msg)
{
    struct buffer json = {};
    struct status s = cell_spec_encode(spec, &json, msg);
    AUTO_CLOSE int made =
        status_is_ok(s) ? file_in_memory("skep-spec", bytes_of(json.data, json.size)) : -1;
    if (status_is_ok(s) && made < 0) {
        s = fail_errno(msg, "write the specification to", "memory", errno);
    }
    buffer_close(&json);
    if (status_is_ok(s)) {
        *fd = fd_steal(&made);
    }
    return s;
}

/* watch_fd may be NULL. */
static struct status secrets_send(struct cell_client *client, int fd, const int *watch_fd,
                                  struct errmsg *msg)
{
    const uint8_t packet = CELL_SECRETS;
    const int fds[] = {fd, watch_fd != nullptr ? *watch_fd : -1};
    int error = fd_packet_send(client->fd, bytes_of(&packet, sizeof packet), fds,
                               watch_fd != nullptr ? 2 : 1);
    return error == 0 ? status_ok()
                      : status_fail(msg, STATUS_UNAVAILABLE, "send secrets to skep-cell: %s",
                                    strerror(error));
}

struct status cell_become(struct cell_client *client, const struct cell_order *order,
                          struct errmsg *msg)
{
    CHECK(client->open);
    const char *folder = order->folder;
    AUTO_CLOSE int folder_fd = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (folder_fd < 0) {
        return fail_errno(msg, "open", folder, errno);
    }
    uint8_t packet[1 + CELL_STRING_BYTES_MAX] = {CELL_BEGIN};
    size_t size = strnlen(folder, CELL_STRING_BYTES_MAX);
    memcpy(packet + 1, folder, size);
    int fds[FD_PACKET_FDS_MAX] = {folder_fd};
    size_t count = 1;
    if (order->restore != nullptr) {
        fds[count++] = order->restore->state_fd;
        fds[count++] = order->restore->memory_fd;
    }
    fds[count++] = order->spec_fd;
    int error = fd_packet_send(client->fd, bytes_of(packet, 1 + size), fds, count);
    if (error != 0) {
        return status_fail(msg, STATUS_UNAVAILABLE, "begin %s: %s", folder, strerror(error));
    }
    return order->secrets_fd == nullptr
               ? status_ok()
               : secrets_send(client, *order->secrets_fd, order->watch_fd, msg);
}

struct status cell_start(const char *program, const struct cell_order *order, int log_fd,
                         struct cell_process *process, struct cell_client *client,
                         struct errmsg *msg)
{
    struct cell_client made;
    AUTO_CLOSE int theirs = -1;
    TRY(connection_open(&made, &theirs, msg));
    struct status s = cell_become(&made, order, msg);
    if (status_is_ok(s)) {
        s = process_start(program, order->folder, log_fd, theirs, process, msg);
    }
    if (!status_is_ok(s)) {
        cell_client_close(&made);
        return s;
    }
    *client = made;
    return status_ok();
}

/* As one packet, which waits in the socket for who will read it. */
static struct status blank_send(struct cell_client *client, const struct cell_spec *spec,
                                struct errmsg *msg)
{
    struct buffer packet = {};
    const uint8_t kind = CELL_BLANK;
    struct status s = buffer_append(&packet, &kind, sizeof kind);
    if (status_is_ok(s)) {
        s = cell_spec_encode(spec, &packet, msg);
    }
    if (status_is_ok(s) && packet.size > CELL_PACKET_BYTES_MAX) {
        s = status_fail(msg, STATUS_LIMIT, "the specification of a pre-warmed cell takes %zu bytes",
                        packet.size);
    }
    if (status_is_ok(s)) {
        int error = fd_packet_send(client->fd, bytes_of(packet.data, packet.size), nullptr, 0);
        s = error == 0 ? status_ok() : fail_errno(msg, "send to", "skep-cell", error);
    }
    buffer_close(&packet);
    return s;
}

struct status cell_start_blank(const char *program, const struct cell_spec *spec, int log_fd,
                               struct cell_process *process, struct cell_client *client,
                               struct errmsg *msg)
{
    char label[LABEL_BYTES + 1];
    (void)snprintf(label, sizeof label, "%-*s", LABEL_BYTES, "blank");
    struct cell_client made;
    AUTO_CLOSE int theirs = -1;
    TRY(connection_open(&made, &theirs, msg));
    struct status s = blank_send(&made, spec, msg);
    if (status_is_ok(s)) {
        s = process_start(program, label, log_fd, theirs, process, msg);
    }
    if (!status_is_ok(s)) {
        cell_client_close(&made);
        return s;
    }
    *client = made;
    return status_ok();
}

struct status cell_client_connect(const char *folder, struct cell_client *client,
                                  struct errmsg *msg)
{
    AUTO_CLOSE int folder_fd = open(folder, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (folder_fd < 0) {
        return fail_errno(msg, "open", folder, errno);
    }
    AUTO_CLOSE int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0) {
        return fail_errno(msg, "socket for", folder, errno);
    }
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    (void)snprintf(address.sun_path, sizeof address.sun_path, "/proc/self/fd/%d/cell.sock",
                   folder_fd);
    if (connect(fd, (struct sockaddr *)&address, sizeof address) != 0) {
        return fail_errno(msg, "connect to cell.sock in", folder,
                          errno == EAGAIN ? ECONNREFUSED : errno);
    }
    *client = (struct cell_client){.fd = fd_steal(&fd), .open = true};
    return status_ok();
}

static bool event_is_valid(const struct cell_event *event)
{
    return event->kind >= CELL_EVENT_STARTED && event->kind <= CELL_EVENT_SECRETS &&
           event->end < CELL_ENDS_COUNT_ &&
           memchr(event->message, '\0', sizeof event->message) != nullptr;
}

struct status cell_client_next(struct cell_client *client, struct cell_message *out,
                               struct errmsg *msg)
{
    CHECK(client->open);
    union {
        struct cell_event event;
        uint8_t packet;
    } data;
    struct fd_packet with;
    ssize_t size = fd_packet_receive(client->fd, &data, sizeof data, MSG_DONTWAIT, &with);
    *out = (struct cell_message){.kind = CELL_MESSAGE_NONE, .channel_fd = -1, .mask_fd = -1};
    if (size < 0 && (errno == EAGAIN || errno == EWOULDBLOCK)) {
        return status_ok();
    }
    if (size == 0 || (size < 0 && errno != EMSGSIZE)) {
        out->kind = CELL_MESSAGE_CLOSED;
        return status_ok();
    }
    if (size == 1 && data.packet == CELL_HELLO && with.fds_count == 1) {
        out->kind = CELL_MESSAGE_HELLO;
        out->channel_fd = with.fds[0];
        return status_ok();
    }
    if (size == 1 && data.packet == CELL_MASK && with.fds_count == 1) {
        out->kind = CELL_MESSAGE_MASK;
        out->mask_fd = with.fds[0];
        return status_ok();
    }
    if (size == 1 && data.packet == CELL_LOG && with.fds_count == 2) {
        out->kind = CELL_MESSAGE_LOG;
        out->pipe_fd = with.fds[0];
        out->gauge_fd = with.fds[1];
        return status_ok();
    }
    if (size == (ssize_t)sizeof data.event && with.fds_count == 0 && event_is_valid(&data.event)) {
        out->kind = CELL_MESSAGE_EVENT;
        out->event = data.event;
        return status_ok();
    }
    fd_packet_close(&with);
    return status_fail(msg, STATUS_CORRUPT, "unexpected packet of %zd bytes from skep-cell", size);
}

struct status cell_client_send(struct cell_client *client, enum cell_packet packet,
                               struct errmsg *msg)
{
    CHECK(client->open);
    CHECK(packet == CELL_STOP || packet == CELL_KILL || packet == CELL_MASK || packet == CELL_LOG);
    uint8_t byte = (uint8_t)packet;
    ssize_t sent = 0;
    do {
        sent = send(client->fd, &byte, sizeof byte, MSG_NOSIGNAL | MSG_DONTWAIT);
    } while (sent < 0 && errno == EINTR);
    if (sent != 1) {
        return status_fail(msg, STATUS_UNAVAILABLE, "send to skep-cell: %s", strerror(errno));
    }
    return status_ok();
}

struct status cell_client_send_secrets(struct cell_client *client, int fd, struct errmsg *msg)
{
    CHECK(client->open);
    return secrets_send(client, fd, nullptr, msg);
}

void cell_client_close(struct cell_client *client)
{
    if (client->open) {
        (void)close(client->fd);
    }
    *client = (struct cell_client){};
}

static struct status record_read(const char *folder, const char *file, char *text, size_t text_size,
                                 size_t *size, struct errmsg *msg)
{
    AUTO_CLOSE int folder_fd = open(folder, O_PATH | O_DIRECTORY | O_CLOEXEC);
    AUTO_CLOSE int fd =
        folder_fd < 0 ? -1
                      : openat(folder_fd, file, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    if (fd < 0) {
        return status_fail(msg, status_from_errno(errno), "open %s/%s: %s", folder, file,
                           strerror(errno));
    }
    const ssize_t got = file_read(fd, text, text_size);
    if (got < 0) {
        return status_fail(msg, STATUS_IO, "read %s/%s: %s", folder, file, strerror(errno));
    }
    *size = (size_t)got;
    return status_ok();
}

struct status cell_pid_decode(struct bytes text, struct cell_pid *out, struct errmsg *msg)
{
    char copy[PID_TEXT_BYTES_MAX];
    int pid = 0;
    uint64_t start_time = 0;
    int used = 0;
    if (text.size > 0 && text.size < sizeof copy) {
        memcpy(copy, text.data, text.size);
        copy[text.size] = '\0';
        if (isdigit((unsigned char)copy[0]) && strspn(copy, "0123456789 \n") == text.size &&
            sscanf(copy, "%9d %19" SCNu64 "%n", &pid, &start_time, &used) == 2 && pid > 0 &&
            (copy[used] == '\0' || (copy[used] == '\n' && copy[used + 1] == '\0'))) {
            *out = (struct cell_pid){.pid = pid, .start_time = start_time};
            return status_ok();
        }
    }
    return status_fail(msg, STATUS_INVALID, "cell.pid: not \"PID STARTTIME\"");
}

struct status cell_pid_read(const char *folder, struct cell_pid *out, struct errmsg *msg)
{
    char text[PID_TEXT_BYTES_MAX];
    size_t size = 0;
    TRY(record_read(folder, "cell.pid", text, sizeof text, &size, msg));
    return cell_pid_decode(bytes_of(text, size), out, msg);
}

bool cell_pid_is_alive(const struct cell_pid *pid)
{
    uint64_t start_time = 0;
    return status_is_ok(process_start_time(pid->pid, &start_time)) && start_time == pid->start_time;
}

struct status cell_pid_open(const struct cell_pid *pid, int *pidfd, struct errmsg *msg)
{
    AUTO_CLOSE int fd = (int)syscall(SYS_pidfd_open, pid->pid, 0);
    /* The descriptor first, then the proof that it names the right process. */
    if (fd < 0 || !cell_pid_is_alive(pid)) {
        return status_fail(msg, STATUS_NOT_FOUND, "skep-cell %d has exited", (int)pid->pid);
    }
    *pidfd = fd_steal(&fd);
    return status_ok();
}

struct status cell_exit_read(const char *folder, struct cell_event *out, struct errmsg *msg)
{
    char text[CELL_EXIT_BYTES_MAX + 1];
    size_t size = 0;
    TRY(record_read(folder, "exit.json", text, sizeof text, &size, msg));
    return cell_exit_decode(bytes_of(text, size), out, msg);
}
