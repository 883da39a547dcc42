#include "scheduler/web/proxy/function_proxy.h"

#include "common/check.h"
#include "common/mem.h"
#include "common/runner/http_head.h"
#include "common/share.h"
#include "proto/sandbox_link.h"
#include "scheduler/web/base/body_holders.h"
#include "scheduler/web/base/problem.h"
#include "scheduler/web/base/request_trace.h"
#include "scheduler/web/proxy/function_affinity.h"
#include "scheduler/web/proxy/function_upload.h"
#include "scheduler/web/proxy/websocket_frames.h"
#include "scheduler/web/upstream/call_stream.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

enum {
    IDLE_MS_DEFAULT = 60 * 1000,
    CLOSING_MS = 5 * 1000, /* for a function to read the last input of a WebSocket, and return */
    SCRATCH_BYTES_KEPT = 256 << 10,
};

/* One request and its call. The call may outlive the request. */
struct proxied {
    struct front *front;
    struct proxied *prev, *next;
    struct http_request *http; /* NULL: the response has ended, or the client has left */
    struct function_target target;
    uint32_t *loads[2];
    struct function_report report; /* status is 0 until the response begins */
    uint64_t begun_ns;
    struct upstream_request upstream_request;
    struct call_stream stream;
    struct function_upload upload;
    struct http_response response;
    struct buffer input;            /* of a tunnel: it waits for credit */
    struct websocket_frames frames; /* towards the client of a tunnel */
    struct function_affinity affinity;
    uint64_t release_token; /* of the response */
    struct id128 instance;  /* that answers; zero: not known */
    uv_timer_t *timer;
    uint64_t active_ms;
    uint64_t taken_bytes; /* of the response, by the client, when web.idle was last due */
    bool doubted;         /* the leader is being asked about the token */
    bool undrained;       /* the client has not taken all that was written */
    bool lasts;           /* it is a WebSocket or an event stream */
    bool input_ended;
    char texts[]; /* of the target */
};

/* ---- Ends ---- */

static void on_timer_closed(uv_handle_t *handle)
{
    mem_free(handle);
}

static void proxied_free(struct proxied *p)
{
    CHECK(p->http == nullptr);
    upstream_request_cancel(&p->upstream_request);
    call_stream_close(&p->stream);
    DL_DELETE(p->front->proxy.all, p);
    if (p->timer != nullptr) {
        uv_close((uv_handle_t *)p->timer, on_timer_closed);
    }
    http_response_close(&p->response);
    buffer_close(&p->input);
    if (p->target.credential != nullptr) {
        mem_wipe(p->texts, strlen(p->texts));
    }
    mem_free(p);
}

static uint64_t elapsed_us(const struct proxied *p)
{
    return (uv_hrtime() - p->begun_ns) / 1000;
}

/* Reports the request, and returns it for the caller to end. */
static struct http_request *request_take(struct proxied *p, enum status_code code,
                                         const char *error)
{
    struct http_request *r = p->http;
    struct function_report *report = &p->report;
    http_stream_keep_window(r, &p->stream.output_window);
    p->http = nullptr;
    p->front->proxy.open--;
    (*p->loads[0])--;
    (*p->loads[1])--;
    if (p->target.done != nullptr) {
        report->code = code;
        report->error = error;
        report->invocation = p->stream.invocation;
        report->total_us = elapsed_us(p);
        report->head_us = report->head_us != 0 ? report->head_us : report->total_us;
        p->target.done(p->target.data, report);
    }
    return r;
}

/* Tells a WebSocket's client to reconnect, if the cluster has ended the call. */
static bool restart_tell(struct proxied *p, enum status_code code)
{
    const struct bytes frame = websocket_frames_restart(&p->frames);
    if (p->report.status != 101 || frame.size == 0 ||
        (code != STATUS_UNKNOWN && code != STATUS_CANCELED)) {
        return false;
    }
    http_stream_write(p->http, frame);
    return true;
}

