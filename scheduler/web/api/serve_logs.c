/* Logs as server-sent events, a line each, or as a text file. The stream begins with the first
 * answer that is no refusal, so that a refusal has its own status; an instance that is silent sends
 * none, and the stream begins when no refusal has come for a while.
 *
 * The request to the leader is sent again with the cursor's positions after a leader change, and
 * after a pause for a client that reads slowly or for a burst of short lines. */
#include "scheduler/web/api/serve.h"

#include "common/dates.h"
#include "proto/log_cursor.h"
#include "proto/log_search.h"
#include "scheduler/web/api/log_event_id.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    LINE_BYTES_MAX = 64 << 10, /* the rest of a longer line is the next event */
    QUEUE_BYTES_MAX = 16 << 20,
    PAUSE_BYTES = 8 << 20, /* queued for the client */
    RESUME_BYTES = 1 << 20,
    PARTIAL_BYTES_MAX = 1 << 20, /* of all unfinished lines; beyond that they are sent in parts */
    MATCHES_BYTES_MAX = 4 << 20,
    PAUSE_MS = 100,
    SILENCE_MS = 1000,
    /* An event has some hundred bytes beside its text. So a stream earns its lines, by the log's
     * bytes and by time. A stream that follows waits for the lines that it has not earned. Any
     * other stream must end, so those lines are `missed`. */
    LINES_SAVED_MAX = 32768,
    BYTES_A_LINE = 16,
    LINES_A_MS = 10,
};

struct tail {
    struct logs request;
    struct log_cursor cursor;
    struct log_event_id id;
    struct log_search search;
    struct log_matches last; /* count_max 0: lines are sent as they come */
    bool follows_last;       /* the stream goes on once those are sent */
    bool download;
    size_t partial_bytes;
    bool begun;
    bool answered; /* since the request was last sent */
    uint64_t lines_left, earned_ms;
    bool outpaced; /* the cursor is before lines that the stream has not earned yet */
    struct buffer events;
    enum status_code code; /* of the last instance that failed */
    struct errmsg why;
};

static void dropped_note(struct tail *t, struct status added)
{
    if (!status_is_ok(added)) {
        t->code = status_fail(&t->why, STATUS_NOMEM, "log lines were dropped: out of memory").code;
    }
}

static void event_add(struct exchange *x, const char *id, const char *name)
{
    struct tail *t = x->part;
    dropped_note(t, x->json.failed
                        ? status_of(STATUS_NOMEM)
                        : http_event_format(&t->events, id, name, json_out_bytes(&x->json)));
    json_out_reset(&x->json);
}

static void text_add(struct tail *t, const char *time, const char *source, struct bytes text)
{
    dropped_note(t, buffer_printf(&t->events, "%s %s ", time, source));
    dropped_note(t, buffer_append(&t->events, text.data, text.size));
    dropped_note(t, buffer_put_u8(&t->events, '\n'));
}

/* time: empty if it is not known. */
static void line_event_add(struct exchange *x, const struct log_place *s, const char *time,
                           bool redrawn)
{
    struct tail *t = x->part;
    char id[LOG_EVENT_ID_BYTES];
    log_event_id_format(&t->id, id);
    json_out_begin(&x->json, nullptr, '{');
    if (time[0] == '\0') {
        json_out_null(&x->json, "time");
    } else {
        json_out_text(&x->json, "time", time);
    }
    if (t->request.application) {
        json_out_text(&x->json, "function", s->function.text);
    }
    json_out_id(&x->json, "instance", s->instance, INSTANCE_PREFIX);
    json_out_text(&x->json, "node", s->node.text);
    json_out_string(&x->json, "text", bytes_of(s->line.data, s->line.size));
    if (redrawn) {
        json_out_text(&x->json, "end", "\r");
    }
    if (s->attempt != 0) {
        json_out_number(&x->json, "attempt", s->attempt);
    }
    json_out_end(&x->json, '}');
    event_add(x, id, "line");
    t->lines_left -= t->lines_left > 0;
}

/* Agents select only roughly, by time and by search, so unwanted lines can arrive. */
static bool is_wanted(const struct exchange *x, const struct log_place *s)
{
    const struct tail *t = x->part;
    return (s->time_ms == 0 || s->time_ms >= params_number(&x->params, PARAM_SINCE_MS, 0)) &&
           s->attempt == params_number(&x->params, PARAM_ATTEMPT, s->attempt) &&
           log_search_matches(&t->search, bytes_of(s->line.data, s->line.size));
}

