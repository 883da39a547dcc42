#include "proto/frames.h"

#include "proto/codec.h"

#include <string.h>

struct status frame_put(struct buffer *out, const struct message *m)
{
    const size_t start = out->size;
    TRY(buffer_put_u32(out, 0));
    const struct status s = m == nullptr ? status_ok() : message_encode(m, out);
    const uint32_t size = (uint32_t)(out->size - start - sizeof size);
    memcpy(out->data + start, &size, sizeof size); /* codec.c asserts the byte order. */
    out->size = status_is_ok(s) ? out->size : start;
    return s;
}

enum frame_state frame_take(struct bytes *rest, struct bytes *payload)
{
    struct reader r = reader_of(*rest);
    const uint32_t size = reader_u32(&r);
    if (size > FRAME_BYTES_MAX) {
        return FRAME_TOO_LARGE;
    }
    const struct bytes taken = reader_bytes(&r, size);
    if (r.failed) {
        return FRAME_INCOMPLETE;
    }
    *payload = taken;
    *rest = r.rest;
    return FRAME_WHOLE;
}

bool frame_ends_request(const struct message *answer)
{
    return answer->type == MESSAGE_LOG_DATA
               ? answer->log_data.end
               : answer->type != MESSAGE_ITEMS && answer->type != MESSAGE_CREDIT &&
                     answer->type != MESSAGE_NOTICE;
}
