#include "scheduler/core/web_usage.h"

#include <string.h>

void web_totals_add(struct web_totals *t, const struct web_count *count)
{
    size_t at = 0, range = 0;
    while (at < USAGE_STATUSES_MAX && t->statuses[at].status != 0 &&
           t->statuses[at].status != count->status) {
        at++;
    }
    if (at < USAGE_STATUSES_MAX && count->status != 0) {
        t->statuses[at].status = count->status;
        t->statuses[at].count += count->count;
    } else {
        t->other_statuses += count->count;
    }
    const uint64_t us = count->us / count->count + (count->us % count->count != 0);
    while (range < USAGE_BOUNDS && us > usage_bounds_us[range]) {
        range++;
    }
    t->durations[range] += count->count;
    t->duration_us += count->us;
}

struct web_step web_usage_step(const struct web_usage *u, uint64_t step)
{
    if (u == NULL || u->ring[step % USAGE_STEPS].number != step) {
        return (struct web_step){.number = step};
    }
    struct web_step found = u->ring[step % USAGE_STEPS];
    if (step == u->last) {
        found.p50_us = usage_spread_percentile(&u->spread, 50);
        found.p99_us = usage_spread_percentile(&u->spread, 99);
    }
    return found;
}

void web_usage_add(struct web_usage *u, uint64_t step, const struct web_count *count)
{
    if (step != u->last) {
        u->ring[u->last % USAGE_STEPS] = web_usage_step(u, u->last);
        u->ring[step % USAGE_STEPS] = (struct web_step){.number = step};
        memset(&u->spread, 0, sizeof u->spread);
        u->last = step;
    }
    const enum web_class class = count->status < 300   ? WEB_2XX
                                 : count->status < 400 ? WEB_3XX
                                 : count->status < 500 ? WEB_4XX
                                                       : WEB_5XX;
    u->ring[step % USAGE_STEPS].requests[class] += count->count;
    usage_spread_add(&u->spread, count->us / count->count, count->count);
}
