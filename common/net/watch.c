#include "common/net/watch.h"

#include "common/check.h"

#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

static thread_local int asked_fd;

/* Stands before libc's for the whole program. nng does not tell a stream's descriptor, but names it
 * here, on the thread that asks for the peer's address. */
int getpeername(int fd, struct sockaddr *restrict addr, socklen_t *restrict len)
{
    asked_fd = fd;
    return (int)syscall(SYS_getpeername, fd, addr, len);
}

int watch_stream_fd(nng_stream *stream)
{
    nng_sockaddr address;
    asked_fd = -1;
    return nng_stream_get_addr(stream, NNG_OPT_REMADDR, &address) == 0 ? asked_fd : -1;
}

bool watch_open(struct watch *w, uv_loop_t *loop, nng_stream *stream, void *data)
{
    CHECK(!w->open);
    const int fd = watch_stream_fd(stream);
    if (fd < 0 || uv_poll_init(loop, &w->poll, fd) != 0) {
        return false;
    }
    w->fd = fd;
    w->poll.data = data;
    w->open = true;
    return true;
}

void watch_close(struct watch *w, uv_close_cb on_closed)
{
    if (w->open) {
        uv_close((uv_handle_t *)&w->poll, on_closed);
    }
}

static bool is_started(const struct watch *w)
{
    return w->open && uv_is_active((const uv_handle_t *)&w->poll) != 0;
}

void watch_start(struct watch *w, uv_poll_cb on_ready)
{
    if (!is_started(w)) { /* To start it again would cost two system calls. */
        CHECK(uv_poll_start(&w->poll, UV_READABLE, on_ready) == 0);
    }
}

void watch_stop(struct watch *w)
{
    CHECK(uv_poll_stop(&w->poll) == 0);
}

bool watch_has_bytes(const struct watch *w)
{
    int count = 0;
    return is_started(w) && ioctl(w->fd, FIONREAD, &count) == 0 && count > 0;
}

/* The pacing rate, which every congestion control keeps. libc's struct ends just before it. */
uint64_t watch_send_rate(const struct watch *w)
{
    /* tcpi_pacing_rate of linux/tcp.h, which clashes with libuv's includes */
    enum { PACING_RATE_AT = 104 };
    uint64_t info[PACING_RATE_AT / sizeof(uint64_t) + 1] = {};
    socklen_t size = sizeof info;
    (void)getsockopt(w->fd, IPPROTO_TCP, TCP_INFO, info, &size);
    return info[PACING_RATE_AT / sizeof(uint64_t)];
}

void watch_limit_unsent(const struct watch *w, int bytes)
{
    (void)setsockopt(w->fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &bytes, sizeof bytes);
}
