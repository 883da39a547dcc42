/* Large inputs and outputs: the handler's thread waits for each part. */
#include "agent/runners/c/call.h"

#include <string.h>

/* Under the lock. Sends the requests that are due. False: the transfer has failed. */
static bool transfer_send(struct skep_call *call)
{
    struct skep_call_state *s = call->state;
    struct runner_frame frame;
    while (part_transfer_next(&s->parts, clock_ms(), &frame)) {
        s->unread = !call_send(s, &frame) || s->unread;
    }
    return s->parts.failure == STATUS_OK;
}

/* Under the lock. Waits until the transfer may have advanced. False: it cannot. */
static bool transfer_wait(struct skep_call *call)
{
    struct skep_call_state *s = call->state;
    if (!transfer_send(call)) {
        return false;
    }
    if (call_over_code(call) != STATUS_OK || s->unread) {
        s->output_error = skep_left_ms(call) == 0 ? STATUS_TIMEOUT : STATUS_CANCELED;
        return false;
    }
    struct runner_frame answer;
    bool answered = false;
    while (s->send_lock == nullptr && channel_early_answer(s->channel, &answer)) {
        answered = part_transfer_answer(&s->parts, &answer, clock_ms()) || answered;
    }
    const uint64_t now_ms = clock_ms(), due_ms = part_transfer_due_ms(&s->parts);
    if (!answered && due_ms > now_ms) {
        call_wait(call, due_ms - now_ms);
    }
    return true;
}

bool call_answer(struct skep_call_state *s, const struct runner_frame *answer)
{
    (void)pthread_mutex_lock(&s->lock);
    const bool own = part_transfer_answer(&s->parts, answer, clock_ms());
    if (own) {
        (void)pthread_cond_signal(&s->news);
    }
    (void)pthread_mutex_unlock(&s->lock);
    return own;
}

/* ---- Input ---- */

static bool part_next(struct skep_call *call)
{
    struct skep_call_state *s = call->state;
    bool ok = true;
    (void)pthread_mutex_lock(&s->lock);
    while (ok && !part_transfer_take_input(&s->parts, &s->part)) {
        ok = transfer_wait(call);
    }
    ok = ok && transfer_send(call);
    (void)pthread_mutex_unlock(&s->lock);
    s->part_read = ok ? 0 : s->part.size;
    return ok;
}

ptrdiff_t skep_read(struct skep_call *call, void *buffer, size_t size)
{
    struct skep_call_state *s = call->state;
    const size_t rest = call->input_size - s->input_read;
    size = size < rest ? size : rest;
    if (size == 0) {
        return 0;
    }
    if (call->input != nullptr) {
        memcpy(buffer, (const uint8_t *)call->input + s->input_read, size);
    } else if (s->part_read < s->part.size || part_next(call)) {
        size = size < s->part.size - s->part_read ? size : s->part.size - s->part_read;
        memcpy(buffer, s->part.data + s->part_read, size);
        s->part_read += size;
    } else {
        return -1;
    }
    s->input_read += size;
    return (ptrdiff_t)size;
}

bool call_input_load(struct skep_call *call, uint8_t *whole)
{
    ptrdiff_t got = 0;
    for (size_t at = 0; at < call->input_size && got >= 0; at += (size_t)got) {
        got = skep_read(call, whole + at, call->input_size - at);
    }
    call->input = whole;
    call->state->input_read = 0;
    return got >= 0;
}

/* ---- Output ---- */

bool call_output_put(struct skep_call *call, bool whole)
{
    struct skep_call_state *s = call->state;
    bool ok = true;
    (void)pthread_mutex_lock(&s->lock);
    while (ok && !part_transfer_put_output(&s->parts, &s->output, whole)) {
        ok = transfer_wait(call);
    }
    ok = ok && transfer_send(call);
    (void)pthread_mutex_unlock(&s->lock);
    return ok;
}

/* The caller takes an output that exceeds a frame as items. */
static bool overflow_send(struct skep_call *call)
{
    struct skep_call_state *s = call->state;
    s->takes_items = true;
    s->overflowed_bytes += s->output.size;
    return skep_flush(call) == 0;
}

int call_write_large(struct skep_call *call, const uint8_t *data, size_t size)
{
    struct skep_call_state *s = call->state;
    (void)pthread_mutex_lock(&s->lock);
    bool ok = part_transfer_fits(
        &s->parts, size > SIZE_MAX / 2 ? size : s->overflowed_bytes + s->output.size + size);
    (void)pthread_mutex_unlock(&s->lock);
    while (ok && size > 0) {
        /* The byte behind a part shows that the part is not the whole output. */
        const size_t room = SKEP_OUTPUT_BYTES_MAX + 1 - s->output.size;
        const size_t taken = size < room ? size : room;
        if (!status_is_ok(buffer_append(&s->output, data, taken))) {
            return call_output_failed(s, STATUS_NOMEM);
        }
        data += taken;
        size -= taken;
        ok = s->parts.overflows ? overflow_send(call) : call_output_put(call, false);
    }
    return ok ? 0
              : call_output_failed(s,
                                   s->output_error != STATUS_OK ? s->output_error : STATUS_LIMIT);
}
