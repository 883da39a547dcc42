/* HTTP/1.1 by llhttp: one exchange at a time, and what a client sends ahead waits.
 *
 * A head is gathered whole and its line ends are checked here, before llhttp sees it. Debian 12's
 * llhttp takes a lone CR and folded lines, by which a request could hide in another one. So it does
 * with a lone LF between the chunks of a body. */
#include "common/http/session.h"

#include "common/mem.h"

#include <llhttp.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

enum {
    AHEAD_BYTES_MAX = 64 << 10,   /* wait behind the exchange: no more is read then */
    FRAMING_BYTES_MAX = 16 << 10, /* of chunk sizes, extensions and trailers ... */
    FRAMING_BYTES_PER_BYTE = 8,   /* ... and so many more for each byte of the body */
};

struct h1 {
    llhttp_t parser;
    struct http_session *session;
    struct buffer in;      /* not worked on yet */
    size_t scanned, lines; /* the whole lines of an incomplete head */
    bool in_head;          /* llhttp reads the head, not the body or its trailers */
    bool old;              /* HTTP/1.0 */
    bool last;             /* the connection ends with this exchange */
    char *target;
    size_t headers_max;
    uint64_t wire_bytes;   /* of the body, with its framing */
    const char *unchecked; /* while llhttp reads a body: where the next framing begins */
    bool after_cr;         /* the framing so far ends with one */
};

#define METHOD_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
#define PUT(s, literal) http_session_put(s, literal, sizeof(literal) - 1)

/* --- llhttp's callbacks; each text of a head comes in one piece, inside the exchange's copy --- */

static struct http_exchange *current(const struct h1 *h)
{
    return h->session->exchanges;
}

/* llhttp tells of a text when it stands at the character behind it, and may look at that again: so
 * the texts get their ends afterwards, in head_cut. */
static int on_url(llhttp_t *parser, const char *at, size_t)
{
    struct h1 *h = parser->data;
    h->target = current(h)->text + (at - current(h)->text);
    return 0;
}

static int on_header_field(llhttp_t *parser, const char *at, size_t size)
{
    struct h1 *h = parser->data;
    struct http_exchange *x = current(h);
    if (!h->in_head) {
        h->last = true; /* Trailers are ignored, and nothing behind them is trusted. */
        return 0;
    }
    if (size == 0 || at[size] != ':' || memchr(at, ' ', size) != nullptr ||
        x->request.headers_count == h->headers_max) {
        llhttp_set_error_reason(parser, "Invalid header name");
        return HPE_USER;
    }
    x->headers[x->request.headers_count++] = (struct http_header){at, at + size + 1};
    return 0;
}

/* Has the framing up to `end` CR and LF only in pairs? */
static bool framing_check(struct h1 *h, const char *end)
{
    for (; h->unchecked < end; h->unchecked++) {
        if ((*h->unchecked == '\n') != h->after_cr) {
            llhttp_set_error_reason(&h->parser, "CR or LF alone between its chunks");
            return false;
        }
        h->after_cr = *h->unchecked == '\r';
    }
    return true;
}

static int on_body(llhttp_t *parser, const char *at, size_t size)
{
    struct h1 *h = parser->data;
    if (!framing_check(h, at)) {
        return HPE_USER;
    }
    h->unchecked = at + size;
    http_exchange_body(current(h), bytes_of(at, size));
    return 0;
}

static int on_message_complete(llhttp_t *)
{
    return HPE_PAUSED;
}

static const llhttp_settings_t settings = {
    .on_url = on_url,
    .on_header_field = on_header_field,
    .on_body = on_body,
    .on_message_complete = on_message_complete,
};

/* --- the head --- */

/* An exchange for the answer to what is no request. */
static struct http_exchange *no_request(struct h1 *h)
{
    h->last = true;
    h->session->head_ms = -1;
    return http_exchange_new(h->session, 0, 0);
}

