/* HTTP/2 by nghttp2: an exchange lives from the end of its head until nghttp2 closes its stream.
 *
 * nghttp2 judges the frames and what RFC 9113 calls malformed, and answers by RST_STREAM or GOAWAY.
 * Its API has no way to a status there, so GOAWAY's debug data names the cause.
 * Windows open as the data arrives, since the limits of bodies bound the memory. Only the stream of
 * an upload waits for the owner, so it never holds up the connection's other streams. A
 * stream's window grows while its body is taken (common/stream_window.h). */
#include "common/http/session.h"

#include "common/mem.h"

#include <endian.h>
#include <nghttp2/nghttp2.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    STREAM_WINDOW_BYTES = 256 << 10, /* at first */
    CONNECTION_WINDOW_BYTES = 16 << 20,
    FRAME_HEADER_BYTES = 9,
    ACKS_QUEUED_MAX = 100,    /* for PING and SETTINGS; one more ends the connection */
    FRAMES_QUEUED_MAX = 1024, /* no more is read then */
};

#define TEXT_HEAD_SIZE "the request's headers have more than 16 KiB"
static_assert(HTTP_HEAD_BYTES_MAX == 16 << 10, "the text");

enum pseudo { PSEUDO_METHOD, PSEUDO_PATH, PSEUDO_AUTHORITY, PSEUDO_MAX_ };

/* The head that is arriving: a connection has one at a time. */
struct gathered {
    int32_t id;                 /* of its stream; 0: there is none */
    size_t pseudo[PSEUDO_MAX_]; /* where the value lies in `text`, plus 1; 0: missing */
    size_t headers_at, count;   /* the others follow from there on, name and value in turn */
    size_t bytes;               /* as HTTP/1.1 would count */
    bool invalid;
    bool length_bad; /* the last header that nghttp2 did not take was Content-Length */
    bool refused;    /* for its size, before its end: the rest is dropped */
};

struct h2 {
    nghttp2_session *nghttp2;
    struct gathered head;
    struct buffer text;
    struct buffer cookie; /* clients split the header; the owner gets it whole */
    bool leaving;         /* GOAWAY is submitted */
    int32_t last_id;      /* the last stream that it names */
    bool withholds;       /* an exchange may have withheld bytes */
};

static nghttp2_session *nghttp2_of(const struct http_session *s)
{
    return ((const struct h2 *)s->state)->nghttp2;
}

static void submitted(struct http_session *s, int rv)
{
    s->broken |= rv != 0;
}

static int32_t last_id_of(const struct h2 *h)
{
    return h->leaving ? h->last_id : nghttp2_session_get_last_proc_stream_id(h->nghttp2);
}

/* Not nghttp2_session_terminate_session, which cuts what runs. */
static void goaway_submit(struct http_session *s, uint32_t code, const char *text)
{
    struct h2 *h = s->state;
    if (!h->leaving) {
        h->last_id = last_id_of(h);
        h->leaving = true;
        submitted(s, nghttp2_submit_goaway(h->nghttp2, 0, h->last_id, code, (const uint8_t *)text,
                                           strlen(text)));
    }
}

/* The last frame of a connection with which nghttp2 cannot go on. */
static void goaway_put(struct http_session *s, enum http_cause cause, uint32_t code,
                       const char *text)
{
    const struct h2 *h = s->state;
    size_t size = strlen(text);
    uint8_t header[FRAME_HEADER_BYTES] = {0, 0, (uint8_t)(8 + size), NGHTTP2_GOAWAY};
    uint32_t words[] = {htobe32((uint32_t)last_id_of(h)), htobe32(code)};
    http_session_put(s, header, sizeof header);
    http_session_put(s, words, sizeof words);
    http_session_put(s, text, size);
    s->shared->stats.refusals_total[cause] += !h->head.refused; /* That one is counted. */
    s->over = true;
}

/* --- the head --- */

static bool is_request(const nghttp2_frame *frame)
{
    return frame->hd.type == NGHTTP2_HEADERS && frame->headers.cat == NGHTTP2_HCAT_REQUEST;
}

static void head_forget(struct http_session *s)
{
    struct h2 *h = s->state;
    h->head = (struct gathered){};
    http_buffer_clear(&h->text);
    http_buffer_clear(&h->cookie);
    s->head_ms = -1;
}