/* Answers with the problem, or breaks off the response that has begun. Cancels the call. */
static void fail(struct proxied *p, struct problem problem, const char *error)
{
    problem.invocation = p->stream.invocation;
    problem.of_function = true;
    problem.of_cookie = p->target.by_cookie;
    if (problem.of_cookie && problem.verdict.stranger) {
        problem.verdict.text = "your login has ended; reload the page to log in again";
    }
    if (p->http != nullptr && p->report.status == 0) {
        p->report.status = problem_status(&problem);
        problem_respond(request_take(p, problem.verdict.code, error), &problem);
    } else if (p->http != nullptr && restart_tell(p, problem.verdict.code)) {
        http_stream_end(request_take(p, problem.verdict.code, error));
    } else if (p->http != nullptr) {
        http_stream_abort(request_take(p, problem.verdict.code, error));
    }
    proxied_free(p);
}

/* status: 0 for that of the code. */
static void refuse(struct proxied *p, enum status_code code, unsigned status, const char *text)
{
    fail(p, (struct problem){.verdict = {.code = code, .text = text}, .status = status}, text);
}

/* The leader's text may quote the function, or name machines. NULL: it does neither. */
static const char *public_text(enum status_code code)
{
    switch (code) {
    case STATUS_FAILED:
        return "the function failed; its owner finds the cause in skep logs";
    case STATUS_CRASHED:
        return "the function's instance exited; its owner finds the cause in skep logs";
    case STATUS_UNAVAILABLE:
        return "no instance is available; the function's owner finds the cause with skep why";
    case STATUS_UNKNOWN:
        return "the connection to the function was lost; the request may have been handled";
    default:
        return nullptr;
    }
}

/* A visitor learns neither why a sandbox has ended, nor whether its namespace exists. */
static struct verdict visit_verdict(struct verdict v)
{
    switch (v.code) {
    case STATUS_DENIED:
    case STATUS_NOT_FOUND:
        return (struct verdict){.code = STATUS_DENIED, .text = SANDBOX_LINK_REFUSAL};
    case STATUS_UNAVAILABLE:
        v.text = "the sandbox cannot be reached; try again";
        return v;
    case STATUS_CRASHED:
    case STATUS_UNKNOWN:
        v.text = "the connection to the sandbox's server ended without a response";
        return v;
    default:
        return v;
    }
}

static void call_fail(struct proxied *p, const struct message *m, struct verdict v)
{
    if (p->target.link != nullptr) {
        fail(p, (struct problem){.verdict = visit_verdict(v)}, v.text);
        return;
    }
    char text[2 * ERRMSG_BYTES_MAX];
    const char *error = v.text, *plain = p->target.anonymous ? public_text(v.code) : nullptr;
    if (v.code == STATUS_TIMEOUT && m->type == MESSAGE_CALL_REPLY && m->call_reply.unserved) {
        v.text = p->target.anonymous ? "an instance could not start" : error; /* startup_timeout */
    } else if (v.code == STATUS_TIMEOUT) {
        size_t size = p->target.anonymous ? strcspn(error, ":;") : strlen(error);
        (void)snprintf(text, sizeof text, "the function's timeout has passed: %.*s", (int)size,
                       error);
        v.text = text;
    }
    v.text = plain != nullptr ? plain : v.text;
    if (p->target.concealed && v.code == STATUS_DENIED && !v.stranger) {
        v.code = STATUS_NOT_FOUND;
        v.text = p->target.by_cookie
                     ? "no function that you may call serves this host and path"
                     : "no function that this token may call serves this host and path";
    }
    if (function_upload_is_refused(&p->upload, &v)) {
        fail(p, (struct problem){.verdict = v, .status = 413}, v.text);
        return;
    }
    /* A call that has run, and whose output is too large, is not worth another try. */
    bool ran = v.code == STATUS_LIMIT && m->type == MESSAGE_CALL_REPLY &&
               !id_is_zero(m->call_reply.instance);
    fail(p, (struct problem){.verdict = v, .status = ran ? 502 : 0}, error);
}

/* ---- Time ---- */