/* end: the offset behind the line. redrawn: it ends with a carriage return instead of a newline. */
static void line_end(struct exchange *x, struct log_place *s, uint64_t end, bool redrawn)
{
    struct tail *t = x->part;
    char date[DATE_STRING_BYTES], time[DATE_STRING_BYTES + 4] = "", id[ID_STRING_BYTES];
    t->partial_bytes -= s->line.size;
    if (!is_wanted(x, s)) {
        buffer_close(&s->line);
        return;
    }
    if (s->time_ms != 0) {
        date_format(s->time_ms, date);
        (void)snprintf(time, sizeof time, "%.19s.%03uZ", date, (unsigned)(s->time_ms % 1000));
    }
    const size_t before = t->events.size;
    if (t->download) {
        id_format(s->instance, INSTANCE_PREFIX, id);
        char source[sizeof s->function + sizeof id];
        (void)snprintf(source, sizeof source, "%s %s", s->function.text, id);
        text_add(t, s->time_ms == 0 ? "-" : time, t->request.application ? source : id,
                 bytes_of(s->line.data, s->line.size));
    } else {
        log_event_id_advance(&t->id, (struct log_position){s->instance, end}, s->time_ms);
        line_event_add(x, s, time, redrawn);
    }
    if (t->last.count_max > 0 && t->events.size > before) {
        const struct bytes match = bytes_of(t->events.data + before, t->events.size - before);
        dropped_note(t, log_matches_add(&t->last, match));
        t->events.size = before;
    }
    buffer_close(&s->line);
}

static void partial_end(struct exchange *x, struct log_place *s, uint64_t end)
{
    if (s->line.size > 0) {
        line_end(x, s, end, false);
    }
}

/* A note of the leader has a message instead of an instance. */
static void missed_add(struct exchange *x, struct id128 instance, uint64_t bytes, const char *note)
{
    struct tail *t = x->part;
    if (t->download) {
        char id[ID_STRING_BYTES], lost[ID_STRING_BYTES + 80];
        id_format(instance, INSTANCE_PREFIX, id);
        (void)snprintf(lost, sizeof lost, "%" PRIu64 " bytes of %s are no longer available", bytes,
                       id);
        note = note != nullptr ? note : lost;
        text_add(t, "-", "skep:", bytes_of(note, strlen(note)));
        return;
    }
    json_out_begin(&x->json, nullptr, '{');
    if (note != nullptr) {
        json_out_text(&x->json, "message", note);
    } else {
        json_out_id(&x->json, "instance", instance, INSTANCE_PREFIX);
    }
    json_out_number(&x->json, "bytes", bytes);
    json_out_end(&x->json, '}');
    event_add(x, nullptr, "missed");
}

static void lines_earn(struct tail *t, size_t bytes, uint64_t now_ms)
{
    uint64_t saved = t->lines_left + (now_ms - t->earned_ms) * LINES_A_MS;
    t->lines_left = (saved < LINES_SAVED_MAX ? saved : LINES_SAVED_MAX) + 1 + bytes / BYTES_A_LINE;
    t->earned_ms = now_ms;
}

static void lines_add(struct exchange *x, struct log_place *s, const struct log_data *d)
{
    struct tail *t = x->part;
    lines_earn(t, d->data.size, uv_now(x->front->loop));
    for (size_t at = 0; at < d->data.size;) {
        const uint8_t *from = d->data.data + at, *end = memchr(from, '\n', d->data.size - at);
        if (end != nullptr && t->lines_left == 0 && t->request.follow) {
            s->offset = d->offset + at;
            t->outpaced = true;
            return;
        }
        if (end != nullptr && t->lines_left == 0) {
            const uint8_t *last = memrchr(from, '\n', d->data.size - at);
            missed_add(x, d->instance, (size_t)(last + 1 - from), nullptr);
            at += (size_t)(last + 1 - from);
            continue;
        }
        /* A follower gets a progress bar as it moves: an unfinished line up to its last return. */
        if (end == nullptr && t->request.follow && t->search.size == 0) {
            end = memrchr(from, '\r', d->data.size - at);
        }
        size_t size = end == nullptr ? d->data.size - at : (size_t)(end - from);
        size_t room = LINE_BYTES_MAX - s->line.size, taken = size < room ? size : room;
        if (s->line.size == 0) {
            s->time_ms = log_data_time(d, d->offset + at);
        }
        bool appended = status_is_ok(buffer_append(&s->line, from, taken));
        x->json.failed = x->json.failed || !appended;
        t->partial_bytes += appended ? taken : 0;
        at += taken + (taken == size && end != nullptr);
        if (taken < size || end != nullptr) {
            line_end(x, s, d->offset + at, taken == size && *end == '\r');
        }
    }
}

