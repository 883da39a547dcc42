/* A process of the cell writes to the instance's socket, or to a base URL if the first byte is 128
 * or more. With 255, that URL has the secret path /s. That byte also chooses how the agent answers
 * and in which pieces the rest arrives. A stream's items are the input's bytes from "HTTP/1.1 "
 * on. */
#include "agent/runners/http/api_calls.h"
#include "agent/runners/http/api_request.h"
#include "common/check.h"
#include "common/http/session.h"
#include "common/runner/runner_ask.h"

#include <stdcountof.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { ROUNDS = 4 };

static const struct api_callee with_secret = {.function = "model", .secret_path = "/s"};
static const struct api_callee without_secret = {.function = "model"};

struct world {
    struct api_calls calls;
    uint64_t open[API_SENT_MAX]; /* ids, by their remainder; 0: none */
    bool streams[API_SENT_MAX];
    unsigned turn;
    struct bytes response;
};

static void on_send(void *data, const struct runner_frame *frame)
{
    struct world *w = data;
    uint64_t *open = &w->open[frame->id % API_SENT_MAX];
    struct runner_ask ask;
    struct errmsg msg = {.text = ""};
    CHECK(frame->type == RUNNER_ASK && frame->arg == RUNNER_ASK_NO_PARENT);
    if (frame->status == RUNNER_ASK_DROP || frame->status == RUNNER_ASK_CHECK ||
        frame->status == RUNNER_ASK_CREDIT || frame->status == RUNNER_ASK_ITEM) {
        CHECK(*open == frame->id);
        *open = frame->status == RUNNER_ASK_DROP ? 0 : *open;
        return;
    }
    CHECK(*open == 0);
    *open = frame->id;
    const struct status s = runner_ask_decode(frame, &ask, &msg);
    CHECK(s.code != STATUS_LIMIT);
    w->streams[frame->id % API_SENT_MAX] = status_is_ok(s) && (ask.flags & RUNNER_ASK_STREAM) != 0;
}

static void on_wake(struct http_session *)
{
}

static void answer(struct world *w, uint64_t *open, struct bytes output)
{
    static const enum status_code codes[] = {STATUS_OK,          STATUS_OK,      STATUS_OK,
                                             STATUS_UNAVAILABLE, STATUS_UNKNOWN, STATUS_NOT_FOUND,
                                             STATUS_LIMIT};
    const unsigned turn = w->turn++;
    const bool goes_on = w->streams[*open % API_SENT_MAX] && turn % 8 != 7;
    struct runner_answer a = {.id = *open,
                              .code = codes[turn % (countof(codes))],
                              .invocation = {.low = turn % 2},
                              .state = (uint8_t)(turn % 5),
                              .flags = (uint8_t)(turn % 13),
                              .data = output};
    if (goes_on) {
        a.code = STATUS_OK;
        a.flags = turn % 3 == 0 ? RUNNER_ANSWER_CREDIT : RUNNER_ANSWER_ITEM;
        a.data = turn % 3 == 0 ? output : w->response;
    }
    struct buffer data = {};
    struct runner_frame frame;
    if (turn % 11 != 10 && status_is_ok(runner_answer_encode(&a, &data, &frame))) {
        *open = goes_on ? *open : 0;
        api_calls_answer(&w->calls, &frame);
    }
    buffer_close(&data);
}

static void round_play(struct world *w, struct http_session *session, struct bytes output)
{
    w->calls.now_ms += API_CHECK_MS / 2;
    api_calls_advance(&w->calls);
    for (size_t i = 0; i < API_SENT_MAX && w->calls.sent_count > 0; i++) {
        if (w->open[i] != 0) {
            answer(w, &w->open[i], output);
        }
    }
    http_session_pump(session);
    http_buffer_clear(&session->out);
    if (!session->over && !session->broken) {
        http_session_sent(session);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct world w;
    static struct http_shared shared;
    struct http_session session;
    if (size == 0) {
        return 0;
    }
    w = (struct world){.calls = {.data = &w, .send = on_send}, .turn = data[0]};
    const uint8_t *response = memmem(data, size, "HTTP/1.1 ", strlen("HTTP/1.1 "));
    w.response = bytes_of(response, response != nullptr ? (size_t)(data + size - response) : 0);
    const struct http_config config = api_calls_http_config(&w.calls);
    http_shared_init(&shared, &config, on_wake);
    if (!status_is_ok(http_session_open(&session, &shared, &http_h1, "", false))) {
        return 0;
    }
    if (data[0] >= 128) {
        session.listener = data[0] == UINT8_MAX ? &with_secret : &without_secret;
    }
    const size_t piece_max = size / (1 + data[0] % 8U) + 1;
    for (size_t at = 1; at < size; at += piece_max) {
        http_session_feed(&session,
                          bytes_of(data + at, size - at < piece_max ? size - at : piece_max));
        for (unsigned round = 0; round < ROUNDS; round++) {
            round_play(&w, &session, bytes_of(data, size < 16 ? size : 16));
        }
    }
    http_session_close(&session);
    api_calls_close(&w.calls);
    CHECK(w.calls.open == nullptr && w.calls.asks_count == 0 && w.calls.sent_count == 0);
    for (size_t i = 0; i < API_SENT_MAX; i++) {
        CHECK(w.open[i] == 0);
    }
    return 0;
}