static void head_refuse(struct h1 *h, unsigned status, const char *text)
{
    struct http_exchange *x = no_request(h);
    if (x != nullptr) {
        http_exchange_refuse(x, status == 400 ? HTTP_CAUSE_MALFORMED : HTTP_CAUSE_HEAD_SIZE, status,
                             "%s", text);
    }
}

/* What is wrong with a line of `size` bytes before its LF, or NULL. */
static const char *line_fault(const uint8_t *line, size_t size)
{
    const uint8_t *cr = memchr(line, '\r', size);
    if (cr == nullptr) {
        return "a header line ends with LF alone, not with CR LF";
    }
    if (cr != line + size - 1) {
        return "a header line has a CR in its middle";
    }
    if (line[0] == ' ' || line[0] == '\t') {
        return "a header is folded over two lines";
    }
    return nullptr;
}

/* The size of the head that `in` begins with; 0 while it is incomplete, and when it is refused. */
static size_t head_scan(struct h1 *h, struct bytes in)
{
    static_assert(HTTP_HEAD_BYTES_MAX == 16 << 10 && HTTP_HEADERS_MAX == 100, "the texts");
    if (in.data[0] < 'A' || in.data[0] > 'Z') {
        head_refuse(h, 400,
                    in.data[0] == 0x16 ? "this port speaks plain HTTP, not TLS"
                                       : "the request does not begin with a method");
        return 0;
    }
    size_t size = in.size < HTTP_HEAD_BYTES_MAX ? in.size : HTTP_HEAD_BYTES_MAX;
    const uint8_t *lf;
    while ((lf = memchr(in.data + h->scanned, '\n', size - h->scanned)) != nullptr) {
        size_t line_size = (size_t)(lf - in.data) - h->scanned;
        const char *fault = line_fault(in.data + h->scanned, line_size);
        if (fault != nullptr) {
            head_refuse(h, 400, fault);
            return 0;
        }
        h->scanned += line_size + 1;
        if (line_size == 1) {
            return h->scanned;
        }
        if (h->lines++ > HTTP_HEADERS_MAX) {
            head_refuse(h, 431, "the request has more than 100 headers");
            return 0;
        }
    }
    if (size == HTTP_HEAD_BYTES_MAX) {
        head_refuse(h, h->lines == 0 ? 414 : 431,
                    h->lines == 0 ? "the request line has more than 16 KiB"
                                  : "the request's headers have more than 16 KiB");
    } else if (h->session->head_ms < 0) {
        h->session->head_ms = h->session->shared->now_ms;
    }
    return 0;
}

/* Gives the texts their ends, and the names their lower case. Each line ends with its only CR. */
static void head_cut(struct h1 *h, struct http_exchange *x)
{
    h->target[strcspn(h->target, " \r")] = '\0';
    for (size_t i = 0; i < x->request.headers_count; i++) {
        struct http_header *header = &x->headers[i];
        char *c = x->text + (header->name - x->text);
        for (; *c != ':'; c++) {
            *c = (char)(*c >= 'A' && *c <= 'Z' ? *c + ('a' - 'A') : *c);
        }
        *c++ = '\0';
        while (*c == ' ' || *c == '\t') {
            c++;
        }
        char *end = rawmemchr(c, '\r');
        while (end > c && (end[-1] == ' ' || end[-1] == '\t')) {
            end--;
        }
        *end = '\0';
        header->value = c;
    }
}