static void tail_begin(struct exchange *x)
{
    struct tail *t = x->part;
    if (!t->begun && t->answered && t->code == STATUS_OK) {
        exchange_name_gateways(x);
    }
    if (!t->begun && t->download) {
        struct name file = x->name;
        char value[sizeof file.text + 32];
        if (strchr(file.text, '/') != nullptr) {
            *strchr(file.text, '/') = '-';
        }
        (void)snprintf(value, sizeof value, "attachment; filename=\"%s.log\"", file.text);
        const struct http_answer answer = {.status = 200,
                                           .type = "text/plain; charset=utf-8",
                                           .headers =
                                               &(struct http_header){"content-disposition", value},
                                           .headers_count = 1};
        http_stream_begin(x->http, &answer, QUEUE_BYTES_MAX);
    } else if (!t->begun) {
        exchange_stream_begin(x, QUEUE_BYTES_MAX);
    }
    t->begun = true;
}

static void on_silence(struct exchange *x)
{
    if (x->upstream_request.to != nullptr) {
        tail_begin(x);
    } else {
        exchange_after(x, SILENCE_MS, on_silence);
    }
}

static void data_add(struct exchange *x, struct log_data d)
{
    struct tail *t = x->part;
    struct log_place *oldest = t->cursor.places;
    if (HASH_COUNT(oldest) == LOG_INSTANCES_MAX) { /* The cursor may forget it. */
        partial_end(x, oldest, oldest->offset);
    }
    struct log_place *s = log_cursor_take(&t->cursor, &d);
    if (s == nullptr) {
        return;
    }
    if (d.missed > 0 || (d.data.size > 0 && d.attempt != s->attempt)) {
        partial_end(x, s, d.offset - d.missed); /* Its rest is not what comes next. */
        s->attempt = d.attempt;
    }
    if (d.missed > 0) {
        missed_add(x, d.instance, d.missed, nullptr);
    }
    if (d.data.size > 0) {
        lines_add(x, s, &d);
    }
    if ((d.ended && !t->outpaced) || t->partial_bytes > PARTIAL_BYTES_MAX) {
        partial_end(x, s, s->offset);
    }
}

static void events_write(struct exchange *x)
{
    struct tail *t = x->part;
    if (t->events.size > 0) {
        tail_begin(x);
        http_stream_write(x->http, bytes_of(t->events.data, t->events.size));
        buffer_close(&t->events);
    }
}

static void matches_add(struct exchange *x)
{
    struct tail *t = x->part;
    if (t->last.cut) {
        missed_add(x, (struct id128){}, 0, "only the last 4 MiB of matches are shown");
    }
    for (struct bytes match; log_matches_take(&t->last, &match);) {
        dropped_note(t, buffer_append(&t->events, match.data, match.size));
    }
    buffer_close(&t->last.blobs);
    t->last = (struct log_matches){.count_max = 0};
}

static void tail_end(struct exchange *x)
{
    struct tail *t = x->part;
    for (struct log_place *s = t->cursor.places; s != nullptr; s = s->hh.next) {
        partial_end(x, s, s->offset);
    }
    matches_add(x);
    tail_begin(x);
    events_write(x);
    if (!t->download) {
        exchange_stream_end(x, t->code, t->why.text);
        return;
    }
    /* After lines, NOT_FOUND only says that no instance runs. */
    if (t->code == STATUS_OK || t->code == STATUS_NOT_FOUND) {
        http_stream_end(x->http);
    } else {
        http_stream_abort(x->http);
    }
    exchange_free(x);
}

static void resume(struct exchange *x)
{
    struct tail *t = x->part;
    struct message m = {.type = MESSAGE_LOGS, .logs = t->request};
    if (t->begun && http_stream_queued(x->http) > RESUME_BYTES) {
        exchange_after(x, PAUSE_MS, resume);
        return;
    }
    t->answered = t->outpaced = false;
    struct status s = log_cursor_resume(&t->cursor, &m.logs);
    if (status_is_ok(s)) {
        s = upstream_request_start(x->front->upstream, &x->upstream_request, &m, &t->why);
    }
    if (!status_is_ok(s)) {
        t->code = s.code;
        tail_end(x);
    } else if (!t->begun && m.logs.follow) {
        exchange_after(x, SILENCE_MS, on_silence);
    }
}

