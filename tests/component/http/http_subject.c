/* A small server on common/http, for server_test.py.
 *
 *     http_subject CERTIFICATE_AND_KEY_PEM [LIMIT=NUMBER ...]
 *
 * It prints its two ports on loopback, with TLS and without, and stops on SIGTERM. The paths are
 * the rows of `routes`. */
#include "common/check.h"
#include "common/http/http.h"
#include "common/mem.h"

#include <inttypes.h>
#include <signal.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { KEPT_MAX = 2048 };

struct kept {
    struct http_request *requests[KEPT_MAX];
    size_t count;
};

static struct http_server *server;
static uv_signal_t terminate;
static struct kept held, streams;

static void keep(struct kept *kept, struct http_request *r)
{
    CHECK(kept->count < KEPT_MAX);
    kept->requests[kept->count++] = r;
    r->data = kept;
}

static void answer_text(struct http_request *r, unsigned status, const char *text)
{
    http_respond(r, &(struct http_answer){.status = status,
                                          .type = "text/plain",
                                          .body = bytes_of(text, strlen(text))});
}

static void answer_take(struct http_request *r, struct buffer *body)
{
    http_respond(r, &(struct http_answer){.status = 200, .body = bytes_of(body->data, body->size)});
    buffer_close(body);
}

static void hello(struct http_request *r)
{
    answer_text(r, 200, "hello");
}

static void nothing(struct http_request *r)
{
    const struct http_header headers[] = {{"x-bad", "a\r\nx-forged: b"}, {"x-all", "own"}};
    http_respond(r, &(struct http_answer){.status = 204, .headers = headers, .headers_count = 2});
}

static void echo(struct http_request *r)
{
    http_respond(r, &(struct http_answer){.status = 200, .body = r->body});
}

static void inspect(struct http_request *r)
{
    struct buffer b = {};
    CHECK(status_is_ok(buffer_printf(&b, "%s|%s|%s|%s|%u|%d|%" PRId64 "|%s\n", r->method, r->path,
                                     r->query, r->host, r->version, r->secure, r->length,
                                     r->address)));
    for (size_t i = 0; i < r->headers_count; i++) {
        CHECK(status_is_ok(buffer_printf(&b, "%s=%s\n", r->headers[i].name, r->headers[i].value)));
    }
    answer_take(r, &b);
}

static void zeros(struct http_request *r)
{
    size_t size = strtoul(r->query, nullptr, 10);
    answer_take(r, &(struct buffer){.data = mem_must(mem_zalloc(1, size)), .size = size});
}

static void hold(struct http_request *r)
{
    keep(&held, r);
}

static void release(struct http_request *r)
{
    while (held.count > 0) {
        echo(held.requests[--held.count]);
    }
    hello(r);
}

static void events(struct http_request *r)
{
    keep(&streams, r);
    http_stream_begin(r,
                      &(struct http_answer){.status = 200,
                                            .type = "text/event-stream",
                                            .body = bytes_of(": open\n\n", 8)},
                      HTTP_STREAM_QUEUE_BYTES);
}

static void on_gone(void *data, struct http_request *r);

static void on_paced_gone(struct http_request *r)
{
    on_gone(nullptr, r);
}

static void on_drained(struct http_request *)
{
}

static void paced(struct http_request *r)
{
    static const struct http_handler handler = {.on_gone = on_paced_gone, .on_drained = on_drained};
    keep(&streams, r);
    r->handler = &handler;
    http_stream_begin_paced(r, &(struct http_answer){.status = 200, .body = r->body});
}

static void publish(struct http_request *r)
{
    struct buffer event = {};
    CHECK(status_is_ok(http_event_format(&event, nullptr, "news", r->body)));
    for (size_t i = 0; i < streams.count; i++) {
        http_stream_write(streams.requests[i], bytes_of(event.data, event.size));
    }
    buffer_close(&event);
    hello(r);
}

static void finish(struct http_request *r)
{
    while (streams.count > 0) {
        http_stream_end(streams.requests[--streams.count]);
    }
    hello(r);
}

static void renew(struct http_request *r)
{
    struct buffer pem = {};
    struct errmsg msg = {};
    CHECK(status_is_ok(buffer_printf(&pem, "%.*s", (int)r->body.size, r->body.data)));
    struct status s =
        http_server_certificate_put(server, (const char *)pem.data, (const char *)pem.data, &msg);
    buffer_close(&pem);
    answer_text(r, status_is_ok(s) ? 200 : 400, msg.text);
}

static void listen_plain(struct http_request *r)
{
    struct errmsg msg = {};
    struct status s = http_server_listen(server, r->query, HTTP_PLAIN, nullptr, &msg);
    answer_text(r, status_is_ok(s) ? 200 : 400, msg.text);
}

