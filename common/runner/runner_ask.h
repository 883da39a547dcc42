/* The frames by which an instance calls other functions: ASK from the runner, and one
 * ANSWER to it from the agent, before which a stream has others. docs/reference/runner-protocol.md
 * has their layout and the rules for a runner.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_RUNNER_RUNNER_ASK_H
#define COMMON_RUNNER_RUNNER_ASK_H

#include "common/runner/runner_frames.h"

#define RUNNER_ASK_SNAPSHOT_TEXT                                                                   \
    "an instance that prepares a memory snapshot cannot call functions; call on first use"

/* In the arg of an ASK, in place of the id of an INVOKE: the request belongs to the instance. */
enum { RUNNER_ASK_NO_PARENT = 0 };

/* In the status of an ASK. */
enum runner_ask_kind {
    RUNNER_ASK_CALL = 1,
    RUNNER_ASK_SPAWN = 2,
    RUNNER_ASK_RESULT = 3,
    RUNNER_ASK_CANCEL = 4,
    RUNNER_ASK_RELEASE = 5,
    /* The next two have no data, and the id of an earlier ASK. */
    RUNNER_ASK_DROP = 6,  /* nobody waits for the answer any more */
    RUNNER_ASK_CHECK = 7, /* answered, with UNKNOWN, only if that request is not open */
    /* A part of a large payload; timeout_ms is its number, from 1. */
    RUNNER_ASK_PART_GET = 8, /* of the own input; with an invocation, of that child's output */
    RUNNER_ASK_PART_PUT = 9, /* of the own output; with a function, of the upload named `text` */
    /* Only of a builder (proto/builders.h). The payload is a message for the leader, and
     * invocation.low its request number. The id is the epoch in which it may be sent: a number
     * that changes with the agent's connection to the leader, and is 0 without one.
     *
     * Each ANSWER has the epoch as its id, and the leader's version as retry_after_ms. With OK, its
     * data is a message of the leader. With UNAVAILABLE, the request of invocation.low was not
     * sent. An ASK without a payload asks for such an answer. */
    RUNNER_ASK_MESSAGE = 10,
    /* The next two have the id of a call that streams (item_kind.h), and no answer. */
    RUNNER_ASK_CREDIT = 11, /* delay_ms is the offset below which items may begin */
    RUNNER_ASK_ITEM = 12,   /* of its input; delay_ms is the offset, and priority the item's kind */
};

enum {
    RUNNER_ASK_HEAD_BYTES = 56,
    RUNNER_ANSWER_HEAD_BYTES = 20,
    RUNNER_ASK_TEXT_BYTES = 256,
    RUNNER_ASK_DETACH = 1, /* of a spawn */
    RUNNER_ASK_ONCE = 2,   /* of a spawn: CommandSpawn.once */
    RUNNER_ASK_FORGET = 1, /* of a release: CommandRelease.forget */
    RUNNER_ASK_SMALL = 2,  /* of a result: leave out an output over RUNNER_SMALL_OUTPUT_BYTES */
    /* Of a spawn: the payload is the size (8 bytes) and the name of an upload. Of a result: the
     * runner takes an output in parts. Of a call: it takes an output over 4 MiB as items. */
    RUNNER_ASK_IN_PARTS = 4,
    /* Of a call or spawn: a u16, a traceparent and a tracestate of that size precede the
     * payload. */
    RUNNER_ASK_TRACED = 8,
    /* These three are of a call. */
    RUNNER_ASK_STREAM = 16, /* the runner takes items */
    RUNNER_ASK_HTTP = 32,   /* the payload is an HTTP request, and the output its response */
    RUNNER_ASK_UPLOAD = 64, /* the input, or the request's body, follows as items (upload.h) */
    RUNNER_ASK_FLAGS = 127,
    /* The priority of a call or result whose runner takes a failure's output. */
    RUNNER_ASK_TAKES_FAILURE_OUTPUT = 1,
    RUNNER_SMALL_OUTPUT_BYTES = 4096,
    RUNNER_ANSWER_EXISTING = 1, /* the spawn's key was known */
    RUNNER_ANSWER_RAN = 2,      /* the status is of the call's work, not of the request */
    RUNNER_ANSWER_OMITTED = 4,  /* the output was left out */
    RUNNER_ANSWER_IN_PARTS = 8, /* the data is the output's size, 8 bytes */
    /* More answers follow each of these. */
    RUNNER_ANSWER_ITEM = 16,
    RUNNER_ANSWER_CREDIT = 32, /* the data is the offset below which input may begin, 8 bytes */
    RUNNER_ANSWER_MORE = 64,   /* with RUNNER_ANSWER_ITEM: the next item continues this item */
    /* Of a result: the invocation's function is in the namespace of the asking instance. */
    RUNNER_ANSWER_OWN_NAMESPACE = 128,
};

struct runner_ask {
    uint64_t id;
    enum runner_ask_kind kind;
    uint8_t flags, priority;
    uint32_t timeout_ms; /* of a result: how long to wait */
    uint64_t delay_ms, at_ms, deadline_ms, ttl_ms;
    struct id128 invocation;
    char function[RUNNER_ASK_TEXT_BYTES];
    char text[RUNNER_ASK_TEXT_BYTES]; /* a spawn's key, or the reason of a cancel */
    struct bytes payload;
    char upload[RUNNER_ASK_TEXT_BYTES]; /* of a spawn with RUNNER_ASK_IN_PARTS */
    uint64_t upload_bytes;
    struct bytes trace; /* as the function has sent it, so not validated */
};

struct runner_answer {
    uint64_t id;
    enum status_code code;
    uint32_t retry_after_ms;
    struct id128 invocation;
    uint8_t state; /* of a result: enum invocation_state; of a call: the data's enum item_kind */
    uint8_t flags;
    uint16_t result_code; /* of a result */
    struct bytes data;    /* the output, or an error text */
    struct bytes failure_output;
};

/* Decodes an ASK, which comes from a function's process. The payload and the trace borrow from
 * the frame. The texts are UTF-8 without control characters. INVALID; LIMIT for a payload over
 * RUNNER_FRAME_BYTES_MAX. */
struct status runner_ask_decode(const struct runner_frame *f, struct runner_ask *out,
                                struct errmsg *msg);
/* Fills an ASK without a parent, whose data is appended to `data`, which must be empty. The flags
 * for a trace and for a spawn in parts follow from `trace` and `upload`. NOMEM. */
struct status runner_ask_encode(const struct runner_ask *a, struct buffer *data,
                                struct runner_frame *out);
/* Decodes an ANSWER, from which the data borrows. What a short frame lacks reads as zero. */
struct runner_answer runner_answer_decode(const struct runner_frame *f);
/* Fills an ANSWER whose data is appended to `data`, which must be empty. NOMEM. */
struct status runner_answer_encode(const struct runner_answer *a, struct buffer *data,
                                   struct runner_frame *out);

#endif