static void timer_start(struct proxied *p, uv_timer_cb due, uint64_t ms)
{
    if (p->timer == nullptr) {
        p->timer = mem_must(mem_alloc(sizeof *p->timer));
        CHECK(uv_timer_init(p->front->loop, p->timer) == 0);
        p->timer->data = p;
    }
    CHECK(uv_timer_start(p->timer, due, ms, 0) == 0);
}

static void on_idle_due(uv_timer_t *timer)
{
    struct proxied *p = timer->data;
    char text[ERRMSG_BYTES_MAX];
    if (p->http == nullptr) {
        return;
    }
    /* A slow client may need longer than web.idle for a window that has grown. */
    const uint64_t queued = http_stream_queued(p->http);
    const uint64_t taken = p->report.sent_bytes > queued ? p->report.sent_bytes - queued : 0;
    if (p->undrained && p->stream.output_window.extra > 0 && taken > p->taken_bytes) {
        p->active_ms = uv_now(p->front->loop);
    }
    p->taken_bytes = taken;
    const uint64_t silent_ms = uv_now(p->front->loop) - p->active_ms;
    if (silent_ms < p->target.idle_ms) {
        timer_start(p, on_idle_due, p->target.idle_ms - silent_ms);
        return;
    }
    (void)snprintf(text, sizeof text, "web.idle has passed: %s nothing for %" PRIu64 " ms",
                   p->undrained ? "the client has read" : "the function has sent",
                   p->target.idle_ms);
    /* Idle WebSockets and event streams, and slow clients, are not the function's failures. */
    const bool waits_for_client = p->undrained || function_upload_is_cut(&p->upload);
    p->upstream_request.timed_out = waits_for_client || p->lasts ? nullptr : text;
    refuse(p, STATUS_TIMEOUT, 0, text);
}

static void on_closing_due(uv_timer_t *timer)
{
    proxied_free(timer->data);
}

/* ---- From the client of a tunnel ---- */

static void input_send(struct proxied *p)
{
    const struct bytes waiting = bytes_of(p->input.data, p->input.size);
    size_t sent = call_stream_send(&p->stream, &p->upstream_request, waiting);
    if (sent < waiting.size) {
        buffer_consume(&p->input, sent);
    } else {
        buffer_close(&p->input);
    }
    if (p->http != nullptr) {
        http_tunnel_pause(p->http, p->input.size > 0);
    } else if (p->input.size == 0 && !p->input_ended) {
        p->input_ended = call_stream_send_end(&p->stream, &p->upstream_request);
    }
}

static void on_input(struct http_request *r, struct bytes piece)
{
    struct proxied *p = r->data;
    p->active_ms = uv_now(p->front->loop);
    p->report.received_bytes += piece.size;
    if (status_is_ok(buffer_append(&p->input, piece.data, piece.size))) {
        input_send(p);
    } else {
        refuse(p, STATUS_NOMEM, 0, "");
    }
}

/* The last messages of a WebSocket's client, and its close frame, still reach the function. */
static void on_gone(struct http_request *r)
{
    struct proxied *p = r->data;
    if (p->report.status == 0 && r->refusal != nullptr) {
        p->report.status = r->refusal->status;
        (void)request_take(p, p->report.status == 503 ? STATUS_UNAVAILABLE : STATUS_INVALID,
                           r->refusal->text);
    } else {
        p->report.status = p->report.status != 0 ? p->report.status : FUNCTION_STATUS_GONE;
        (void)request_take(p, STATUS_CANCELED, "the client has left");
    }
    if (p->report.status == 101) {
        timer_start(p, on_closing_due, CLOSING_MS);
        input_send(p);
        call_stream_consumed(&p->stream, &p->upstream_request);
    } else {
        proxied_free(p);
    }
}

/* ---- From the client of an upload ---- */

static void upload_send(struct proxied *p)
{
    const size_t sent = function_upload_send(&p->upload, p->http, &p->stream, &p->upstream_request);
    p->report.received_bytes += sent;
    p->active_ms = sent > 0 ? uv_now(p->front->loop) : p->active_ms;
}

