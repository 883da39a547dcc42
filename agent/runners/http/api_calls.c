#include "agent/runners/http/api_calls.h"

#include "agent/runners/http/api_response.h"
#include "agent/runners/http/api_stream.h"
#include "common/mem.h"
#include "common/runner/upload.h"

#include <utlist.h>

enum {
    BACKOFF_MS_MIN = 20,
    BACKOFF_MS_MAX = 1000,
    GATHER_MS = 5, /* after the first outcome of a batch, for those that finish with it */
    SLOW_CLIENT_MS = 60 * 1000, /* The client shares the instance's CPU limit. */
    CLOSING_MS = 5000,          /* for a callee to read the last input of a WebSocket, and return */
    STATE_QUEUED = 1,
};

/*     DUE -> SENT -> DONE
 *      ^------+          an error that passes
 *      ^------+-> LARGE  an outcome of a batch, whose output was left out and waits for its turn */
enum step_state { STEP_DUE, STEP_SENT, STEP_LARGE, STEP_DONE };

/* One ASK with its repeats. */
struct api_step {
    struct api_exchange *exchange;
    struct runner_ask *ask;
    enum step_state state;
    uint64_t due_ms;    /* of its sending, or of its next check */
    uint64_t failed_ms; /* since when it fails; 0: it does not */
};

struct api_exchange {
    struct api_calls *all;
    struct http_request *http;
    struct arena arena;
    struct api_request request;
    struct api_step *steps;
    json_t **items; /* as in api_response_batch */
    size_t done_count;
    /* The agent queues only a few large answers, so a batch fetches its outputs one by one. */
    struct api_step *fetching;
    size_t output_bytes;
    struct api_stream *stream; /* NULL: the response is whole */
    /* when a WebSocket whose client has left is canceled; 0: it is not */
    uint64_t drop_ms;
    uint64_t respond_ms; /* of a wait for outcomes; 0: none has finished */
    struct api_exchange *prev, *next;
};

static void due_note(struct api_calls *all, uint64_t due_ms)
{
    all->due_ms = due_ms < all->due_ms ? due_ms : all->due_ms;
}

/* ---- One ASK ---- */

static void step_tell(const struct api_step *s, enum runner_ask_kind kind)
{
    const struct api_calls *all = s->exchange->all;
    all->send(all->data, &(struct runner_frame){.type = RUNNER_ASK,
                                                .status = (uint16_t)kind,
                                                .id = s->ask->id,
                                                .arg = RUNNER_ASK_NO_PARENT});
}

static void step_move(struct api_step *s, enum step_state state, uint64_t after_ms)
{
    struct api_calls *all = s->exchange->all;
    if (s->state == STEP_SENT) {
        all->sent[s->ask->id % API_SENT_MAX] = nullptr;
        all->sent_count--;
        due_note(all, all->is_crowded ? all->now_ms : UINT64_MAX);
    }
    if (state == STEP_SENT) {
        all->sent[s->ask->id % API_SENT_MAX] = s;
        all->sent_count++;
    }
    s->exchange->done_count += state == STEP_DONE;
    s->state = state;
    s->due_ms = state == STEP_DUE || state == STEP_SENT ? all->now_ms + after_ms : UINT64_MAX;
    due_note(all, s->due_ms);
}

/* Without memory for the frame, the ASK is sent later. */
static void step_send(struct api_step *s)
{
    struct api_calls *all = s->exchange->all;
    struct buffer data = {};
    struct runner_frame frame;
    do {
        s->ask->id = ++all->id_last;
    } while (all->sent[s->ask->id % API_SENT_MAX] != nullptr);
    if (s->ask->kind == RUNNER_ASK_CALL || s->ask->kind == RUNNER_ASK_RESULT) {
        s->ask->priority = RUNNER_ASK_TAKES_FAILURE_OUTPUT;
    }
    if (status_is_ok(runner_ask_encode(s->ask, &data, &frame))) {
        all->send(all->data, &frame);
        step_move(s, STEP_SENT, API_CHECK_MS);
    } else {
        step_move(s, STEP_DUE, BACKOFF_MS_MAX);
    }
    buffer_close(&data);
}