static int on_begin_headers(nghttp2_session *nghttp2, const nghttp2_frame *frame, void *data)
{
    struct http_session *s = data;
    struct h2 *h = s->state;
    if (is_request(frame) && h->leaving) { /* GOAWAY tells the client that it has not run. */
        submitted(
            s, nghttp2_submit_rst_stream(nghttp2, 0, frame->hd.stream_id, NGHTTP2_REFUSED_STREAM));
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    }
    if (is_request(frame)) {
        head_forget(s);
        h->head.id = frame->hd.stream_id;
        s->head_ms = s->shared->now_ms;
    }
    return 0;
}

/* nghttp2 ends names and values with NUL, lets none have one inside, and the pseudo-headers come
 * first. */
static struct status header_keep(struct h2 *h, struct bytes name, struct bytes value)
{
    static const char *const pseudo_names[] = {":method", ":path", ":authority"};
    const char *text = (const char *)name.data;
    if (text[0] == ':') {
        for (size_t i = 0; i < PSEUDO_MAX_; i++) {
            if (text[1] == pseudo_names[i][1] && strcmp(text, pseudo_names[i]) == 0) {
                h->head.pseudo[i] = h->text.size + 1;
                TRY(buffer_append(&h->text, value.data, value.size + 1));
            }
        }
        h->head.headers_at = h->text.size;
        return status_ok();
    }
    if (name.size == 6 && strcmp(text, "cookie") == 0) {
        TRY(buffer_append(&h->cookie, "; ", h->cookie.size > 0 ? 2 : 0));
        return buffer_append(&h->cookie, value.data, value.size);
    }
    h->head.count++;
    TRY(buffer_append(&h->text, name.data, name.size + 1));
    return buffer_append(&h->text, value.data, value.size + 1);
}

static int on_header(nghttp2_session *, const nghttp2_frame *frame, nghttp2_rcbuf *name,
                     nghttp2_rcbuf *value, uint8_t, void *data)
{
    struct h2 *h = ((struct http_session *)data)->state;
    if (!is_request(frame) || h->head.refused) { /* Trailers are ignored. */
        return 0;
    }
    nghttp2_vec n = nghttp2_rcbuf_get_buf(name), v = nghttp2_rcbuf_get_buf(value);
    h->head.bytes += n.len + v.len + 4;
    if (h->head.bytes > HTTP_HEAD_BYTES_MAX) {
        return NGHTTP2_ERR_PAUSE; /* h2_feed answers. */
    }
    if (status_is_ok(header_keep(h, bytes_of(n.base, n.len), bytes_of(v.base, v.len)))) {
        return 0;
    }
    return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
}

static int on_invalid_header(nghttp2_session *, const nghttp2_frame *frame, nghttp2_rcbuf *,
                             nghttp2_rcbuf *, uint8_t, void *data)
{
    struct h2 *h = ((struct http_session *)data)->state;
    h->head.invalid |= is_request(frame);
    return 0;
}

/* Only the message tells which header nghttp2 does not take. It has the value too, which may be a
 * secret, and so goes nowhere. */
static int on_error(nghttp2_session *, int error, const char *text, size_t size, void *data)
{
    static const char length[] = "name: [content-length]";
    struct h2 *h = ((struct http_session *)data)->state;
    h->head.length_bad =
        error == NGHTTP2_ERR_HTTP_HEADER && memmem(text, size, length, strlen(length)) != nullptr;
    return 0;
}

static void headers_copy(const struct h2 *h, struct http_exchange *x)
{
    struct http_request *r = &x->request;
    memcpy(x->text, h->text.data, h->text.size);
    const char *at = x->text + h->head.headers_at;
    for (; r->headers_count < h->head.count; r->headers_count++) {
        struct http_header *header = &x->headers[r->headers_count];
        header->name = at;
        header->value = at + strlen(at) + 1;
        at = header->value + strlen(header->value) + 1;
    }
    if (h->cookie.size > 0) {
        char *cookie = x->text + h->text.size;
        *(char *)mempcpy(cookie, h->cookie.data, h->cookie.size) = '\0';
        x->headers[r->headers_count++] = (struct http_header){"cookie", cookie};
    }
}

static char *pseudo_find(const struct gathered *head, const struct http_exchange *x,
                         enum pseudo which)
{
    return head->pseudo[which] == 0 ? nullptr : x->text + head->pseudo[which] - 1;
}

