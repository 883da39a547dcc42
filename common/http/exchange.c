/* A request from its head to the end of its answer: what both versions of HTTP have in common. */
#include "common/http/session.h"

#include "common/check.h"
#include "common/http/target.h"
#include "common/mem.h"
#include "common/share.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <utlist.h>

enum { REFUSAL_TEXT_BYTES = 160 };

static struct http_exchange *exchange_of(struct http_request *r)
{
    return (struct http_exchange *)r;
}

struct http_exchange *http_exchange_new(struct http_session *s, size_t headers_count,
                                        size_t text_bytes)
{
    size_t bytes =
        sizeof(struct http_exchange) + headers_count * sizeof(struct http_header) + text_bytes;
    struct http_exchange *x = mem_alloc(bytes);
    if (x == nullptr) {
        s->broken = true;
        return nullptr;
    }
    *x = (struct http_exchange){
        .request = {.method = "",
                    .path = "",
                    .query = "",
                    .address = s->address,
                    .listener = s->listener,
                    .headers = x->headers,
                    .version = s->protocol->version,
                    .secure = s->secure && !s->forwarded,
                    .forwarded = s->forwarded,
                    .forward_note = s->forward_note,
                    .side_port = s->side_port,
                    .length = -1,
                    .body_bytes_max = s->shared->config.limits.body_bytes_max},
        .session = s,
        .holder = s->shared->holders,
        .rate_received = s->received,
        .rate_ms = s->shared->now_ms,
        .bytes = bytes,
        .text = (char *)(x->headers + headers_count),
    };
    DL_APPEND(s->exchanges, x);
    s->heads_bytes += bytes;
    s->shared->stats.heads_bytes += bytes;
    return x;
}

void http_exchange_free(struct http_exchange *x)
{
    struct http_session *s = x->session;
    http_exchange_gone(x);
    http_body_drop(&x->request);
    s->pending_bytes -= x->pending.size;
    buffer_close(&x->pending);
    stream_window_close(&x->window);
    DL_DELETE(s->exchanges, x);
    s->heads_bytes -= x->bytes;
    s->shared->stats.heads_bytes -= x->bytes;
    if (x->request.path[0] != '\0') { /* What was no request keeps no connection open. */
        s->quiet_ms = s->shared->now_ms;
    }
    mem_free(x);
}

const char *http_header_find(const struct http_request *r, const char *name)
{
    for (size_t i = 0; i < r->headers_count; i++) {
        if (r->headers[i].name[0] == name[0] && strcmp(r->headers[i].name, name) == 0) {
            return r->headers[i].value;
        }
    }
    return nullptr;
}

static void upload_end(struct http_exchange *x)
{
    if (x->older != nullptr) {
        DL_DELETE2(x->holder->uploads, x, older, younger);
        x->older = nullptr;
    }
}

bool http_body_is_whole(const struct http_request *r)
{
    return ((const struct http_exchange *)r)->delivered;
}

void http_body_drop(struct http_request *r)
{
    struct http_exchange *x = exchange_of(r);
    CHECK(x->whole || x->answered || !x->owned || x->body.size == x->body_at);
    x->session->shared->stats.bodies_bytes -= x->body.size;
    x->holder->bytes -= x->body.size;
    upload_end(x);
    buffer_close(&x->body);
    x->body_at = 0;
    r->body = bytes_of(nullptr, 0);
}

static void release(struct http_exchange *x)
{
    x->session->holder = x->request.body_holder;
    struct http_stats *stats = &x->session->shared->stats;
    CHECK(x->owned);
    x->owned = false;
    stats->requests--;
    stats->streams -= x->streamed;
    x->session->paced -= x->paced;
}

void http_exchange_gone(struct http_exchange *x)
{
    struct http_shared *shared = x->session->shared;
    if (x->owned) {
        release(x);
        shared->stats.gone_total++;
        if (x->request.handler != nullptr) {
            x->request.handler->on_gone(&x->request);
        } else if (shared->config.on_gone != nullptr) {
            shared->config.on_gone(shared->config.data, &x->request);
        }
    }
}

/* --- the answer --- */

static const char *date_now(struct http_shared *shared)
{
    time_t now = time(nullptr);
    struct tm parts;
    if (now != shared->date_s && gmtime_r(&now, &parts) != nullptr) {
        shared->date_s = now;
        (void)strftime(shared->date, sizeof shared->date, "%a, %d %b %Y %H:%M:%S GMT", &parts);
    }
    return shared->date;
}

