#include "scheduler/web/api/exchange.h"

#include "common/check.h"
#include "common/mem.h"
#include "common/units.h"
#include "scheduler/web/proxy/endpoints.h"

#include <stdio.h>
#include <string.h>

struct exchange *exchange_new(struct front *f, struct http_request *r, const struct route *route)
{
    struct exchange *x = mem_zalloc(1, sizeof *x);
    if (x != nullptr) {
        x->front = f;
        x->http = r;
        x->route = route;
        x->upstream_request.data = x;
        x->upstream_request.address = x->address;
        x->upstream_request.host = x->host;
    }
    return x;
}

static void on_timer_closed(uv_handle_t *handle)
{
    mem_free(handle);
}

void exchange_free(struct exchange *x)
{
    upstream_request_cancel(&x->upstream_request);
    upload_turn_end(&x->turn);
    if (x->hurry != nullptr) {
        DL_DELETE(x->front->waiting, x);
    }
    if (x->part_close != nullptr) {
        x->part_close(x);
    }
    if (x->timer != nullptr) {
        uv_close((uv_handle_t *)x->timer, on_timer_closed);
    }
    json_out_close(&x->json);
    arena_close(&x->arena);
    mem_wipe(x->token, sizeof x->token);
    mem_free(x);
}

const char *exchange_credential(const struct exchange *x)
{
    return x->front->own_token != nullptr ? nullptr : x->token;
}

void exchange_ask(struct exchange *x, const struct message *m,
                  void (*answered)(struct upstream_request *e, const struct message *answer))
{
    struct errmsg msg;
    x->upstream_request.credential = exchange_credential(x);
    x->upstream_request.answered = answered;
    struct status s = upstream_request_start(x->front->upstream, &x->upstream_request, m, &msg);
    if (!status_is_ok(s)) {
        exchange_fail(x, s, msg.text);
    } else if (!x->http->upload) {
        http_body_drop(x->http);
    }
}

void *exchange_part(struct exchange *x, size_t bytes, void (*close)(struct exchange *x))
{
    void *part = arena_zalloc(&x->arena, 1, bytes);
    if (part == nullptr) {
        exchange_fail(x, status_of(STATUS_NOMEM), "");
        return nullptr;
    }
    x->part = part;
    x->part_close = close;
    return part;
}

static void on_timer(uv_timer_t *timer)
{
    struct exchange *x = timer->data;
    x->due(x);
}

void exchange_after(struct exchange *x, uint64_t ms, void (*due)(struct exchange *x))
{
    if (x->timer == nullptr) {
        x->timer = mem_must(mem_alloc(sizeof *x->timer));
        CHECK(uv_timer_init(x->front->loop, x->timer) == 0);
        x->timer->data = x;
    }
    x->due = due;
    CHECK(uv_timer_start(x->timer, on_timer, ms, 0) == 0);
}

static void on_turn(void *data)
{
    struct exchange *x = data;
    exchange_after(x, 0, x->due);
}

void exchange_in_turn(struct exchange *x, void (*send)(struct exchange *x))
{
    x->due = send;
    x->turn = (struct upload_turn){.bytes = x->http->body.size, .begin = on_turn, .data = x};
    if (x->turn.bytes <= UNJUDGED_BODY_BYTES_MAX ||
        upload_turn_take(&x->front->uploads, x->http->body_holder, &x->turn)) {
        send(x);
    }
}

bool exchange_on_stop(struct exchange *x, void (*hurry)(struct exchange *x))
{
    if (!x->front->stopping) {
        CHECK(x->hurry == nullptr);
        x->hurry = hurry;
        DL_APPEND(x->front->waiting, x);
    }
    return !x->front->stopping;
}

uint32_t exchange_wait_ms(struct exchange *x, void (*hurry)(struct exchange *x))
{
    const uint64_t ms = params_number(&x->params, PARAM_WAIT_MS, 0);
    return ms > 0 && exchange_on_stop(x, hurry) ? (uint32_t)ms : 0;
}

void exchanges_hurry(struct front *f)
{
    f->stopping = true;
    while (f->waiting != nullptr) {
        struct exchange *x = f->waiting;
        void (*hurry)(struct exchange *x) = x->hurry;
        DL_DELETE(f->waiting, x);
        x->hurry = nullptr;
        hurry(x);
    }
}

/* ---- Bodies ---- */

