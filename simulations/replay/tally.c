#include "simulations/replay/tally.h"

#include "common/mem.h"

#include <string.h>

static void advance(struct tally *t, int64_t now_us)
{
    if (now_us <= t->changed_us) {
        return;
    }
    double passed_s = (double)(now_us - t->changed_us) / 1e6;
    for (size_t g = 0; g < TALLY_GAUGES; g++) {
        t->point_seconds[g] += (double)t->gauges[g] * passed_s;
    }
    t->changed_us = now_us;
}

void tally_change(struct tally *t, int64_t now_us, enum tally_gauge gauge, int64_t by)
{
    advance(t, now_us);
    t->gauges[gauge] += by;
}

void tally_wait(struct tally *t, int64_t wait_us)
{
    if (t->waits_us == nullptr) {
        t->waits_us = mem_must(mem_zalloc(1, sizeof *t->waits_us));
    }
    histogram_record(t->waits_us, (uint64_t)wait_us);
}

void tally_point(struct tally *t, int64_t now_us, size_t point)
{
    advance(t, now_us);
    for (size_t g = 0; g < TALLY_GAUGES; g++) {
        t->series[point][g] += (float)t->point_seconds[g];
        t->seconds[g] += t->point_seconds[g];
        t->point_seconds[g] = 0;
    }
}

void tally_seed_end(struct tally *t)
{
    if (t->waits_us != nullptr) {
        uint64_t p50 = histogram_percentile(t->waits_us, 50);
        uint64_t p99 = histogram_percentile(t->waits_us, 99);
        t->wait_p50_us = p50 > t->wait_p50_us ? p50 : t->wait_p50_us;
        t->wait_p99_us = p99 > t->wait_p99_us ? p99 : t->wait_p99_us;
    }
    mem_free(t->waits_us);
    t->waits_us = nullptr;
    t->changed_us = 0;
    memset(t->gauges, 0, sizeof t->gauges);
}