/* Writes from the end of the room. */
static const char *decimal(uint64_t number, char *room_end)
{
    char *at = room_end;
    *--at = '\0';
    do {
        *--at = (char)('0' + number % 10);
        number /= 10;
    } while (number > 0);
    return at;
}

static bool has_control(const char *value)
{
    for (const unsigned char *c = (const unsigned char *)value; *c != '\0'; c++) {
        if ((*c < ' ' && *c != '\t') || *c == 0x7f) {
            return true;
        }
    }
    return false;
}

static bool answer_has(const struct http_answer *answer, const char *name)
{
    for (size_t i = 0; i < answer->headers_count; i++) {
        if (strcmp(answer->headers[i].name, name) == 0) {
            return true;
        }
    }
    return false;
}

static bool status_has_body(unsigned status)
{
    return status != 204 && status != 304;
}

static bool is_head(const struct http_exchange *x)
{
    return strcmp(x->request.method, "HEAD") == 0;
}

static void head_fill(struct http_head *head, const struct http_exchange *x,
                      const struct http_answer *answer)
{
    struct http_shared *shared = x->session->shared;
    const struct http_config *config = &shared->config;
    CHECK((answer->status >= 200 && answer->status <= 599) || x->tunnel);
    const bool has_extra = x->request.extra.name != nullptr && !has_control(x->request.extra.value);
    CHECK(answer->headers_count + config->headers_count + x->request.strict_transport + has_extra <=
          HTTP_ANSWER_HEADERS_MAX);
    struct http_header *field = head->fields;
    *field++ = (struct http_header){"date", date_now(shared)};
    if (answer->type != nullptr && !has_control(answer->type)) {
        *field++ = (struct http_header){"content-type", answer->type};
    }
    bool announced = x->streamed || (answer->relayed && is_head(x));
    if (status_has_body(answer->status) && !x->tunnel && (answer->sized || !announced)) {
        uint64_t length = announced ? answer->length : answer->body.size;
        *field++ = (struct http_header){"content-length",
                                        decimal(length, head->length + sizeof head->length)};
    }
    for (size_t i = 0; i < config->headers_count && !answer->relayed; i++) {
        if (!answer_has(answer, config->headers[i].name)) {
            *field++ = config->headers[i];
        }
    }
    if (has_extra) {
        *field++ = x->request.extra;
    }
    if (x->request.strict_transport) {
        *field++ = (struct http_header){"strict-transport-security", "max-age=31536000"};
    }
    for (size_t i = 0; i < answer->headers_count; i++) {
        if (!has_control(answer->headers[i].value)) {
            *field++ = answer->headers[i];
        }
    }
    head->status = answer->status;
    head->count = (size_t)(field - head->fields);
}

/* x->streamed is set before. With x->ended the protocol knows that nothing follows `body`. */
static void answer_write(struct http_exchange *x, const struct http_answer *answer, bool refusal)
{
    struct http_session *s = x->session;
    const struct http_request *r = &x->request;
    struct http_head head;
    head_fill(&head, x, answer);
    bool bodyless = !status_has_body(answer->status) || is_head(x);
    CHECK(!x->answered);
    x->answered = true;
    x->ended = bodyless || !x->streamed;
    x->discard = !x->whole && !refusal && !x->expects && r->length >= 0 &&
                 (uint64_t)r->length - x->received <= HTTP_DISCARD_BYTES_MAX;
    s->shared->stats.answers_total[x->tunnel ? 0 : answer->status / 100 - 2]++;
    s->protocol->answer(x, &head, bodyless || x->streamed ? bytes_of(nullptr, 0) : answer->body);
    s->shared->wake(s);
}

void http_respond(struct http_request *r, const struct http_answer *answer)
{
    struct http_exchange *x = exchange_of(r);
    release(x);
    if (!x->aborted) {
        answer_write(x, answer, false);
    }
    http_body_drop(r);
}

void http_forward_begin(struct http_request *r, const char *note)
{
    static const struct http_header upgrade = {"upgrade", "websocket"};
    struct http_exchange *x = exchange_of(r);
    CHECK(r->version == 1 && !r->old && strlen(note) < HTTP_FORWARD_NOTE_BYTES);
    memcpy(x->session->forward_note, note, strlen(note) + 1);
    x->tunnel = x->session->forwarded = true;
    http_respond(r, &(struct http_answer){.status = 101, .headers = &upgrade, .headers_count = 1});
}