static void head_judge(const struct gathered *head, struct http_exchange *x)
{
    struct http_request *r = &x->request;
    const char *method = pseudo_find(head, x, PSEUDO_METHOD);
    char *target = pseudo_find(head, x, PSEUDO_PATH);
    r->method = method != nullptr ? method : "";
    if (head->bytes > HTTP_HEAD_BYTES_MAX) {
        http_exchange_refuse(x, HTTP_CAUSE_HEAD_SIZE, 431, TEXT_HEAD_SIZE);
    } else if (r->headers_count > HTTP_HEADERS_MAX) {
        http_exchange_refuse(x, HTTP_CAUSE_HEAD_SIZE, 431, "the request has more than %d headers",
                             HTTP_HEADERS_MAX);
    } else if (head->invalid) {
        http_exchange_refuse(x, HTTP_CAUSE_MALFORMED, 400,
                             "a header has a character that is not allowed, such as CR or LF");
    } else if (target == nullptr) {
        http_exchange_refuse(x, HTTP_CAUSE_MALFORMED, 400, "the request has no :path");
    } else {
        /* nghttp2 has checked the number, and holds the body against it. */
        const char *length = x->whole ? "0" : http_header_find(r, "content-length");
        r->length = length != nullptr ? strtoll(length, nullptr, 10) : -1;
        r->host = pseudo_find(head, x, PSEUDO_AUTHORITY);
        r->host = r->host != nullptr ? r->host : http_header_find(r, "host");
        http_exchange_begin(x, target);
    }
}

static void head_take(struct http_session *s, bool whole)
{
    struct h2 *h = s->state;
    struct gathered head = h->head;
    struct http_exchange *x =
        http_exchange_new(s, head.count + 1, h->text.size + h->cookie.size + 1);
    if (x == nullptr) {
        return;
    }
    if (h->text.size > 0) {
        headers_copy(h, x);
    }
    head_forget(s);
    x->id = head.id;
    x->whole = whole;
    submitted(s, nghttp2_session_set_stream_user_data(h->nghttp2, x->id, x));
    head_judge(&head, x);
}

/* The 431 leaves before the head's end, which nghttp2 may refuse to wait for. The head's time goes
 * on. */
static void head_refuse_early(struct http_session *s)
{
    struct h2 *h = s->state;
    int32_t id = h->head.id;
    int64_t head_ms = s->head_ms;
    head_take(s, false);
    h->head = (struct gathered){.id = id, .refused = true};
    s->head_ms = head_ms;
}

/* --- the other frames --- */

