#include "agent/cell/common/fd_packet.h"

#include "common/check.h"
#include "common/cleanup.h"

#include <errno.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

union control {
    char bytes[CMSG_SPACE(sizeof(int) * FD_PACKET_FDS_MAX)];
    struct cmsghdr align;
};

int fd_packet_send(int socket_fd, struct bytes data, const int *fds, size_t fds_count)
{
    CHECK(fds_count <= FD_PACKET_FDS_MAX);
    struct iovec part = {.iov_base = (void *)(uintptr_t)data.data, .iov_len = data.size};
    union control control = {.bytes = {}};
    struct msghdr header = {
        .msg_iov = &part,
        .msg_iovlen = 1,
        .msg_control = control.bytes,
        .msg_controllen = CMSG_SPACE(sizeof(int) * fds_count),
    };
    if (fds_count > 0) {
        struct cmsghdr *c = CMSG_FIRSTHDR(&header);
        c->cmsg_level = SOL_SOCKET;
        c->cmsg_type = SCM_RIGHTS;
        c->cmsg_len = CMSG_LEN(sizeof(int) * fds_count);
        memcpy(CMSG_DATA(c), fds, sizeof(int) * fds_count);
    } else {
        header.msg_control = nullptr;
        header.msg_controllen = 0;
    }
    ssize_t sent = 0;
    do {
        sent = sendmsg(socket_fd, &header, MSG_NOSIGNAL | MSG_DONTWAIT);
    } while (sent < 0 && errno == EINTR);
    return sent == (ssize_t)data.size ? 0 : errno;
}

static void descriptors_take(struct msghdr *header, struct fd_packet *out)
{
    for (struct cmsghdr *c = CMSG_FIRSTHDR(header); c != nullptr; c = CMSG_NXTHDR(header, c)) {
        if (c->cmsg_level != SOL_SOCKET || c->cmsg_type != SCM_RIGHTS) {
            continue;
        }
        size_t count = (c->cmsg_len - CMSG_LEN(0)) / sizeof(int);
        CHECK(out->fds_count + count <= FD_PACKET_FDS_MAX); /* The kernel cuts to our room. */
        memcpy(out->fds + out->fds_count, CMSG_DATA(c), count * sizeof(int));
        out->fds_count += count;
    }
}

ssize_t fd_packet_receive(int socket_fd, void *data, size_t size, int flags, struct fd_packet *out)
{
    union control control;
    struct iovec part = {.iov_base = data, .iov_len = size};
    struct msghdr header = {
        .msg_iov = &part,
        .msg_iovlen = 1,
        .msg_control = control.bytes,
        .msg_controllen = sizeof control.bytes,
    };
    ssize_t received = 0;
    do {
        received = recvmsg(socket_fd, &header, flags | MSG_CMSG_CLOEXEC);
    } while (received < 0 && errno == EINTR);
    *out = (struct fd_packet){.fds_count = 0};
    if (received >= 0) {
        descriptors_take(&header, out);
    }
    if (received >= 0 && (header.msg_flags & (MSG_TRUNC | MSG_CTRUNC)) != 0) {
        fd_packet_close(out);
        errno = EMSGSIZE;
        return -1;
    }
    return received;
}

void fd_packet_close(struct fd_packet *p)
{
    for (size_t i = 0; i < p->fds_count; i++) {
        cleanup_close(&p->fds[i]);
    }
    p->fds_count = 0;
}
