#include "common/http/response.h"

#include <stdalign.h>
#include <string.h>
#include <strings.h>

enum { TEXT_BYTES_USUAL = 512 };

static int fail(struct http_response *p, enum status_code code, const char *reason)
{
    p->failure = code;
    p->reason = reason;
    return HPE_USER;
}

static int keep(struct http_response *p, struct buffer *to, const void *data, size_t size)
{
    return status_is_ok(buffer_append(to, data, size)) ? 0 : fail(p, STATUS_NOMEM, "out of memory");
}

/* ---- The head. llhttp may report a name or a value in several pieces. ---- */

static int value_end(struct http_response *p)
{
    if (!p->in_value) {
        return 0;
    }
    p->in_value = false;
    while (p->text.data[p->text.size - 1] == ' ' || p->text.data[p->text.size - 1] == '\t') {
        p->text.size--;
    }
    return keep(p, &p->text, "", 1);
}

static bool is_token(unsigned char c)
{
    return (c >= 'a' && c <= 'z') || c == '-' || (c >= '0' && c <= '9') ||
           (c != '\0' && strchr("!#$%&'*+.^_`|~", c) != nullptr);
}

static int on_name(llhttp_t *parser, const char *at, size_t size)
{
    struct http_response *p = parser->data;
    if (p->state != HTTP_RESPONSE_HEAD) {
        return 0;
    }
    if (value_end(p) != 0 || keep(p, &p->text, at, size) != 0) {
        return HPE_USER;
    }
    for (size_t i = p->text.size - size; i < p->text.size; i++) {
        uint8_t *c = &p->text.data[i];
        *c = (uint8_t)(*c >= 'A' && *c <= 'Z' ? *c + ('a' - 'A') : *c);
        if (!is_token(*c)) {
            return fail(p, STATUS_INVALID, "a header name has a character that is not allowed");
        }
    }
    return 0;
}

static int on_name_end(llhttp_t *parser)
{
    struct http_response *p = parser->data;
    if (p->state != HTTP_RESPONSE_HEAD) {
        return 0;
    }
    if (p->in_value || p->text.size == 0 || p->text.data[p->text.size - 1] == '\0') {
        return fail(p, STATUS_INVALID, "a header has no name");
    }
    static_assert(HTTP_RESPONSE_HEADERS_MAX == 128, "the text");
    if (p->headers_count++ == HTTP_RESPONSE_HEADERS_MAX) {
        return fail(p, STATUS_INVALID, "it has more than 128 headers");
    }
    p->in_value = true;
    return keep(p, &p->text, "", 1);
}

static int on_value(llhttp_t *parser, const char *at, size_t size)
{
    struct http_response *p = parser->data;
    if (p->state != HTTP_RESPONSE_HEAD) {
        return 0;
    }
    for (size_t i = 0; i < size; i++) {
        if (((unsigned char)at[i] < ' ' && at[i] != '\t') || at[i] == 0x7f) {
            return fail(p, STATUS_INVALID, "a header value has a control character");
        }
    }
    return p->in_value ? keep(p, &p->text, at, size)
                       : fail(p, STATUS_INVALID, "a header has no name");
}

/* Builds the array of headers behind their texts. */
static int headers_index(struct http_response *p)
{
    size_t align = alignof(struct http_header), at = (p->text.size + align - 1) / align * align;
    size_t bytes = at + (p->headers_count + 1) * sizeof(struct http_header);
    if (!status_is_ok(buffer_reserve(&p->text, bytes - p->text.size))) {
        return fail(p, STATUS_NOMEM, "out of memory");
    }
    struct http_header *headers = (void *)(p->text.data + at);
    const char *text = (const char *)p->text.data;
    for (size_t i = 0; i < p->headers_count; i++) {
        const char *value = text + strlen(text) + 1;
        headers[i] = (struct http_header){text, value};
        text = value + strlen(value) + 1;
    }
    p->headers = headers;
    return 0;
}

static int framing_read(struct http_response *p)
{
    unsigned codings = 0;
    bool chunked = true;
    for (const struct http_header *h = p->headers; h < p->headers + p->headers_count; h++) {
        if (strcmp(h->name, "transfer-encoding") == 0) {
            codings++;
            chunked = strcasecmp(h->value, "chunked") == 0 && (p->parser.flags & F_CHUNKED) != 0;
        }
    }
    if ((p->parser.flags & F_CONTENT_LENGTH) != 0) {
        if (p->parser.content_length > INT64_MAX) {
            return fail(p, STATUS_INVALID, "Content-Length is too large");
        }
        p->length = (int64_t)p->parser.content_length;
    }
    return codings == 0 || (codings == 1 && chunked && p->length < 0)
               ? 0
               : fail(p, STATUS_INVALID,
                      "Transfer-Encoding can only be chunked, without Content-Length");
}

