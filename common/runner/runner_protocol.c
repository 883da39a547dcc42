#include "common/runner/runner_protocol.h"

#include "common/check.h"

#include <endian.h>
#include <string.h>

static_assert((int)ITEM_DATA_MAX <= (int)RUNNER_PACKET_DATA_MAX, "an item is one packet");

size_t runner_header_encode(const struct runner_header *h, uint8_t out[RUNNER_HEADER_BYTES_MAX])
{
    const size_t prefix = runner_prefix_bytes(h->invocation, h->trace);
    CHECK(h->size + prefix <= RUNNER_PACKET_DATA_MAX);
    uint16_t status = htole16(h->status);
    uint32_t size = htole32(h->size + (uint32_t)prefix);
    uint64_t id = htole64(h->id);
    uint64_t arg = htole64(h->arg);
    out[0] = h->type;
    out[1] = (uint8_t)(h->flags | (prefix > 0 ? RUNNER_FLAG_NAMED : 0));
    memcpy(out + 2, &status, sizeof status);
    memcpy(out + 4, &size, sizeof size);
    memcpy(out + 8, &id, sizeof id);
    memcpy(out + 16, &arg, sizeof arg);
    if (prefix > 0) {
        const uint64_t parts[] = {htole64(h->invocation.high), htole64(h->invocation.low)};
        memcpy(out + RUNNER_HEADER_BYTES, parts, sizeof parts);
    }
    if (h->trace.size > 0) {
        CHECK(h->type == RUNNER_INVOKE && !id_is_zero(h->invocation));
        CHECK(h->trace.size <= RUNNER_TRACE_BYTES_MAX);
        uint8_t *at = out + RUNNER_HEADER_BYTES + RUNNER_NAME_BYTES;
        const uint16_t trace_size = htole16((uint16_t)h->trace.size);
        out[0] = RUNNER_INVOKE_TRACED;
        memcpy(at, &trace_size, sizeof trace_size);
        memcpy(at + sizeof trace_size, h->trace.data, h->trace.size);
    }
    return RUNNER_HEADER_BYTES + prefix;
}

/* Takes the name off the data. */
static struct status name_read(struct runner_header *h, struct reader *r, struct errmsg *msg)
{
    if ((h->flags & RUNNER_FLAG_NAMED) == 0) {
        return status_ok();
    }
    h->invocation.high = reader_u64(r);
    h->invocation.low = reader_u64(r);
    if (r->failed || h->type != RUNNER_INVOKE || (h->flags & RUNNER_FLAG_FIRST) == 0) {
        return status_fail(msg, STATUS_INVALID, "packet of type %u has no name", h->type);
    }
    h->flags &= (uint8_t)~RUNNER_FLAG_NAMED;
    h->size -= RUNNER_NAME_BYTES;
    return status_ok();
}

/* Takes the trace off the data, which begins with it once the name is gone. */
static struct status trace_read(struct runner_header *h, struct reader *r, struct errmsg *msg)
{
    h->trace = reader_bytes(r, reader_u16(r));
    if (r->failed || id_is_zero(h->invocation) || !runner_trace_is_valid(h->trace)) {
        return status_fail(msg, STATUS_INVALID, "traced packet lacks its name or its trace");
    }
    h->size = (uint32_t)r->rest.size;
    return status_ok();
}

struct status runner_header_read(struct reader *r, struct runner_header *h, struct errmsg *msg)
{
    size_t size = r->rest.size;
    struct runner_header read = {};
    read.type = reader_u8(r);
    read.flags = reader_u8(r);
    read.status = reader_u16(r);
    read.size = reader_u32(r);
    read.id = reader_u64(r);
    read.arg = reader_u64(r);
    if (r->failed) {
        return status_fail(msg, STATUS_INVALID, "packet of %zu bytes is shorter than its header",
                           size);
    }
    if (read.type == RUNNER_INVOKE_TRACED) {
        read.type = RUNNER_INVOKE;
    } else if (read.type < RUNNER_READY || read.type > RUNNER_LISTENERS) {
        return status_fail(msg, STATUS_INVALID, "packet has unknown type %u", read.type);
    }
    const unsigned foreign = read.type == RUNNER_INVOKE ? 0 : RUNNER_INVOKE_FLAGS;
    if ((read.flags & foreign) != 0) {
        return status_fail(msg, STATUS_INVALID, "packet has unknown flags 0x%x", read.flags);
    }
    if (read.size > RUNNER_PACKET_DATA_MAX) {
        return status_fail(msg, STATUS_INVALID, "packet of %u data bytes is over the limit of %d",
                           read.size, RUNNER_PACKET_DATA_MAX);
    }
    *h = read;
    return status_ok();
}

struct status runner_packet_decode(struct bytes packet, struct runner_header *h, struct bytes *data,
                                   struct errmsg *msg)
{
    struct reader r = reader_of(packet);
    struct runner_header read = {};
    TRY(runner_header_read(&r, &read, msg));
    if (read.size != r.rest.size) {
        return status_fail(msg, STATUS_INVALID, "packet says %u data bytes and has %zu", read.size,
                           r.rest.size);
    }
    TRY(name_read(&read, &r, msg));
    if (packet.data[0] == RUNNER_INVOKE_TRACED) {
        TRY(trace_read(&read, &r, msg));
    }
    *h = read;
    *data = r.rest;
    return status_ok();
}

bool runner_bundle_open(struct bytes received, struct bytes *rest)
{
    if (received.size < 2 || received.size > RUNNER_PACKET_BYTES_MAX ||
        received.data[0] != RUNNER_BUNDLE) {
        return false;
    }
    *rest = bytes_of(received.data + 1, received.size - 1);
    return true;
}

struct bytes runner_bundle_next(struct bytes *rest)
{
    struct reader r = reader_of(*rest);
    (void)reader_u32(&r); /* type, flags and status */
    uint64_t size = (uint64_t)RUNNER_HEADER_BYTES + reader_u32(&r);
    const struct bytes packet = bytes_of(rest->data, size < rest->size ? (size_t)size : rest->size);
    *rest = bytes_of(rest->data + packet.size, rest->size - packet.size);
    return packet;
}
