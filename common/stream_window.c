#include "common/stream_window.h"

#include "common/share.h"

#include <stddef.h>

enum {
    PERIOD_MS = 1000,
    SLOW_BYTES = 32 << 10, /* in a period, for which the initial window is plenty */
};

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static void extra_set(struct stream_window *w, uint32_t extra)
{
    w->budget->bytes = w->budget->bytes - w->extra + extra;
    w->budget->buckets[w->bucket] = w->budget->buckets[w->bucket] - w->extra + extra;
    w->extra = extra;
}

uint32_t stream_window_update(struct stream_window *w, struct window_request request)
{
    const uint64_t step = least(request.consumed - w->consumed, STREAM_WINDOW_EXTRA_MAX);
    const uint64_t age_ms = request.now_ms - w->period_ms;
    if (age_ms >= PERIOD_MS) {
        w->before = age_ms < 2 * PERIOD_MS ? w->recent : 0;
        w->recent = 0;
        w->period_ms = request.now_ms;
    }
    w->consumed = request.consumed;
    w->recent = (uint32_t)least(w->recent + step, STREAM_WINDOW_EXTRA_MAX);
    const uint64_t kept = w->extra - least(w->extra, step);
    const uint64_t granted = kept > request.extra_min ? kept : request.extra_min;
    stream_window_close(w);
    w->budget = request.budget;
    w->bucket = (uint32_t)(request.space % WINDOW_BUDGET_BUCKETS);

    const uint64_t rate = least((uint64_t)w->recent + w->before, STREAM_WINDOW_EXTRA_MAX);
    const struct share_use use = {w->budget->buckets[w->bucket], w->budget->bytes};
    const uint64_t bound = share_bound(use, WINDOW_BUDGET_BYTES);
    const uint64_t wanted = least(least(rate > SLOW_BYTES ? rate : 0, request.extra_max),
                                  bound > use.own ? bound - use.own : 0);
    extra_set(w, (uint32_t)(wanted > granted ? wanted : granted));
    return w->extra;
}

void stream_window_close(struct stream_window *w)
{
    if (w->extra != 0) {
        extra_set(w, 0);
    }
}