struct status exchange_body(struct exchange *x, const struct json_in **out, struct errmsg *msg)
{
    TRY(json_in_parse(x->http->body, &x->arena, out, msg));
    http_body_drop(x->http);
    return (*out)->kind == JSON_IN_OBJECT
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "the body is not a JSON object");
}

struct status exchange_member_refuse(const struct json_in *member, const char *known,
                                     struct errmsg *msg)
{
    char quoted[QUOTE_STRING_BYTES];
    text_quote((const char *)member->key.data, member->key.size, quoted);
    return status_fail(msg, STATUS_INVALID, "unexpected key \"%s\"; allowed, once each: %s", quoted,
                       known);
}

struct status exchange_member_put(struct params *p, enum param which, const struct json_in *member,
                                  struct errmsg *msg)
{
    if (param_rows[which].kind == PARAM_IS_NUMBER) {
        return params_number_put(p, which,
                                 member->kind == JSON_IN_WHOLE ? member->number : UINT64_MAX, msg);
    }
    return member->kind == JSON_IN_STRING
               ? params_text_put(p, which, (const char *)member->text.data, member->text.size, msg)
               : status_fail(msg, STATUS_INVALID, "%s: a string is expected",
                             param_rows[which].name);
}

/* ---- Answers ---- */

/* The host is empty for a client of http.proxies, which must not learn to bypass its proxy. */
void exchange_name_gateways(struct exchange *x)
{
    const struct endpoints *e = x->front->endpoints;
    const bool is_direct = e != nullptr && x->host[0] != '\0';
    if (is_direct && !x->route->open && e->follower.gateways[0] != '\0') {
        x->http->extra = (struct http_header){GATEWAY_HEADER, e->follower.gateways};
    }
}

void exchange_respond(struct exchange *x, const struct http_answer *answer)
{
    if (answer->status < 300) {
        exchange_name_gateways(x);
    }
    http_respond(x->http, answer);
    exchange_free(x);
}

void exchange_json(struct exchange *x, const struct http_header *headers, size_t count)
{
    if (x->json.failed) {
        exchange_fail(x, status_of(STATUS_NOMEM), "");
        return;
    }
    exchange_respond(x,
                     &(struct http_answer){.status = x->route->status != 0 ? x->route->status : 200,
                                           .type = "application/json",
                                           .headers = headers,
                                           .headers_count = count,
                                           .body = json_out_bytes(&x->json)});
}

/* UNAVAILABLE has other causes too. With this header, a client tries another gateway. */
static void missing_leader_tell(struct exchange *x)
{
    const struct upstream *u = x->front->upstream;
    if (upstream_obstacle(u) != nullptr || !upstream_has_leader(u)) {
        x->http->extra = (struct http_header){"skep-leader", "none"};
    }
}

void exchange_problem(struct exchange *x, const struct problem *p)
{
    if (p->verdict.code == STATUS_UNAVAILABLE) {
        missing_leader_tell(x);
    }
    problem_respond(x->http, p);
    exchange_free(x);
}

void exchange_fail(struct exchange *x, struct status s, const char *text)
{
    exchange_problem(x, &(struct problem){.verdict = {.code = s.code, .text = text}});
}

bool exchange_expect(struct exchange *x, const struct message *answer, enum message_type type)
{
    const struct problem p = {.verdict = verdict_of(answer, type)};
    if (p.verdict.code != STATUS_OK) {
        exchange_problem(x, &p);
    }
    return p.verdict.code == STATUS_OK;
}

/* ---- Streams ---- */

void exchange_stream_begin(struct exchange *x, size_t queue_bytes_max)
{
    /* nginx gathers what it passes on, unless it is told not to. */
    static const struct http_header header = {"x-accel-buffering", "no"};
    const struct http_answer answer = {.status = 200,
                                       .type = "text/event-stream; charset=utf-8",
                                       .headers = &header,
                                       .headers_count = 1};
    http_stream_begin(x->http, &answer, queue_bytes_max);
}

void exchange_stream_end(struct exchange *x, enum status_code code, const char *text)
{
    struct buffer event = {};
    json_out_reset(&x->json);
    json_out_begin(&x->json, nullptr, '{');
    json_out_text(&x->json, "code", status_name(code));
    json_out_text(&x->json, "message", text);
    json_out_end(&x->json, '}');
    if (!x->json.failed &&
        status_is_ok(http_event_format(&event, nullptr, "end", json_out_bytes(&x->json)))) {
        http_stream_write(x->http, bytes_of(event.data, event.size));
    }
    buffer_close(&event);
    http_stream_end(x->http);
    exchange_free(x);
}
