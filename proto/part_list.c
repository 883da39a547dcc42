#include "proto/part_list.h"

#include "common/check.h"

#include <endian.h>
#include <inttypes.h>
#include <string.h>

uint32_t part_list_count(struct bytes list)
{
    return (uint32_t)(list.size / PART_LIST_ENTRY_BYTES);
}

struct part_entry part_list_get(struct bytes list, uint32_t number)
{
    struct part_entry e = {.bytes = 0};
    if (number >= 1 && number <= part_list_count(list)) {
        const uint8_t *at = list.data + (size_t)(number - 1) * PART_LIST_ENTRY_BYTES;
        memcpy(e.digest.v, at, DIGEST_BYTES);
        memcpy(&e.bytes, at + DIGEST_BYTES, sizeof e.bytes);
        e.bytes = le32toh(e.bytes);
    }
    return e;
}

struct status part_list_put(struct buffer *list, uint32_t number, const struct part_entry *entry)
{
    CHECK(number >= 1 && number <= PART_LIST_ENTRIES_MAX);
    const size_t end = (size_t)number * PART_LIST_ENTRY_BYTES;
    if (list->size < end) {
        TRY(buffer_reserve(list, end - list->size));
        memset(list->data + list->size, 0, end - list->size);
        list->size = end;
    }
    const uint32_t bytes = htole32(entry->bytes);
    memcpy(list->data + end - PART_LIST_ENTRY_BYTES, entry->digest.v, DIGEST_BYTES);
    memcpy(list->data + end - sizeof bytes, &bytes, sizeof bytes);
    return status_ok();
}

struct status part_list_check(struct bytes list, struct errmsg *msg)
{
    if (list.size % PART_LIST_ENTRY_BYTES != 0 ||
        list.size > (size_t)PART_LIST_ENTRIES_MAX * PART_LIST_ENTRY_BYTES) {
        return status_fail(msg, STATUS_CORRUPT, "a list of parts has %zu bytes", list.size);
    }
    for (uint32_t n = 1; n <= part_list_count(list); n++) {
        const struct part_entry e = part_list_get(list, n);
        if (e.bytes > PART_BYTES || (e.bytes == 0) != digest_is_zero(&e.digest)) {
            return status_fail(msg, STATUS_CORRUPT, "entry %u of a list of parts is damaged", n);
        }
    }
    return status_ok();
}

struct status part_list_check_whole(struct bytes list, uint64_t bytes, struct errmsg *msg)
{
    TRY(part_list_check(list, msg));
    if (!payload_is_large(bytes) || bytes > LARGE_PAYLOAD_BYTES_MAX) {
        return status_fail(msg, STATUS_INVALID,
                           "a payload in parts has more than 4 MiB and at most 1 GiB, not %" PRIu64
                           " bytes",
                           bytes);
    }
    const uint32_t count = payload_parts_count(bytes);
    for (uint32_t n = 1; n <= count; n++) {
        const uint32_t has = part_list_get(list, n).bytes;
        if (has == 0) {
            return status_fail(msg, STATUS_INVALID, "part %u of %u was not uploaded", n, count);
        }
        if (has != payload_part_bytes(bytes, n)) {
            return status_fail(msg, STATUS_INVALID, "part %u of %u has %u bytes instead of %zu", n,
                               count, has, payload_part_bytes(bytes, n));
        }
    }
    return part_list_count(list) == count
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "%" PRIu64 " bytes are %u parts, not %u", bytes,
                             count, part_list_count(list));
}