static void upload_credit(struct proxied *p)
{
    p->upload.asked = true;
    if (p->http == nullptr && function_upload_is_cut(&p->upload)) {
        proxied_free(p);
    } else {
        upload_send(p);
    }
}

/* ---- The response ---- */

static void on_drained(struct http_request *r)
{
    struct proxied *p = r->data;
    p->undrained = false;
    p->active_ms = uv_now(p->front->loop);
    call_stream_consumed(&p->stream, &p->upstream_request);
}

/* By default nginx collects a response in its buffers, which holds up an event stream. */
static void buffering_forbid(struct http_header *headers, size_t *count)
{
    static const struct http_header header = {"x-accel-buffering", "no"};
    for (size_t i = 0; i < *count; i++) {
        if (strcmp(headers[i].name, header.name) == 0) {
            return;
        }
    }
    headers[(*count)++] = header;
}

static struct status response_begin(struct proxied *p, struct bytes body, struct errmsg *msg)
{
    const struct http_response *response = &p->response;
    struct http_header headers[HTTP_RESPONSE_HEADERS_MAX + 5];
    char invocation[ID_STRING_BYTES], cookie[AFFINITY_COOKIE_BYTES], side[AFFINITY_COOKIE_BYTES];
    struct http_answer answer = {.status = response->status,
                                 .headers = headers,
                                 .body = body,
                                 .relayed = true,
                                 .sized = response->length >= 0,
                                 .length = (uint64_t)response->length};
    if (answer.status == 101 && !function_request_upgrades(p->http)) {
        return status_fail(msg, STATUS_INVALID, "status 101 answers only a WebSocket handshake");
    }
    TRY(function_response_headers(response, &p->target.headers, &p->front->proxy.text, headers,
                                  &answer.headers_count));
    id_format(p->stream.invocation, INVOCATION_PREFIX, invocation);
    headers[answer.headers_count++] = (struct http_header){"skep-invocation", invocation};
    if (p->target.affinity && !id_is_zero(p->instance) &&
        id_compare(p->instance, p->affinity.instance) != 0) {
        function_affinity_cookie(p->http, p->target.function, p->instance, cookie);
        headers[answer.headers_count++] = (struct http_header){"set-cookie", cookie};
    }
    if (p->release_token != 0) {
        function_affinity_release_cookie(p->http, p->release_token, side);
        headers[answer.headers_count++] = (struct http_header){"set-cookie", side};
    }
    if (p->target.headers.stateless) {
        headers[answer.headers_count++] = (struct http_header){"cache-control", "no-store"};
    }
    p->report.status = answer.status;
    if (response->state == HTTP_RESPONSE_DONE && answer.status != 101) {
        http_respond(request_take(p, STATUS_OK, ""), &answer);
    } else {
        if (!answer.sized && answer.status != 101) {
            buffering_forbid(headers, &answer.headers_count);
        }
        p->report.head_us = elapsed_us(p);
        http_stream_begin_paced(p->http, &answer);
    }
    http_response_head_drop(&p->response);
    return status_ok();
}

static struct status response_parse(struct proxied *p, const struct message *m, struct buffer *body,
                                    struct errmsg *msg)
{
    if (m->type == MESSAGE_CALL_REPLY) {
        TRY(http_response_feed(&p->response, m->call_reply.output, body, msg));
        return http_response_finish(&p->response, msg);
    }
    for (size_t i = 0; i < m->items.items_count; i++) {
        TRY(http_response_feed(&p->response, m->items.items[i].data, body, msg));
    }
    return status_ok();
}

