#include "agent/runners/c/call.h"

#include "common/check.h"
#include "common/mem.h"

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

static_assert((int)SKEP_INPUT_BYTES_MAX == (int)RUNNER_FRAME_BYTES_MAX, "one limit, two names");
static_assert((int)SKEP_OUTPUT_BYTES_MAX == (int)RUNNER_FRAME_BYTES_MAX, "one limit, two names");

bool call_state_open(struct skep_call_state *s, struct channel *channel, pthread_mutex_t *send_lock)
{
    char *error = mem_alloc(SKEP_ERROR_BYTES_MAX);
    if (error == nullptr) {
        return false;
    }
    *s = (struct skep_call_state){
        .error = error, .deadline_ms = UINT64_MAX, .channel = channel, .send_lock = send_lock};
    pthread_condattr_t monotonic;
    (void)pthread_condattr_init(&monotonic);
    (void)pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    (void)pthread_cond_init(&s->news, &monotonic);
    (void)pthread_condattr_destroy(&monotonic);
    (void)pthread_mutex_init(&s->lock, nullptr);
    return true;
}

void call_state_close(struct skep_call_state *s)
{
    (void)pthread_cond_destroy(&s->news);
    (void)pthread_mutex_destroy(&s->lock);
    buffer_close(&s->output);
    buffer_close(&s->part);
    part_transfer_close(&s->parts);
    mem_free(s->error);
    s->error = nullptr;
}

