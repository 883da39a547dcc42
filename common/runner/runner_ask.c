#include "common/runner/runner_ask.h"

#include "common/check.h"
#include "common/utf8.h"

#include <stdcountof.h>
#include <string.h>

static bool text_take(struct bytes from, char out[RUNNER_ASK_TEXT_BYTES])
{
    for (size_t i = 0; i < from.size; i++) {
        if (from.data[i] < ' ' || from.data[i] == 0x7f) {
            return false;
        }
        out[i] = (char)from.data[i];
    }
    out[from.size] = '\0';
    return utf8_is_valid(out, from.size);
}

static struct status body_read(struct bytes data, struct runner_ask *a, struct errmsg *msg)
{
    struct reader r = reader_of(data);
    a->timeout_ms = reader_u32(&r);
    a->flags = reader_u8(&r);
    a->priority = reader_u8(&r);
    const uint8_t function_bytes = reader_u8(&r), text_bytes = reader_u8(&r);
    a->delay_ms = reader_u64(&r);
    a->at_ms = reader_u64(&r);
    a->deadline_ms = reader_u64(&r);
    a->ttl_ms = reader_u64(&r);
    a->invocation.high = reader_u64(&r);
    a->invocation.low = reader_u64(&r);
    const struct bytes function = reader_bytes(&r, function_bytes);
    const struct bytes text = reader_bytes(&r, text_bytes);
    if ((a->flags & RUNNER_ASK_TRACED) != 0) {
        a->trace = reader_bytes(&r, reader_u16(&r));
    }
    if (r.failed) {
        return status_fail(msg, STATUS_INVALID, "the request of %zu bytes is cut short", data.size);
    }
    if ((a->flags & ~RUNNER_ASK_FLAGS) != 0) {
        return status_fail(msg, STATUS_INVALID, "the request has unknown flags 0x%x", a->flags);
    }
    if (!text_take(function, a->function) || !text_take(text, a->text)) {
        return status_fail(msg, STATUS_INVALID,
                           "the function's name, a key and a reason must be printable UTF-8");
    }
    if (r.rest.size > RUNNER_FRAME_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "the payload has %zu bytes, at most %d are allowed",
                           r.rest.size, RUNNER_FRAME_BYTES_MAX);
    }
    if (a->kind == RUNNER_ASK_SPAWN && (a->flags & RUNNER_ASK_IN_PARTS) != 0) {
        a->upload_bytes = reader_u64(&r);
        return !r.failed && r.rest.size > 0 && r.rest.size < sizeof a->upload &&
                       text_take(r.rest, a->upload)
                   ? status_ok()
                   : status_fail(msg, STATUS_INVALID, "the spawn names no upload");
    }
    a->payload = r.rest;
    return status_ok();
}

struct status runner_ask_decode(const struct runner_frame *f, struct runner_ask *out,
                                struct errmsg *msg)
{
    if (f->status < RUNNER_ASK_CALL || f->status > RUNNER_ASK_ITEM) {
        return status_fail(msg, STATUS_INVALID, "the request has the unknown kind %u", f->status);
    }
    struct runner_ask a = {.id = f->id, .kind = (enum runner_ask_kind)f->status};
    if (a.kind != RUNNER_ASK_DROP && a.kind != RUNNER_ASK_CHECK) {
        TRY(body_read(f->data, &a, msg));
    }
    *out = a;
    return status_ok();
}

static struct status head_write(const struct runner_ask *a, struct buffer *data)
{
    const uint64_t numbers[] = {a->delay_ms, a->at_ms,           a->deadline_ms,
                                a->ttl_ms,   a->invocation.high, a->invocation.low};
    const uint8_t flags = (uint8_t)(a->flags | (a->trace.size > 0 ? RUNNER_ASK_TRACED : 0) |
                                    (a->upload[0] != '\0' ? RUNNER_ASK_IN_PARTS : 0));
    const uint8_t small[] = {flags, a->priority, (uint8_t)strlen(a->function),
                             (uint8_t)strlen(a->text)};
    TRY(buffer_put_u32(data, a->timeout_ms));
    TRY(buffer_append(data, small, sizeof small));
    for (size_t i = 0; i < countof(numbers); i++) {
        TRY(buffer_put_u64(data, numbers[i]));
    }
    return status_ok();
}

struct status runner_ask_encode(const struct runner_ask *a, struct buffer *data,
                                struct runner_frame *out)
{
    CHECK(a->trace.size <= UINT16_MAX);
    TRY(head_write(a, data));
    TRY(buffer_printf(data, "%s%s", a->function, a->text));
    if (a->trace.size > 0) {
        TRY(buffer_put_u16(data, (uint16_t)a->trace.size));
        TRY(buffer_append(data, a->trace.data, a->trace.size));
    }
    if (a->upload[0] != '\0') {
        TRY(buffer_put_u64(data, a->upload_bytes));
        TRY(buffer_append(data, a->upload, strlen(a->upload)));
    } else {
        TRY(buffer_append(data, a->payload.data, a->payload.size));
    }
    *out = (struct runner_frame){.type = RUNNER_ASK,
                                 .status = (uint16_t)a->kind,
                                 .id = a->id,
                                 .arg = RUNNER_ASK_NO_PARENT,
                                 .data = bytes_of(data->data, data->size)};
    return status_ok();
}

struct runner_answer runner_answer_decode(const struct runner_frame *f)
{
    struct reader r = reader_of(f->data);
    struct runner_answer a = {
        .id = f->id, .code = status_from_wire(f->status), .retry_after_ms = (uint32_t)f->arg};
    a.invocation.high = reader_u64(&r);
    a.invocation.low = reader_u64(&r);
    a.state = reader_u8(&r);
    a.flags = reader_u8(&r);
    a.result_code = reader_u16(&r);
    a.data = r.failed ? bytes_of(nullptr, 0) : r.rest;
    a.failure_output = runner_failure_output_take(&a.data, f->arg >> 32);
    return a;
}

struct status runner_answer_encode(const struct runner_answer *a, struct buffer *data,
                                   struct runner_frame *out)
{
    TRY(buffer_reserve(data, RUNNER_ANSWER_HEAD_BYTES + a->data.size));
    TRY(buffer_put_u64(data, a->invocation.high));
    TRY(buffer_put_u64(data, a->invocation.low));
    TRY(buffer_put_u8(data, a->state));
    TRY(buffer_put_u8(data, a->flags));
    TRY(buffer_put_u16(data, a->result_code));
    TRY(buffer_append(data, a->data.data, a->data.size));
    TRY(buffer_append(data, a->failure_output.data, a->failure_output.size));
    *out = (struct runner_frame){.type = RUNNER_ANSWER,
                                 .status = (uint16_t)a->code,
                                 .id = a->id,
                                 .arg = (uint64_t)a->failure_output.size << 32 | a->retry_after_ms,
                                 .data = bytes_of(data->data, data->size)};
    return status_ok();
}