static void step_advance(struct api_step *s)
{
    struct api_calls *all = s->exchange->all;
    if (s->due_ms > all->now_ms) {
        due_note(all, s->due_ms);
    } else if (s->state == STEP_SENT) { /* An agent that restarts forgets its requests. */
        step_tell(s, RUNNER_ASK_CHECK);
        step_move(s, STEP_SENT, API_CHECK_MS);
    } else if (all->sent_count < API_SENT_MAX) {
        step_send(s);
    } else {
        all->is_crowded = true;
    }
}

/* Returns whether the ASK is sent again. */
static bool step_repeat(struct api_step *s, const struct runner_answer *a)
{
    const uint64_t now_ms = s->exchange->all->now_ms;
    const bool reads = s->ask->kind == RUNNER_ASK_RESULT || s->ask->kind == RUNNER_ASK_PART_GET;
    const struct api_stream *stream = s->exchange->stream;
    if ((a->flags & RUNNER_ANSWER_RAN) != 0 || (stream != nullptr && stream->is_committed) ||
        !(a->code == STATUS_UNAVAILABLE || a->code == STATUS_NOT_LEADER ||
          (a->code == STATUS_UNKNOWN && reads))) {
        return false;
    }
    /* Its client calls the function instead, which needs no leader. */
    const bool is_once = s->ask->kind == RUNNER_ASK_SPAWN && (s->ask->flags & RUNNER_ASK_ONCE) != 0;
    if (is_once && a->code == STATUS_UNAVAILABLE) {
        return false;
    }
    s->failed_ms = s->failed_ms != 0 ? s->failed_ms : now_ms;
    const uint64_t failing_ms = now_ms - s->failed_ms, pause_ms = BACKOFF_MS_MIN + failing_ms;
    if (failing_ms >= API_PATIENCE_MS) {
        return false;
    }
    step_move(s, STEP_DUE, pause_ms < BACKOFF_MS_MAX ? pause_ms : BACKOFF_MS_MAX);
    return true;
}

/* ---- One request ---- */

static void exchange_free(struct api_exchange *x)
{
    for (size_t i = 0; i < x->request.count; i++) {
        if (x->steps[i].state == STEP_SENT) {
            step_tell(&x->steps[i], RUNNER_ASK_DROP);
            step_move(&x->steps[i], STEP_DONE, 0);
        }
        json_decref(x->items[i]);
    }
    if (x->stream != nullptr) {
        api_stream_close(x->stream);
    }
    x->all->asks_count -= x->request.count;
    DL_DELETE(x->all->open, x);
    arena_close(&x->arena);
    mem_free(x);
}

/* Outputs beyond the size of one frame are left pending, for the client's next request. */
static void fetch_next(struct api_exchange *x)
{
    for (size_t i = 0;
         i < x->request.count && x->fetching == nullptr && x->output_bytes < RUNNER_FRAME_BYTES_MAX;
         i++) {
        if (x->steps[i].state == STEP_LARGE) {
            x->fetching = &x->steps[i];
            x->fetching->ask->flags = x->request.takes_parts ? RUNNER_ASK_IN_PARTS : 0;
            x->fetching->ask->timeout_ms = 0;
            step_move(x->fetching, STEP_DUE, 0);
        }
    }
}

/* Responds to a batch, and frees it, if nothing more is waited for. Returns whether it has. */
static bool batch_settle(struct api_exchange *x)
{
    const bool is_gathered = x->respond_ms != 0 && x->respond_ms <= x->all->now_ms;
    if (x->fetching != nullptr) {
        return false;
    }
    if (x->done_count < x->request.count && !is_gathered &&
        x->output_bytes < RUNNER_FRAME_BYTES_MAX) {
        due_note(x->all, x->respond_ms != 0 ? x->respond_ms : UINT64_MAX);
        return false;
    }
    api_response_batch(x->http, &x->request, x->items);
    exchange_free(x);
    return true;
}