static void on_log(struct upstream_request *e, const struct message *m)
{
    struct exchange *x = e->data;
    struct tail *t = x->part;
    const struct verdict v = verdict_of(m, MESSAGE_LOG_DATA);
    bool data = m->type == MESSAGE_LOG_DATA, last = !data || m->log_data.end;
    bool leader_gone = v.code == STATUS_NOT_LEADER || (!data && v.code == STATUS_UNAVAILABLE);
    if (last && leader_gone && t->answered && !x->front->stopping) {
        resume(x);
        return;
    }
    const bool has_lines = t->begun || t->partial_bytes > 0 || t->last.count > 0;
    if (last && !has_lines && !exchange_expect(x, m, MESSAGE_LOG_DATA)) {
        return;
    }
    t->answered = true;
    if (v.code != STATUS_OK) {
        t->code = status_fail(&t->why, v.code, "%s", v.text).code;
    }
    if (!last && v.text[0] != '\0') {
        missed_add(x, (struct id128){}, 0, v.text);
    }
    if (data) {
        data_add(x, m->log_data);
    }
    events_write(x);
    if (last && t->follows_last && t->code == STATUS_OK) {
        t->follows_last = false;
        t->request.follow = true;
        matches_add(x);
        tail_begin(x);
        events_write(x);
        resume(x);
    } else if (last) {
        tail_end(x);
    } else if (t->outpaced || (t->begun && http_stream_queued(x->http) > PAUSE_BYTES)) {
        upstream_request_cancel(e);
        exchange_after(x, PAUSE_MS, resume);
    }
}

static void tail_close(struct exchange *x)
{
    struct tail *t = x->part;
    log_cursor_close(&t->cursor);
    buffer_close(&t->last.blobs);
    buffer_close(&t->events);
}

/* Moves the cursor and the request behind the line of Last-Event-ID. */
static struct status last_event_take(struct tail *t, const char *header, struct errmsg *msg)
{
    TRY(log_event_id_parse(header, &t->id, msg));
    for (size_t i = 0; i < t->id.count; i++) {
        struct log_data d = {.instance = t->id.positions[i].instance,
                             .offset = t->id.positions[i].offset};
        (void)log_cursor_take(&t->cursor, &d);
    }
    t->request.since_ms =
        t->id.since_ms > t->request.since_ms ? t->id.since_ms : t->request.since_ms;
    return log_cursor_resume(&t->cursor, &t->request);
}

/* tail_lines counts a search's matches. They are known only at the log's end, so following begins
 * with a second request. A stream that resumes gets all matches that it has missed. */
static void matches_begin(struct tail *t)
{
    if (t->request.tail_lines > 0 && t->id.count == 0) {
        t->last = (struct log_matches){.count_max = t->request.tail_lines,
                                       .bytes_max = MATCHES_BYTES_MAX};
        t->follows_last = t->request.follow;
        t->request.follow = false;
    }
    t->request.tail_lines = 0;
}

void serve_logs(struct exchange *x)
{
    struct tail *t = exchange_part(x, sizeof *t, tail_close);
    if (t == nullptr) {
        return;
    }
    struct id128 invocation;
    t->download = x->route->answer == ROUTE_TEXT;
    t->request =
        (struct logs){.selector = x->name.text,
                      .application = route_is_of_applications(x->route),
                      .grep = params_text(&x->params, PARAM_GREP),
                      .follow = params_number(&x->params, PARAM_FOLLOW, 0) != 0,
                      .since_ms = params_number(&x->params, PARAM_SINCE_MS, 0),
                      .tail_lines = (uint32_t)params_number(&x->params, PARAM_TAIL_LINES, 0)};
    bool whole = t->download || t->request.grep[0] != '\0' || t->request.since_ms != 0 ||
                 t->request.tail_lines != 0 ||
                 status_is_ok(id_parse(x->name.text, INVOCATION_PREFIX, &invocation, nullptr));
    t->request.tail_bytes =
        params_number(&x->params, PARAM_TAIL_BYTES, whole ? 0 : PARAM_TAIL_BYTES_DEFAULT);
    struct errmsg msg = {.text = ""};
    const char *last_event = http_header_find(x->http, "last-event-id");
    struct status s =
        status_prefix(&msg, log_search_parse(t->request.grep, &t->search, &msg), "grep");
    if (status_is_ok(s) && last_event != nullptr && last_event[0] != '\0') {
        s = last_event_take(t, last_event, &msg);
    }
    if (!status_is_ok(s)) {
        exchange_fail(x, s, msg.text);
        return;
    }
    if (t->request.follow) {
        exchange_after(x, SILENCE_MS, on_silence);
    }
    if (t->search.size > 0) {
        matches_begin(t);
    }
    exchange_ask(x, &(struct message){.type = MESSAGE_LOGS, .logs = t->request}, on_log);
}
