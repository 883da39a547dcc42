/* Relays the messages of `skep` to the leader, and their answers back (proto/frames.h). The CLI
 * waits for a leader and resumes logs itself, as on a direct connection, so what cannot go on here
 * is handed back to it. */
#include "scheduler/web/api/serve.h"

#include "proto/codec.h"
#include "proto/frames.h"
#include "proto/resend.h"
#include "proto/version.h"
#include "scheduler/web/upstream/call_stream.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

enum { LOG_QUEUE_BYTES_MAX = 8 << 20 }; /* for a client that reads slowly */

struct relayed {
    struct upstream_request upstream_request; /* its data is this struct */
    struct exchange *exchange;
    uint64_t request; /* the client's number */
    struct call_stream stream;
};

struct frames_relay {
    size_t count, open;
    bool begun, failed;
    struct buffer frames; /* not written yet */
    struct relayed items[];
};

bool serve_has_frames(const struct http_request *r)
{
    const char *type = http_header_find(r, "content-type");
    return type != nullptr && strcmp(type, FRAMES_TYPE) == 0;
}

/* ---- The response ---- */

static void on_drained(struct http_request *http)
{
    struct frames_relay *r = ((struct exchange *)http->data)->part;
    for (struct relayed *i = r->items; i < r->items + r->count; i++) {
        call_stream_consumed(&i->stream, &i->upstream_request);
    }
}

static void on_gone(struct http_request *http)
{
    exchange_free(http->data);
}

/* Writes the head, or if all is answered the whole response. */
static void head_write(struct exchange *x)
{
    static const struct http_handler handler = {.on_gone = on_gone, .on_drained = on_drained};
    struct frames_relay *r = x->part;
    /* Fields that this build does not know are lost here, as at an older leader. */
    const uint32_t leader = upstream_leader_speaks(x->front->upstream);
    char version[16];
    (void)snprintf(version, sizeof version, "%u",
                   leader < version_own.max ? leader : version_own.max);
    /* nginx gathers what it passes on, unless it is told not to. */
    const struct http_header headers[] = {{FRAMES_VERSION_HEADER, version},
                                          {FRAMES_CLUSTER_HEADER, x->front->identity->cluster.text},
                                          {"x-accel-buffering", "no"}};
    struct http_answer answer = {
        .status = 200, .type = FRAMES_TYPE, .headers = headers, .headers_count = countof(headers)};
    if (r->open == 0 || r->failed) {
        answer.body = bytes_of(r->frames.data, r->frames.size);
        exchange_respond(x, &answer);
        return;
    }
    r->begun = true;
    x->http->handler = &handler;
    exchange_name_gateways(x);
    http_stream_begin_paced(x->http, &answer);
}

static void on_silence(struct exchange *x);

/* May free the exchange. To the client, an answer that the response lacks is lost. */
static void frames_write(struct exchange *x)
{
    struct frames_relay *r = x->part;
    const bool ends = r->open == 0 || r->failed;
    if (!r->begun) {
        head_write(x);
        if (ends) {
            return;
        }
    }
    http_stream_write(x->http, bytes_of(r->frames.data, r->frames.size));
    buffer_close(&r->frames);
    if (ends) {
        for (struct relayed *i = r->items; i < r->items + r->count; i++) {
            http_stream_keep_window(x->http, &i->stream.output_window);
        }
        http_stream_end(x->http);
        exchange_free(x);
    } else {
        exchange_after(x, FRAMES_KEEPALIVE_MS, on_silence);
    }
}

static void on_silence(struct exchange *x)
{
    struct frames_relay *r = x->part;
    r->failed = !status_is_ok(frame_put(&r->frames, nullptr));
    frames_write(x);
}

static void answer_put(struct relayed *i, struct message answer)
{
    struct frames_relay *r = i->exchange->part;
    answer.request = i->request;
    r->failed = r->failed || !status_is_ok(frame_put(&r->frames, &answer));
    r->open -= frame_ends_request(&answer);
}

/* Ends the request with a reply of our own. */
static void reply_put(struct relayed *i, enum status_code code, const char *text)
{
    const struct verdict v = {.code = code};
    upstream_request_cancel(&i->upstream_request);
    answer_put(i, (struct message){.type = MESSAGE_REPLY,
                                   .reply = {.code = code,
                                             .message = text,
                                             .retry_after_ms =
                                                 code == STATUS_LIMIT ? verdict_retry_ms(&v) : 0}});
}

