/* The runner protocol: frames between an agent and a runner on the runner's fd 3, a connected Unix
 * SOCK_SEQPACKET socket.
 *
 * SEQPACKET and not STREAM: an agent can be killed in the middle of a write or read, and its
 * successor goes on with the same socket. Packet borders let both sides find the next frame, where
 * a stream would stay out of step for ever.
 *
 * A packet is 24 bytes of header, little-endian, and at most RUNNER_PACKET_DATA_MAX bytes:
 *     u8 type, u8 flags, u16 status, u32 size (of the data in this packet), u64 id, u64 arg
 * A frame is one or more packets of the same type and id; all but the last carry RUNNER_FLAG_MORE.
 * The first carries RUNNER_FLAG_FIRST; a first packet drops whatever of an unfinished frame with
 * that id came before it. Frames of different ids may interleave. The data of a frame is at most
 * RUNNER_FRAME_BYTES_MAX bytes.
 *
 * That of an INVOKE may carry RUNNER_FLAG_NAMED: its data begins with the invocation's id then, 16
 * bytes that are not of the frame.
 *
 * To a runner with the feature RUNNER_HAS_TRACE, that packet may have the type RUNNER_INVOKE_TRACED
 * instead. Behind the id come a u16 and so many bytes (runner_trace.h), also not of the frame.
 * They include a scheduled time only if the runner also has RUNNER_HAS_SCHEDULED_TIME.
 *
 * A runner of version 2 also takes a bundle where a packet is due: the byte RUNNER_BUNDLE and whole
 * INVOKE packets behind it, at most RUNNER_PACKET_BYTES_MAX bytes in all. It means the same as
 * those packets one by one. Runners send none: a result never waits for another handler.
 *
 * An INVOKE may also carry RUNNER_INVOKE_FLAGS, if the runner has the feature RUNNER_HAS_ITEMS.
 * Without RUNNER_FLAG_ITEMS, the runner joins all items into the RESULT.
 *
 *     READY     runner -> agent   id: RUNNER_VERSION, arg: invocations it can run at once, status:
 *     its features; data: a warning for the deployer, or nothing
 *     INVOKE    agent -> runner   id: of the attempt, in this channel; status: its number, from 1,
 *     0: not told; arg: time left in ms; data: input. With the invocation's id where the runner's
 *     version is 1 or more
 *     RESULT    runner -> agent   id as in INVOKE, status: wire number of enum status_code (0 ok,
 *     FAILED for an error of the function), arg: RUNNER_ARG_FINAL when another attempt would fail
 *     as well, of a success runner_result_arg, else 0; data: output or error text. With FAILED, the
 *     data may end with an output, whose size is in arg above RUNNER_KIND_BITS
 *     CANCEL    agent -> runner   id: best effort
 *     PARK      runner -> agent   ready for a snapshot; with another status than 0: none should be
 *     made, data says why. UNSUPPORTED: another try with this code would end alike
 *     RESTORED  agent -> runner   data: 48 bytes of entropy, the id of the instance that the
 *     process is now, with GPUs a space and their names as in SKEP_GPUS, a zero, and the node's
 *     name; arg: Unix time in us. Answered by RESTORED with the same id, arg as in READY, and, from
 *     version 1 on, as data how long that took: 8 bytes, us, little-endian. If the agent's status
 *     is not 0, 2 bytes with the runner's features follow
 *     WARM      agent -> runner   to a restored one that waits to be used: touch the memory that
 *     the next frames will need. Answered by WARM with the same id
 *     STOP      agent -> runner   finish what runs, then exit 0
 *     ASK       runner -> agent   a request to another function: runner_ask.h
 *     ANSWER    agent -> runner   only to an ASK; several to a call that streams
 *     ITEM      either way        id as in INVOKE, status: enum item_kind, with RUNNER_ITEM_MORE
 *     if the next ITEM continues this one; arg: its offset; data: at most ITEM_DATA_MAX bytes. To
 *     the runner only in an upload or after an HTTP upgrade. item_kind.h has the flow control
 *     CREDIT    either way        id as in INVOKE, arg: the offset below which items may begin
 *     NOT_READY runner -> agent   before READY, PARK or RESTORED; data: what the runner waits for.
 *     The last one is quoted if that times out. After READY, arg is a result of probe_result.h
 *     BEGUN     runner -> agent   from a runner that lets attempts wait for each other; data: the
 *     ids, 8 bytes each, of those that its handler gets now. While one of them is unanswered, a
 *     durable attempt that has not begun is not charged with a crash, and a RESULT with UNKNOWN
 *     hands it back
 *     BUSY      runner -> agent   a held instance works, although it may have no call. Of any other
 *     instance, arg: for how many ms at most it works on after its RESULTs; 0: that work has ended
 *     SCRAPE    agent -> runner   with RUNNER_HAS_SCRAPES; data: the path of web.metrics. It ends
 *     the scrape before. Answered by SCRAPE with the same id; data: the body, or status: FAILED
 *     with the HTTP status in arg, LIMIT for too large a body, or another error
 *     EXITED    runner -> agent   the entry point of a held instance has exited, which ends the
 *     hold; arg: its exit code; data: the hold's output
 *     LISTENERS runner -> agent   before READY; data: as in common/function/listeners.h
 *
 * Thread: any; no shared state. */
