/* Logs as server-sent events, a line each. The stream begins with the first answer that is no
 * refusal, so that a refusal has its own status; an instance that is silent sends none, and the
 * stream begins when no refusal has come for a while. */
#include "scheduler/web/serve.h"

#include "common/dates.h"

#include <stdio.h>
#include <string.h>

enum {
    SOURCES_MAX = 16,          /* as many instances as the leader follows for one request */
    LINE_BYTES_MAX = 64 << 10, /* the rest of a longer line is the next event */
    QUEUE_BYTES_MAX = 16 << 20,
    SILENCE_MS = 1000,
    /* An event has some hundred bytes beside its text. So a stream earns its lines, by the log's
     * bytes and by time, and what it has not earned is `missed`. */
    LINES_SAVED_MAX = 32768,
    BYTES_A_LINE = 16,
    LINES_A_MS = 10,
};

/* The line that an instance has begun. */
struct source {
    struct id128 instance;
    struct name node;
    uint64_t time_ms; /* of its first byte; 0: not known */
    struct buffer line;
};

struct tail {
    struct source sources[SOURCES_MAX];
    size_t count;
    bool begun;
    uint64_t lines_left, earned_ms;
    struct buffer events;
    enum status_code code; /* of the last instance that failed */
    struct errmsg why;
};

static void event_add(struct exchange *x, const char *name)
{
    struct tail *t = x->part;
    if (x->json.failed ||
        !status_is_ok(http_event_format(&t->events, NULL, name, json_out_bytes(&x->json)))) {
        t->code = status_fail(&t->why, STATUS_NOMEM, "log lines were dropped: out of memory").code;
    }
    json_out_reset(&x->json);
}

static void line_end(struct exchange *x, struct source *s)
{
    char date[DATE_STRING_BYTES], time[DATE_STRING_BYTES + 4];
    json_out_begin(&x->json, NULL, '{');
    if (s->time_ms == 0) {
        json_out_null(&x->json, "time");
    } else {
        date_format(s->time_ms, date);
        (void)snprintf(time, sizeof time, "%.19s.%03uZ", date, (unsigned)(s->time_ms % 1000));
        json_out_text(&x->json, "time", time);
    }
    json_out_id(&x->json, "instance", s->instance, INSTANCE_PREFIX);
    json_out_text(&x->json, "node", s->node.text);
    json_out_string(&x->json, "text", bytes_of(s->line.data, s->line.size));
    json_out_end(&x->json, '}');
    event_add(x, "line");
    s->line.size = 0;
}

static void missed_add(struct exchange *x, struct id128 instance, uint64_t bytes)
{
    json_out_begin(&x->json, NULL, '{');
    json_out_id(&x->json, "instance", instance, INSTANCE_PREFIX);
    json_out_number(&x->json, "bytes", bytes);
    json_out_end(&x->json, '}');
    event_add(x, "missed");
}

static struct source *source_of(struct exchange *x, const struct log_data *d)
{
    struct tail *t = x->part;
    for (size_t i = 0; i < t->count; i++) {
        if (id_compare(t->sources[i].instance, d->instance) == 0) {
            return &t->sources[i];
        }
    }
    struct source *s = &t->sources[t->count < SOURCES_MAX ? t->count++ : SOURCES_MAX - 1];
    if (s->line.size > 0) {
        line_end(x, s);
    }
    s->instance = d->instance;
    (void)snprintf(s->node.text, sizeof s->node.text, "%s", d->node);
    return s;
}

static void lines_earn(struct tail *t, size_t bytes, uint64_t now_ms)
{
    uint64_t saved = t->lines_left + (now_ms - t->earned_ms) * LINES_A_MS;
    t->lines_left = (saved < LINES_SAVED_MAX ? saved : LINES_SAVED_MAX) + 1 + bytes / BYTES_A_LINE;
    t->earned_ms = now_ms;
}

