#include "agent/runners/http/api_stream.h"

#include "agent/runners/http/api_response.h"

#include <string.h>

void api_stream_init(struct api_stream *s, struct http_request *r, enum item_format format)
{
    s->http = r;
    s->writer.format = format;
    s->is_upload = r->upload;
    http_response_init(&s->response, strcmp(r->method, "HEAD") == 0);
}

void api_stream_close(struct api_stream *s)
{
    http_response_close(&s->response);
    buffer_close(&s->unsent);
}

static struct http_request *request_take(struct api_stream *s)
{
    struct http_request *r = s->http;
    s->http = nullptr;
    return r;
}

/* ---- To the callee ---- */

static void item_tell(struct api_stream *s, enum item_kind kind, struct bytes data)
{
    s->tell(s->data, &(struct runner_ask){.kind = RUNNER_ASK_ITEM,
                                          .priority = (uint8_t)kind,
                                          .delay_ms = s->input.offset,
                                          .payload = data});
    s->input.offset += item_cost(data.size);
}

/* Returns how much of the data the credit allows. */
static size_t items_tell(struct api_stream *s, struct bytes data)
{
    size_t sent = 0;
    while (sent < data.size && item_flow_is_open(&s->input)) {
        const size_t size = data.size - sent < ITEM_DATA_MAX ? data.size - sent : ITEM_DATA_MAX;
        item_tell(s, ITEM_KIND_HTTP, bytes_of(data.data + sent, size));
        sent += size;
    }
    return sent;
}

static void input_send(struct api_stream *s)
{
    if (s->is_tunnel) {
        buffer_consume(&s->unsent, items_tell(s, bytes_of(s->unsent.data, s->unsent.size)));
        s->input_is_whole = s->http == nullptr && s->unsent.size == 0;
        if (s->http != nullptr) {
            http_tunnel_pause(s->http, s->unsent.size > 0);
        }
    } else if (s->is_upload && s->http != nullptr && !s->input_is_whole) {
        http_upload_proceed(s->http);
        http_upload_consume(s->http, items_tell(s, http_upload_peek(s->http)));
        s->input_is_whole = http_upload_is_done(s->http);
    }
    if (s->input_is_whole && !s->input_has_ended && item_flow_is_open(&s->input)) {
        s->input_has_ended = true;
        item_tell(s, ITEM_KIND_END, bytes_of(nullptr, 0));
    }
}

void api_stream_on_drained(struct api_stream *s)
{
    s->is_undrained = false;
    if (item_flow_consume(&s->output, s->output.offset)) {
        s->tell(s->data, &(struct runner_ask){.kind = RUNNER_ASK_CREDIT,
                                              .delay_ms = item_flow_until(&s->output)});
    }
}

void api_stream_on_upload(struct api_stream *s)
{
    if (s->input.extended != 0) { /* The callee has asked for the body. */
        input_send(s);
    }
}

bool api_stream_on_input(struct api_stream *s, struct bytes piece)
{
    if (!status_is_ok(buffer_append(&s->unsent, piece.data, piece.size))) {
        http_stream_abort(request_take(s));
        return false;
    }
    input_send(s);
    return true;
}

bool api_stream_on_gone(struct api_stream *s)
{
    s->http = nullptr;
    if (s->is_tunnel) {
        input_send(s);
    }
    return s->is_tunnel;
}

/* ---- To the client ---- */

static void body_write(struct api_stream *s, const struct buffer *body)
{
    http_stream_write(s->http, bytes_of(body->data, body->size));
    s->is_undrained = s->is_undrained || body->size > 0;
}

/* Frames tell of a failure in their last frame. Any other response breaks off. */
static void response_end(struct api_stream *s, const struct runner_answer *a)
{
    struct buffer json = {}, end = {};
    const bool ok = a->code == STATUS_OK;
    const bool told =
        status_is_ok(api_response_verdict(a, &json)) &&
        status_is_ok(item_writer_end(&s->writer, ok, bytes_of(json.data, json.size), &end));
    http_stream_write(s->http, bytes_of(end.data, told ? end.size : 0));
    if (told && (ok || s->writer.format == ITEM_FORMAT_FRAMES)) {
        http_stream_end(request_take(s));
    } else {
        http_stream_abort(request_take(s));
    }
    buffer_close(&json);
    buffer_close(&end);
}

static void fail(struct api_stream *s, const struct runner_answer *a)
{
    if (s->has_begun) {
        response_end(s, a);
    } else {
        api_response_problem(request_take(s), a);
    }
}

static struct status items_relay(struct api_stream *s, const struct runner_answer *a,
                                 struct buffer *body)
{
    const bool is_item = (a->flags & RUNNER_ANSWER_ITEM) != 0;
    if (is_item || a->data.size > 0) {
        TRY(item_writer_put(&s->writer, (enum item_kind)a->state, a->data,
                            (a->flags & RUNNER_ANSWER_MORE) != 0, body));
    }
    if (!s->has_begun) {
        char id[ID_STRING_BYTES];
        id_format(a->invocation, INVOCATION_PREFIX, id);
        s->has_begun = true;
        http_stream_begin_paced(
            s->http, &(struct http_answer){.status = 200,
                                           .type = s->writer.format == ITEM_FORMAT_EVENTS
                                                       ? "text/event-stream; charset=utf-8"
                                                       : item_format_type(s->writer.format),
                                           .headers = &(struct http_header){"skep-invocation", id},
                                           .headers_count = 1});
    }
    body_write(s, body);
    if (!is_item) {
        response_end(s, a);
    }
    return status_ok();
}