#ifndef COMMON_RUNNER_RUNNER_PROTOCOL_H
#define COMMON_RUNNER_RUNNER_PROTOCOL_H

#include "common/buffer.h"
#include "common/ids.h"
#include "common/runner/item_kind.h"
#include "common/runner/runner_trace.h"
#include "common/status.h"

#include <stdint.h>

enum {
    RUNNER_FD = 3,
    RUNNER_VERSION = 2, /* 0: knows no names of invocations, 1: no bundles */
    RUNNER_VERSION_BUNDLES = 2,
    RUNNER_BUNDLE = 0x80,        /* no type of a frame */
    RUNNER_INVOKE_TRACED = 0x42, /* the type of a packet, whose frame is an INVOKE */
    RUNNER_HEADER_BYTES = 24,
    RUNNER_NAME_BYTES = 16,
    RUNNER_HEADER_BYTES_MAX = RUNNER_HEADER_BYTES + RUNNER_NAME_BYTES + 2 + RUNNER_TRACE_BYTES_MAX,
    RUNNER_PACKET_DATA_MAX = 32 << 10,
    RUNNER_PACKET_BYTES_MAX = RUNNER_HEADER_BYTES + RUNNER_PACKET_DATA_MAX,
    RUNNER_FRAME_BYTES_MAX = 4 << 20,
    RUNNER_ASK_EXTRA_BYTES = 9 << 10, /* that an ASK or ANSWER may have beyond that */
    RUNNER_FAILURE_OUTPUT_BYTES_MAX = 16 << 10,
};

enum runner_frame_type {
    RUNNER_READY = 1,
    RUNNER_INVOKE = 2,
    RUNNER_RESULT = 3,
    RUNNER_CANCEL = 4,
    RUNNER_PARK = 5,
    RUNNER_RESTORED = 6,
    RUNNER_STOP = 7,
    RUNNER_WARM = 8,
    RUNNER_ASK = 9,
    RUNNER_ANSWER = 10,
    RUNNER_ITEM = 11,
    RUNNER_CREDIT = 12,
    RUNNER_NOT_READY = 13,
    RUNNER_BEGUN = 14,
    RUNNER_BUSY = 15,
    RUNNER_SCRAPE = 16,
    RUNNER_EXITED = 17,
    RUNNER_LISTENERS = 18,
};
enum { RUNNER_ARG_FINAL = 1 }; /* of a RESULT */
enum { RUNNER_FLAG_FIRST = 1, RUNNER_FLAG_MORE = 2, RUNNER_FLAG_NAMED = 4 };
enum {
    RUNNER_FLAG_ITEMS = 8, /* the caller takes items */
    RUNNER_FLAG_HTTP = 16, /* the input is an HTTP request */
    /* With RUNNER_FLAG_ITEMS: STREAM_EXPLICIT. Alone: only an output over RUNNER_FRAME_BYTES_MAX
     * may be sent as items. */
    RUNNER_FLAG_EXPLICIT = 32,
    /* These two need RUNNER_HAS_PARTS. runner_ask.h has the requests for parts. */
    RUNNER_FLAG_OUTPUT_IN_PARTS = 64, /* an output over RUNNER_FRAME_BYTES_MAX is allowed */
    RUNNER_FLAG_INPUT_IN_PARTS = 128, /* the data is the input's size, 8 bytes, or empty */
    RUNNER_INVOKE_FLAGS = RUNNER_FLAG_ITEMS | RUNNER_FLAG_HTTP | RUNNER_FLAG_EXPLICIT |
                          RUNNER_FLAG_OUTPUT_IN_PARTS | RUNNER_FLAG_INPUT_IN_PARTS,
    /* Both together need RUNNER_HAS_UPLOADS instead: the data is a request's head (upload.h). */
    RUNNER_FLAGS_UPLOAD = RUNNER_FLAG_HTTP | RUNNER_FLAG_INPUT_IN_PARTS,
};
enum {
    RUNNER_HAS_ITEMS = 1,
    RUNNER_HAS_PARTS = 2,
    RUNNER_HAS_TRACE = 4,
    RUNNER_HAS_UPLOADS = 8,
    RUNNER_HAS_EXTRA = 16, /* It takes input up to STREAM_WINDOW_EXTRA_MAX beyond its credit. */
    /* With RUNNER_FLAG_INPUT_IN_PARTS and no data, it takes a call's input as items (upload.h). */
    RUNNER_HAS_CALL_UPLOADS = 32,
    RUNNER_HAS_SCHEDULED_TIME = 64,
    RUNNER_HAS_SCRAPES = 128,
    RUNNER_FEATURES =
        RUNNER_HAS_ITEMS | RUNNER_HAS_PARTS | RUNNER_HAS_TRACE | RUNNER_HAS_SCHEDULED_TIME,
    RUNNER_WEB_FEATURES =
        RUNNER_FEATURES | RUNNER_HAS_UPLOADS | RUNNER_HAS_EXTRA | RUNNER_HAS_SCRAPES,
    RUNNER_KNOWN_FEATURES = RUNNER_WEB_FEATURES | RUNNER_HAS_CALL_UPLOADS,
};
/* In place of the kind of a RESULT without data: the offset is the size of an output in parts. */
enum { RUNNER_KIND_IN_PARTS = 0x80 };
enum { RUNNER_ITEM_MORE = 0x100, RUNNER_KIND_BITS = 8, RUNNER_KIND_MASK = 0xff };