static void ended_note(struct http_exchange *x)
{
    x->session->gone_due |= x->owned;
    x->session->shared->wake(x->session);
}

void http_exchange_end(struct http_exchange *x)
{
    if (!x->ended) {
        x->ended = true;
        x->cut |= x->sized && x->left > 0;
        x->session->protocol->end(x);
    }
    ended_note(x);
}

void http_exchange_abort(struct http_exchange *x)
{
    if (!x->aborted) {
        x->aborted = x->answered = x->ended = true;
        x->discard = false;
        x->session->protocol->abort(x);
    }
    ended_note(x);
}

void http_stream_begin(struct http_request *r, const struct http_answer *answer,
                       size_t queue_bytes_max)
{
    static const char events[] = "text/event-stream";
    struct http_exchange *x = exchange_of(r);
    struct http_session *s = x->session;
    CHECK(x->owned && !x->streamed);
    x->streamed = true;
    x->events = !answer->relayed && !answer->sized && answer->type != nullptr &&
                strncmp(answer->type, events, sizeof events - 1) == 0;
    x->sized = answer->sized && !x->tunnel;
    x->left = answer->length;
    x->queue_bytes_max = queue_bytes_max != 0 ? queue_bytes_max : HTTP_STREAM_QUEUE_BYTES;
    x->turn = s->turn;
    x->written_ms = s->shared->now_ms;
    s->shared->stats.streams++;
    if (r->upload && answer->status < 300) {
        http_upload_proceed(r); /* The owner may still want the body, and cannot ask later. */
    }
    if (!x->aborted) {
        answer_write(x, answer, false);
    }
    http_stream_write(r, answer->body);
    if (!http_upload_is_open(x)) {
        http_body_drop(r);
    }
    if (x->ended || (s->stopping && (!x->paced || x->tunnel))) {
        http_exchange_end(x);
    }
}

void http_stream_begin_paced(struct http_request *r, const struct http_answer *answer)
{
    struct http_exchange *x = exchange_of(r);
    x->tunnel = answer->status == 101;
    CHECK(r->handler != nullptr && (!x->tunnel || (x->whole && r->version == 1 && !r->old)));
    x->paced = x->session->patient = true;
    x->session->paced++;
    http_stream_begin(r, answer, SIZE_MAX);
}

void http_tunnel_pause(struct http_request *r, bool paused)
{
    struct http_exchange *x = exchange_of(r);
    CHECK(x->owned && x->tunnel);
    if (x->paused != paused) {
        x->paused = paused;
        x->session->shared->wake(x->session);
    }
}

void http_stream_write(struct http_request *r, struct bytes piece)
{
    struct http_exchange *x = exchange_of(r);
    struct http_session *s = x->session;
    CHECK(x->owned && x->streamed);
    if (x->ended || piece.size == 0) {
        return;
    }
    if (x->turn != s->turn && s->protocol->queued(x) > x->queue_bytes_max) {
        s->shared->stats.refusals_total[HTTP_CAUSE_NOT_READING]++;
        http_exchange_abort(x);
        return;
    }
    x->turn = s->turn;
    CHECK(!x->sized || piece.size <= x->left);
    x->left -= x->sized ? piece.size : 0;
    x->written_ms = s->shared->now_ms;
    x->undrained = x->paced;
    x->mid_event = piece.size < 2 || memcmp(piece.data + piece.size - 2, "\n\n", 2) != 0;
    s->protocol->write(x, piece);
    s->shared->wake(s);
}

size_t http_stream_queued(struct http_request *r)
{
    const struct http_exchange *x = exchange_of(r);
    return x->ended ? 0 : x->session->protocol->queued(x);
}

struct http_kept_window {
    struct stream_window window;
    struct http_kept_window *next;
};

void http_stream_keep_window(struct http_request *r, struct stream_window *w)
{
    struct http_session *s = exchange_of(r)->session;
    struct http_kept_window *kept = w->extra > 0 ? mem_alloc(sizeof *kept) : nullptr;
    if (kept != nullptr) {
        *kept = (struct http_kept_window){.window = *w, .next = s->kept_windows};
        s->kept_windows = kept;
        w->extra = 0;
    }
}

