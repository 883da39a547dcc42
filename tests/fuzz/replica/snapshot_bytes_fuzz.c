/* A state snapshot as Raft has it on its disk: anything is refused but what was written, which
 * comes back as it was, in however many parts it lay. */
#include "common/check.h"
#include "scheduler/replica/snapshot_bytes.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes inner;
    size_t half = size > 0 ? data[0] % size : 0;
    struct buffer items[2] = {}, stored = {};
    const struct parts parts = {.items = items, .count = 2, .bytes = half};
    uint8_t head[SNAPSHOT_HEAD_BYTES];
    if (status_is_ok(snapshot_unwrap(bytes_of(data, size), &inner))) {
        CHECK(inner.data == data + SNAPSHOT_HEAD_BYTES && inner.size == size - SNAPSHOT_HEAD_BYTES);
    }
    CHECK(status_is_ok(buffer_append(&items[0], data, half)));
    CHECK(status_is_ok(buffer_append(&items[1], data + half, size - half)));
    snapshot_head(&parts, head);
    CHECK(status_is_ok(buffer_append(&stored, head, sizeof head)));
    CHECK(status_is_ok(buffer_append(&stored, data, size)));
    CHECK(status_is_ok(snapshot_unwrap(bytes_of(stored.data, stored.size), &inner)));
    CHECK(bytes_equal(inner, bytes_of(data, size)));
    stored.data[size > 0 ? SNAPSHOT_HEAD_BYTES + half : 0] ^= 1;
    CHECK(!status_is_ok(snapshot_unwrap(bytes_of(stored.data, stored.size), &inner)));
    buffer_close(&items[0]);
    buffer_close(&items[1]);
    buffer_close(&stored);
    return 0;
}