/* Takes the length and the connection's future from the headers. False: the request is refused. */
static bool framing_read(struct h1 *h, struct http_exchange *x)
{
    struct http_request *r = &x->request;
    unsigned codings = 0;
    bool chunked = false, has_length = false;
    for (size_t i = 0; i < r->headers_count; i++) {
        const struct http_header *header = &r->headers[i];
        if (header->name[0] == 't' && strcmp(header->name, "transfer-encoding") == 0) {
            codings++;
            chunked = strcasecmp(header->value, "chunked") == 0;
        } else if (header->name[0] == 'c' && strcmp(header->name, "connection") == 0) {
            h->last |= http_list_has(header->value, "close");
        } else if (header->name[0] == 'c') {
            has_length |= strcmp(header->name, "content-length") == 0;
        }
    }
    if (codings == 0) {
        uint64_t length = x->whole ? 0 : h->parser.content_length;
        r->length = length > INT64_MAX ? INT64_MAX : (int64_t)length;
        return true;
    }
    if (codings == 1 && chunked && !has_length && !h->old && !x->whole) {
        return true;
    }
    h->last = true;
    http_exchange_refuse(x, HTTP_CAUSE_MALFORMED, 400,
                         "Transfer-Encoding can only be chunked, in HTTP/1.1 and without "
                         "Content-Length");
    return false;
}

static bool line_ends_with(const char *text, const char *end)
{
    size_t size = (size_t)((const char *)rawmemchr(text, '\r') - text), end_size = strlen(end);
    return size >= end_size && memcmp(text + size - end_size, end, end_size) == 0;
}

static void parser_refuse(struct h1 *h, struct http_exchange *x, const char *part)
{
    const char *reason = llhttp_get_error_reason(&h->parser);
    h->last = true;
    http_exchange_refuse(x, HTTP_CAUSE_MALFORMED, 400, "the %s is malformed: %s", part,
                         reason != nullptr ? reason : "no detail");
}

static void head_take(struct h1 *h, struct bytes head)
{
    h->headers_max = h->lines - 1;
    h->scanned = h->lines = 0;
    h->session->head_ms = -1;
    struct http_exchange *x = http_exchange_new(h->session, h->headers_max, head.size + 1);
    if (x == nullptr) {
        return;
    }
    memcpy(x->text, head.data, head.size);
    x->text[head.size] = '\0';
    h->old = !line_ends_with(x->text, " HTTP/1.1");
    h->last = x->request.old = h->old;
    if (h->old && !line_ends_with(x->text, " HTTP/1.0")) {
        http_exchange_refuse(x, HTTP_CAUSE_MALFORMED, 400,
                             "the request line does not end with HTTP/1.1 or HTTP/1.0");
        return;
    }
    llhttp_init(&h->parser, HTTP_REQUEST, &settings);
    h->parser.data = h;
    h->target = nullptr;
    h->wire_bytes = 0;
    h->in_head = true;
    llhttp_errno_t error = llhttp_execute(&h->parser, x->text, head.size);
    h->in_head = false;
    if (error == HPE_INVALID_METHOD && x->text[strspn(x->text, METHOD_CHARACTERS)] == ' ') {
        h->last = true;
        http_exchange_refuse(x, HTTP_CAUSE_MALFORMED, 501, "the request's method is unknown");
        return;
    }
    if ((error != HPE_OK && error != HPE_PAUSED) || h->target == nullptr) {
        parser_refuse(h, x, "head");
        return;
    }
    if (x->request.headers_count != h->headers_max) { /* Both must have seen the same lines. */
        h->last = true;
        http_exchange_refuse(x, HTTP_CAUSE_MALFORMED, 400, "a header line is malformed");
        return;
    }
    head_cut(h, x);
    x->whole = error == HPE_PAUSED;
    x->request.method = llhttp_method_name((llhttp_method_t)h->parser.method);
    x->request.host = http_header_find(&x->request, "host");
    if (x->request.host == nullptr && h->old) {
        x->request.host = "";
    }
    h->last |= h->parser.method == HTTP_CONNECT;
    if (framing_read(h, x)) {
        http_exchange_begin(x, h->target);
    }
}

/* --- the connection; the steps answer how much of `in` they used --- */

static size_t head_step(struct h1 *h, struct bytes in)
{
    if (in.data[0] == '\r' || in.data[0] == '\n') { /* Some clients send these behind a body. */
        return 1;
    }
    size_t size = head_scan(h, in);
    if (size > 0) {
        head_take(h, bytes_of(in.data, size));
    }
    return size;
}