/* Whether the error is the whole request's, so that the client repeats that. */
static bool batch_fails(const struct api_exchange *x, const struct runner_answer *a)
{
    if (x->request.route == API_SPAWNS) { /* These hold for every item. */
        return x->done_count == 0 && (a->code == STATUS_DENIED || a->code == STATUS_NOT_FOUND ||
                                      a->code == STATUS_UNSUPPORTED);
    }
    return x->request.route == API_OUTCOMES &&
           (a->code == STATUS_UNAVAILABLE || a->code == STATUS_NOT_LEADER ||
            a->code == STATUS_UNKNOWN || a->code == STATUS_LIMIT);
}

static void batch_take(struct api_step *s, const struct runner_answer *a)
{
    struct api_exchange *x = s->exchange;
    const bool is_outcome = x->request.route == API_OUTCOMES && a->code == STATUS_OK;
    const bool is_pending = is_outcome && a->state == STATE_QUEUED;
    const bool is_large = is_outcome && (a->flags & RUNNER_ANSWER_OMITTED) != 0 && s != x->fetching;
    if (x->request.route == API_OUTCOMES && s->ask->timeout_ms > 0 && !is_pending &&
        x->respond_ms == 0) {
        x->respond_ms = x->all->now_ms + GATHER_MS;
    }
    x->fetching = s == x->fetching ? nullptr : x->fetching;
    step_move(s, is_large ? STEP_LARGE : STEP_DONE, 0);
    if (!is_pending && !is_large) {
        x->output_bytes += is_outcome ? a->data.size : 0;
        x->items[s - x->steps] = api_response_item(s->ask, a);
    }
    fetch_next(x);
    (void)batch_settle(x);
}

void api_calls_answer(struct api_calls *all, const struct runner_frame *frame)
{
    const struct runner_answer a = runner_answer_decode(frame);
    struct api_step *s = all->sent[a.id % API_SENT_MAX];
    if (s == nullptr || s->ask->id != a.id || step_repeat(s, &a)) {
        return;
    }
    struct api_exchange *x = s->exchange;
    if (x->stream != nullptr) {
        if (!api_answer_goes_on(&a)) {
            step_move(s, STEP_DONE, 0);
        }
        if (!api_stream_take(x->stream, &a)) {
            exchange_free(x);
        }
        return;
    }
    if (x->request.route >= API_SPAWNS && !batch_fails(x, &a)) {
        batch_take(s, &a);
        return;
    }
    step_move(s, STEP_DONE, 0);
    api_response_send(x->http, &x->request, &a);
    exchange_free(x);
}

void api_calls_advance(struct api_calls *all)
{
    struct api_exchange *x, *next;
    all->due_ms = UINT64_MAX;
    all->is_crowded = false;
    DL_FOREACH_SAFE(all->open, x, next) {
        if (x->request.route >= API_SPAWNS && batch_settle(x)) {
            continue;
        }
        if (x->drop_ms != 0 && x->drop_ms <= all->now_ms) {
            exchange_free(x);
            continue;
        }
        for (size_t i = 0; i < x->request.count; i++) {
            step_advance(&x->steps[i]);
        }
    }
}

void api_calls_close(struct api_calls *all)
{
    struct api_exchange *x, *next;
    DL_FOREACH_SAFE(all->open, x, next) {
        exchange_free(x);
    }
}

/* ---- From the HTTP sessions ---- */

/* Without memory for the frame, the agent notices the gap. */
static void on_stream_tell(void *data, struct runner_ask *ask)
{
    const struct api_exchange *x = data;
    struct buffer encoded = {};
    struct runner_frame frame;
    ask->id = x->steps->ask->id;
    if (x->steps->state == STEP_SENT && status_is_ok(runner_ask_encode(ask, &encoded, &frame))) {
        x->all->send(x->all->data, &frame);
    }
    buffer_close(&encoded);
}