static bool ends_stream(const nghttp2_frame *frame)
{
    return (frame->hd.type == NGHTTP2_HEADERS || frame->hd.type == NGHTTP2_DATA) &&
           (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
}

static int on_frame(nghttp2_session *nghttp2, const nghttp2_frame *frame, void *data)
{
    struct http_session *s = data;
    const struct h2 *h = s->state;
    if (is_request(frame) && h->head.refused) {
        head_forget(s);
    }
    if (is_request(frame) && h->head.id == frame->hd.stream_id) {
        head_take(s, ends_stream(frame));
    } else if (ends_stream(frame)) {
        struct http_exchange *x =
            nghttp2_session_get_stream_user_data(nghttp2, frame->hd.stream_id);
        if (x != nullptr && !x->whole) {
            http_exchange_finish(x);
        }
    }
    return s->broken ? NGHTTP2_ERR_CALLBACK_FAILURE : 0;
}

static int on_invalid_frame(nghttp2_session *, const nghttp2_frame *frame, int error, void *data)
{
    struct http_session *s = data;
    const struct h2 *h = s->state;
    s->shared->stats.refusals_total[HTTP_CAUSE_MALFORMED]++;
    if (is_request(frame) &&
        (error == NGHTTP2_ERR_HTTP_HEADER || error == NGHTTP2_ERR_HTTP_MESSAGING)) {
        goaway_submit(
            s, NGHTTP2_PROTOCOL_ERROR,
            h->head.length_bad
                ? "the request has two Content-Length headers, or one that is not a number"
                : "a header of the request is missing, repeated or forbidden in HTTP/2");
        if (h->head.refused) {
            head_forget(s); /* Its end will not be told. */
        }
    }
    return 0;
}

/* The window never shrinks, so its growth counts until the stream ends. */
static void window_grow(struct http_exchange *x)
{
    struct http_shared *shared = x->session->shared;
    const uint64_t consumed = x->request.upload ? x->taken : x->received;
    const uint32_t before = x->window.extra;
    if (!http_exchange_takes_body(x) || consumed < x->window.consumed + STREAM_WINDOW_BYTES / 2) {
        return;
    }
    const struct window_request request = {.budget = &shared->windows,
                                           .space = x->request.body_holder,
                                           .consumed = consumed,
                                           .extra_max = STREAM_WINDOW_EXTRA_MAX,
                                           .extra_min = before,
                                           .now_ms = (uint64_t)shared->now_ms};
    const int32_t size = STREAM_WINDOW_BYTES + (int32_t)stream_window_update(&x->window, request);
    if (x->window.extra > before) {
        submitted(x->session,
                  nghttp2_session_set_local_window_size(nghttp2_of(x->session), 0, x->id, size));
    }
}

static void window_open(struct http_exchange *x)
{
    struct h2 *h = x->session->state;
    if (http_upload_is_full(x)) {
        h->withholds = true;
    } else if (x->withheld > 0) {
        submitted(x->session, nghttp2_session_consume_stream(h->nghttp2, x->id, x->withheld));
        x->withheld = 0;
        window_grow(x);
    }
}

static void windows_open(struct http_session *s)
{
    struct h2 *h = s->state;
    struct http_exchange *x = h->withholds ? s->exchanges : nullptr;
    for (h->withholds = false; x != nullptr; x = x->next) {
        window_open(x);
    }
}

static int on_data(nghttp2_session *nghttp2, uint8_t, int32_t id, const uint8_t *piece, size_t size,
                   void *data)
{
    struct http_exchange *x = nghttp2_session_get_stream_user_data(nghttp2, id);
    submitted(data, nghttp2_session_consume_connection(nghttp2, size));
    if (x != nullptr) {
        http_exchange_body(x, bytes_of(piece, size));
        x->withheld += size;
        window_open(x);
    }
    return 0;
}

/* nghttp2 decodes no header of more than 64 KiB, and its GOAWAY does not say so. */
static int on_frame_ready(nghttp2_session *, const nghttp2_frame *frame, void *data)
{
    if (frame->hd.type != NGHTTP2_GOAWAY || frame->goaway.error_code != NGHTTP2_COMPRESSION_ERROR) {
        return 0;
    }
    goaway_put(data, HTTP_CAUSE_HEAD_SIZE, NGHTTP2_COMPRESSION_ERROR,
               TEXT_HEAD_SIZE ", or their compression is broken");
    return NGHTTP2_ERR_CANCEL;
}

static int on_frame_sent(nghttp2_session *nghttp2, const nghttp2_frame *frame, void *data)
{
    const struct http_session *s = data;
    struct http_exchange *x =
        ends_stream(frame) ? nghttp2_session_get_stream_user_data(nghttp2, frame->hd.stream_id)
                           : nullptr;
    if (x != nullptr) {
        x->sent = true;
        x->written_ms = s->shared->now_ms;
    }
    return 0;
}

static int on_stream_close(nghttp2_session *nghttp2, int32_t id, uint32_t, void *data)
{
    struct http_session *s = data;
    const struct h2 *h = s->state;
    struct http_exchange *x = nghttp2_session_get_stream_user_data(nghttp2, id);
    if (x != nullptr) {
        (void)nghttp2_session_set_stream_user_data(nghttp2, id, nullptr);
        http_exchange_free(x);
    } else if (h->head.id == id) {
        head_forget(s);
    }
    return 0;
}

/* --- the connection --- */

static void h2_pump(struct http_session *s)
{
    nghttp2_session *nghttp2 = nghttp2_of(s);
    windows_open(s);
    while (!s->broken && !s->over && s->out.size + s->unsent < HTTP_UNSENT_BYTES_MAX) {
        const uint8_t *frame;
        ssize_t size = nghttp2_session_mem_send(nghttp2, &frame);
        if (size <= 0) {
            s->broken |= size < 0;
            s->over |= !nghttp2_session_want_read(nghttp2) && !nghttp2_session_want_write(nghttp2);
            return;
        }
        http_session_put(s, frame, (size_t)size);
    }
}

static void h2_feed(struct http_session *s, struct bytes plain)
{
    const struct h2 *h = s->state;
    ssize_t rv = nghttp2_session_mem_recv(h->nghttp2, plain.data, plain.size);
    while (rv >= 0 && h->head.bytes > HTTP_HEAD_BYTES_MAX) { /* on_header has paused. */
        head_refuse_early(s);
        h2_pump(s);
        if (s->broken || s->over) {
            return;
        }
        plain = bytes_of(plain.data + rv, plain.size - (size_t)rv);
        rv = nghttp2_session_mem_recv(h->nghttp2, plain.data, plain.size);
    }
    if (rv < 0 && !s->broken) {
        char text[160];
        (void)snprintf(text, sizeof text, "%s%s", h->head.refused ? TEXT_HEAD_SIZE ": " : "",
                       nghttp2_strerror((int)rv));
        goaway_put(s, h->head.id != 0 ? HTTP_CAUSE_HEAD_SIZE : HTTP_CAUSE_MALFORMED,
                   rv == NGHTTP2_ERR_BAD_CLIENT_MAGIC ? NGHTTP2_PROTOCOL_ERROR
                                                      : NGHTTP2_ENHANCE_YOUR_CALM,
                   text);
    }
}

static bool h2_wants_input(const struct http_session *s)
{
    return nghttp2_session_get_outbound_queue_size(nghttp2_of(s)) < FRAMES_QUEUED_MAX;
}

static void h2_head_late(struct http_session *s)
{
    goaway_put(s, HTTP_CAUSE_SLOW, NGHTTP2_ENHANCE_YOUR_CALM,
               "the request headers arrive too slowly");
}

static void h2_stop(struct http_session *s)
{
    goaway_submit(s, NGHTTP2_NO_ERROR, "");
}

static nghttp2_session *nghttp2_new(struct http_session *s)
{
    nghttp2_session_callbacks *callbacks = nullptr;
    nghttp2_option *option = nullptr;
    nghttp2_session *made = nullptr;
    if (nghttp2_session_callbacks_new(&callbacks) == 0 && nghttp2_option_new(&option) == 0) {
        nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, on_begin_headers);
        nghttp2_session_callbacks_set_on_header_callback2(callbacks, on_header);
        nghttp2_session_callbacks_set_on_invalid_header_callback2(callbacks, on_invalid_header);
        nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
        nghttp2_session_callbacks_set_on_invalid_frame_recv_callback(callbacks, on_invalid_frame);
        nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
        nghttp2_session_callbacks_set_error_callback2(callbacks, on_error);
        nghttp2_session_callbacks_set_before_frame_send_callback(callbacks, on_frame_ready);
        nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, on_frame_sent);
        nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_close);
        nghttp2_option_set_max_outbound_ack(option, ACKS_QUEUED_MAX);
        nghttp2_option_set_no_closed_streams(option, 1);
        nghttp2_option_set_no_auto_window_update(option, 1);
        if (nghttp2_session_server_new2(&made, callbacks, s, option) != 0) {
            made = nullptr;
        }
    }
    nghttp2_option_del(option);
    nghttp2_session_callbacks_del(callbacks);
    return made;
}

