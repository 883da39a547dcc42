/* TCP listeners as servers have them, with options and in an epoll set. The fixed ports need a
 * cell's network namespace. */
#include "guest.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdcountof.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

union address {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

static const char *const hosts[] = {"127.0.0.1", "0.0.0.0", "::1", "::"};
enum { HOSTS = countof(hosts), FIRST_V6 = 2, PORT = 8080 };

static const int options[][3] = {
    {SOL_SOCKET, SO_REUSEADDR, 1},  {SOL_SOCKET, SO_REUSEPORT, 1}, {SOL_SOCKET, SO_KEEPALIVE, 1},
    {SOL_SOCKET, SO_RCVBUF, 20000}, {IPPROTO_TCP, TCP_NODELAY, 1}, {IPPROTO_TCP, TCP_KEEPIDLE, 77},
};
enum { OPTIONS = countof(options) };

static int listeners[HOSTS], epoll_fd, ended_fd;

static union address address_of(int i)
{
    union address a = {.v4 = {.sin_family = i < FIRST_V6 ? AF_INET : AF_INET6,
                              .sin_port = htons((uint16_t)(PORT + i))}};
    must(inet_pton(a.any.sa_family, hosts[i],
                   i < FIRST_V6 ? (void *)&a.v4.sin_addr : (void *)&a.v6.sin6_addr) == 1,
         "inet_pton");
    return a;
}

static int call(int i)
{
    const union address a = address_of(i);
    int fd = socket(a.any.sa_family, SOCK_STREAM, 0);
    must(connect(fd, &a.any, sizeof a) == 0, "connect");
    return fd;
}

/* -1: this machine has no IPv6. */
static int listen_at(int i)
{
    const union address a = address_of(i);
    int fd = socket(a.any.sa_family, SOCK_STREAM | (i % 2 == 1 ? SOCK_NONBLOCK : 0), 0);
    for (int k = 0; k < OPTIONS && i % 2 == 1; k++) {
        (void)setsockopt(fd, options[k][0], options[k][1], &options[k][2], sizeof(int));
    }
    if (bind(fd, &a.any, sizeof a) != 0) {
        must(i >= FIRST_V6, "bind");
        (void)close(fd);
        return -1;
    }
    struct epoll_event event = {.events = EPOLLIN, .data.u32 = (uint32_t)i};
    must(listen(fd, 5 + i) == 0 && epoll_ctl(epoll_fd, EPOLL_CTL_ADD, fd, &event) == 0, "listen");
    return fd;
}

void listeners_prepare(void)
{
    epoll_fd = epoll_create1(0);
    for (int i = 0; i < HOSTS; i++) {
        listeners[i] = i > FIRST_V6 && listeners[FIRST_V6] < 0 ? -1 : listen_at(i);
    }
    char byte;
    int caller = call(0);
    ended_fd = accept(listeners[0], nullptr, nullptr);
    must(shutdown(caller, SHUT_WR) == 0 && read(ended_fd, &byte, 1) == 0 &&
             shutdown(ended_fd, SHUT_WR) == 0 && read(caller, &byte, 1) == 0 && close(caller) == 0,
         "end a connection");
}

void listeners_answer(const char *question)
{
    char byte;
    say("%s ended %zd", question, read(ended_fd, &byte, 1));
    for (int i = 0; i < HOSTS && listeners[i] >= 0; i++) {
        struct epoll_event event;
        struct tcp_info info;
        union address name;
        char host[INET6_ADDRSTRLEN];
        socklen_t size = sizeof info, name_size = sizeof name;
        int caller = call(i);
        must(epoll_wait(epoll_fd, &event, 1, -1) == 1, "epoll_wait");
        int accepted = accept(listeners[i], nullptr, nullptr);
        must(accepted >= 0 && getsockopt(listeners[i], IPPROTO_TCP, TCP_INFO, &info, &size) == 0 &&
                 getsockname(listeners[i], &name.any, &name_size) == 0,
             "accept");
        say("; %u %s backlog %u flags %o", event.data.u32,
            inet_ntop(name.any.sa_family,
                      i < FIRST_V6 ? (void *)&name.v4.sin_addr : (void *)&name.v6.sin6_addr, host,
                      sizeof host),
            info.tcpi_sacked, fcntl(listeners[i], F_GETFL));
        for (int k = 0; k < OPTIONS; k++) {
            int value = -1;
            size = sizeof value;
            (void)getsockopt(listeners[i], options[k][0], options[k][1], &value, &size);
            say(" %d", value);
        }
        (void)close(caller);
        (void)close(accepted);
    }
}

void unaccepted_prepare(void)
{
    union address a = address_of(0);
    socklen_t size = sizeof a;
    a.v4.sin_port = 0;
    struct pollfd listener = {.fd = socket(AF_INET, SOCK_STREAM, 0), .events = POLLIN};
    must(bind(listener.fd, &a.any, size) == 0 && listen(listener.fd, 1) == 0 &&
             getsockname(listener.fd, &a.any, &size) == 0 &&
             connect(socket(AF_INET, SOCK_STREAM, 0), &a.any, size) == 0 &&
             poll(&listener, 1, -1) == 1,
         "connect");
}
