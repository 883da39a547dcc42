/* A call whose output goes to the client item by item. The response begins with the first item, so
 * a call that fails before it gets the usual error. */
#include "scheduler/web/serve.h"

#include "common/http/item_format.h"
#include "scheduler/web/call_stream.h"

struct streamed {
    struct call_stream stream;
    struct item_writer writer;
    bool begun;
    bool undrained;
};

static void on_close(struct exchange *x)
{
    call_stream_close(&((struct streamed *)x->part)->stream);
}

static void on_gone(struct http_request *r)
{
    exchange_free(r->data);
}

static void on_drained(struct http_request *r)
{
    struct exchange *x = r->data;
    struct streamed *s = x->part;
    s->undrained = false;
    call_stream_consumed(&s->stream, &x->upstream_request);
}

static void begin(struct exchange *x)
{
    static const struct http_handler handler = {.on_gone = on_gone, .on_drained = on_drained};
    struct streamed *s = x->part;
    char invocation[ID_STRING_BYTES];
    id_format(s->stream.invocation, INVOCATION_PREFIX, invocation);
    /* nginx gathers what it passes on, unless it is told not to. */
    const struct http_header headers[] = {{"skep-invocation", invocation},
                                          {"x-accel-buffering", "no"}};
    s->begun = true;
    x->http->handler = &handler;
    http_stream_begin_paced(
        x->http, &(struct http_answer){.status = 200,
                                       .type = s->writer.format == ITEM_FORMAT_EVENTS
                                                   ? "text/event-stream; charset=utf-8"
                                                   : item_format_type(s->writer.format),
                                       .headers = headers,
                                       .headers_count = sizeof headers / sizeof headers[0]});
}

static struct status output_format(struct streamed *s, const struct message *m, struct buffer *out)
{
    if (m->type == MESSAGE_CALL_REPLY && m->call_reply.output.size > 0) {
        return item_writer_put(&s->writer, m->call_reply.kind, m->call_reply.output, false, out);
    }
    for (size_t i = 0; m->type == MESSAGE_ITEMS && i < m->items.items_count; i++) {
        const struct stream_item *item = &m->items.items[i];
        TRY(item_writer_put(&s->writer, item->kind, item->data, item->more, out));
    }
    return status_ok();
}

static struct status output_send(struct exchange *x, const struct message *m)
{
    struct streamed *s = x->part;
    struct buffer out = {0};
    struct status status = output_format(s, m, &out);
    if (status_is_ok(status)) {
        if (!s->begun) {
            begin(x);
        }
        http_stream_write(x->http, bytes_of(out.data, out.size));
        s->undrained |= out.size > 0;
    }
    buffer_close(&out);
    return status;
}

/* Frames tell of a failure in their last frame, which every reader checks. A reader of the other
 * formats may check nothing, so the response itself breaks off. */
static void end(struct exchange *x, const struct problem *p)
{
    struct streamed *s = x->part;
    bool ok = p->verdict.code == STATUS_OK;
    struct buffer out = {0};
    if (ok) {
        json_out_begin(&x->json, NULL, '{');
        json_out_text(&x->json, "code", status_name(STATUS_OK));
        json_out_end(&x->json, '}');
    } else {
        problem_write(&x->json, p);
    }
    bool told = !x->json.failed &&
                status_is_ok(item_writer_end(&s->writer, ok, json_out_bytes(&x->json), &out));
    http_stream_write(x->http, bytes_of(out.data, told ? out.size : 0));
    buffer_close(&out);
    http_stream_keep_window(x->http, &s->stream.output_window);
    if (told && (ok || s->writer.format == ITEM_FORMAT_FRAMES)) {
        http_stream_end(x->http);
    } else {
        http_stream_abort(x->http);
    }
    exchange_free(x);
}

static void on_answer(struct upstream_request *e, const struct message *m)
{
    struct exchange *x = e->data;
    struct streamed *s = x->part;
    struct problem p = {.verdict = call_stream_take(&s->stream, m)};
    p.invocation = s->stream.invocation;
    p.output = verdict_failure_output(m);
    if (p.verdict.code == STATUS_OK) {
        p.verdict.code = output_send(x, m).code;
    }
    if (!s->begun) {
        exchange_problem(x, &p);
    } else if (p.verdict.code != STATUS_OK || m->type == MESSAGE_CALL_REPLY) {
        end(x, &p);
    } else if (!s->undrained) {
        call_stream_consumed(&s->stream, e);
    }
}

bool serve_stream(struct exchange *x, struct message *call)
{
    enum item_format format = item_format_choose(x->http);
    struct streamed *s = format == ITEM_FORMAT_NONE ? NULL : exchange_part(x, sizeof *s, on_close);
    if (s != NULL) {
        s->writer.format = format;
        call->call.stream = STREAM_ALL;
        exchange_ask(x, call, on_answer);
    }
    return format != ITEM_FORMAT_NONE;
}