/* The new value of the header borrows from `text`. */
static struct status location_move(const struct api_stream *s, struct http_header *headers,
                                   size_t count, struct buffer *text)
{
    for (size_t i = 0; i < count && s->response.status / 100 == 3; i++) {
        if (strcmp(headers[i].name, "location") == 0) {
            TRY(api_request_redirect(s->http, headers[i].value, text));
            headers[i].value = text->size > 0 ? (const char *)text->data : headers[i].value;
            break;
        }
    }
    return status_ok();
}

static struct status head_relay(struct api_stream *s, struct id128 invocation, struct errmsg *msg)
{
    const struct http_response *response = &s->response;
    struct http_header headers[HTTP_RESPONSE_HEADERS_MAX + 1];
    char id[ID_STRING_BYTES];
    size_t count = 0;
    if (response->status == 101 && !api_request_upgrades(s->http)) {
        return status_fail(msg, STATUS_INVALID, "status 101 answers only a WebSocket handshake");
    }
    s->is_tunnel = response->status == 101;
    for (size_t i = 0; i < response->headers_count; i++) {
        const char *name = response->headers[i].name;
        if (s->is_tunnel && strcmp(name, "upgrade") == 0) {
            headers[count++] = response->headers[i];
        } else if (!http_list_has(API_LOCAL_HEADERS ",date,skep-invocation", name)) {
            headers[count++] = response->headers[i];
        }
    }
    struct buffer location = {};
    if (!status_is_ok(location_move(s, headers, count, &location))) {
        buffer_close(&location);
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    id_format(invocation, INVOCATION_PREFIX, id);
    headers[count++] = (struct http_header){"skep-invocation", id};
    s->has_begun = true;
    http_stream_begin_paced(s->http, &(struct http_answer){.status = response->status,
                                                           .headers = headers,
                                                           .headers_count = count,
                                                           .relayed = true,
                                                           .sized = response->length >= 0,
                                                           .length = (uint64_t)response->length});
    buffer_close(&location);
    http_response_head_drop(&s->response);
    return status_ok();
}

static struct status http_relay(struct api_stream *s, const struct runner_answer *a,
                                struct buffer *body, struct errmsg *msg)
{
    TRY(http_response_feed(&s->response, a->data, body, msg));
    if ((a->flags & RUNNER_ANSWER_ITEM) == 0) {
        TRY(http_response_finish(&s->response, msg));
    }
    if (s->response.state == HTTP_RESPONSE_HEAD) {
        return status_ok();
    }
    TRY(s->has_begun ? status_ok() : head_relay(s, a->invocation, msg));
    body_write(s, body);
    if (s->response.state == HTTP_RESPONSE_DONE) {
        http_stream_end(request_take(s));
        api_stream_on_drained(s); /* The callee needs credit for what follows its response. */
    }
    return status_ok();
}

static bool output_relay(struct api_stream *s, const struct runner_answer *a)
{
    struct buffer body = {};
    struct errmsg msg = {.text = ""};
    const struct status status = s->writer.format == ITEM_FORMAT_NONE
                                     ? http_relay(s, a, &body, &msg)
                                     : items_relay(s, a, &body);
    buffer_close(&body);
    if (!status_is_ok(status)) {
        status_ignore(status_prefix(&msg, status, "the function's response"));
        fail(s, &(struct runner_answer){.code = STATUS_FAILED,
                                        .invocation = a->invocation,
                                        .data = bytes_of(msg.text, strlen(msg.text))});
    } else if (s->http != nullptr && !s->is_undrained) {
        api_stream_on_drained(s);
    }
    return status_is_ok(status);
}

/* A call outlives its response, because the callee may have work left. Neither an upload that is
 * cut short nor output that nobody reads lets it end. */
bool api_stream_take(struct api_stream *s, const struct runner_answer *a)
{
    const bool goes_on = api_answer_goes_on(a);
    s->is_committed = s->is_committed || goes_on;
    if (goes_on && (a->flags & RUNNER_ANSWER_CREDIT) != 0) {
        struct reader r = reader_of(a->data);
        const uint64_t until = reader_u64(&r);
        s->input.extended = until > s->input.extended ? until : s->input.extended;
        input_send(s);
        return true;
    }
    s->output.offset += goes_on ? item_cost(a->data.size) : 0;
    if (s->http == nullptr) {
        return goes_on && item_flow_is_open(&s->output);
    }
    if (a->code != STATUS_OK) {
        fail(s, a);
        return false;
    }
    return output_relay(s, a) && goes_on &&
           (s->http != nullptr || !s->is_upload || s->input_is_whole);
}
