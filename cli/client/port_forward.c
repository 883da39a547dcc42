#include "cli/client/port_forward.h"

#include "cli/client/known_gateways.h"
#include "common/cleanup.h"
#include "common/mem.h"
#include "proto/sandbox_link.h"
#include "scheduler/backup/curl_lib.h"
#include "scheduler/backup/url_parts.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { CONNECTIONS_MAX = 256, HEAD_BYTES_MAX = 8192, HANDSHAKE_MS = 15000, PAUSE_MS = 50 };

/* What has been read from one side, and waits for the other. */
struct flow {
    char data[64 << 10];
    size_t size, sent;
};

struct tunnel {
    const struct https_target *target;
    CURL *easy;
    struct curl_slist *connect_to;
    int local, remote;
    struct flow up, down;
};

static atomic_uint tunnels;

static struct tunnel *tunnel_new(const struct https_target *target, int local)
{
    struct tunnel *t = mem_must(mem_zalloc(1, sizeof *t));
    t->target = target;
    t->local = local;
    t->easy = mem_must(curl_lib.easy_init());
    tunnels++;
    return t;
}

static void tunnel_free(struct tunnel *t)
{
    curl_lib.easy_cleanup(t->easy);
    curl_lib.slist_free_all(t->connect_to);
    if (t->local >= 0) {
        (void)close(t->local);
    }
    mem_free(t);
    tunnels--;
}

/* Connects to the first known gateway that answers. If none does, the error is the URL's. */
static CURLcode tunnel_dial(struct tunnel *t, struct https_route *route)
{
    struct known_gateways known;
    known_gateways_load(&known, t->target);
    CURLcode of_url = CURLE_COULDNT_CONNECT;
    struct gateway_search search = {.tried = 0};
    for (bool goes_on = true; goes_on;) {
        *route = known_gateways_route(&known, &search);
        curl_lib.easy_reset(t->easy);
        curl_lib.slist_free_all(t->connect_to);
        https_connection_configure(t->easy, t->target->ca);
        t->connect_to = https_route_configure(t->easy, t->target->url, "", route);
        (void)curl_lib.easy_setopt(t->easy, CURLOPT_CONNECT_ONLY, 1L);
        const CURLcode code = curl_lib.easy_perform(t->easy);
        if (code == CURLE_OK) {
            known_gateways_prefer(&known, route);
            return code;
        }
        of_url = route->address[0] == '\0' ? code : of_url;
        goes_on = known_gateways_advance(&known, &search, route, code == CURLE_OPERATION_TIMEDOUT);
    }
    return of_url;
}

/* skep-web sends nothing after its response's head until it gets a request. */
static struct status tunnel_connect(struct tunnel *t, struct errmsg *msg)
{
    const char *url = t->target->url;
    struct url_parts parts;
    TRY(url_parts_read(url, &parts, msg));
    char head[HEAD_BYTES_MAX] = "";
    size_t count = 0;
    struct https_route route = {.connect_ms = 0};
    CURLcode code = tunnel_dial(t, &route);
    if (code == CURLE_OK) {
        const bool by_address = route.has_own_name && route.address[0] != '\0';
        (void)curl_lib.easy_getinfo(t->easy, CURLINFO_ACTIVESOCKET, &t->remote);
        (void)snprintf(t->up.data, sizeof t->up.data,
                       "GET %s" SANDBOX_FORWARD_PATH " HTTP/1.1\r\nHost: %s\r\n"
                       "Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n",
                       by_address ? "" : parts.path, by_address ? route.address : parts.authority);
        code = curl_lib.easy_send(t->easy, t->up.data, strlen(t->up.data), &count);
    }
    for (size_t size = 0; code == CURLE_OK && strstr(head, "\r\n\r\n") == nullptr; size += count) {
        count = 0;
        code = curl_lib.easy_recv(t->easy, head + size, sizeof head - 1 - size, &count);
        if (code == CURLE_AGAIN) {
            struct pollfd p = {.fd = t->remote, .events = POLLIN};
            code = poll(&p, 1, HANDSHAKE_MS) != 0 ? CURLE_OK : CURLE_OPERATION_TIMEDOUT;
        } else if (code == CURLE_OK && count == 0) {
            code = CURLE_GOT_NOTHING;
        }
    }
    if (code != CURLE_OK) {
        return status_fail(msg, STATUS_UNAVAILABLE, "%s: %s", url, curl_lib.easy_strerror(code));
    }
    return strncmp(head, "HTTP/1.1 101", strlen("HTTP/1.1 101")) == 0
               ? status_ok()
               : status_fail(msg, STATUS_FAILED,
                             "%s forwards no port; a proxy in front of it must pass WebSockets",
                             url);
}