static void stats(struct http_request *r)
{
    const struct http_stats *s = http_server_stats(server);
    struct buffer b = {};
#define ROW(name, value) CHECK(status_is_ok(buffer_printf(&b, "%s %" PRIu64 "\n", name, value)))
    ROW("connections", s->connections);
    ROW("half_open", s->half_open);
    ROW("requests", s->requests - 1);
    ROW("streams", s->streams);
    ROW("gone", s->gone_total);
    ROW("bodies_bytes", s->bodies_bytes);
    ROW("answers_bytes", s->answers_bytes);
    for (enum http_cause cause = 0; cause < HTTP_CAUSE_MAX_; cause++) {
        ROW(http_cause_name(cause), s->refusals_total[cause]);
    }
#undef ROW
    answer_take(r, &b);
}

static const struct {
    const char *path;
    void (*serve)(struct http_request *r);
} routes[] = {
    {"/hello", hello},     {"/nothing", nothing}, {"/echo", echo},       {"/inspect", inspect},
    {"/zeros", zeros},     {"/hold", hold},       {"/release", release}, {"/events", events},
    {"/publish", publish}, {"/finish", finish},   {"/renew", renew},     {"/listen", listen_plain},
    {"/stats", stats},     {"/ten", echo},        {"/paced", paced},
};

static void on_head(void *, struct http_request *r)
{
    if (strcmp(r->path, "/denied") == 0) {
        answer_text(r, 401, "denied");
    } else if (strcmp(r->path, "/ten") == 0) {
        r->body_bytes_max = 10;
    }
}

static void on_request(void *, struct http_request *r)
{
    for (size_t i = 0; i < countof(routes); i++) {
        if (strcmp(r->path, routes[i].path) == 0) {
            routes[i].serve(r);
            return;
        }
    }
    answer_text(r, 404, "no such path");
}

static void on_gone(void *, struct http_request *r)
{
    struct kept *kept = r->data;
    for (size_t i = 0; kept != nullptr; i++) {
        CHECK(i < kept->count);
        if (kept->requests[i] == r) {
            kept->requests[i] = kept->requests[--kept->count];
            return;
        }
    }
}

static const char *refusal_format(void *, const struct http_refusal *refusal, struct buffer *body)
{
    CHECK(status_is_ok(buffer_printf(body, "{\"cause\":\"%s\",\"detail\":\"%s\"}",
                                     http_cause_name(refusal->cause), refusal->text)));
    return "application/problem+json";
}

static void on_stopped(void *)
{
    const struct http_stats *s = http_server_stats(server);
    CHECK(held.count == 0 && streams.count == 0);
    CHECK((s->connections | s->half_open | s->requests | s->streams | s->bodies_bytes |
           s->answers_bytes | s->heads_bytes) == 0);
    uv_close((uv_handle_t *)&terminate, nullptr);
}

static void on_terminate(uv_signal_t *, int)
{
    http_server_stop(server, on_stopped);
}

static bool limit_read(struct http_limits *l, const char *text)
{
#define READ(field, format) sscanf(text, #field "=" format, &l->field) == 1
    return READ(body_bytes_max, "%zu") || READ(bodies_bytes_max, "%zu") ||
           READ(answers_bytes_max, "%zu") || READ(connections_max, "%u") ||
           READ(half_open_max, "%u") || READ(head_ms, "%u") || READ(idle_ms, "%u") ||
           READ(heads_bytes_max, "%zu") || READ(rate_ms, "%u") || READ(rate_bytes, "%u") ||
           READ(stop_ms, "%u");
#undef READ
}

int main(int argc, char **argv)
{
    static const struct http_header all = {"x-all", "yes"};
    struct http_config config = {.headers = &all,
                                 .headers_count = 1,
                                 .on_head = on_head,
                                 .on_request = on_request,
                                 .on_gone = on_gone,
                                 .refusal_format = refusal_format};
    CHECK(argc >= 2 && signal(SIGPIPE, SIG_IGN) != SIG_ERR);
    for (int i = 2; i < argc; i++) {
        CHECK(limit_read(&config.limits, argv[i]));
    }
    uv_loop_t loop;
    uint16_t secure, plain;
    CHECK(uv_loop_init(&loop) == 0 && uv_signal_init(&loop, &terminate) == 0 &&
          uv_signal_start(&terminate, on_terminate, SIGTERM) == 0);
    CHECK(status_is_ok(http_server_new(&loop, &config, &server)));
    CHECK(status_is_ok(http_server_certificate_put(server, argv[1], argv[1], nullptr)));
    CHECK(status_is_ok(http_server_listen(server, "127.0.0.1:0", HTTP_TLS, &secure, nullptr)));
    CHECK(status_is_ok(http_server_listen(server, "127.0.0.1:0", HTTP_PLAIN, &plain, nullptr)));
    CHECK(printf("%u %u\n", secure, plain) > 0 && fflush(stdout) == 0);
    CHECK(uv_run(&loop, UV_RUN_DEFAULT) == 0 && uv_loop_close(&loop) == 0);
    return 0;
}
