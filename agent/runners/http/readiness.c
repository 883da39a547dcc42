#include "agent/runners/http/readiness.h"

#include "agent/runners/channel.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/http/response.h"
#include "common/runner/probe_result.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>

enum {
    CONNECT_PAUSE_MS_MAX = 20,
    /* Each request may cost the server a line of its log. */
    REQUEST_PAUSE_MS_MIN = 5,
    REQUEST_PAUSE_MS_MAX = 500,
    /* Doubles with each request that gets no response, so a slow page is ready in the end, and a
     * connection that the server has forgotten is replaced. */
    RESPONSE_MS_FIRST = 5000,
    BODY_MS_MAX = 100,
    CLOSE_MS_MAX = 5000,
    ACCEPT_MS_MAX = 30 * 1000,
    SETTLE_MS = 100,
    POLL_MS = 100,
    REQUEST_BYTES_MAX = 2048,
    READ_BYTES = 16 << 10,
    FAILURES_MAX = 3, /* in a row, after readiness */
};

static uint64_t now_ms(void)
{
    struct timespec t;
    int failed = clock_gettime(CLOCK_MONOTONIC, &t);
    CHECK(failed == 0);
    return (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / 1000000;
}

void readiness_init(struct readiness *r, struct backend *b, const char *test, bool for_snapshot,
                    struct readiness_events events)
{
    const bool is_path = test != nullptr && test[0] == '/';
    const bool is_http = test != nullptr && strcmp(test, "http") == 0;
    *r = (struct readiness){.backend = b,
                            .events = events,
                            .path = is_http   ? "/"
                                    : is_path ? test
                                              : nullptr,
                            .needs_success = is_path,
                            .for_snapshot = for_snapshot,
                            .begun_ms = now_ms(),
                            .response_ms = RESPONSE_MS_FIRST};
}

void readiness_restart(struct readiness *r)
{
    r->for_snapshot = false;
    r->begun_ms = now_ms();
    r->why[0] = '\0';
}

uint64_t readiness_waited_ms(const struct readiness *r)
{
    return now_ms() - r->begun_ms;
}

void readiness_sleep(const struct readiness *r, uint64_t ms)
{
    const uint64_t until_ms = now_ms() + ms;
    for (uint64_t at_ms; (at_ms = now_ms()) < until_ms && !r->events.is_over(r->events.data);) {
        r->events.wait(r->events.data, -1, (int)(until_ms - at_ms));
    }
}

void readiness_pause(const struct readiness *r)
{
    const uint64_t ms = (r->listened ? REQUEST_PAUSE_MS_MIN : 1) + readiness_waited_ms(r) / 32;
    const uint64_t ms_max = r->listened ? REQUEST_PAUSE_MS_MAX : CONNECT_PAUSE_MS_MAX;
    readiness_sleep(r, ms < ms_max ? ms : ms_max);
}

void readiness_note(struct readiness *r, const char *why)
{
    if (r->events.not_ready != nullptr && strcmp(why, r->why) != 0) {
        (void)snprintf(r->why, sizeof r->why, "%s", why);
        r->events.not_ready(r->events.data, r->why);
    }
}

__attribute__((format(printf, 2, 3))) static void not_ready(struct readiness *r, const char *format,
                                                            ...)
{
    char why[sizeof r->why];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(why, sizeof why, format, args);
    va_end(args);
    readiness_note(r, why);
}

/* ---- One connection ---- */

/* Returns as read does. EAGAIN: nothing has arrived for a while. */
static ssize_t receive(const struct readiness *r, int fd, uint8_t out[READ_BYTES])
{
    r->events.wait(r->events.data, fd, POLL_MS);
    return recv(fd, out, READ_BYTES, 0);
}

static bool goes_on(const struct readiness *r, uint64_t until_ms)
{
    return now_ms() < until_ms && !r->events.is_over(r->events.data);
}

/* Servers that check Host commonly allow localhost. X-Forwarded-Proto keeps an app that enforces
 * HTTPS from redirecting the probe. */
static bool request_send(const struct readiness *r, int fd)
{
    char text[REQUEST_BYTES_MAX];
    const int size = snprintf(text, sizeof text,
                              "GET %s HTTP/1.1\r\nHost: localhost:%u\r\n"
                              "User-Agent: skep-readiness-probe\r\nAccept: */*\r\n"
                              "X-Forwarded-Proto: https\r\nConnection: close\r\n\r\n",
                              r->path, r->backend->port);
    const uint64_t until_ms = now_ms() + r->response_ms;
    ssize_t sent = -1;
    errno = EMSGSIZE;
    while (size > 0 && (size_t)size < sizeof text &&
           (sent = send(fd, text, (size_t)size, MSG_NOSIGNAL)) < 0 && errno == EAGAIN &&
           goes_on(r, until_ms)) {
        readiness_sleep(r, CONNECT_PAUSE_MS_MAX); /* The connection is still being made. */
    }
    return size > 0 && sent == size;
}

/* Feeds what arrives next. Keeps only as much of the body as a text can quote. */
static struct status response_step(const struct readiness *r, struct http_response *p, int fd,
                                   struct buffer *body, struct errmsg *msg)
{
    uint8_t data[READ_BYTES];
    const ssize_t size = receive(r, fd, data);
    if (size > 0) {
        return http_response_feed(p, bytes_of(data, (size_t)size),
                                  body->size < READINESS_TEXT_BYTES_MAX ? body : nullptr, msg);
    }
    if (size < 0 && (errno == EAGAIN || errno == EINTR)) {
        return status_ok();
    }
    return size == 0 && p->state != HTTP_RESPONSE_HEAD
               ? http_response_finish(p, msg)
               : status_fail(msg, STATUS_IO, "the server closed the connection without a response");
}

/* A busy server gets more time, so that abandoned probes do not fill its backlog. */
static uint64_t response_due_ms(const struct readiness *r, uint64_t sent_ms)
{
    const uint64_t due_ms = (r->busy_ms > sent_ms ? r->busy_ms : sent_ms) + r->response_ms;
    const uint64_t latest_ms = sent_ms + PROBE_INTERVALS_MAX * r->response_ms;
    return due_ms < latest_ms ? due_ms : latest_ms;
}

/* Succeeds once the head is complete, whatever follows it. */
static struct status head_read(struct readiness *r, struct http_response *p, int fd,
                               struct buffer *body, struct errmsg *msg)
{
    const uint64_t sent_ms = now_ms();
    while (p->state == HTTP_RESPONSE_HEAD) {
        if (!goes_on(r, response_due_ms(r, sent_ms))) {
            r->response_ms *= 2;
            return status_fail(msg, STATUS_TIMEOUT, "the server listens, but has not responded");
        }
        if (now_ms() - sent_ms >= POLL_MS) {
            not_ready(r, "GET %s: the server listens, but has not responded", r->path);
        }
        TRY(response_step(r, p, fd, body, msg));
    }
    return status_ok();
}

/* Many servers log an error if the client leaves before the body's end. The body may be endless. */
static void body_read(const struct readiness *r, struct http_response *p, int fd,
                      struct buffer *body)
{
    const uint64_t until_ms = now_ms() + BODY_MS_MAX;
    struct errmsg ignored = {.text = ""};
    while (p->state == HTTP_RESPONSE_BODY && goes_on(r, until_ms) &&
           status_is_ok(response_step(r, p, fd, body, &ignored))) {
    }
}

/* A body that was cut short is not quoted: it could end in a part of a secret. */
static void status_report(struct readiness *r, const struct http_response *p,
                          const struct buffer *body)
{
    const bool quotes = body->size > 0 && memchr(body->data, '\0', body->size) == nullptr &&
                        (p->state == HTTP_RESPONSE_DONE || body->size >= READINESS_TEXT_BYTES_MAX);
    not_ready(r, "GET %s got status %u%s%.*s", r->path, p->status, quotes ? ": " : "",
              quotes ? (int)body->size : 0, quotes ? (const char *)body->data : "");
}

static bool responds(struct readiness *r, int fd)
{
    if (!request_send(r, fd)) {
        not_ready(r, "GET %s: cannot send the request: %s", r->path, strerror(errno));
        return false;
    }
    struct http_response p;
    struct buffer body = {};
    struct errmsg msg = {.text = ""};
    bool ready = false;
    http_response_init(&p, false);
    if (status_is_ok(head_read(r, &p, fd, &body, &msg))) {
        body_read(r, &p, fd, &body);
        r->status = p.status;
        ready = r->needs_success ? p.status / 100 == 2 : p.status != 503;
        if (!ready) {
            status_report(r, &p, &body);
        }
    } else {
        not_ready(r, "GET %s: %s", r->path, msg.text);
    }
    http_response_close(&p);
    buffer_close(&body);
    return ready;
}

/* Waits for the server to close its end. Without a request, the server first has to accept the
 * connection, which shows that a server that listens before it loads has loaded. */
static void close_wait(const struct readiness *r, int fd)
{
    const uint64_t until_ms = now_ms() + (r->path == nullptr ? ACCEPT_MS_MAX : CLOSE_MS_MAX);
    uint8_t rest[READ_BYTES];
    (void)shutdown(fd, SHUT_WR);
    while (goes_on(r, until_ms)) {
        const ssize_t size = receive(r, fd, rest);
        if (size == 0 || (size < 0 && errno != EAGAIN && errno != EINTR)) {
            return;
        }
    }
}

static void closed_port_note(struct readiness *r)
{
    if (r->elsewhere.count > 0) {
        char text[LISTENERS_TEXT_BYTES];
        listeners_describe(&r->elsewhere, text);
        readiness_note(r, text);
    } else if (r->backend->port_key == LISTENERS_ENV) {
        not_ready(r,
                  "nothing listens on $PORT (%u) or $SKEP_SOCKET; if the server has a fixed port, "
                  "set env.PORT to that port",
                  r->backend->port);
    } else {
        not_ready(r, "nothing listens on port %u", r->backend->port);
    }
}

static bool connection_test(struct readiness *r)
{
    AUTO_CLOSE int fd = backend_probe(r->backend);
    if (fd < 0) {
        closed_port_note(r);
        return false;
    }
    r->listened = true;
    const uint64_t begun_ms = now_ms();
    const bool ready = r->path == nullptr || responds(r, fd);
    if (ready) {
        r->passed_ms = now_ms() - begun_ms;
    }
    if (ready && r->for_snapshot) {
        close_wait(r, fd);
    }
    return ready;
}

bool readiness_probe(struct readiness *r)
{
    const bool ready = connection_test(r);
    if (ready && r->for_snapshot) {
        /* A server shuts a socket down before it closes it, and ends an endless response only when
         * a write fails. */
        readiness_sleep(r, SETTLE_MS);
    }
    return ready;
}

/* ---- After readiness ---- */

void readiness_watch(struct readiness *r, uint64_t interval_ms, struct readiness_events events)
{
    r->events = events;
    r->interval_ms = r->needs_success ? interval_ms : 0;
    r->due_ms = now_ms() + interval_ms;
}

static void failure_note(struct readiness *r)
{
    r->failure = r->status != 0 ? r->status : PROBE_UNANSWERED;
    if (r->failures == FAILURES_MAX - 1 && r->status != 0) {
        channel_log("skep-runner: the server is unhealthy: GET %s got status %u", r->path,
                    r->status);
    } else if (r->failures == FAILURES_MAX - 1) {
        channel_log("skep-runner: the server is unhealthy: GET %s got no response", r->path);
    }
    r->failures += r->failures < FAILURES_MAX;
}

unsigned readiness_recheck(struct readiness *r)
{
    AUTO_CLOSE int fd = backend_connect(r->backend);
    const bool was_failing = r->failures == FAILURES_MAX;
    r->response_ms = r->interval_ms;
    r->status = 0;
    const bool healthy = fd >= 0 && responds(r, fd);
    if (r->events.is_over(r->events.data)) {
        return 0;
    }
    if (healthy) {
        r->failures = 0;
    } else if (r->status != 0 || r->busy_ms + r->interval_ms <= now_ms()) {
        failure_note(r);
    }
    if (healthy && was_failing) {
        channel_log("skep-runner: the server is healthy again");
    }
    r->due_ms = now_ms() + (r->failures > 0 ? r->interval_ms / 2 : r->interval_ms);
    return r->failures == FAILURES_MAX ? r->failure : was_failing ? PROBE_RECOVERED : 0;
}
