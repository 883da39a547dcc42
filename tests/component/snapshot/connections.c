/* TCP connections within a cell, in each state that a snapshot carries. Every answer reads a part
 * of the unread bytes, so that a snapshot of a restored process has some too. The fixed ports need
 * a cell's network namespace. */
#include "guest.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdcountof.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

union address {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

enum { PORT = 9000, CLIENT_PORT = 9100, ANSWERS = 3, PART_BYTES = 10000, FAREWELL_PART_BYTES = 5 };
enum { CLIENT, SERVER };

enum ending {
    OPEN,
    CLIENT_WRITES_SHUT,
    SERVER_READS_SHUT,
    CLIENT_CLOSED,
    SERVER_CLOSED,
    BOTH_SHUT,
};

static struct listener {
    const char *host;
    int fd; /* -1: this machine has no IPv6 */
} listeners[] = {{"127.0.0.1", -1}, {"::1", -1}, {"::", -1}};
enum { LISTENERS = countof(listeners) };

static struct connection {
    const char *host; /* that the client connects to */
    int listener;
    enum ending ending;
    int ends[2]; /* -1: closed */
} connections[] = {
    {.host = "127.0.0.1", .listener = 0, .ending = OPEN},
    {.host = "127.0.0.1", .listener = 0, .ending = CLIENT_WRITES_SHUT},
    {.host = "127.0.0.1", .listener = 0, .ending = SERVER_READS_SHUT},
    {.host = "127.0.0.1", .listener = 0, .ending = CLIENT_CLOSED},
    {.host = "127.0.0.1", .listener = 0, .ending = SERVER_CLOSED},
    {.host = "127.0.0.1", .listener = 0, .ending = BOTH_SHUT},
    {.host = "::1", .listener = 1, .ending = OPEN},
    {.host = "::1", .listener = 1, .ending = CLIENT_CLOSED},
    {.host = "127.0.0.2", .listener = 2, .ending = OPEN},
    {.host = "127.0.0.2", .listener = 2, .ending = CLIENT_CLOSED},
};
enum { CONNECTIONS = countof(connections) };

static int duplicate_fd;
static int child_fd; /* leads to a child that sends each byte back */

static union address address_of(const char *host, int port)
{
    union address a = {.v4 = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)}};
    if (inet_pton(AF_INET, host, &a.v4.sin_addr) != 1) {
        a.v6.sin6_family = AF_INET6;
        must(inet_pton(AF_INET6, host, &a.v6.sin6_addr) == 1, "inet_pton");
    }
    return a;
}

/* -1: the address cannot be bound. */
static int bound(const char *host, int port)
{
    const union address a = address_of(host, port);
    const int fd = socket(a.any.sa_family, SOCK_STREAM, 0);
    if (bind(fd, &a.any, sizeof a) != 0) {
        (void)close(fd);
        return -1;
    }
    return fd;
}

static void pair_make(const char *host, int listener, int client_port, int ends[2])
{
    const union address to = address_of(host, PORT + listener);
    ends[CLIENT] =
        to.any.sa_family == AF_INET ? bound("127.0.0.1", client_port) : bound("::1", client_port);
    must(connect(ends[CLIENT], &to.any, sizeof to) == 0, "connect");
    ends[SERVER] = accept(listeners[listener].fd, nullptr, nullptr);
    must(ends[SERVER] >= 0, "accept");
}

static void option_set(int fd, int level, int name, int value)
{
    must(setsockopt(fd, level, name, &value, sizeof value) == 0, "setsockopt");
}

static size_t part_bytes(const struct connection *c)
{
    return c->ending == BOTH_SHUT ? FAREWELL_PART_BYTES : PART_BYTES;
}

static void parts_send(const struct connection *c, int end)
{
    unsigned char bytes[ANSWERS * PART_BYTES];
    const size_t size = ANSWERS * part_bytes(c);
    for (size_t i = 0; i < size; i++) {
        bytes[i] = (unsigned char)(i % 251 + (size_t)c->ends[end]);
    }
    must(write(c->ends[end], bytes, size) == (ssize_t)size, "write");
}

static void connection_prepare(struct connection *c)
{
    pair_make(c->host, c->listener, CLIENT_PORT + (int)(c - connections), c->ends);
    option_set(c->ends[CLIENT], IPPROTO_TCP, TCP_NODELAY, 1);
    option_set(c->ends[CLIENT], SOL_SOCKET, SO_SNDBUF, 70000);
    option_set(c->ends[SERVER], IPPROTO_TCP, TCP_KEEPIDLE, 77);
    if (c->ending != SERVER_CLOSED) { /* A close with unread bytes would reset the connection. */
        parts_send(c, CLIENT);
    }
    if (c->ending != CLIENT_CLOSED) {
        parts_send(c, SERVER);
    }
    must(fcntl(c->ends[SERVER], F_SETFL, O_NONBLOCK) == 0, "fcntl");
    if (c->ending == CLIENT_WRITES_SHUT || c->ending == BOTH_SHUT) {
        must(shutdown(c->ends[CLIENT], SHUT_WR) == 0, "shutdown");
    }
    if (c->ending == SERVER_READS_SHUT) {
        must(shutdown(c->ends[SERVER], SHUT_RD) == 0, "shutdown");
    }
    if (c->ending == BOTH_SHUT) {
        must(shutdown(c->ends[SERVER], SHUT_WR) == 0, "shutdown");
    }
    if (c->ending == CLIENT_CLOSED || c->ending == SERVER_CLOSED) {
        const int closed = c->ending == CLIENT_CLOSED ? CLIENT : SERVER;
        (void)close(c->ends[closed]);
        c->ends[closed] = -1;
    }
}

