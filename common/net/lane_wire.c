#include "common/net/lane_wire.h"

#include <endian.h>
#include <string.h>

static uint8_t *field_put(uint8_t *at, const void *field, size_t size)
{
    memcpy(at, field, size);
    return at + size;
}

void lane_request_encode(const struct lane_request *request, uint8_t out[LANE_REQUEST_BYTES])
{
    const uint32_t kind = htole32((uint32_t)request->kind);
    const uint32_t size = htole32(request->size);
    const uint64_t offset = htole64(request->offset);
    uint8_t *at = field_put(out, &kind, sizeof kind);
    at = field_put(at, &size, sizeof size);
    at = field_put(at, &offset, sizeof offset);
    at = field_put(at, request->owner.v, DIGEST_BYTES);
    (void)field_put(at, request->chunk.v, DIGEST_BYTES);
}

struct status lane_request_decode(struct bytes wire, struct lane_request *out, struct errmsg *msg)
{
    if (wire.size != LANE_REQUEST_BYTES) {
        return status_fail(msg, STATUS_INVALID, "a lane's request has %zu bytes", wire.size);
    }
    struct reader r = reader_of(wire);
    const uint32_t kind = reader_u32(&r);
    const uint32_t size = reader_u32(&r);
    if (kind < LANE_GET_STORED || kind >= LANE_KINDS_END_) {
        return status_fail(msg, STATUS_INVALID, "a lane's request has the unknown kind %u", kind);
    }
    if (size > LANE_CHUNK_BYTES_MAX) {
        return status_fail(msg, STATUS_INVALID, "a lane's request names a chunk of %u bytes", size);
    }
    out->kind = (enum lane_kind)kind;
    out->size = size;
    out->offset = reader_u64(&r);
    memcpy(out->owner.v, reader_bytes(&r, DIGEST_BYTES).data, DIGEST_BYTES);
    memcpy(out->chunk.v, reader_bytes(&r, DIGEST_BYTES).data, DIGEST_BYTES);
    return status_ok();
}

void lane_answer_encode(const struct lane_answer *answer, uint8_t out[LANE_ANSWER_BYTES])
{
    const uint16_t code = htole16((uint16_t)answer->code);
    const uint16_t wait = htole16((uint16_t)answer->wait);
    const uint32_t size = htole32(answer->size);
    uint8_t *at = field_put(out, &code, sizeof code);
    at = field_put(at, &wait, sizeof wait);
    (void)field_put(at, &size, sizeof size);
}

struct status lane_answer_decode(struct bytes wire, struct lane_answer *out, struct errmsg *msg)
{
    if (wire.size != LANE_ANSWER_BYTES) {
        return status_fail(msg, STATUS_INVALID, "a lane's answer has %zu bytes", wire.size);
    }
    struct reader r = reader_of(wire);
    const enum status_code code = status_from_wire(reader_u16(&r));
    const uint16_t wait = reader_u16(&r);
    const uint32_t size = reader_u32(&r);
    if (wait >= LANE_WAITS_END_) {
        return status_fail(msg, STATUS_INVALID, "a lane's answer has the unknown wait %u", wait);
    }
    const uint32_t size_max = code == STATUS_OK ? LANE_CHUNK_BYTES_MAX : ERRMSG_BYTES_MAX - 1;
    if (size > size_max) {
        return status_fail(msg, STATUS_INVALID, "a lane's answer announces %u bytes", size);
    }
    *out = (struct lane_answer){.code = code, .wait = (enum lane_wait)wait, .size = size};
    return status_ok();
}
