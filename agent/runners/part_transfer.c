#include "agent/runners/part_transfer.h"

#include "common/runner/runner_ask.h"

#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

enum { PART_BYTES = RUNNER_FRAME_BYTES_MAX, BACKOFF_MS = 20, BACKOFF_MS_MAX = 1000 };

static atomic_uint_fast64_t id_last;

void part_transfer_begin(struct part_transfer *t, const struct runner_frame *invoke)
{
    part_transfer_close(t);
    t->attempt = invoke->id;
    t->is_spawned = (invoke->flags & RUNNER_FLAG_OUTPUT_IN_PARTS) != 0;
    t->overflows = (invoke->flags & RUNNER_FLAG_EXPLICIT) != 0;
    if ((invoke->flags & RUNNER_FLAG_INPUT_IN_PARTS) != 0) {
        struct reader r = reader_of(invoke->data);
        t->input_bytes = reader_u64(&r);
    }
}

void part_transfer_close(struct part_transfer *t)
{
    buffer_close(&t->get.data);
    buffer_close(&t->put.data);
    t->get = t->put = (struct part_request){.state = PART_IDLE};
    t->input_bytes = t->output_bytes = 0;
    t->failure = STATUS_OK;
}

static void fail(struct part_transfer *t, enum status_code code, const char *what, struct bytes why)
{
    if (t->failure == STATUS_OK) {
        t->failure = code;
        (void)snprintf(t->text, sizeof t->text, "%s%.*s", what,
                       (int)(why.size < sizeof t->text ? why.size : sizeof t->text),
                       why.size > 0 ? (const char *)why.data : "");
    }
}

static void request_begin(struct part_transfer *t, struct part_request *r, struct bytes payload)
{
    static const uint8_t unused[RUNNER_ASK_HEAD_BYTES - sizeof r->number];
    r->data.size = 0;
    if (!status_is_ok(buffer_put_u32(&r->data, r->number + 1)) ||
        !status_is_ok(buffer_append(&r->data, unused, sizeof unused)) ||
        !status_is_ok(buffer_append(&r->data, payload.data, payload.size))) {
        fail(t, STATUS_NOMEM, "out of memory for a part of the payload", bytes_of(nullptr, 0));
        return;
    }
    *r = (struct part_request){
        .state = PART_DUE, .number = r->number + 1, .data = r->data, .backoff_ms = BACKOFF_MS};
}

/* ---- Input ---- */

static uint64_t input_asked(const struct part_transfer *t)
{
    const uint64_t bytes = (uint64_t)t->get.number * PART_BYTES;
    return bytes < t->input_bytes ? bytes : t->input_bytes;
}

bool part_transfer_has_input(const struct part_transfer *t)
{
    return t->get.state != PART_IDLE || input_asked(t) < t->input_bytes;
}

bool part_transfer_take_input(struct part_transfer *t, struct buffer *part)
{
    const bool arrived = t->get.state == PART_ARRIVED;
    if (arrived) {
        const struct buffer before = *part;
        *part = t->get.data;
        t->get.data = before;
        t->get.state = PART_IDLE;
    }
    if (t->get.state == PART_IDLE && part_transfer_has_input(t)) {
        request_begin(t, &t->get, bytes_of(nullptr, 0));
    }
    return arrived;
}

static void input_arrive(struct part_transfer *t, struct bytes part)
{
    t->get.data.size = 0;
    t->get.state = PART_ARRIVED;
    if (part.size != input_asked(t) - (uint64_t)(t->get.number - 1) * PART_BYTES) {
        fail(t, STATUS_FAILED, "a part of the input has the wrong size", bytes_of(nullptr, 0));
    } else if (!status_is_ok(buffer_append(&t->get.data, part.data, part.size))) {
        fail(t, STATUS_NOMEM, "out of memory for a part of the input", bytes_of(nullptr, 0));
    }
}

/* ---- Output ---- */

bool part_transfer_fits(struct part_transfer *t, uint64_t output_bytes)
{
    const bool may_be_large = t->is_spawned || t->overflows;
    const uint64_t max = may_be_large ? PART_TRANSFER_BYTES_MAX : PART_BYTES;
    if (output_bytes <= max - t->output_bytes) {
        return true;
    }
    fail(t, STATUS_LIMIT,
         may_be_large
             ? "the output is over the limit of 1073741824 bytes (1 GiB)"
             : "the output is over the limit of 4194304 bytes; a spawn can return up to 1 GiB",
         bytes_of(nullptr, 0));
    return false;
}

static bool has_part(const struct part_transfer *t, const struct buffer *output, bool whole)
{
    return output->size > (whole && t->put.number > 0 ? 0 : PART_BYTES);
}