void http_session_windows_free(struct http_session *s)
{
    while (s->kept_windows != nullptr) {
        struct http_kept_window *kept = s->kept_windows;
        s->kept_windows = kept->next;
        stream_window_close(&kept->window);
        mem_free(kept);
    }
}

void http_stream_end(struct http_request *r)
{
    struct http_exchange *x = exchange_of(r);
    CHECK(x->streamed);
    release(x);
    http_exchange_end(x);
    http_body_drop(r); /* of an upload */
}

void http_stream_abort(struct http_request *r)
{
    struct http_exchange *x = exchange_of(r);
    x->cut = !x->ended;
    http_stream_end(r);
}

static void refusal_answer(struct http_exchange *x, const struct http_refusal *refusal)
{
    static const struct http_header retry = {"retry-after", "1"};
    const struct http_config *config = &x->session->shared->config;
    struct buffer body = {};
    struct http_answer answer = {
        .status = refusal->status, .headers = &retry, .headers_count = refusal->status == 503};
    if (config->refusal_format != nullptr) {
        answer.type = config->refusal_format(config->data, refusal, &body);
    }
    if (answer.type == nullptr) {
        answer.type = "text/plain";
        body.size = 0;
        if (!status_is_ok(buffer_printf(&body, "%s\n", refusal->text))) {
            answer.type = nullptr;
        }
    }
    answer.body = bytes_of(body.data, body.size);
    answer_write(x, &answer, true);
    buffer_close(&body);
}

void http_exchange_refuse(struct http_exchange *x, enum http_cause cause, unsigned status,
                          const char *format, ...)
{
    char text[REFUSAL_TEXT_BYTES];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    const struct http_refusal refusal = {cause, status, text};
    x->session->shared->stats.refusals_total[cause]++;
    x->request.refusal = &refusal;
    http_exchange_gone(x);
    x->request.refusal = nullptr;
    if (x->answered) {
        http_exchange_abort(x);
    } else {
        refusal_answer(x, &refusal);
    }
    http_body_drop(&x->request);
}

/* --- the request --- */

/* What is wrong with the head, or NULL. */
static const char *head_fault(const struct http_request *r)
{
    if (r->host == nullptr) {
        return "the request has no Host header";
    }
    for (size_t i = 0; i < r->headers_count; i++) {
        const struct http_header *h = &r->headers[i];
        if (h->value != r->host && h->name[0] == 'h' && strcmp(h->name, "host") == 0 &&
            (r->version == 1 || strcasecmp(h->value, r->host) != 0)) {
            return "the request names more than one host";
        }
    }
    return nullptr;
}

/* The holder's oldest upload if that has taken longer than rate_ms, else NULL. */
static struct http_exchange *slow_upload(const struct http_shared *shared,
                                         const struct http_holder *holder)
{
    struct http_exchange *x = holder->uploads;
    return x != nullptr && shared->now_ms - x->upload_ms > shared->config.limits.rate_ms ? x
                                                                                         : nullptr;
}

/* The request to refuse when x's body does not fit. It is never that of a smaller holder. */
static struct http_exchange *upload_to_refuse(struct http_exchange *x)
{
    const struct http_shared *shared = x->session->shared;
    const struct http_holder *largest = x->holder;
    for (size_t i = 0; i < HTTP_HOLDERS; i++) {
        largest = shared->holders[i].bytes > largest->bytes ? &shared->holders[i] : largest;
    }
    struct http_exchange *slow = slow_upload(shared, largest);
    slow = slow != nullptr ? slow : slow_upload(shared, x->holder);
    return slow != nullptr ? slow : x;
}

static bool holder_fits(const struct http_exchange *x, uint64_t more)
{
    const struct http_shared *shared = x->session->shared;
    const struct share_use use = {x->holder->bytes + more, shared->stats.bodies_bytes + more};
    return share_fits(use, shared->config.limits.bodies_bytes_max);
}

bool http_body_move(struct http_request *r, uint64_t holder)
{
    struct http_exchange *x = exchange_of(r);
    const bool uploads = x->older != nullptr;
    upload_end(x);
    x->holder->bytes -= x->body.size;
    r->body_holder = holder;
    x->holder = &x->session->shared->holders[holder % HTTP_HOLDERS];
    x->holder->bytes += x->body.size;
    if (uploads) {
        DL_APPEND2(x->holder->uploads, x, older, younger);
    }
    return !x->whole || holder_fits(x, 0); /* Else the next piece is checked. */
}

