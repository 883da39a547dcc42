/* Items are the parts in which an output reaches its caller while the invocation runs. These rules
 * hold on every hop, from the runner to the caller.
 *
 * An item costs its size and ITEM_OVERHEAD_BYTES. Its offset is the cost of all items before it, so
 * each receiver notices a gap. A sender may begin an item while its offset is below its credit,
 * which is ITEM_WINDOW_BYTES at first. The final receiver raises the credit as it consumes items.
 * A credit may also have an extra, by which the window has grown (common/stream_window.h). Each
 * daemon on the way lowers the extra to what its budget allows. So a stream has at most
 * a window, its extra and one item in flight.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_RUNNER_ITEM_KIND_H
#define COMMON_RUNNER_ITEM_KIND_H

#include "common/stream_window.h"

#include <stddef.h>
#include <stdint.h>

enum item_kind {
    ITEM_KIND_NONE = 0, /* not told */
    ITEM_KIND_JSON = 1, /* as an item, one line with its newline */
    ITEM_KIND_BYTES = 2,
    ITEM_KIND_HTTP = 3,
    ITEM_KIND_TEXT = 4,
    ITEM_KIND_END = 5, /* without data: the caller sends no more input */
};

/* Which items a caller takes. The others are joined into the output. */
enum stream_mode {
    STREAM_OFF = 0,
    STREAM_ALL = 1,
    STREAM_EXPLICIT = 2, /* what a handler yields or flushes, and not the output of a command */
};

enum {
    ITEM_DATA_MAX = 32 << 10, /* a longer value is cut into items that continue each other */
    ITEM_OVERHEAD_BYTES = 128,
    ITEM_WINDOW_BYTES = 64 << 10,
};

/* One direction of a stream, at its sender or at a receiver. All zeros is its beginning. */
struct item_flow {
    uint64_t offset;   /* of the next item */
    uint64_t consumed; /* the credit, less the window */
    uint64_t extended; /* the highest credit with its extra */
};

static inline uint64_t item_cost(size_t size)
{
    return (uint64_t)size + ITEM_OVERHEAD_BYTES;
}

static inline uint64_t item_flow_until(const struct item_flow *f)
{
    return f->consumed + ITEM_WINDOW_BYTES;
}

/* Whether the credit allows another item. */
static inline bool item_flow_is_open(const struct item_flow *f)
{
    return f->offset < item_flow_until(f) || f->offset < f->extended;
}

/* Counts an item that has arrived. False: it is out of order, too long, or beyond the credit. */
static inline bool item_flow_take(struct item_flow *f, uint64_t offset, size_t size)
{
    if (offset != f->offset || size > ITEM_DATA_MAX || !item_flow_is_open(f)) {
        return false;
    }
    f->offset += item_cost(size);
    return true;
}

/* Takes a credit, up to a window beyond the items that have passed. False: it adds nothing. */
static inline bool item_flow_credit(struct item_flow *f, uint64_t until)
{
    uint64_t consumed = until > ITEM_WINDOW_BYTES ? until - ITEM_WINDOW_BYTES : 0;
    consumed = consumed < f->offset ? consumed : f->offset;
    if (consumed <= f->consumed) {
        return false;
    }
    f->consumed = consumed;
    return true;
}

/* Takes the extra of the last credit, and returns it. */
static inline uint32_t item_flow_extend(struct item_flow *f, uint32_t extra)
{
    extra = extra < STREAM_WINDOW_EXTRA_MAX ? extra : STREAM_WINDOW_EXTRA_MAX;
    const uint64_t until = item_flow_until(f) + extra;
    f->extended = until > f->extended ? until : f->extended;
    return extra;
}

/* For a runner, which gets a credit and its extra as one number. False: it adds nothing. */
static inline bool item_flow_allow(struct item_flow *f, uint64_t until)
{
    const bool adds = until > f->extended && until > item_flow_until(f);
    f->extended = adds ? until : f->extended;
    return adds;
}

/* For the final receiver, which has consumed the items before that offset. True: it is time to
 * send item_flow_until as a credit. */
static inline bool item_flow_consume(struct item_flow *f, uint64_t offset)
{
    return offset >= f->consumed + ITEM_WINDOW_BYTES / 4 &&
           item_flow_credit(f, offset + ITEM_WINDOW_BYTES);
}

#endif