/* Reads into an empty flow, or else writes from it. `waits` gets what to wait for if that would
 * block. False: the connection has ended. */
static bool flow_step(struct tunnel *t, struct flow *f, struct pollfd waits[2], bool *moved)
{
    const bool reads = f->sent == f->size, remote = reads == (f == &t->down);
    char *at = reads ? f->data : f->data + f->sent;
    size_t most = reads ? sizeof f->data : f->size - f->sent, count = 0;
    bool blocks;
    if (remote) {
        blocks = (reads ? curl_lib.easy_recv(t->easy, at, most, &count)
                        : curl_lib.easy_send(t->easy, at, most, &count)) == CURLE_AGAIN;
    } else {
        const ssize_t n = reads ? read(t->local, at, most) : send(t->local, at, most, MSG_NOSIGNAL);
        blocks = n < 0 && errno == EAGAIN;
        count = n > 0 ? (size_t)n : 0;
    }
    if (blocks) {
        waits[remote].fd = remote ? t->remote : t->local;
        waits[remote].events |= reads ? POLLIN : POLLOUT;
        return true;
    }
    f->size = reads ? count : f->size;
    f->sent = reads ? 0 : f->sent + count;
    *moved = true;
    return count > 0;
}

static void *tunnel_run(void *data)
{
    struct tunnel *t = data;
    struct errmsg msg;
    bool open = status_is_ok(tunnel_connect(t, &msg));
    if (!open) {
        (void)fprintf(stderr, "skep: %s\n", msg.text);
    }
    while (open) {
        struct pollfd waits[] = {{.fd = -1}, {.fd = -1}};
        bool moved = false;
        open = flow_step(t, &t->down, waits, &moved) && flow_step(t, &t->up, waits, &moved);
        if (!moved) {
            (void)poll(waits, 2, -1);
        }
    }
    tunnel_free(t);
    return nullptr;
}

struct status port_forward_open(const struct https_target *target, uint16_t *port, int *fd,
                                struct errmsg *msg)
{
    TRY(curl_lib_load(msg));
    struct tunnel *trial = tunnel_new(target, -1);
    const struct status s = tunnel_connect(trial, msg);
    tunnel_free(trial);
    TRY(s);
    struct sockaddr_in a = {
        .sin_family = AF_INET, .sin_port = htons(*port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof a;
    const int on = 1;
    AUTO_CLOSE int own = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (own < 0 || setsockopt(own, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 ||
        setsockopt(own, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) != 0 ||
        bind(own, (struct sockaddr *)&a, size) != 0 || listen(own, SOMAXCONN) != 0 ||
        getsockname(own, (struct sockaddr *)&a, &size) != 0) {
        return status_fail(msg, STATUS_FAILED, "listen on 127.0.0.1:%u: %s", *port,
                           strerror(errno));
    }
    *port = ntohs(a.sin_port);
    *fd = fd_steal(&own);
    return status_ok();
}

void port_forward_serve(const struct https_target *target, int fd)
{
    for (;;) {
        const int local = tunnels < CONNECTIONS_MAX
                              ? accept4(fd, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC)
                              : -1;
        if (local < 0) {
            (void)poll(nullptr, 0, PAUSE_MS);
            continue;
        }
        pthread_t thread;
        struct tunnel *t = tunnel_new(target, local);
        if (pthread_create(&thread, nullptr, tunnel_run, t) == 0) {
            (void)pthread_detach(thread);
        } else {
            tunnel_free(t);
        }
    }
}
