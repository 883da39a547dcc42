/* Payloads in parts (proto/part_list.h): the parts of an upload, and an input or output as bytes.
 * A request holds at most one part. */
#include "scheduler/web/api/serve.h"

#include "proto/part_list.h"

#include <string.h>

enum {
    PART_SEND_MS = 10 * 60 * 1000, /* for the client to take one part */
    AGAIN_MS = 500,
    AGAINS_MAX = 120, /* of one part */
};

/* ---- Uploads ---- */

static void on_part_put(struct upstream_request *e, const struct message *m)
{
    struct exchange *x = e->data;
    if (exchange_expect(x, m, MESSAGE_REPLY)) {
        json_out_begin(&x->json, nullptr, '{');
        json_out_number(&x->json, "index", m->reply.index);
        json_out_end(&x->json, '}');
        exchange_json(x, nullptr, 0);
    }
}

void serve_part_put(struct exchange *x)
{
    const bool drop = x->route->body == ROUTE_NOTHING;
    if ((x->params.given & x->route->params) != x->route->params) {
        exchange_fail(x, status_of(STATUS_INVALID),
                      drop ? "give the parameter upload" : "give the parameters upload and number");
        return;
    }
    const struct message m = {
        .type = MESSAGE_PART_PUT,
        .part_put = {.function = x->name.text,
                     .upload = params_text(&x->params, PARAM_UPLOAD),
                     .number = (uint32_t)params_number(&x->params, PARAM_NUMBER, 0),
                     .data = x->http->body,
                     .drop = drop}};
    exchange_ask(x, &m, on_part_put);
}

/* ---- Inputs and outputs ---- */

struct parts_download {
    uint64_t bytes;
    uint32_t number; /* of the part that is asked for next */
    uint32_t agains;
    bool writing; /* the client has not taken the last part yet */
};

static struct message question_of(const struct exchange *x, uint32_t number)
{
    return (struct message){.type = MESSAGE_OUTCOME_QUERY,
                            .outcome_query = {.invocation = x->id,
                                              .takes_parts = true,
                                              .part = number,
                                              .input = strcmp(x->route->what, "input") == 0}};
}

static void download_abort(struct exchange *x)
{
    http_stream_abort(x->http);
    exchange_free(x);
}

static void download_ask(struct exchange *x);

static void download_fail(struct exchange *x, enum status_code code)
{
    struct parts_download *d = x->part;
    if ((code == STATUS_LIMIT || code == STATUS_UNAVAILABLE) && d->agains++ < AGAINS_MAX) {
        exchange_after(x, AGAIN_MS, download_ask);
    } else {
        download_abort(x);
    }
}

static void on_download_part(struct upstream_request *e, const struct message *m)
{
    struct exchange *x = e->data;
    struct parts_download *d = x->part;
    const enum status_code code = verdict_of(m, MESSAGE_OUTCOME).code;
    if (code != STATUS_OK || m->outcome.output.size != payload_part_bytes(d->bytes, d->number)) {
        download_fail(x, code);
        return;
    }
    http_stream_write(x->http, m->outcome.output);
    if (d->number++ == payload_parts_count(d->bytes)) {
        http_stream_end(x->http);
        exchange_free(x);
        return;
    }
    d->agains = 0;
    d->writing = true;
    exchange_after(x, PART_SEND_MS, download_abort);
}

static void download_ask(struct exchange *x)
{
    const struct parts_download *d = x->part;
    const struct message m = question_of(x, d->number);
    struct errmsg msg;
    x->upstream_request.answered = on_download_part;
    const struct status s =
        upstream_request_start(x->front->upstream, &x->upstream_request, &m, &msg);
    if (!status_is_ok(s)) {
        download_fail(x, s.code);
    }
}

static void on_drained(struct http_request *r)
{
    struct exchange *x = r->data;
    struct parts_download *d = x->part;
    if (d->writing) {
        d->writing = false;
        download_ask(x);
    }
}

static void on_gone(struct http_request *r)
{
    exchange_free(r->data);
}

static void on_output(struct upstream_request *e, const struct message *m)
{
    static const struct http_handler handler = {.on_gone = on_gone, .on_drained = on_drained};
    struct exchange *x = e->data;
    if (!exchange_expect(x, m, MESSAGE_OUTCOME)) {
        return;
    }
    const struct outcome *o = &m->outcome;
    struct http_answer answer = {.status = 200, .type = "application/octet-stream"};
    if (o->state != INVOCATION_DONE) {
        exchange_fail(x, status_of(STATUS_CONFLICT),
                      "the invocation is not done, so it has no output; read its result");
        return;
    }
    if (!payload_is_large(o->output_bytes)) {
        answer.body = o->output;
        exchange_respond(x, &answer);
        return;
    }
    struct parts_download *d = exchange_part(x, sizeof *d, nullptr);
    if (d != nullptr) {
        *d = (struct parts_download){.bytes = o->output_bytes, .number = 1};
        answer.sized = true;
        answer.length = d->bytes;
        x->http->handler = &handler;
        http_stream_begin_paced(x->http, &answer);
        download_ask(x);
    }
}

void serve_payload(struct exchange *x)
{
    const struct message m = question_of(x, (uint32_t)params_number(&x->params, PARAM_NUMBER, 0));
    exchange_ask(x, &m, on_output);
}
