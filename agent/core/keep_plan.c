#include "agent/core/keep_plan.h"

constexpr uint64_t AHEAD_MS_MAX = UINT64_C(366) * 24 * 3600 * 1000;

static uint64_t time_in(uint64_t ms, uint64_t now_ms)
{
    return now_ms + (ms < AHEAD_MS_MAX ? ms : AHEAD_MS_MAX);
}

struct keep_plan keep_plan_of(const struct keep_window *windows, size_t count, uint64_t now_ms)
{
    struct keep_plan p = {.given = true};
    for (size_t k = 0; k < count && p.count < KEEP_PLAN_WINDOWS_MAX; k++) {
        if (windows[k].from_ms < windows[k].to_ms) {
            p.windows[p.count++] = (struct keep_window){time_in(windows[k].from_ms, now_ms),
                                                        time_in(windows[k].to_ms, now_ms)};
        }
    }
    return p;
}

bool keep_plan_holds(const struct keep_plan *p, uint64_t now_ms)
{
    for (size_t k = 0; k < p->count; k++) {
        if (p->windows[k].from_ms <= now_ms && now_ms < p->windows[k].to_ms) {
            return true;
        }
    }
    return false;
}

uint64_t keep_plan_next_ms(const struct keep_plan *p, uint64_t now_ms)
{
    uint64_t next_ms = UINT64_MAX;
    for (size_t k = 0; k < p->count; k++) {
        const struct keep_window *w = &p->windows[k];
        const uint64_t edge_ms = w->from_ms > now_ms ? w->from_ms : w->to_ms;
        next_ms = edge_ms > now_ms && edge_ms < next_ms ? edge_ms : next_ms;
    }
    return next_ms;
}