/* 1 tells llhttp that no body follows. */
static int on_head_end(llhttp_t *parser)
{
    struct http_response *p = parser->data;
    p->status = parser->status_code;
    if (p->status < 100 || p->status > 599) {
        return fail(p, STATUS_INVALID, "its status is not between 100 and 599");
    }
    if (p->status < 200 && p->status != 101) {
        return 1;
    }
    if (value_end(p) != 0 || headers_index(p) != 0 || framing_read(p) != 0) {
        return HPE_USER;
    }
    p->state = p->status == 101 ? HTTP_RESPONSE_TUNNEL : HTTP_RESPONSE_BODY;
    return p->head_request || p->status == 101 || p->status == 204 || p->status == 304;
}

/* ---- The body ---- */

static int on_body(llhttp_t *parser, const char *at, size_t size)
{
    struct http_response *p = parser->data;
    return p->body != nullptr ? keep(p, p->body, at, size) : 0;
}

static int on_end(llhttp_t *parser)
{
    struct http_response *p = parser->data;
    if (p->state == HTTP_RESPONSE_BODY) {
        p->state = HTTP_RESPONSE_DONE;
        p->keep_alive = llhttp_should_keep_alive(parser) != 0;
    }
    return HPE_PAUSED;
}

static void message_begin(struct http_response *p)
{
    static const llhttp_settings_t settings = {
        .on_header_field = on_name,
        .on_header_field_complete = on_name_end,
        .on_header_value = on_value,
        .on_headers_complete = on_head_end,
        .on_body = on_body,
        .on_message_complete = on_end,
    };
    llhttp_init(&p->parser, HTTP_RESPONSE, &settings);
    p->parser.data = p;
    p->text.size = p->headers_count = 0;
    p->in_value = false;
}

void http_response_init(struct http_response *p, bool head_request)
{
    *p = (struct http_response){.length = -1, .head_request = head_request};
    message_begin(p);
}

void http_response_head_drop(struct http_response *p)
{
    buffer_close(&p->text);
    p->headers = nullptr;
    p->headers_count = 0;
}

void http_response_close(struct http_response *p)
{
    http_response_head_drop(p);
}

static struct status parser_fail(struct http_response *p, struct errmsg *msg)
{
    const char *reason = llhttp_get_error_reason(&p->parser);
    if (p->failure == STATUS_NOMEM) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    return status_fail(msg, STATUS_INVALID, "the response is malformed: %s",
                       p->failure != STATUS_OK ? p->reason
                       : reason != nullptr     ? reason
                                               : "no detail");
}

/* Advances `in`. A head is fed only up to its limit. */
static struct status step(struct http_response *p, struct bytes *in, struct errmsg *msg)
{
    size_t size = in->size;
    if (p->state == HTTP_RESPONSE_HEAD) {
        size_t left = HTTP_RESPONSE_HEAD_BYTES_MAX - p->head_bytes;
        if (left == 0) {
            return status_fail(msg, STATUS_INVALID, "the response's headers have more than %d KiB",
                               HTTP_RESPONSE_HEAD_BYTES_MAX >> 10);
        }
        if (p->text.capacity == 0 && !status_is_ok(buffer_reserve(&p->text, TEXT_BYTES_USUAL))) {
            return status_fail(msg, STATUS_NOMEM, "out of memory");
        }
        size = size < left ? size : left;
    }
    const char *data = (const char *)in->data;
    llhttp_errno_t error = llhttp_execute(&p->parser, data, size);
    if (p->failure != STATUS_OK || (error != HPE_OK && error != HPE_PAUSED)) {
        return parser_fail(p, msg);
    }
    if (error == HPE_PAUSED) {
        size = (size_t)(llhttp_get_error_pos(&p->parser) - data);
    }
    if (p->state == HTTP_RESPONSE_HEAD) {
        p->head_bytes += size;
        if (error == HPE_PAUSED) { /* An interim response has ended. */
            message_begin(p);
        }
    }
    *in = bytes_of(in->data + size, in->size - size);
    return status_ok();
}

struct status http_response_feed(struct http_response *p, struct bytes in, struct buffer *body,
                                 struct errmsg *msg)
{
    p->body = body;
    while (in.size > 0 && (p->state == HTTP_RESPONSE_HEAD || p->state == HTTP_RESPONSE_BODY)) {
        TRY(step(p, &in, msg));
    }
    p->body = nullptr;
    if (p->state == HTTP_RESPONSE_TUNNEL && body != nullptr &&
        !status_is_ok(buffer_append(body, in.data, in.size))) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    return status_ok();
}

struct status http_response_finish(struct http_response *p, struct errmsg *msg)
{
    if (p->state == HTTP_RESPONSE_HEAD) {
        return status_fail(msg, STATUS_INVALID,
                           p->head_bytes == 0 ? "the response is empty"
                                              : "the response ends within its headers");
    }
    if (p->state == HTTP_RESPONSE_BODY && (p->length >= 0 || (p->parser.flags & F_CHUNKED) != 0)) {
        return status_fail(msg, STATUS_INVALID,
                           p->length >= 0 ? "the response is shorter than its Content-Length"
                                          : "the response ends before its last chunk");
    }
    p->state = HTTP_RESPONSE_DONE;
    return status_ok();
}