/* For items, and for the reply of a call that has succeeded. */
static struct status response_relay(struct proxied *p, const struct message *m, struct errmsg *msg)
{
    struct buffer *body = &p->front->proxy.bytes;
    body->size = 0;
    TRY(response_parse(p, m, body, msg));
    if (id_is_zero(p->instance)) {
        p->instance = m->type == MESSAGE_CALL_REPLY ? m->call_reply.instance : m->items.instance;
        p->release_token =
            m->type == MESSAGE_CALL_REPLY ? m->call_reply.release_token : m->items.release_token;
    }
    if (p->response.state == HTTP_RESPONSE_TUNNEL) {
        websocket_frames_feed(&p->frames, bytes_of(body->data, body->size));
    }
    p->report.sent_bytes += body->size;
    p->undrained |= body->size > 0;
    if (p->report.status != 0) {
        http_stream_write(p->http, bytes_of(body->data, body->size));
    } else if (p->response.state != HTTP_RESPONSE_HEAD) {
        TRY(response_begin(p, bytes_of(body->data, body->size), msg));
    }
    if (p->http != nullptr && p->response.state == HTTP_RESPONSE_DONE) {
        http_stream_end(request_take(p, STATUS_OK, ""));
    }
    /* No on_drained comes, and a call without credit would be canceled. */
    if (p->http == nullptr) {
        call_stream_consumed(&p->stream, &p->upstream_request);
    }
    return status_ok();
}

static void scratch_trim(struct buffer *b)
{
    if (b->capacity > SCRATCH_BYTES_KEPT) {
        buffer_close(b);
    }
}

/* A model server sends its head at once, and its first token after a wait in its queue. Where the
 * function's timeout limits that wait, web.idle begins with the body. */
static void items_note(struct proxied *p, const struct items *items)
{
    bool tunnel = p->report.status == 101;
    const bool lasts = p->http != nullptr && items->offset == 0 && items->items_count > 0 &&
                       strcmp(p->http->method, "GET") == 0 && http_head_lasts(items->items[0].data);
    p->lasts = p->lasts || tunnel || lasts;
    p->active_ms = uv_now(p->front->loop);
    if (p->http != nullptr && p->timer == nullptr &&
        (tunnel || lasts || p->report.sent_bytes > 0)) {
        timer_start(p, on_idle_due, p->target.idle_ms);
    }
    if (p->http != nullptr ? !p->undrained : tunnel) {
        call_stream_consumed(&p->stream, &p->upstream_request);
    } else if (p->http == nullptr && !item_flow_is_open(&p->stream.output)) {
        proxied_free(p); /* It may be sending a body for HEAD, which nobody reads. */
    }
}

static void on_answer(struct upstream_request *e, const struct message *m)
{
    struct proxied *p = e->data;
    struct errmsg msg = {.text = ""};
    const struct verdict v = call_stream_take(&p->stream, m);
    if (v.code != STATUS_OK) {
        call_fail(p, m, v);
        return;
    }
    if (m->type == MESSAGE_CREDIT) {
        if (p->report.status == 101) {
            input_send(p);
        } else if (p->upload.started) {
            upload_credit(p);
        }
        return;
    }
    struct status s = p->http != nullptr ? response_relay(p, m, &msg) : status_ok();
    scratch_trim(&p->front->proxy.bytes);
    if (!status_is_ok(s)) {
        status_ignore(status_prefix(&msg, s, "function %s", p->target.function));
        refuse(p, s.code == STATUS_INVALID ? STATUS_FAILED : s.code, 0, msg.text);
    } else if (m->type == MESSAGE_CALL_REPLY ||
               (p->http == nullptr && function_upload_is_cut(&p->upload))) {
        proxied_free(p);
    } else {
        items_note(p, &m->items);
    }
}

/* ---- The request ---- */

static bool is_idempotent(const char *method)
{
    return http_list_has("GET,HEAD,PUT,DELETE,OPTIONS", method);
}

static const struct message token_query = {.type = MESSAGE_QUERY, .query = {.what = "whoami"}};

/* No token may call a function that does not exist. */
static void on_absent_judged(struct upstream_request *e, const struct message *m)
{
    struct verdict v = verdict_of(m, MESSAGE_RECORDS);
    v.code = v.code == STATUS_OK ? STATUS_DENIED : v.code;
    call_fail(e->data, m, v);
}

