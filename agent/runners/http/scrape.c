#include "agent/runners/http/scrape.h"

#include "common/tenant_metrics.h"

#include <errno.h>
#include <sys/epoll.h>
#include <unistd.h>

enum { READ_BYTES = 16 << 10 };

void scrape_close(struct scrape *s)
{
    if (s->is_open) {
        (void)epoll_ctl(s->epoll_fd, EPOLL_CTL_DEL, s->fd, nullptr);
        (void)close(s->fd);
        s->is_open = false;
    }
    buffer_close(&s->request);
    http_response_close(&s->response);
    buffer_close(&s->body);
}

static void finish(struct scrape *s, enum status_code code)
{
    struct runner_frame answer = {
        .type = RUNNER_SCRAPE, .status = (uint16_t)code, .id = s->id, .arg = s->response.status};
    if (code == STATUS_OK) {
        answer.data = bytes_of(s->body.data, s->body.size);
    }
    (void)!status_is_ok(channel_send(s->channel, &answer)); /* The runner sees a lost channel. */
    scrape_close(s);
}

static struct status watch(const struct scrape *s, int operation, uint32_t events)
{
    struct epoll_event event = {.events = events, .data.u32 = s->event};
    if (epoll_ctl(s->epoll_fd, operation, s->fd, &event) != 0) {
        return status_of(STATUS_IO);
    }
    return status_ok();
}

/* The headers are those of the readiness probe. */
static struct status connection_open(struct scrape *s, struct bytes path)
{
    TRY(buffer_printf(&s->request,
                      "GET %.*s HTTP/1.1\r\nHost: localhost:%u\r\nUser-Agent: skep-metrics\r\n"
                      "Accept: text/plain;version=0.0.4\r\nX-Forwarded-Proto: https\r\n"
                      "Connection: close\r\n\r\n",
                      (int)path.size, (const char *)path.data, s->backend->port));
    s->fd = backend_connect(s->backend);
    if (s->fd < 0) {
        return status_of(STATUS_IO);
    }
    s->is_open = true;
    return watch(s, EPOLL_CTL_ADD, EPOLLOUT);
}

void scrape_begin(struct scrape *s, const struct runner_frame *frame)
{
    scrape_close(s);
    s->id = frame->id;
    http_response_init(&s->response, false);
    const struct status opened = connection_open(s, frame->data);
    if (!status_is_ok(opened)) {
        finish(s, opened.code);
    }
}

/* A new connection takes so few bytes at once. */
static struct status request_send(struct scrape *s)
{
    const ssize_t sent = send(s->fd, s->request.data, s->request.size, MSG_NOSIGNAL);
    if (sent < 0 && (errno == EAGAIN || errno == EINTR)) {
        return status_ok();
    }
    if (sent < 0 || (size_t)sent != s->request.size) {
        return status_of(STATUS_IO);
    }
    buffer_close(&s->request);
    return watch(s, EPOLL_CTL_MOD, EPOLLIN);
}

static struct status response_read(struct scrape *s)
{
    uint8_t data[READ_BYTES];
    struct errmsg ignored = {.text = ""};
    const ssize_t size = recv(s->fd, data, sizeof data, 0);
    if (size < 0 && (errno == EAGAIN || errno == EINTR)) {
        return status_ok();
    }
    if (size < 0) {
        return status_of(STATUS_IO);
    }
    if (size == 0) {
        return http_response_finish(&s->response, &ignored);
    }
    TRY(http_response_feed(&s->response, bytes_of(data, (size_t)size), &s->body, &ignored));
    if (s->response.state != HTTP_RESPONSE_HEAD && s->response.status != 200) {
        return status_of(STATUS_FAILED);
    }
    if (s->body.size > TENANT_METRICS_BYTES_MAX) {
        return status_of(STATUS_LIMIT);
    }
    return status_ok();
}

void scrape_on_event(struct scrape *s)
{
    if (!s->is_open) {
        return;
    }
    const struct status step = s->request.size > 0 ? request_send(s) : response_read(s);
    if (!status_is_ok(step) || s->response.state == HTTP_RESPONSE_DONE) {
        finish(s, step.code);
    }
}