bool part_transfer_put_output(struct part_transfer *t, struct buffer *output, bool whole)
{
    if (t->put.state == PART_IDLE && t->failure == STATUS_OK && has_part(t, output, whole)) {
        const size_t size = output->size < PART_BYTES ? output->size : PART_BYTES;
        request_begin(t, &t->put, bytes_of(output->data, size));
        t->output_bytes += size;
        output->size -= size;
        memmove(output->data, output->data + size, output->size);
    }
    return !has_part(t, output, whole) && (!whole || t->put.state == PART_IDLE);
}

void part_transfer_result(const struct part_transfer *t, struct runner_frame *result)
{
    if (t->failure != STATUS_OK) {
        result->status = (uint16_t)t->failure;
        result->arg = t->failure == STATUS_LIMIT ? RUNNER_ARG_FINAL : 0;
        result->data = bytes_of(t->text, strlen(t->text));
    } else if (result->status == STATUS_OK && t->output_bytes > 0) {
        result->arg = t->output_bytes << RUNNER_KIND_BITS | RUNNER_KIND_IN_PARTS;
    }
}

/* ---- Requests ---- */

static uint64_t request_due_ms(const struct part_request *r)
{
    return r->state == PART_DUE || r->state == PART_SENT ? r->due_ms : UINT64_MAX;
}

uint64_t part_transfer_due_ms(const struct part_transfer *t)
{
    const uint64_t get_ms = request_due_ms(&t->get), put_ms = request_due_ms(&t->put);
    return t->failure != STATUS_OK ? UINT64_MAX : get_ms < put_ms ? get_ms : put_ms;
}

bool part_transfer_next(struct part_transfer *t, uint64_t now_ms, struct runner_frame *out)
{
    if (part_transfer_due_ms(t) > now_ms) {
        return false;
    }
    struct part_request *r = request_due_ms(&t->get) <= now_ms ? &t->get : &t->put;
    *out = (struct runner_frame){.type = RUNNER_ASK, .status = RUNNER_ASK_CHECK, .arg = t->attempt};
    if (r->state == PART_DUE) {
        r->id = ++id_last;
        r->state = PART_SENT;
        out->status = r == &t->get ? RUNNER_ASK_PART_GET : RUNNER_ASK_PART_PUT;
        out->data = bytes_of(r->data.data, r->data.size);
    }
    out->id = r->id;
    r->due_ms = now_ms + PART_TRANSFER_CHECK_MS;
    return true;
}

/* Returns whether the request is sent again. */
static bool request_repeat(struct part_request *r, enum status_code code, uint64_t after_ms,
                           uint64_t now_ms)
{
    r->failing_since_ms = r->failing_since_ms != 0 ? r->failing_since_ms : now_ms;
    r->state = PART_DUE;
    r->due_ms = now_ms + (after_ms > r->backoff_ms ? after_ms : r->backoff_ms);
    r->backoff_ms = 2 * r->backoff_ms < BACKOFF_MS_MAX ? 2 * r->backoff_ms : BACKOFF_MS_MAX;
    return now_ms - r->failing_since_ms < PART_TRANSFER_PATIENCE_MS &&
           (code == STATUS_UNAVAILABLE || code == STATUS_NOT_LEADER || code == STATUS_UNKNOWN ||
            code == STATUS_LIMIT);
}

bool part_transfer_answer(struct part_transfer *t, const struct runner_frame *answer,
                          uint64_t now_ms)
{
    struct part_request *r = answer->id == t->get.id ? &t->get : &t->put;
    if (r->state != PART_SENT || r->id != answer->id) {
        return false;
    }
    struct reader in = reader_of(answer->data);
    (void)reader_bytes(&in, RUNNER_ANSWER_HEAD_BYTES);
    const enum status_code code = status_from_wire(answer->status);
    if (code == STATUS_LIMIT && r == &t->put) {
        r->failing_since_ms = 0; /* An output waits for space until the attempt's timeout. */
    }
    if (code == STATUS_OK && r == &t->get) {
        input_arrive(t, in.rest);
    } else if (code == STATUS_OK) {
        r->state = PART_IDLE;
    } else if (!request_repeat(r, code, answer->arg, now_ms)) {
        fail(
            t,
            code == STATUS_UNSUPPORTED || code == STATUS_INVALID ? STATUS_LIMIT
            : code == STATUS_CANCELED                            ? STATUS_CANCELED
                                                                 : STATUS_FAILED,
            r == &t->get ? "the input cannot be read: " : "the output cannot be stored: ", in.rest);
    }
    return true;
}