static void on_answer(struct upstream_request *e, const struct message *m)
{
    struct relayed *i = e->data;
    struct exchange *x = i->exchange;
    if (m->type == MESSAGE_CREDIT) {
        return;
    }
    if (e->why != nullptr && m->reply.code == STATUS_UNAVAILABLE) {
        reply_put(i, STATUS_NOT_LEADER, m->reply.message);
    } else if (m->type == MESSAGE_ITEMS && call_stream_take(&i->stream, m).code != STATUS_OK) {
        reply_put(i, STATUS_UNKNOWN, "a part of the output was lost");
    } else {
        answer_put(i, *m);
    }
    if (m->type == MESSAGE_LOG_DATA && !m->log_data.end &&
        ((struct frames_relay *)x->part)->begun &&
        http_stream_queued(x->http) > LOG_QUEUE_BYTES_MAX) {
        reply_put(i, STATUS_NOT_LEADER, "the log is read too slowly");
    }
    frames_write(x);
}

static void on_stop(struct exchange *x)
{
    struct frames_relay *r = x->part;
    for (struct relayed *i = r->items; i < r->items + r->count; i++) {
        if (i->upstream_request.upstream != nullptr) {
            reply_put(i, STATUS_NOT_LEADER, "skep-web stops");
        }
    }
    frames_write(x);
}

/* ---- The request ---- */

/* Reads all messages before the first is sent, so that a wrong body has no effect. */
static struct status messages_read(const struct exchange *x, struct arena *a, struct message **out,
                                   size_t *count, struct errmsg *msg)
{
    struct bytes payloads[FRAMES_MAX], rest = x->http->body;
    size_t n = 0;
    while (n < FRAMES_MAX && frame_take(&rest, &payloads[n]) == FRAME_WHOLE) {
        n++;
    }
    if (n == 0 || rest.size > 0) {
        return status_fail(msg, STATUS_INVALID,
                           "the body must be 1 to %d whole frames of at most %d bytes", FRAMES_MAX,
                           FRAME_BYTES_MAX);
    }
    struct message *all = arena_zalloc(a, n, sizeof *all);
    TRY(status_of(all == nullptr ? STATUS_NOMEM : STATUS_OK));
    for (size_t i = 0; i < n; i++) {
        if (!status_is_ok(message_decode(payloads[i], a, &all[i], msg))) {
            return status_prefix(msg, status_of(STATUS_INVALID), "frame %zu", i + 1);
        }
        if (all[i].type != x->message_type) {
            return status_fail(msg, STATUS_INVALID, "frame %zu: %s, but the path names %s", i + 1,
                               message_type_name(all[i].type), x->name.text);
        }
        TRY(serve_admit(x, &all[i], msg));
    }
    *out = all;
    *count = n;
    return status_ok();
}

static void message_send(struct exchange *x, struct relayed *i, const struct message *m)
{
    struct errmsg msg = {.text = ""};
    *i = (struct relayed){.upstream_request = {.credential = exchange_credential(x),
                                               .address = x->address,
                                               .host = x->host,
                                               .hurry_ms = SERVE_FRAMES_PATIENCE_MS,
                                               .patient = true,
                                               .relayed = true,
                                               .answered = on_answer,
                                               .data = i},
                          .exchange = x,
                          .request = m->request};
    const struct status s =
        upstream_request_start(x->front->upstream, &i->upstream_request, m, &msg);
    if (!status_is_ok(s)) {
        const bool again = s.code == STATUS_LIMIT && message_only_reads(m->type);
        reply_put(i, again ? STATUS_NOT_LEADER : s.code, msg.text);
    }
}

static void relay_close(struct exchange *x)
{
    struct frames_relay *r = x->part;
    for (size_t i = 0; i < r->count; i++) {
        upstream_request_cancel(&r->items[i].upstream_request);
        call_stream_close(&r->items[i].stream);
    }
    buffer_close(&r->frames);
}

static void relay_start(struct exchange *x, const struct message *all, size_t count)
{
    struct frames_relay *r = exchange_part(x, sizeof *r + count * sizeof r->items[0], relay_close);
    if (r == nullptr) {
        return;
    }
    http_body_drop(x->http);
    r->count = r->open = count;
    for (size_t i = 0; i < count; i++) {
        message_send(x, &r->items[i], &all[i]);
    }
    const bool waits = x->message_type == MESSAGE_LOGS || x->message_type == MESSAGE_OUTCOME_QUERY;
    exchange_after(x, FRAMES_KEEPALIVE_MS, on_silence);
    if (waits && !exchange_on_stop(x, on_stop)) {
        on_stop(x);
    } else if (r->open < count) {
        frames_write(x);
    }
}

void serve_frames(struct exchange *x)
{
    struct errmsg msg = {.text = ""};
    struct arena a = {};
    struct message *all = nullptr;
    size_t count = 0;
    const struct status s = messages_read(x, &a, &all, &count, &msg);
    if (status_is_ok(s)) {
        relay_start(x, all, count);
    } else {
        exchange_fail(x, s, msg.text);
    }
    arena_close(&a);
}
