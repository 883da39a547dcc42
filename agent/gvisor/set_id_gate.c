#include "agent/gvisor/set_id_gate.h"

#include "agent/cell/common/fd_packet.h"
#include "agent/cell/filter/filter.h"
#include "common/cleanup.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

bool set_id_gate_install(int socket_fd)
{
    const struct filter *f = filter_of_set_id();
    const struct sock_fprog program = {.len = f->size,
                                       .filter = (struct sock_filter *)(uintptr_t)f->code};
    AUTO_CLOSE int listener = (int)syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER,
                                           SECCOMP_FILTER_FLAG_NEW_LISTENER, &program);
    if (listener >= 0) {
        errno = fd_packet_send(socket_fd, bytes_of("l", 1), &listener, 1);
    }
    return errno == 0;
}

void set_id_gate_init(struct set_id_gate *g, int socket_fd, const struct overlays *o)
{
    const int trees[SET_ID_GATE_DEVICES_MAX] = {o->root, o->app, o->tmp};
    *g = (struct set_id_gate){.fd = socket_fd};
    for (size_t i = 0; i < SET_ID_GATE_DEVICES_MAX; i++) {
        struct stat st;
        if (trees[i] >= 0 && fstat(trees[i], &st) == 0) {
            g->devices[g->devices_count++] = st.st_dev;
        }
    }
}

/* The supervisor must not wait for the server of a network filesystem. */
static bool is_own(const struct set_id_gate *g, int fd)
{
    struct statx st;
    if (statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_TYPE, &st) != 0) {
        return false;
    }
    for (size_t i = 0; i < g->devices_count; i++) {
        if (g->devices[i] == makedev(st.stx_dev_major, st.stx_dev_minor)) {
            return S_ISREG(st.stx_mode) || S_ISDIR(st.stx_mode);
        }
    }
    return false;
}

/* gVisor has checked the user's rights. The supervisor changes its own descriptor of the file,
 * since runsc could replace the one that was checked. Returns 0 or an errno. */
static int mode_change(const struct set_id_gate *g, const struct seccomp_notif *call)
{
    char path[64];
    (void)snprintf(path, sizeof path, "/proc/%u/fd/%d", call->pid, (int)call->data.args[0]);
    AUTO_CLOSE int fd = call->data.nr == SYS_fchmod ? open(path, O_PATH | O_CLOEXEC) : -1;
    if (fd < 0 || !is_own(g, fd)) {
        return EPERM;
    }
    (void)snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    return chmod(path, (mode_t)call->data.args[1]) == 0 ? 0 : errno;
}

static void listener_take(struct set_id_gate *g)
{
    char byte;
    struct fd_packet with = {.fds_count = 0};
    AUTO_CLOSE int socket_fd = fd_steal(&g->fd);
    if (fd_packet_receive(socket_fd, &byte, 1, MSG_DONTWAIT, &with) == 1 && with.fds_count == 1) {
        g->fd = fd_steal(&with.fds[0]);
        g->listens = true;
    }
    fd_packet_close(&with);
}

void set_id_gate_serve(struct set_id_gate *g, short events)
{
    struct seccomp_notif call = {};
    if (!g->listens) {
        listener_take(g);
    } else if ((events & POLLHUP) != 0) {
        (void)close(fd_steal(&g->fd));
    } else if ((events & POLLIN) != 0 && ioctl(g->fd, SECCOMP_IOCTL_NOTIF_RECV, &call) == 0) {
        const int number = call.data.nr;
        const bool sets_attribute =
            number == SYS_setxattr || number == SYS_lsetxattr || number == SYS_fsetxattr;
        const int error = sets_attribute ? EOPNOTSUPP : mode_change(g, &call);
        struct seccomp_notif_resp answer = {.id = call.id, .error = -error};
        (void)ioctl(g->fd, SECCOMP_IOCTL_NOTIF_SEND, &answer);
    }
}
