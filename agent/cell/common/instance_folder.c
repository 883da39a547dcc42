#include "agent/cell/common/instance_folder.h"

#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/process_stat.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

int instance_folder_descriptors(const char *agent_fd_text)
{
    int fd = 0;
    do {
        fd = open("/dev/null", O_RDWR | O_CLOEXEC);
    } while (fd >= 0 && fd <= STDERR_FILENO);
    cleanup_close(&fd);
    if (agent_fd_text == nullptr) {
        (void)close_range(SUPERVISOR_AGENT_FD, ~0U, 0);
        return -1;
    }
    int agent_fd = 0;
    int type = 0;
    socklen_t size = sizeof type;
    if (sscanf(agent_fd_text, "%9d", &agent_fd) != 1 || agent_fd < SUPERVISOR_AGENT_FD ||
        getsockopt(agent_fd, SOL_SOCKET, SO_TYPE, &type, &size) != 0 || type != SOCK_SEQPACKET) {
        return -2;
    }
    if (agent_fd != SUPERVISOR_AGENT_FD && dup2(agent_fd, SUPERVISOR_AGENT_FD) < 0) {
        return -2;
    }
    (void)close_range(SUPERVISOR_AGENT_FD + 1, ~0U, 0);
    (void)fcntl(SUPERVISOR_AGENT_FD, F_SETFD, FD_CLOEXEC);
    return SUPERVISOR_AGENT_FD;
}

struct status instance_folder_receive(int agent_fd, struct instance_folder_packet *out,
                                      struct errmsg *msg)
{
    ssize_t size = fd_packet_receive(agent_fd, out->data, sizeof out->data, 0, &out->with);
    if (size == 0 || (size < 0 && errno == ECONNRESET)) {
        return status_fail(msg, STATUS_NOT_FOUND, "the agent is gone");
    }
    if (size > 0 && ((out->data[0] == CELL_BEGIN && out->with.fds_count > 0) ||
                     (out->data[0] == CELL_BLANK && out->with.fds_count == 0))) {
        out->kind = (enum cell_packet)out->data[0];
        out->text = bytes_of(out->data + 1, (size_t)size - 1);
        return status_ok();
    }
    fd_packet_close(&out->with);
    return status_fail(msg, STATUS_INVALID, "unexpected packet from the agent");
}

struct status instance_folder_enter(struct instance_folder_packet *begin, int *folder_fd,
                                    struct errmsg *msg)
{
    int fd = begin->with.fds[0];
    int size = (int)begin->text.size;
    const char *folder = (const char *)begin->text.data;
    struct stat st;
    if (fstat(fd, &st) != 0 || fchdir(fd) != 0) {
        return status_fail(msg, status_from_errno(errno), "enter %.*s: %s", size, folder,
                           strerror(errno));
    }
    if (st.st_uid != geteuid() || (st.st_mode & (S_IWGRP | S_IWOTH)) != 0) {
        return status_fail(msg, STATUS_DENIED, "%.*s: is writable by other users", size, folder);
    }
    if (flock(fd, LOCK_EX | LOCK_NB) != 0) {
        return status_fail(msg, STATUS_CONFLICT, "%.*s: is locked by another supervisor", size,
                           folder);
    }
    *folder_fd = fd;
    begin->with.fds[0] = -1;
    return status_ok();
}

void instance_folder_label(char *label, const struct instance_folder_packet *begin)
{
    size_t room = strlen(label);
    size_t size = begin->text.size < room ? begin->text.size : room;
    memset(label, 0, room);
    memcpy(label, begin->text.data, size);
}

struct status instance_folder_put(const char *file, struct bytes data, struct errmsg *msg)
{
    char temporary[64];
    (void)snprintf(temporary, sizeof temporary, "%s.new", file);
    (void)unlink(temporary);
    AUTO_DRAFT struct file_draft d = {};
    const bool written = file_draft_open(&d, AT_FDCWD, file, temporary, 0600) &&
                         file_draft_commit(&d, data, FILE_UNSYNCED);
    return written ? status_ok() : file_error(msg, "write", file);
}

