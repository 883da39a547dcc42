/* A series as another scheduler sends it. Whatever is taken can be read, continued and copied. */
#include "common/check.h"
#include "scheduler/core/stats/series.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void on_step(void *data, const struct series_step *step)
{
    const struct series_reader *r = data;
    CHECK(step->number >= r->first && step->number <= r->last);
}

static void copy_check(struct series *s, enum series_form form)
{
    struct buffer copy = {};
    CHECK(status_is_ok(series_encode(s, form, &copy)));
    CHECK(status_is_ok(series_decode(s, bytes_of(copy.data, copy.size))));
    buffer_close(&copy);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct series s = {};
    struct series_step step = {.values = {[SERIES_CALLS] = 1}};
    if (status_is_ok(series_decode(&s, bytes_of(data, size)))) {
        step.number = s.tiers[0].last + size;
    } else if (!series_step_decode(bytes_of(data, size), &step)) {
        return 0;
    }
    series_put(&s, &step);
    for (unsigned tier = 0; tier < SERIES_TIERS; tier++) {
        struct series_reader r = {.tier = tier, .last = s.tiers[tier].last + 1, .visit = on_step};
        r.first = r.last > SERIES_STEPS_MAX ? r.last - SERIES_STEPS_MAX : 0;
        r.data = &r;
        series_read(&s, &r);
    }
    copy_check(&s, SERIES_WITH_BUCKETS);
    copy_check(&s, SERIES_WITH_PERCENTILES);
    series_close(&s);
    return 0;
}