static void lines_add(struct exchange *x, const struct log_data *d)
{
    struct tail *t = x->part;
    struct source *s = source_of(x, d);
    size_t mark = 0;
    lines_earn(t, d->data.size, uv_now(x->front->loop));
    for (size_t at = 0; at < d->data.size;) {
        const uint8_t *from = d->data.data + at, *end = memchr(from, '\n', d->data.size - at);
        if (end != NULL && t->lines_left == 0) {
            const uint8_t *last = memrchr(from, '\n', d->data.size - at);
            missed_add(x, d->instance, (size_t)(last + 1 - from));
            at += (size_t)(last + 1 - from);
            continue;
        }
        size_t size = end == NULL ? d->data.size - at : (size_t)(end - from);
        size_t room = LINE_BYTES_MAX - s->line.size, taken = size < room ? size : room;
        while (mark < d->marks_count && d->marks[mark].offset <= d->offset + at) {
            mark++;
        }
        if (s->line.size == 0) {
            s->time_ms = mark > 0 ? d->marks[mark - 1].time_ms : 0;
        }
        x->json.failed = x->json.failed || !status_is_ok(buffer_append(&s->line, from, taken));
        at += taken + (taken == size && end != NULL);
        if (taken < size || end != NULL) {
            t->lines_left -= taken == size;
            line_end(x, s);
        }
    }
}

static void tail_begin(struct exchange *x)
{
    struct tail *t = x->part;
    if (!t->begun) {
        t->begun = true;
        exchange_stream_begin(x, QUEUE_BYTES_MAX);
    }
}

static void on_silence(struct exchange *x)
{
    if (x->upstream_request.to != NULL) {
        tail_begin(x);
    } else {
        exchange_after(x, SILENCE_MS, on_silence);
    }
}

static void data_add(struct exchange *x, const struct log_data *d)
{
    if (d->missed > 0) {
        struct source *s = source_of(x, d);
        if (s->line.size > 0) { /* Its rest is not what comes next. */
            line_end(x, s);
        }
        missed_add(x, d->instance, d->missed);
    }
    if (d->data.size > 0) {
        lines_add(x, d);
    }
}

static void on_log(struct upstream_request *e, const struct message *m)
{
    struct exchange *x = e->data;
    struct tail *t = x->part;
    bool last = m->type != MESSAGE_LOG_DATA || m->log_data.end;
    if (last && !t->begun && !exchange_expect(x, m, MESSAGE_LOG_DATA)) {
        return;
    }
    struct verdict v = verdict_of(m, MESSAGE_LOG_DATA);
    if (v.code != STATUS_OK) {
        t->code = status_fail(&t->why, v.code, "%s", v.text).code;
    }
    tail_begin(x);
    if (m->type == MESSAGE_LOG_DATA) {
        data_add(x, &m->log_data);
    }
    for (size_t i = 0; i < t->count && last; i++) {
        if (t->sources[i].line.size > 0) {
            line_end(x, &t->sources[i]);
        }
    }
    if (t->events.size > 0) {
        http_stream_write(x->http, bytes_of(t->events.data, t->events.size));
        buffer_close(&t->events);
    }
    if (last) {
        exchange_stream_end(x, t->code, t->why.text);
    }
}

static void tail_close(struct exchange *x)
{
    struct tail *t = x->part;
    for (size_t i = 0; i < t->count; i++) {
        buffer_close(&t->sources[i].line);
    }
    buffer_close(&t->events);
}

void serve_logs(struct exchange *x)
{
    const struct message m = {.type = MESSAGE_LOGS,
                              .logs = {.selector = x->name.text,
                                       .follow = params_number(&x->params, PARAM_FOLLOW, 0) != 0,
                                       .tail_bytes = params_number(&x->params, PARAM_TAIL_BYTES,
                                                                   PARAM_TAIL_BYTES_DEFAULT)}};
    if (exchange_part(x, sizeof(struct tail), tail_close) == NULL) {
        return;
    }
    if (m.logs.follow) {
        exchange_after(x, SILENCE_MS, on_silence);
    }
    exchange_ask(x, &m, on_log);
}