/* Is there room for a body of `total` bytes, `more` of them not counted yet? Refuses if not. */
static bool body_fits(struct http_exchange *x, uint64_t total, uint64_t more)
{
    const struct http_limits *limits = &x->session->shared->config.limits;
    struct http_request *r = &x->request;
    const size_t most = r->upload_bytes_max != 0 ? r->upload_bytes_max : r->body_bytes_max;
    if (total > most) {
        http_exchange_refuse(x, HTTP_CAUSE_BODY_SIZE, 413, "the body has more than %zu bytes",
                             most);
    } else if (total > r->body_bytes_max && !r->upload) {
        http_upload_begin(r);
    }
    more = r->upload && x->received == 0 ? HTTP_UPLOAD_AHEAD_BYTES : more; /* at its head */
    while (http_exchange_takes_body(x) && !holder_fits(x, more)) {
        http_exchange_refuse(upload_to_refuse(x), HTTP_CAUSE_MEMORY, 503,
                             "the bodies of all requests together would have more than their "
                             "share of %zu bytes",
                             limits->bodies_bytes_max);
    }
    return http_exchange_takes_body(x);
}

void http_exchange_begin(struct http_exchange *x, char *target)
{
    struct http_shared *shared = x->session->shared;
    struct http_request *r = &x->request;
    struct http_target parts;
    const char *fault = http_target_split(target, &parts);
    fault = fault != nullptr ? fault : head_fault(r);
    const char *expect = http_header_find(r, "expect");
    if (fault != nullptr) {
        http_exchange_refuse(x, HTTP_CAUSE_MALFORMED, 400, "%s", fault);
        return;
    }
    if (expect != nullptr && strcasecmp(expect, "100-continue") != 0) {
        http_exchange_refuse(x, HTTP_CAUSE_MALFORMED, 417, "Expect can only be 100-continue");
        return;
    }
    r->path = parts.path;
    r->query = parts.query;
    r->host = parts.host != nullptr ? parts.host : r->host;
    x->expects = expect != nullptr && !x->whole;
    x->owned = x->session->served = true;
    shared->stats.requests++;
    shared->stats.requests_total[r->version - 1]++;
    if (shared->config.on_head != nullptr) {
        shared->config.on_head(shared->config.data, r);
    }
    if (x->answered) {
        return;
    }
    x->holder = &shared->holders[r->body_holder % HTTP_HOLDERS];
    if (x->whole) {
        http_exchange_finish(x);
    } else if (r->length >= 0 && !body_fits(x, (uint64_t)r->length, (uint64_t)r->length)) {
        return;
    } else if (r->upload) {
        r->handler->on_upload(r);
    } else if (x->expects) {
        x->expects = false;
        x->session->protocol->proceed(x);
    }
}

void http_exchange_body(struct http_exchange *x, struct bytes piece)
{
    struct http_shared *shared = x->session->shared;
    x->received += piece.size;
    x->session->received += piece.size;
    x->session->received_ms = shared->now_ms;
    if (!http_exchange_takes_body(x) || !body_fits(x, x->received, piece.size)) {
        return;
    }
    /* The memory grows with what comes, not with what is announced: announcing costs nothing. */
    if (status_is_ok(buffer_append(&x->body, piece.data, piece.size))) {
        shared->stats.bodies_bytes += piece.size;
        x->holder->bytes += piece.size;
        if (x->older == nullptr) {
            x->upload_ms = shared->now_ms;
            DL_APPEND2(x->holder->uploads, x, older, younger);
        }
        if (x->request.upload) {
            x->request.handler->on_upload(&x->request);
        }
    } else {
        http_exchange_refuse(x, HTTP_CAUSE_MEMORY, 503, "the server has no memory for the body");
    }
}

void http_exchange_finish(struct http_exchange *x)
{
    const struct http_config *config = &x->session->shared->config;
    x->whole = true;
    upload_end(x);
    if (http_upload_is_open(x)) {
        x->request.handler->on_upload(&x->request);
    } else if (!x->answered) {
        x->request.body = bytes_of(x->body.data, x->body.size);
        x->delivered = true;
        if (x->request.handler != nullptr) {
            x->request.handler->on_request(&x->request);
        } else {
            config->on_request(config->data, &x->request);
        }
    }
}
