#include "common/service_ready.h"

#include "common/cleanup.h"
#include "common/log.h"

#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define SOCKET_NAME "listen"

enum { FIRST_PASSED_FD = 3 };

/* Returns an errno, or 0. A leading @ names an abstract socket. passed: a descriptor, or -1. */
static int send_to(const char *path, const char *text, int passed)
{
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    size_t size = strlen(path);
    if ((path[0] != '/' && path[0] != '@') || size >= sizeof to.sun_path) {
        return EINVAL;
    }
    memcpy(to.sun_path, path, size);
    if (path[0] == '@') {
        to.sun_path[0] = '\0';
    }
    AUTO_CLOSE int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    socklen_t to_size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + size);
    union {
        char bytes[CMSG_SPACE(sizeof passed)];
        struct cmsghdr head;
    } control = {};
    struct iovec part = {(void *)(uintptr_t)text, strlen(text)};
    const struct msghdr m = {.msg_name = &to,
                             .msg_namelen = to_size,
                             .msg_iov = &part,
                             .msg_iovlen = 1,
                             .msg_control = &control,
                             .msg_controllen = passed < 0 ? 0 : sizeof control};
    control.head.cmsg_len = CMSG_LEN(sizeof passed);
    control.head.cmsg_level = SOL_SOCKET;
    control.head.cmsg_type = SCM_RIGHTS;
    memcpy(control.bytes + CMSG_LEN(0), &passed, sizeof passed);
    return fd < 0 || sendmsg(fd, &m, 0) < 0 ? errno : 0;
}

static void notify(const char *text, int passed)
{
    const char *path = getenv("NOTIFY_SOCKET");
    int error = path == nullptr || path[0] == '\0' ? 0 : send_to(path, text, passed);
    if (error != 0) {
        LOG_WARN("cannot notify the service manager", LOG_STR("socket", path),
                 LOG_STR("why", strerror(error)));
    }
}

void service_ready(void)
{
    notify("READY=1", -1);
}

int service_socket_take(const struct sockaddr *address, socklen_t size)
{
    const char *pid = getenv("LISTEN_PID"), *names = getenv("LISTEN_FDNAMES");
    if (pid == nullptr || strtol(pid, nullptr, 10) != getpid() || names == nullptr ||
        strcmp(names, SOCKET_NAME) != 0) {
        return -1;
    }
    (void)unsetenv("LISTEN_PID");
    struct sockaddr_storage bound;
    socklen_t bound_size = sizeof bound;
    if (getsockname(FIRST_PASSED_FD, (struct sockaddr *)&bound, &bound_size) == 0 &&
        bound_size == size && memcmp(&bound, address, size) == 0 &&
        fcntl(FIRST_PASSED_FD, F_SETFD, FD_CLOEXEC) == 0) {
        return FIRST_PASSED_FD;
    }
    /* This frees the port, although the service manager still has the socket. */
    (void)shutdown(FIRST_PASSED_FD, SHUT_RDWR);
    (void)close(FIRST_PASSED_FD);
    return -1;
}

void service_socket_store(int fd)
{
    if (getenv("FDSTORE") != nullptr) {
        notify("FDSTOREREMOVE=1\nFDNAME=" SOCKET_NAME, -1);
        notify("FDSTORE=1\nFDNAME=" SOCKET_NAME, fd);
    }
}
