/* How far a stream's window may grow beyond its initial size, and who pays for that.
 *
 * A window grows by what its receiver has consumed in the last second or two. So it doubles with
 * each round trip while it limits the stream, and stays small for tokens and for slow readers. The
 * growth is memory that a receiver can make this process hold by not reading. It counts against the
 * namespace's share of a budget (common/share.h); beyond that, a window stops growing.
 *
 * Thread: the owner's. Pure: the time is a parameter. */
#ifndef COMMON_STREAM_WINDOW_H
#define COMMON_STREAM_WINDOW_H

#include <stdint.h>

enum {
    STREAM_WINDOW_EXTRA_MAX = 4 << 20,
    WINDOW_BUDGET_BYTES = 64 << 20, /* of a lone namespace; all together stay below twice as much */
    WINDOW_BUDGET_BUCKETS = 4096,   /* Namespaces are found by their hashes. Few share a bucket. */
};

/* All zeros: no window has grown. */
struct window_budget {
    uint32_t bytes;
    uint32_t buckets[WINDOW_BUDGET_BUCKETS];
};

/* One direction of a stream. All zeros is its beginning. */
struct stream_window {
    struct window_budget *budget;
    uint32_t bucket;
    uint32_t extra;          /* the growth, which the budget counts */
    uint64_t consumed;       /* as last told */
    uint64_t period_ms;      /* when the current second began */
    uint32_t recent, before; /* consumed in that second, and in the one before */
};

struct window_request {
    struct window_budget *budget; /* always the same for a window */
    uint64_t space;               /* the namespace's hash */
    uint64_t consumed;            /* by the receiver, since the stream began */
    uint32_t extra_max;           /* what the receiver, or the next hop towards it, allows */
    uint32_t extra_min;           /* for a window that cannot shrink: its last growth */
    uint64_t now_ms;
};

/* Returns the window's growth from now on. It shrinks by no more than has been consumed, since
 * credit cannot be taken back. */
uint32_t stream_window_update(struct stream_window *w, struct window_request request);
/* Returns the growth to the budget. */
void stream_window_close(struct stream_window *w);

#endif