uint64_t clock_ms(void)
{
    struct timespec t;
    int failed = clock_gettime(CLOCK_MONOTONIC, &t);
    CHECK(failed == 0);
    return (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / 1000000;
}

static const char *text_copy(struct bytes from, char *to)
{
    memcpy(to, from.data, from.size);
    to[from.size] = '\0';
    return to;
}

static void trace_begin(struct skep_call *call, struct bytes from)
{
    call->traceparent = call->tracestate = "";
    call->queue_us = call->scheduled_ms = 0;
    call->cold = false;
    if (from.size > 0) {
        const struct runner_trace t = runner_trace_decode(from);
        call->traceparent = text_copy(trace_context_parent(t.context), call->state->traceparent);
        call->tracestate = text_copy(trace_context_state(t.context), call->state->tracestate);
        call->queue_us = t.queue_us;
        call->cold = t.cold;
        call->scheduled_ms = t.scheduled_ms;
    }
}

void call_begin(struct skep_call *call, const struct runner_frame *invoke, const uint8_t *input)
{
    struct skep_call_state *s = call->state;
    uint64_t left_ms = invoke->arg;
    call->id = invoke->id;
    call->invocation = s->invocation;
    part_transfer_begin(&s->parts, invoke);
    call->input = s->parts.input_bytes > 0 ? nullptr : input;
    call->input_size = s->parts.input_bytes > 0 ? s->parts.input_bytes : invoke->data.size;
    s->input_read = s->part_read = 0;
    call->attempt = invoke->status;
    trace_begin(call, invoke->trace);
    s->invocation[0] = '\0';
    if (!id_is_zero(invoke->invocation)) {
        id_format(invoke->invocation, INVOCATION_PREFIX, s->invocation);
    }
    if (s->output.capacity > CALL_KEPT_BYTES_MAX) {
        buffer_close(&s->output);
    }
    s->output.size = 0;
    s->output_error = STATUS_OK;
    s->error_size = 0;
    s->final = false;
    s->takes_items = (invoke->flags & RUNNER_FLAG_ITEMS) != 0;
    s->overflowed_bytes = 0;
    s->flow = (struct item_flow){};
    atomic_store(&s->canceled, false);
    uint64_t now_ms = clock_ms();
    bool limited = left_ms > 0 && left_ms < UINT64_MAX - now_ms;
    s->deadline_ms = limited ? now_ms + left_ms : UINT64_MAX;
}

struct runner_frame call_refuse(uint64_t id, enum status_code code, const char *text)
{
    return (struct runner_frame){
        .type = RUNNER_RESULT,
        .status = (uint16_t)code,
        .id = id,
        .data = bytes_of(text, strlen(text)),
    };
}

/* Calls the handler, with a large input in memory unless the handler reads it. */
static int handler_call(struct skep_call *call, skep_handler *handler)
{
    if (call->state->parts.input_bytes == 0 || call->state->reads) {
        return handler(call);
    }
    uint8_t *whole = mem_alloc(call->input_size);
    const int failed = whole == nullptr ? skep_fail(call, "out of memory for the input")
                       : call_input_load(call, whole) ? handler(call)
                                                      : -1;
    mem_free(whole);
    return failed;
}

static struct runner_frame handler_run(struct skep_call *call, skep_handler *handler)
{
    struct skep_call_state *s = call->state;
    if (atomic_load(&s->canceled)) {
        return call_refuse(call->id, STATUS_CANCELED, "canceled before it began");
    }
    if (skep_left_ms(call) == 0) {
        return call_refuse(call->id, STATUS_TIMEOUT, "the deadline passed before it began");
    }
    int failed = handler_call(call, handler);
    if (failed == 0 && s->output_error == STATUS_OK && s->parts.output_bytes > 0) {
        (void)call_output_put(call, true); /* A failure stays in the state. */
    }
    if (failed == 0 && s->flow.offset > 0 && s->output.size > 0) {
        (void)skep_flush(call); /* The rest keeps to the credit too. */
    }
    if (s->output_error == STATUS_CANCELED || s->output_error == STATUS_TIMEOUT) {
        return call_refuse(call->id, s->output_error, status_text(s->output_error));
    }
    if (s->output_error != STATUS_OK) {
        return call_refuse(call->id, s->output_error, "out of memory for the output");
    }
    struct runner_frame result = {.type = RUNNER_RESULT, .id = call->id};
    if (failed == 0) {
        result.arg = runner_result_arg(ITEM_KIND_NONE, s->flow.offset);
        result.data = bytes_of(s->output.data, s->output.size);
        return result;
    }
    if (s->error_size == 0) {
        (void)skep_fail(call, "the handler returned %d", failed);
    }
    result.status = STATUS_FAILED;
    result.arg = s->final ? RUNNER_ARG_FINAL : 0;
    result.data = bytes_of(s->error, s->error_size);
    return result;
}

struct runner_frame call_run(struct skep_call *call, skep_handler *handler)
{
    struct skep_call_state *s = call->state;
    struct runner_frame result = handler_run(call, handler);
    (void)pthread_mutex_lock(&s->lock);
    part_transfer_result(&s->parts, &result);
    part_transfer_close(&s->parts);
    (void)pthread_mutex_unlock(&s->lock);
    buffer_close(&s->part);
    return result;
}

int call_output_failed(struct skep_call_state *s, enum status_code code)
{
    s->output_error = code;
    buffer_close(&s->output);
    return -1;
}

int skep_write(struct skep_call *call, const void *data, size_t size)
{
    struct skep_call_state *s = call->state;
    if (s->output_error != STATUS_OK) {
        return -1;
    }
    if (size > SKEP_OUTPUT_BYTES_MAX - s->output.size) {
        return call_write_large(call, data, size);
    }
    struct status appended = buffer_append(&s->output, data, size);
    return status_is_ok(appended) ? 0 : call_output_failed(s, appended.code);
}

int skep_printf(struct skep_call *call, const char *format, ...)
{
    char text[512];
    va_list args;
    va_start(args, format);
    va_list again;
    va_copy(again, args);
    int size = vsnprintf(text, sizeof text, format, args);
    va_end(args);
    int result = -1;
    if (size < 0) {
        result = call_output_failed(call->state, STATUS_INVALID);
    } else if ((size_t)size < sizeof text) {
        result = skep_write(call, text, (size_t)size);
    } else {
        char *longer = mem_alloc((size_t)size + 1);
        if (longer == nullptr) {
            result = call_output_failed(call->state, STATUS_NOMEM);
        } else {
            (void)vsnprintf(longer, (size_t)size + 1, format, again);
            result = skep_write(call, longer, (size_t)size);
            mem_free(longer);
        }
    }
    va_end(again);
    return result;
}

static int fail(struct skep_call_state *s, bool final, const char *format, va_list args)
    __attribute__((format(printf, 3, 0)));

static int fail(struct skep_call_state *s, bool final, const char *format, va_list args)
{
    int size = vsnprintf(s->error, SKEP_ERROR_BYTES_MAX, format, args);
    size_t used = size < 0 ? 0 : (size_t)size;
    s->error_size = used < SKEP_ERROR_BYTES_MAX ? used : SKEP_ERROR_BYTES_MAX - 1;
    s->final = final;
    return -1;
}

int skep_fail(struct skep_call *call, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    int failed = fail(call->state, false, format, args);
    va_end(args);
    return failed;
}

int skep_fail_final(struct skep_call *call, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    int failed = fail(call->state, true, format, args);
    va_end(args);
    return failed;
}

uint64_t skep_left_ms(const struct skep_call *call)
{
    uint64_t deadline_ms = call->state->deadline_ms;
    if (deadline_ms == UINT64_MAX) {
        return UINT64_MAX;
    }
    uint64_t now_ms = clock_ms();
    return now_ms < deadline_ms ? deadline_ms - now_ms : 0;
}