static void child_prepare(void)
{
    int ends[2];
    char byte;
    pair_make("127.0.0.1", 0, CLIENT_PORT + CONNECTIONS, ends);
    if (fork() == 0) {
        (void)close(ends[SERVER]);
        while (read(ends[CLIENT], &byte, 1) == 1 && write(ends[CLIENT], &byte, 1) == 1) {
        }
        _exit(0);
    }
    (void)close(ends[CLIENT]);
    child_fd = ends[SERVER];
}

void connections_prepare(void)
{
    for (int i = 0; i < LISTENERS; i++) {
        const bool lacks_v6 = i > 1 && listeners[1].fd < 0;
        listeners[i].fd = lacks_v6 ? -1 : bound(listeners[i].host, PORT + i);
        must(listeners[i].fd < 0 || listen(listeners[i].fd, 5) == 0, "listen");
    }
    child_prepare();
    for (struct connection *c = connections; c < connections + CONNECTIONS; c++) {
        c->ends[CLIENT] = c->ends[SERVER] = -1;
        if (listeners[c->listener].fd >= 0) {
            connection_prepare(c);
        }
    }
    duplicate_fd = dup(connections[0].ends[CLIENT]);
}

static int option_of(int fd, int level, int name)
{
    int value = -1;
    socklen_t size = sizeof value;
    (void)getsockopt(fd, level, name, &value, &size);
    return value;
}

static unsigned hash_of(const void *data, size_t size)
{
    unsigned hash = 0;
    for (const unsigned char *at = data; size > 0; size--) {
        hash = hash * 31 + *at++;
    }
    return hash;
}

static void end_describe(const struct connection *c, int end)
{
    static unsigned char part[PART_BYTES];
    const int fd = c->ends[end];
    struct pollfd events = {.fd = fd, .events = POLLRDHUP};
    must(poll(&events, 1, 0) >= 0, "poll");
    const ssize_t got = recv(fd, part, part_bytes(c), MSG_DONTWAIT);
    say(" %zd/%x/%x", got, hash_of(part, got > 0 ? (size_t)got : 0),
        (unsigned)events.revents & POLLRDHUP);
    if (c->ending == BOTH_SHUT) {
        return; /* It comes back as a Unix socket. */
    }
    union address names[2];
    socklen_t own_size = sizeof names[0];
    socklen_t peer_size = sizeof names[1];
    memset(names, 0, sizeof names);
    must(getsockname(fd, &names[0].any, &own_size) == 0 &&
             getpeername(fd, &names[1].any, &peer_size) == 0,
         "the addresses of a connection");
    say("/%x/%o/%d%d/%d", hash_of(names, sizeof names), fcntl(fd, F_GETFL),
        option_of(fd, SOL_SOCKET, SO_REUSEADDR), option_of(fd, IPPROTO_TCP, TCP_NODELAY),
        end == CLIENT ? option_of(fd, SOL_SOCKET, SO_SNDBUF)
                      : option_of(fd, IPPROTO_TCP, TCP_KEEPIDLE));
}

void connections_answer(const char *question)
{
    char byte = 0;
    must(write(child_fd, question, 1) == 1 && read(child_fd, &byte, 1) == 1, "ask the child");
    say("child %c", byte);
    must(write(duplicate_fd, question, 1) == 1, "write to a duplicate");
    for (const struct connection *c = connections; c < connections + CONNECTIONS; c++) {
        say(";");
        for (int end = CLIENT; end <= SERVER; end++) {
            if (c->ends[end] >= 0) {
                end_describe(c, end);
            }
        }
    }
    /* The listener shares its port with the connections, and still accepts others. */
    int ends[2];
    pair_make("127.0.0.1", 0, 0, ends);
    (void)close(ends[CLIENT]);
    (void)close(ends[SERVER]);
    say("; reuse %d", option_of(listeners[0].fd, SOL_SOCKET, SO_REUSEADDR));
}

/* ---- What cannot be carried. These run outside a cell, so they take any port. ---- */

static int any_listener(union address *a)
{
    socklen_t size = sizeof *a;
    const int fd = bound("127.0.0.1", 0);
    must(listen(fd, 1) == 0 && getsockname(fd, &a->any, &size) == 0, "listen");
    return fd;
}

/* The client's descriptor is lower than the listener's, so it is refused first. */
void backlog_prepare(void)
{
    union address a;
    const int client = socket(AF_INET, SOCK_STREAM, 0);
    (void)any_listener(&a);
    must(connect(client, &a.any, sizeof a) == 0, "connect");
}

static int any_client(void)
{
    union address a;
    const int client = socket(AF_INET, SOCK_STREAM, 0);
    const int listener = any_listener(&a);
    must(connect(client, &a.any, sizeof a) == 0 && accept(listener, nullptr, nullptr) >= 0,
         "connect");
    return client;
}

void congested_prepare(void)
{
    static const char block[64 << 10];
    const int client = any_client();
    while (send(client, block, sizeof block, MSG_DONTWAIT) > 0) {
    }
    must(errno == EAGAIN, "fill a connection");
}

void urgent_prepare(void)
{
    must(send(any_client(), "!", 1, MSG_OOB) == 1, "send urgent data");
}
