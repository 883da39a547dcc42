/* A list of parts, as in a snapshot or a backup: the payload's size (8 bytes), then the list. */
#include "common/check.h"
#include "proto/part_list.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader r = reader_of(bytes_of(data, size));
    const uint64_t bytes = reader_u64(&r);
    const bool whole = status_is_ok(part_list_check_whole(r.rest, bytes, nullptr));
    if (!status_is_ok(part_list_check(r.rest, nullptr))) {
        CHECK(!whole);
        return 0;
    }
    struct buffer copy = {};
    uint64_t sum = 0;
    for (uint32_t n = part_list_count(r.rest); n >= 1; n--) {
        const struct part_entry e = part_list_get(r.rest, n);
        CHECK(status_is_ok(part_list_put(&copy, n, &e)));
        sum += e.bytes;
    }
    CHECK(copy.size == r.rest.size);
    CHECK(copy.size == 0 || memcmp(copy.data, r.rest.data, copy.size) == 0);
    CHECK_IMPLIES(whole, sum == bytes && payload_is_large(sum) && sum <= LARGE_PAYLOAD_BYTES_MAX);
    buffer_close(&copy);
    return 0;
}