static bool h2_open(struct http_session *s)
{
    static const nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, HTTP_STREAMS_MAX},
        {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, STREAM_WINDOW_BYTES},
        {NGHTTP2_SETTINGS_NO_RFC7540_PRIORITIES, 1},
    };
    struct h2 *h = s->state = mem_zalloc(1, sizeof *h);
    if (h == nullptr || (h->nghttp2 = nghttp2_new(s)) == nullptr) {
        return false;
    }
    submitted(s, nghttp2_submit_settings(h->nghttp2, 0, settings, countof(settings)));
    submitted(s, nghttp2_session_set_local_window_size(h->nghttp2, 0, 0, CONNECTION_WINDOW_BYTES));
    h2_pump(s); /* SETTINGS goes before whatever goaway_put writes. */
    return !s->broken;
}

static void h2_close(struct http_session *s)
{
    struct h2 *h = s->state;
    if (h != nullptr) {
        nghttp2_session_del(h->nghttp2);
        buffer_close(&h->text);
        buffer_close(&h->cookie);
        mem_free(h);
    }
}

/* --- the answer --- */

static nghttp2_nv field_of(const char *name, const char *value)
{
    return (nghttp2_nv){(uint8_t *)name, (uint8_t *)value, strlen(name), strlen(value), 0};
}

static size_t h2_queued(const struct http_exchange *x)
{
    return x->pending.size - x->pending_at;
}

static bool h2_drained(const struct http_exchange *x)
{
    const struct http_session *s = x->session;
    size_t waiting = s->out.size + s->unsent;
    return h2_queued(x) == 0 && (waiting == 0 || s->put_bytes >= x->framed_to + waiting);
}