static size_t body_step(struct h1 *h, struct http_exchange *x, struct bytes in)
{
    const char *data = (const char *)in.data;
    h->unchecked = data;
    llhttp_errno_t error = llhttp_execute(&h->parser, data, in.size);
    size_t used = error == HPE_PAUSED ? (size_t)(llhttp_get_error_pos(&h->parser) - data) : in.size;
    h->wire_bytes += used;
    if (!http_exchange_takes_body(x) && !x->discard) {
        return used;
    }
    if ((error != HPE_OK && error != HPE_PAUSED) || !framing_check(h, data + used)) {
        parser_refuse(h, x, "body");
    } else if (h->wire_bytes - x->received >
               FRAMING_BYTES_MAX + FRAMING_BYTES_PER_BYTE * x->received) {
        http_exchange_refuse(x, HTTP_CAUSE_BODY_SIZE, 413,
                             "the body's chunk extensions and trailers have more than %d bytes",
                             FRAMING_BYTES_MAX);
    } else if (error == HPE_PAUSED) {
        http_exchange_finish(x);
    }
    return used;
}

static size_t run(struct h1 *h, struct bytes in)
{
    struct http_session *s = h->session;
    size_t used = 0;
    while (!s->broken && !s->over) {
        struct http_exchange *x = current(h);
        struct bytes rest = bytes_of(used < in.size ? in.data + used : nullptr, in.size - used);
        bool body_due = x != nullptr && !x->whole && (http_exchange_takes_body(x) || x->discard);
        if (body_due && rest.size > 0) {
            used += body_step(h, x, rest);
        } else if (x != nullptr && x->ended && !x->owned && !body_due) {
            http_exchange_free(x);
            s->over = h->last || s->stopping;
        } else if (x != nullptr && x->tunnel && x->owned && !x->ended && rest.size > 0) {
            x->request.handler->on_input(&x->request, rest);
            used = in.size;
        } else if (x != nullptr) {
            return h->last ? in.size : used;
        } else if (rest.size == 0 || s->out.size + s->unsent >= HTTP_UNSENT_BYTES_MAX) {
            return used;
        } else {
            size_t step = head_step(h, rest);
            if (step == 0 && current(h) == nullptr) {
                return used;
            }
            used += step;
        }
    }
    return in.size;
}

static void h1_pump(struct http_session *s)
{
    struct h1 *h = s->state;
    buffer_consume(&h->in, run(h, bytes_of(h->in.data, h->in.size)));
    if (h->in.size == 0) {
        http_buffer_clear(&h->in);
        s->over |= s->stopping && current(h) == nullptr;
    }
}

static void h1_feed(struct http_session *s, struct bytes plain)
{
    struct h1 *h = s->state;
    bool direct = h->in.size == 0;
    size_t used = direct ? run(h, plain) : 0;
    if (!status_is_ok(buffer_append(&h->in, plain.data + used, plain.size - used))) {
        s->broken = true;
    } else if (!direct) {
        h1_pump(s);
    }
}

static bool h1_wants_input(const struct http_session *s)
{
    const struct h1 *h = s->state;
    const struct http_exchange *x = current(h);
    return h->in.size < AHEAD_BYTES_MAX &&
           (x == nullptr || x->ended || !(x->paused || http_upload_is_full(x)));
}

static void h1_head_late(struct http_session *s)
{
    struct http_exchange *x = no_request(s->state);
    if (x != nullptr) {
        http_exchange_refuse(x, HTTP_CAUSE_SLOW, 408,
                             "the request headers are incomplete after %u ms",
                             s->shared->config.limits.head_ms);
    }
}

static void h1_stop(struct http_session *s)
{
    (void)s; /* The next answer's head says it. */
}