struct status instance_folder_put_pid(struct errmsg *msg)
{
    uint64_t start_time = 0;
    struct status s = process_start_time(getpid(), &start_time);
    if (!status_is_ok(s)) {
        return status_fail(msg, s.code, "read /proc/self/stat");
    }
    char text[64];
    int size = snprintf(text, sizeof text, "%d %" PRIu64 "\n", (int)getpid(), start_time);
    return instance_folder_put("cell.pid", bytes_of(text, (size_t)size), msg);
}

static struct status spec_read(int fd, struct cell_spec *spec, struct errmsg *msg)
{
    /* No more room than it takes: memory that nobody has used costs more than the reading. */
    struct stat st;
    size_t room = CELL_SPEC_BYTES_MAX + 1;
    if (fstat(fd, &st) == 0 && st.st_size < CELL_SPEC_BYTES_MAX) {
        room = (size_t)st.st_size + 1;
    }
    struct buffer json = {};
    struct status s = buffer_reserve(&json, room);
    const ssize_t n = status_is_ok(s) ? file_read_at(fd, json.data, room, 0) : 0;
    if (n < 0) {
        s = status_fail(msg, STATUS_IO, "read: %s", strerror(errno));
    }
    if (status_is_ok(s)) {
        s = cell_spec_decode(bytes_of(json.data, (size_t)n), spec, msg);
    }
    buffer_close(&json);
    return s;
}

struct status instance_folder_read_spec(const char *file, struct cell_spec *spec,
                                        struct errmsg *msg)
{
    AUTO_CLOSE int fd = open(file, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    struct status s =
        fd >= 0 ? spec_read(fd, spec, msg)
                : status_fail(msg, status_from_errno(errno), "open %s: %s", file, strerror(errno));
    return status_prefix(msg, s, "step specification");
}

struct status instance_folder_take_spec(struct instance_folder_packet *begin,
                                        struct cell_spec *spec, struct errmsg *msg)
{
    struct fd_packet *with = &begin->with;
    if (with->fds_count % 2 != 0) { /* The folder, or the folder and two of a snapshot. */
        return status_fail(msg, STATUS_INVALID, "step specification: the packet has none");
    }
    AUTO_CLOSE int fd = with->fds[--with->fds_count];
    return status_prefix(msg, spec_read(fd, spec, msg), "step specification");
}

struct status instance_folder_log(int folder_fd, const struct cell_spec *spec, struct logring *log,
                                  struct errmsg *msg)
{
    struct logring_seal seal;
    bool sealed = spec->log_seal[0] != '\0';
    uint64_t bytes = spec->log_bytes != 0 ? spec->log_bytes : CELL_LOG_BYTES_DEFAULT;
    struct status s = sealed ? logring_seal_parse(spec->log_seal, &seal) : status_ok();
    if (status_is_ok(s)) {
        s = logring_create(log, folder_fd, "log", bytes, sealed ? &seal : nullptr, msg);
    }
    mem_wipe(&seal, sizeof seal);
    return status_prefix(msg, s, "step log");
}

struct status instance_folder_signals(int *fd, struct errmsg *msg)
{
    sigset_t set;
    (void)sigemptyset(&set);
    (void)sigaddset(&set, SIGTERM);
    (void)sigaddset(&set, SIGINT);
    (void)sigaddset(&set, SIGHUP);
    (void)signal(SIGPIPE, SIG_IGN);
    (void)signal(SIGCHLD, SIG_DFL); /* Ignored, it would take the exit code away. */
    if (sigprocmask(SIG_BLOCK, &set, nullptr) != 0) {
        return status_fail(msg, STATUS_IO, "sigprocmask: %s", strerror(errno));
    }
    (void)sigdelset(&set, SIGHUP); /* Blocked and never read: a lost terminal means nothing. */
    *fd = signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
    if (*fd < 0) {
        return status_fail(msg, STATUS_IO, "signalfd: %s", strerror(errno));
    }
    return status_ok();
}