static void call_start(struct proxied *p)
{
    struct http_request *r = p->http;
    struct buffer *payload = &p->front->proxy.bytes;
    struct errmsg msg = {.text = ""};
    unsigned status = 0;
    payload->size = 0;
    p->report.received_bytes = r->body.size;
    struct status s = function_upload_prepare(&p->upload, r, &p->target.headers, payload);
    p->report.received_bytes = r->upload ? 0 : p->report.received_bytes;
    if (status_is_ok(s) && payload->size > PAYLOAD_BYTES_MAX) {
        status = 413;
        s = status_fail(&msg, STATUS_INVALID,
                        "the request has more than %d bytes, its headers included",
                        PAYLOAD_BYTES_MAX);
    }
    if (status_is_ok(s)) {
        struct trace_context trace;
        uint64_t tokens[AFFINITY_RELEASES_MAX];
        struct message m = {.type = MESSAGE_CALL,
                            .call = {.function = p->target.function,
                                     .payload = bytes_of(payload->data, payload->size),
                                     .body_follows = r->upload,
                                     .kind = ITEM_KIND_HTTP,
                                     .trace = request_trace(r, &trace),
                                     .instance = p->affinity.instance,
                                     .hold = p->target.hold,
                                     .link = p->target.link,
                                     .session = p->affinity.session,
                                     .stream = STREAM_ALL}};
        function_affinity_releases(r, tokens, &m.call);
        const bool absent = p->target.function[0] == '\0';
        p->upstream_request.answered = absent ? on_absent_judged : on_answer;
        p->upstream_request.retries = is_idempotent(r->method) && !r->upload;
        s = upstream_request_start(p->front->upstream, &p->upstream_request,
                                   absent ? &token_query : &m, &msg);
    }
    scratch_trim(payload);
    if (!status_is_ok(s)) {
        refuse(p, s.code, status, msg.text);
    }
}

static void on_request(struct http_request *r)
{
    struct proxied *p = r->data;
    if (!p->doubted) {
        call_start(p);
    }
}

static void on_upload(struct http_request *r)
{
    struct proxied *p = r->data;
    if (p->upload.started) {
        upload_send(p);
    } else {
        on_request(r);
    }
}

static void on_token_judged(struct upstream_request *e, const struct message *m)
{
    struct proxied *p = e->data;
    const struct verdict v = verdict_of(m, MESSAGE_RECORDS);
    p->doubted = false;
    if (v.code != STATUS_OK) {
        call_fail(p, m, v);
        return;
    }
    struct errmsg msg;
    struct name space;
    qname_namespace(p->target.function, &space);
    const struct status s = body_charge(p->http, &m->records, space.text, &msg);
    if (!status_is_ok(s)) {
        refuse(p, s.code, 0, msg.text);
    } else if (http_body_is_whole(p->http) || p->http->upload) {
        call_start(p);
    }
}

/* The leader is asked about the token while a large body comes. A false token ends the upload. */
static void token_doubt(struct proxied *p)
{
    struct errmsg msg;
    p->doubted = true;
    (void)http_body_move(p->http, body_holder_of_token(p->target.credential));
    p->upstream_request.answered = on_token_judged;
    struct status s =
        upstream_request_start(p->front->upstream, &p->upstream_request, &token_query, &msg);
    if (!status_is_ok(s)) {
        refuse(p, s.code, 0, msg.text);
    }
}

uint64_t function_namespace_hash(const char *function)
{
    const char *slash = strchr(function, '/');
    return hash_fnv1a(HASH_FNV1A, function, slash != nullptr ? (size_t)(slash - function) : 0);
}

/* A request holds a connection for as long as its function likes, so functions share only a part of
 * the connections, and the API keeps the rest. A function and its namespace count as one holder, by
 * their mean. */
static bool load_add(struct proxied *p)
{
    struct function_proxy *proxy = &p->front->proxy;
    const char *function = p->target.function;
    uint64_t space = function_namespace_hash(function);
    uint64_t own = hash_fnv1a(HASH_FNV1A, function, strlen(function));
    p->loads[0] = &proxy->by_namespace[space % FUNCTION_PROXY_BUCKETS];
    p->loads[1] = &proxy->by_function[own % FUNCTION_PROXY_BUCKETS];
    const struct share_use use = {(++*p->loads[0] + ++*p->loads[1]) / 2, ++proxy->open};
    unsigned connections = http_server_limits(p->front->http)->connections_max;
    return share_fits_within(use, connections - connections / 10);
}