static inline bool runner_flags_are_upload(uint8_t flags)
{
    return (flags & RUNNER_FLAGS_UPLOAD) == RUNNER_FLAGS_UPLOAD;
}

/* The arg of a successful RESULT. kind: of its data; offset: where the items before it ended. */
static inline uint64_t runner_result_arg(enum item_kind kind, uint64_t offset)
{
    return offset << RUNNER_KIND_BITS | kind;
}

/* Takes a failure's output of that size off the end of *data, which leaves the error text. Returns
 * nothing, and leaves *data unchanged, if *data is too short. */
static inline struct bytes runner_failure_output_take(struct bytes *data, uint64_t size)
{
    if (size == 0 || size > data->size) {
        return bytes_of(nullptr, 0);
    }
    data->size -= (size_t)size;
    return bytes_of(data->data + data->size, (size_t)size);
}

struct runner_header {
    uint8_t type;
    uint8_t flags; /* but for RUNNER_FLAG_NAMED, which `invocation` says */
    uint16_t status;
    uint32_t size; /* of the data, without the name and the trace */
    uint64_t id;
    uint64_t arg;
    struct id128 invocation; /* of an INVOKE's first packet; zero: not named */
    struct bytes trace;      /* of that packet too, and borrowed from it; empty: none */
};

/* How many bytes a name and a trace take in front of a packet's data. */
static inline size_t runner_prefix_bytes(struct id128 invocation, struct bytes trace)
{
    return (id_is_zero(invocation) ? 0U : RUNNER_NAME_BYTES) +
           (trace.size > 0 ? 2 + trace.size : 0);
}

/* Writes the header, with the name and the trace if it has them; returns the size of that. */
size_t runner_header_encode(const struct runner_header *h, uint8_t out[RUNNER_HEADER_BYTES_MAX]);
/* Takes a header off r, without what follows it. INVALID as runner_packet_decode. */
struct status runner_header_read(struct reader *r, struct runner_header *h, struct errmsg *msg);
/* Decodes one packet; *data borrows from packet. INVALID for an unknown type or flags, a size that
 * is not the rest of the packet, or a size over the limit. */
struct status runner_packet_decode(struct bytes packet, struct runner_header *h, struct bytes *data,
                                   struct errmsg *msg);

/* Whether what was received is a bundle; *rest is its packets then, borrowed. */
bool runner_bundle_open(struct bytes received, struct bytes *rest);
/* Takes the next packet off *rest, for runner_packet_decode to judge: one that is cut short is all
 * that is left. */
struct bytes runner_bundle_next(struct bytes *rest);

#endif