static struct status stream_open(struct api_exchange *x, struct errmsg *msg)
{
    x->stream = arena_alloc(&x->arena, sizeof *x->stream);
    if (x->stream == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    *x->stream = (struct api_stream){.data = x, .tell = on_stream_tell};
    api_stream_init(x->stream, x->http, x->request.format);
    if (api_request_is_for_url(x->http) && !x->http->upload) {
        http_body_drop(x->http); /* The ASK has a copy. */
    }
    return status_ok();
}

static struct status exchange_open(struct api_exchange *x, struct errmsg *msg)
{
    TRY(api_request_decode(x->http, &x->arena, &x->request, msg));
    const size_t count = x->request.count;
    if (x->all->for_snapshot) {
        return status_fail(msg, STATUS_UNSUPPORTED, RUNNER_ASK_SNAPSHOT_TEXT);
    }
    if (x->all->asks_count + count > API_ASKS_MAX) {
        return status_fail(msg, STATUS_LIMIT,
                           "this instance has more than %d open calls, spawns and waits",
                           API_ASKS_MAX);
    }
    x->steps = arena_alloc(&x->arena, (count + 1) * sizeof *x->steps);
    x->items = arena_alloc(&x->arena, (count + 1) * sizeof(json_t *));
    if (x->steps == nullptr || x->items == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    for (size_t i = 0; i < count; i++) {
        x->steps[i] =
            (struct api_step){.exchange = x, .ask = &x->request.asks[i], .state = STEP_DUE};
        x->items[i] = nullptr;
    }
    return count == 1 && (x->request.asks->flags & RUNNER_ASK_STREAM) != 0 ? stream_open(x, msg)
                                                                           : status_ok();
}

static void on_gone_early(struct http_request *)
{
}

static void on_gone(struct http_request *r)
{
    struct api_exchange *x = r->data;
    if (x->stream != nullptr && api_stream_on_gone(x->stream)) {
        x->drop_ms = x->all->now_ms + CLOSING_MS;
    } else {
        exchange_free(x);
    }
}

static void on_drained(struct http_request *r)
{
    api_stream_on_drained(((struct api_exchange *)r->data)->stream);
}

static void on_input(struct http_request *r, struct bytes piece)
{
    struct api_exchange *x = r->data;
    if (!api_stream_on_input(x->stream, piece)) {
        exchange_free(x);
    }
}

static void on_upload(struct http_request *r)
{
    api_stream_on_upload(((struct api_exchange *)r->data)->stream);
}

static void on_request(struct http_request *r)
{
    static const struct http_handler handler = {nullptr, on_gone, on_drained, on_input, on_upload};
    struct api_calls *all = r->data;
    struct api_exchange *x = mem_alloc(sizeof *x);
    struct errmsg msg = {.text = ""};
    if (x == nullptr) {
        api_response_refuse(r, STATUS_NOMEM, "out of memory");
        return;
    }
    *x = (struct api_exchange){.all = all, .http = r};
    const struct status s = exchange_open(x, &msg);
    if (!status_is_ok(s)) {
        api_response_refuse(r, s.code, msg.text);
        arena_close(&x->arena);
        mem_free(x);
        return;
    }
    r->data = x;
    r->handler = &handler;
    all->asks_count += x->request.count;
    DL_APPEND(all->open, x);
    all->due_ms = all->now_ms;
}

/* Until a request has its exchange, its data is the struct api_calls. */
static void on_head(void *data, struct http_request *r)
{
    static const struct http_handler handler = {
        .on_request = on_request, .on_gone = on_gone_early, .on_upload = on_request};
    r->data = data;
    r->handler = &handler;
    if (api_request_is_for_url(r)) {
        r->body_bytes_max = API_WHOLE_BYTES_MAX;
        r->upload_bytes_max = UPLOAD_BYTES_MAX;
        r->upload_idle_ms = SLOW_CLIENT_MS;
    }
}

struct http_config api_calls_http_config(struct api_calls *all)
{
    return (struct http_config){.limits = {.body_bytes_max = API_BODY_BYTES_MAX,
                                           .head_ms = SLOW_CLIENT_MS,
                                           .rate_ms = SLOW_CLIENT_MS},
                                .data = all,
                                .on_head = on_head,
                                .refusal_format = api_response_refusal_format};
}
