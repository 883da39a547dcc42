/* What travels on a lane (lane.h). After the handshake the server sends LANE_GREETING. Then the
 * client sends requests, and the server answers each in order. Numbers are little-endian.
 *
 *     request   u32 kind, u32 size, u64 offset, owner, chunk; after LANE_PUT `size` bytes
 *     answer    u16 status code, u16 wait, u32 size; then `size` bytes: the chunk, or an error text
 *
 * Thread: any; no shared state. */
#ifndef COMMON_NET_LANE_WIRE_H
#define COMMON_NET_LANE_WIRE_H

#include "common/buffer.h"
#include "common/ids.h"

#define LANE_GREETING "SKEPLANE"

enum {
    LANE_GREETING_BYTES = sizeof LANE_GREETING - 1,
    LANE_REQUEST_BYTES = 16 + 2 * DIGEST_BYTES,
    LANE_ANSWER_BYTES = 8,
    LANE_CHUNK_BYTES_MAX = 260 << 10, /* a chunk of 256 KiB, also when it is encrypted */
};

enum lane_kind {
    LANE_GET_STORED = 1, /* from a scheduler: the chunk with that digest */
    LANE_GET_IMAGE,      /* from an agent: `size` bytes at `offset` of the image `owner` */
    LANE_GET_SNAPSHOT,   /* from an agent: chunk number `offset` of the snapshot `owner` */
    LANE_PUT,            /* to a scheduler: a chunk of the upload `owner` */
    LANE_GET_MANIFEST,   /* from an agent: up to `size` bytes at `offset` of `owner`'s manifest */
    LANE_KINDS_END_
};

struct lane_request {
    enum lane_kind kind;
    uint32_t size;
    uint64_t offset;
    struct digest owner, chunk;
};

/* Whether an agent had to wait for the chunk, because it was still fetching the image. */
enum lane_wait {
    LANE_WAIT_NONE,
    LANE_WAIT_OWN,    /* The agent's own fetch sets the pace. */
    LANE_WAIT_SOURCE, /* The agent is itself waiting for its source. */
    LANE_WAITS_END_
};

struct lane_answer {
    enum status_code code;
    enum lane_wait wait;
    uint32_t size;
};

void lane_request_encode(const struct lane_request *request, uint8_t out[LANE_REQUEST_BYTES]);
/* INVALID: an unknown kind, or a size over LANE_CHUNK_BYTES_MAX. */
struct status lane_request_decode(struct bytes wire, struct lane_request *out, struct errmsg *msg);
void lane_answer_encode(const struct lane_answer *answer, uint8_t out[LANE_ANSWER_BYTES]);
/* INVALID: an unknown wait, a size over LANE_CHUNK_BYTES_MAX, or an error text too long for
 * struct errmsg. */
struct status lane_answer_decode(struct bytes wire, struct lane_answer *out, struct errmsg *msg);

#endif