static size_t text_bytes(const char *text)
{
    return text != nullptr ? strlen(text) + 1 : 0;
}

static struct proxied *proxied_new(const struct function_target *t)
{
    struct proxied *p =
        mem_zalloc(1, sizeof *p + text_bytes(t->credential) + text_bytes(t->function) +
                          text_bytes(t->headers.own_cookie) + text_bytes(t->link) +
                          text_bytes(t->headers.query_link));
    if (p == nullptr) {
        return nullptr;
    }
    p->target = *t;
    const char **texts[] = {&p->target.credential, &p->target.function,
                            &p->target.headers.own_cookie, &p->target.link,
                            &p->target.headers.query_link};
    char *at = p->texts; /* The credential comes first, where proxied_free wipes it. */
    for (size_t i = 0; i < countof(texts); i++) {
        size_t bytes = text_bytes(*texts[i]);
        if (bytes > 0) {
            *texts[i] = memcpy(at, *texts[i], bytes);
            at += bytes;
        }
    }
    p->target.idle_ms = t->idle_ms != 0 ? t->idle_ms : IDLE_MS_DEFAULT;
    p->upstream_request.credential = p->target.credential;
    p->upstream_request.data = p;
    p->begun_ns = uv_hrtime();
    return p;
}

static void memory_refuse(struct http_request *r, const struct function_target *target)
{
    const struct problem problem = {.verdict = {.code = STATUS_NOMEM, .text = "out of memory"}};
    if (target->done != nullptr) {
        target->done(target->data, &(struct function_report){.function = target->function,
                                                             .http = r,
                                                             .status = problem_status(&problem),
                                                             .code = STATUS_NOMEM,
                                                             .error = problem.verdict.text});
    }
    problem_respond(r, &problem);
}

void function_proxy_serve(struct front *f, struct http_request *r,
                          const struct function_target *target)
{
    static const struct http_handler handler = {on_request, on_gone, on_drained, on_input,
                                                on_upload};
    struct proxied *p = proxied_new(target);
    if (p == nullptr) {
        memory_refuse(r, target);
        return;
    }
    p->front = f;
    p->http = r;
    p->report = (struct function_report){.function = p->target.function, .http = r};
    if (target->affinity) {
        p->affinity = function_affinity_of(r, target->function, target->credential,
                                           target->headers.behind_proxy);
    }
    http_response_init(&p->response, strcmp(r->method, "HEAD") == 0);
    DL_APPEND(f->proxy.all, p);
    r->data = p;
    r->handler = &handler;
    r->body_bytes_max = target->link != nullptr ? SANDBOX_BODY_BYTES_MAX : PAYLOAD_BYTES_MAX;
    function_upload_allow(r, p->target.idle_ms);
    r->body_holder = function_body_holder(target->function, target->anonymous);
    if (!load_add(p)) {
        refuse(p, STATUS_LIMIT, 0,
               "the function has reached its limit of open HTTP requests in skep-web");
    } else if (strcmp(r->method, "CONNECT") == 0) {
        refuse(p, STATUS_UNSUPPORTED, 0, "a function cannot be reached by CONNECT");
    } else if (!target->anonymous && target->credential != nullptr &&
               (r->length < 0 || r->length > UNJUDGED_BODY_BYTES_MAX) &&
               !upstream_permits(f->upstream, target->credential, target->function)) {
        token_doubt(p);
    } else if (http_body_is_whole(r) || r->upload) {
        call_start(p);
    }
}

void function_proxy_close(struct front *f)
{
    while (f->proxy.all != nullptr) {
        proxied_free(f->proxy.all);
    }
    buffer_close(&f->proxy.bytes);
    buffer_close(&f->proxy.text);
}