static bool h1_open(struct http_session *s)
{
    struct h1 *h = s->state = mem_zalloc(1, sizeof *h);
    if (h != nullptr) {
        h->session = s;
    }
    return h != nullptr;
}

static void h1_close(struct http_session *s)
{
    struct h1 *h = s->state;
    if (h != nullptr) {
        buffer_close(&h->in);
        mem_free(h);
    }
}

/* --- the answer --- */

static void h1_proceed(struct http_exchange *x)
{
    const struct h1 *h = x->session->state;
    if (!h->old) {
        PUT(x->session, "HTTP/1.1 100 Continue\r\n\r\n");
    }
}

static void field_put(struct http_session *s, const struct http_header *field)
{
    size_t name = strlen(field->name), value = strlen(field->value);
    if (!status_is_ok(buffer_reserve(&s->out, name + value + 4))) {
        s->broken = true;
        return;
    }
    uint8_t *at = mempcpy(s->out.data + s->out.size, field->name, name);
    at = mempcpy(mempcpy(at, ": ", 2), field->value, value);
    at[0] = '\r';
    at[1] = '\n';
    s->out.size += name + value + 4;
}

static bool is_chunked(const struct http_exchange *x)
{
    return !x->request.old && !x->sized && !x->tunnel;
}

static void h1_answer(struct http_exchange *x, const struct http_head *head, struct bytes body)
{
    struct http_session *s = x->session;
    struct h1 *h = s->state;
    h->last |= s->stopping || s->shared->stopping || (!x->whole && !x->discard) ||
               (x->tunnel && x->streamed);
    s->unframed = !x->ended && h->old && !x->sized;
    char line[] = "HTTP/1.1 000 ";
    line[9] = (char)('0' + head->status / 100);
    line[10] = (char)('0' + head->status / 10 % 10);
    line[11] = (char)('0' + head->status % 10);
    const char *text = http_status_text(head->status);
    PUT(s, line);
    http_session_put(s, text, strlen(text));
    PUT(s, "\r\n");
    for (size_t i = 0; i < head->count; i++) {
        field_put(s, &head->fields[i]);
    }
    if (!x->ended && is_chunked(x)) {
        PUT(s, "transfer-encoding: chunked\r\n");
    }
    if (x->tunnel) {
        PUT(s, "connection: upgrade\r\n");
    } else if (h->last) {
        PUT(s, "connection: close\r\n");
    }
    PUT(s, "\r\n");
    http_session_put(s, body.data, body.size);
}

static void h1_write(struct http_exchange *x, struct bytes piece)
{
    struct http_session *s = x->session;
    char line[24];
    if (is_chunked(x)) {
        http_session_put(s, line, (size_t)snprintf(line, sizeof line, "%zx\r\n", piece.size));
    }
    http_session_put(s, piece.data, piece.size);
    if (is_chunked(x)) {
        PUT(s, "\r\n");
    }
}

static void h1_end(struct http_exchange *x)
{
    struct http_session *s = x->session;
    struct h1 *h = s->state;
    if (x->cut) {
        h->last = true;
        x->discard = false;
        return;
    }
    s->unframed = false;
    if (is_chunked(x)) {
        PUT(s, "0\r\n\r\n");
    }
}

static void h1_abort(struct http_exchange *x)
{
    x->session->broken = true;
}

static size_t h1_queued(const struct http_exchange *x)
{
    return x->session->unsent + x->session->out.size;
}

static bool h1_drained(const struct http_exchange *x)
{
    return h1_queued(x) == 0;
}

const struct http_protocol http_h1 = {
    .version = 1,
    .open = h1_open,
    .close = h1_close,
    .feed = h1_feed,
    .pump = h1_pump,
    .wants_input = h1_wants_input,
    .head_late = h1_head_late,
    .stop = h1_stop,
    .proceed = h1_proceed,
    .answer = h1_answer,
    .write = h1_write,
    .end = h1_end,
    .abort = h1_abort,
    .queued = h1_queued,
    .drained = h1_drained,
};