/* Gives up what is framed, once that costs less than framing it did. */
static void pending_trim(struct http_exchange *x)
{
    if (x->pending_at >= h2_queued(x)) {
        x->session->pending_bytes -= x->pending_at;
        buffer_consume(&x->pending, x->pending_at);
        x->pending_at = 0;
        if (x->pending.size == 0) {
            http_buffer_clear(&x->pending);
        }
    }
}

static ssize_t on_data_wanted(nghttp2_session *nghttp2, int32_t id, uint8_t *out, size_t room,
                              uint32_t *flags, nghttp2_data_source *, void *)
{
    struct http_exchange *x = nghttp2_session_get_stream_user_data(nghttp2, id);
    if (x == nullptr || x->aborted || (h2_queued(x) == 0 && !x->ended)) {
        return NGHTTP2_ERR_DEFERRED;
    }
    if (h2_queued(x) == 0 && x->cut) {
        /* The failure is RST_STREAM with INTERNAL_ERROR. curl drops the data that arrives with it,
         * which may tell the cause, so it waits for a tick. */
        return x->session->shared->now_ms - x->written_ms < HTTP_CUT_MS
                   ? NGHTTP2_ERR_DEFERRED
                   : NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    }
    size_t size = h2_queued(x) < room ? h2_queued(x) : room;
    x->framed_to = x->session->put_bytes + FRAME_HEADER_BYTES + size;
    if (size > 0) {
        memcpy(out, x->pending.data + x->pending_at, size);
        x->pending_at += size;
    }
    if (h2_queued(x) == 0 || !x->ended) {
        pending_trim(x);
    }
    if (h2_queued(x) == 0 && x->ended && !x->cut) {
        *flags |= NGHTTP2_DATA_FLAG_EOF;
    }
    return (ssize_t)size;
}

static void pending_put(struct http_exchange *x, struct bytes piece)
{
    if (status_is_ok(buffer_append(&x->pending, piece.data, piece.size))) {
        x->session->pending_bytes += piece.size;
    } else {
        http_exchange_abort(x);
    }
}

static void h2_proceed(struct http_exchange *x)
{
    nghttp2_nv status = field_of(":status", "100");
    submitted(x->session, nghttp2_submit_headers(nghttp2_of(x->session), 0, x->id, nullptr, &status,
                                                 1, nullptr));
}

static void h2_answer(struct http_exchange *x, const struct http_head *head, struct bytes body)
{
    static const nghttp2_data_provider provider = {.read_callback = on_data_wanted};
    char status[] = {(char)('0' + head->status / 100), (char)('0' + head->status / 10 % 10),
                     (char)('0' + head->status % 10), '\0'};
    nghttp2_nv fields[HTTP_FIELDS_MAX + 1];
    fields[0] = field_of(":status", status);
    for (size_t i = 0; i < head->count; i++) {
        fields[i + 1] = field_of(head->fields[i].name, head->fields[i].value);
    }
    pending_put(x, body);
    if (!x->aborted && !x->session->over) {
        submitted(x->session,
                  nghttp2_submit_response(nghttp2_of(x->session), x->id, fields, head->count + 1,
                                          x->ended && body.size == 0 ? nullptr : &provider));
    }
}

/* nghttp2 refuses when it did not wait for data, which is as good. */
static void h2_resume(struct http_exchange *x)
{
    if (!x->session->over) {
        x->session->broken |=
            nghttp2_session_resume_data(nghttp2_of(x->session), x->id) == NGHTTP2_ERR_NOMEM;
    }
}

static void h2_write(struct http_exchange *x, struct bytes piece)
{
    pending_put(x, piece);
    h2_resume(x);
}

static void h2_abort(struct http_exchange *x)
{
    x->pending_at = x->pending.size;
    pending_trim(x);
    if (!x->session->over) {
        submitted(x->session,
                  nghttp2_submit_rst_stream(nghttp2_of(x->session), 0, x->id,
                                            x->sent ? NGHTTP2_NO_ERROR : NGHTTP2_CANCEL));
    }
}

const struct http_protocol http_h2 = {
    .version = 2,
    .open = h2_open,
    .close = h2_close,
    .feed = h2_feed,
    .pump = h2_pump,
    .wants_input = h2_wants_input,
    .head_late = h2_head_late,
    .stop = h2_stop,
    .proceed = h2_proceed,
    .answer = h2_answer,
    .write = h2_write,
    .end = h2_resume,
    .abort = h2_abort,
    .queued = h2_queued,
    .drained = h2_drained,
};
