/* A payload over PAYLOAD_BYTES_MAX is cut into parts of that size, of which the last may be
 * shorter. Each part is stored as a payload of its own. The replicated state holds the list of
 * parts, which never leaves the schedulers: clients and agents ask for a part by its number.
 *
 * An entry of the list is the part's SHA-256 and its size (u32, little-endian). In the list of an
 * unfinished upload, an entry of zeros is a part that has not arrived.
 *
 * Thread: any; no state. */
#ifndef PROTO_PART_LIST_H
#define PROTO_PART_LIST_H

#include "common/status.h"
#include "proto/message.h"

enum {
    PART_BYTES = PAYLOAD_BYTES_MAX,
    PART_LIST_ENTRIES_MAX = 256,
    PART_LIST_ENTRY_BYTES = DIGEST_BYTES + 4,
    LARGE_PAYLOAD_BYTES_MAX = PART_LIST_ENTRIES_MAX * PART_BYTES,
    UPLOAD_NAME_BYTES_MAX = 64,
};

struct part_entry {
    struct digest digest;
    uint32_t bytes; /* 0: it has not arrived */
};

/* Whether a payload of that size is stored in parts. */
static inline bool payload_is_large(uint64_t bytes)
{
    return bytes > PAYLOAD_BYTES_MAX;
}

/* Returns the number of parts of a payload of at most LARGE_PAYLOAD_BYTES_MAX. */
static inline uint32_t payload_parts_count(uint64_t bytes)
{
    return (uint32_t)((bytes + PART_BYTES - 1) / PART_BYTES);
}

/* Returns the size of that payload's part `number`, from 1 to payload_parts_count. */
static inline size_t payload_part_bytes(uint64_t bytes, uint32_t number)
{
    const uint64_t rest = bytes - (uint64_t)(number - 1) * PART_BYTES;
    return rest < PART_BYTES ? (size_t)rest : PART_BYTES;
}

/* Checks a list from a snapshot or a backup, which may have gaps. CORRUPT. */
struct status part_list_check(struct bytes list, struct errmsg *msg);
/* Checks that the list is valid and is all of a large payload of that size. CORRUPT; INVALID names
 * the first part that is missing or has another size. */
struct status part_list_check_whole(struct bytes list, uint64_t bytes, struct errmsg *msg);

uint32_t part_list_count(struct bytes list);
/* number: from 1. A part beyond the end of the list has not arrived. */
struct part_entry part_list_get(struct bytes list, uint32_t number);
/* Sets an entry, and extends the list with gaps if necessary. NOMEM. */
struct status part_list_put(struct buffer *list, uint32_t number, const struct part_entry *entry);

#endif
