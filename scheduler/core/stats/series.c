#include "scheduler/core/stats/series.h"

#include "common/mem.h"

#include <string.h>

enum { MINUTE_MS = 60000, AREA_UNIT = 1000, GROWTH_BYTES = 128 };

/* The bits of the mask from here on announce the buckets of each timing. */
enum { FIRST_BUCKETS_BIT = 21 };
static_assert((int)SERIES_VALUES == FIRST_BUCKETS_BIT, "a new value needs a bit after the buckets");

#define NUMBER_MAX (UINT64_MAX / SERIES_STEP_MS / 2)

/* A step's length is a multiple of the length before, and at most the span of that tier. */
const struct series_tier series_tiers[SERIES_TIERS] = {{SERIES_STEP_MS, SERIES_STEPS_MAX},
                                                       {MINUTE_MS, 60},
                                                       {5 * MINUTE_MS, 72},
                                                       {20 * MINUTE_MS, 72},
                                                       {120 * MINUTE_MS, 84}};

/* ---- Sums ---- */

uint64_t series_step_requests(const struct series_step *step)
{
    const uint64_t *v = step->values;
    return v[SERIES_HTTP_2XX] + v[SERIES_HTTP_3XX] + v[SERIES_HTTP_4XX] + v[SERIES_HTTP_5XX];
}

void series_step_add(struct series_step *sum, const struct series_step *step, bool later)
{
    for (unsigned v = 0; v < SERIES_VALUES; v++) {
        const uint64_t value = step->values[v];
        if (later && v >= SERIES_FIRST_LEVEL && v < SERIES_FIRST_AREA) {
            sum->values[v] = value > sum->values[v] ? value : sum->values[v];
        } else {
            sum->values[v] += value;
        }
    }
    for (unsigned k = 0; k < SERIES_TIMINGS; k++) {
        usage_spread_merge(&sum->durations[k], &step->durations[k]);
    }
}

/* ---- The encoding ---- */

static size_t varint_put(uint8_t *out, uint64_t value)
{
    size_t size = 0;
    for (; value >= 0x80; value >>= 7) {
        out[size++] = (uint8_t)(value | 0x80);
    }
    out[size++] = (uint8_t)value;
    return size;
}

static uint64_t varint_take(struct reader *r)
{
    uint64_t value = 0;
    for (size_t i = 0; i < r->rest.size && i < 10; i++) {
        value |= (uint64_t)(r->rest.data[i] & 0x7f) << (7 * i);
        if (r->rest.data[i] < 0x80) {
            r->rest = bytes_of(r->rest.data + i + 1, r->rest.size - i - 1);
            return value;
        }
    }
    *r = (struct reader){.failed = true};
    return 0;
}

/* Each bucket that is not empty is one varint: its count, shifted over these flags. */
enum {
    BUCKET_IS_LAST = 1,
    BUCKET_SKIPS = 2, /* the number of empty buckets before it follows */
    BUCKET_FLAG_BITS = 2,
};

static size_t buckets_put(uint8_t *out, const struct usage_spread *s)
{
    size_t size = 0;
    uint32_t last = DURATION_BUCKETS - 1, empty = 0;
    while (last > 0 && s->counts[last] == 0) {
        last--;
    }
    for (uint32_t i = 0; i <= last; i++) {
        if (s->counts[i] == 0) {
            empty++;
            continue;
        }
        const uint64_t flags = (i == last ? BUCKET_IS_LAST : 0U) | (empty > 0 ? BUCKET_SKIPS : 0U);
        size += varint_put(out + size, s->counts[i] << BUCKET_FLAG_BITS | flags);
        size += empty > 0 ? varint_put(out + size, empty) : 0;
        empty = 0;
    }
    return size;
}

static void buckets_take(struct reader *r, struct usage_spread *s)
{
    uint64_t word = 0;
    for (uint64_t i = 0; (word & BUCKET_IS_LAST) == 0 && !r->failed; i++) {
        word = varint_take(r);
        const uint64_t empty = (word & BUCKET_SKIPS) != 0 ? varint_take(r) : 0;
        if (empty >= DURATION_BUCKETS - i) {
            *r = (struct reader){.failed = true};
            return;
        }
        i += empty;
        s->counts[i] = word >> BUCKET_FLAG_BITS;
        s->count += s->counts[i];
    }
}

size_t series_step_encode(const struct series_step *step, enum series_form form,
                          uint8_t out[SERIES_STEP_BYTES_MAX])
{
    uint64_t stored[SERIES_VALUES], mask = 0;
    for (unsigned v = 0; v < SERIES_VALUES; v++) {
        const uint64_t value = step->values[v];
        stored[v] = v < SERIES_FIRST_AREA ? value : (value + AREA_UNIT / 2) / AREA_UNIT;
    }
    for (unsigned k = 0; k < SERIES_TIMINGS; k++) {
        const struct usage_spread *s = &step->durations[k];
        if (form == SERIES_WITH_PERCENTILES) {
            stored[SERIES_P50 + 2 * k] = usage_spread_percentile(s, 50);
            stored[SERIES_P99 + 2 * k] = usage_spread_percentile(s, 99);
        } else if (s->count > 0) {
            mask |= UINT64_C(1) << (FIRST_BUCKETS_BIT + k);
        }
    }
    for (unsigned v = 0; v < SERIES_VALUES; v++) {
        mask |= (uint64_t)(stored[v] != 0) << v;
    }
    size_t size = varint_put(out, step->number);
    size += varint_put(out + size, mask);
    for (unsigned v = 0; v < SERIES_VALUES; v++) {
        size += stored[v] == 0 ? 0 : varint_put(out + size, stored[v]);
    }
    for (unsigned k = 0; k < SERIES_TIMINGS; k++) {
        if ((mask >> (FIRST_BUCKETS_BIT + k) & 1) != 0) {
            size += buckets_put(out + size, &step->durations[k]);
        }
    }
    return size;
}

/* Turns the percentiles of an older step into buckets. */
static void percentiles_convert(struct series_step *step)
{
    const uint64_t counts[SERIES_TIMINGS] = {step->values[SERIES_CALLS],
                                             series_step_requests(step)};
    for (unsigned k = 0; k < SERIES_TIMINGS; k++) {
        uint64_t *p50_us = &step->values[SERIES_P50 + 2 * k];
        uint64_t *p99_us = &step->values[SERIES_P99 + 2 * k];
        if (step->durations[k].count == 0) {
            usage_spread_add_estimate(&step->durations[k], counts[k], *p50_us, *p99_us);
        }
        *p50_us = *p99_us = 0;
    }
}

/* Skips the values of later versions. False: at the end, or the bytes are malformed. */
static bool step_take(struct reader *r, struct series_step *out)
{
    if (r->rest.size == 0) {
        return false;
    }
    memset(out, 0, sizeof *out);
    out->number = varint_take(r);
    for (uint64_t mask = varint_take(r); mask != 0; mask &= mask - 1) {
        const unsigned v = (unsigned)__builtin_ctzll(mask);
        if (v < SERIES_VALUES) {
            out->values[v] = varint_take(r) * (v < SERIES_FIRST_AREA ? 1 : AREA_UNIT);
        } else if (v < FIRST_BUCKETS_BIT + SERIES_TIMINGS) {
            buckets_take(r, &out->durations[v - FIRST_BUCKETS_BIT]);
        } else {
            (void)varint_take(r);
        }
    }
    percentiles_convert(out);
    r->failed = r->failed || out->number > NUMBER_MAX;
    return !r->failed;
}

static struct reader tier_reader(const struct series_bytes *t)
{
    return reader_of(bytes_of(t->data, t->size));
}

bool series_step_decode(struct bytes encoded, struct series_step *out)
{
    struct reader r = reader_of(encoded);
    return step_take(&r, out) && r.rest.size == 0;
}

/* ---- Tiers ---- */

/* The number that a step of one tier has in a coarser tier. */
static uint64_t number_in(uint64_t number, unsigned from, unsigned to)
{
    return number / (series_tiers[to].step_ms / series_tiers[from].step_ms);
}

static size_t capacity_of(size_t size)
{
    return (size + GROWTH_BYTES - 1) / GROWTH_BYTES * GROWTH_BYTES;
}

void series_close(struct series *s)
{
    for (unsigned k = 0; k < SERIES_TIERS; k++) {
        mem_free(s->tiers[k].data);
    }
    memset(s, 0, sizeof *s);
}

/* Also drops the steps that have become too old. */
static void tier_append(struct series_bytes *t, uint32_t steps, const struct series_step *step)
{
    uint8_t encoded[SERIES_STEP_BYTES_MAX];
    const size_t size = series_step_encode(step, SERIES_WITH_BUCKETS, encoded);
    struct reader r = tier_reader(t);
    struct bytes kept = r.rest;
    for (struct series_step old; step_take(&r, &old) && old.number + steps <= step->number;) {
        kept = r.rest;
    }
    const size_t capacity = capacity_of(kept.size + size);
    uint8_t *data = capacity == capacity_of(t->size) ? t->data : mem_alloc(capacity);
    if (data == nullptr) {
        return;
    }
    if (kept.size > 0) {
        memmove(data, kept.data, kept.size);
    }
    memcpy(data + kept.size, encoded, size);
    if (data != t->data) {
        mem_free(t->data);
    }
    *t = (struct series_bytes){.data = data, .size = kept.size + size, .last = step->number};
}

/* Whether the step of tier k is not yet part of tier k + 1. */
static bool is_pending(const struct series *s, unsigned k, uint64_t number)
{
    return number_in(number, k, k + 1) == number_in(s->tiers[k].last, k, k + 1);
}

static struct series_step pending_sum(const struct series *s, unsigned k)
{
    struct series_step sum = {.number = number_in(s->tiers[k].last, k, k + 1)}, step;
    for (struct reader r = tier_reader(&s->tiers[k]); step_take(&r, &step);) {
        if (is_pending(s, k, step.number)) {
            series_step_add(&sum, &step, true);
        }
    }
    return sum;
}

/* Adds the step to the newest step of tier 0, which no other tier has yet. */
static void newest_extend(struct series_bytes *t, const struct series_step *step)
{
    struct series_step newest = {.number = 0};
    struct reader r = tier_reader(t);
    size_t before = 0;
    while (step_take(&r, &newest) && r.rest.size > 0) {
        before = t->size - r.rest.size;
    }
    series_step_add(&newest, step, true);
    t->size = before;
    tier_append(t, SERIES_STEPS_MAX, &newest);
}

void series_put(struct series *s, const struct series_step *step)
{
    if (s->tiers[0].size > 0 && s->tiers[0].last == step->number) {
        newest_extend(&s->tiers[0], step);
        return;
    }
    if (s->tiers[0].last >= step->number + SERIES_STEPS_MAX) {
        series_close(s);
    }
    struct series_step next = *step;
    bool more = true;
    for (unsigned k = 0; more && (s->tiers[k].size == 0 || next.number > s->tiers[k].last); k++) {
        const struct series_step own = next;
        more = k + 1 < SERIES_TIERS && s->tiers[k].size > 0 && !is_pending(s, k, own.number);
        if (more) {
            next = pending_sum(s, k);
        }
        tier_append(&s->tiers[k], series_tiers[k].steps, &own);
    }
}

/* ---- Reading ---- */

/* The parts of one wanted step. */
struct series_gathering {
    const struct series_reader *reader;
    bool has_part;
    struct series_step sum;
};

static void gathering_end(const struct series_gathering *g)
{
    if (g->has_part) {
        g->reader->visit(g->reader->data, &g->sum);
    }
}

static void gathering_add(struct series_gathering *g, unsigned tier, const struct series_step *step)
{
    const uint64_t number = number_in(step->number, tier, g->reader->tier);
    if (number < g->reader->first || number > g->reader->last) {
        return;
    }
    if (g->has_part && number == g->sum.number) {
        series_step_add(&g->sum, step, true);
        return;
    }
    gathering_end(g);
    g->has_part = true;
    g->sum = *step;
    g->sum.number = number;
}

void series_read(const struct series *s, const struct series_reader *r)
{
    struct series_gathering g = {.reader = r};
    for (unsigned k = r->tier + 1; s != nullptr && k-- > 0;) {
        struct series_step step;
        for (struct reader bytes = tier_reader(&s->tiers[k]); step_take(&bytes, &step);) {
            if (k == r->tier || is_pending(s, k, step.number)) {
                gathering_add(&g, k, &step);
            }
        }
    }
    for (size_t i = 0; i < r->open_count; i++) {
        if (s == nullptr || s->tiers[0].size == 0 || r->open[i].number >= s->tiers[0].last) {
            gathering_add(&g, 0, &r->open[i]);
        }
    }
    gathering_end(&g);
}

/* ---- Copies ---- */

static struct status tier_encode_percentiles(const struct series_bytes *t, struct buffer *out)
{
    struct buffer steps = {};
    struct series_step step;
    struct status s = status_ok();
    for (struct reader r = tier_reader(t); status_is_ok(s) && step_take(&r, &step);) {
        uint8_t encoded[SERIES_STEP_BYTES_MAX];
        s = buffer_append(&steps, encoded,
                          series_step_encode(&step, SERIES_WITH_PERCENTILES, encoded));
    }
    if (status_is_ok(s)) {
        s = buffer_put_blob(out, bytes_of(steps.data, steps.size));
    }
    buffer_close(&steps);
    return s;
}

struct status series_encode(const struct series *s, enum series_form form, struct buffer *out)
{
    for (const struct series_bytes *t = s->tiers; t < s->tiers + SERIES_TIERS; t++) {
        TRY(form == SERIES_WITH_BUCKETS ? buffer_put_blob(out, bytes_of(t->data, t->size))
                                        : tier_encode_percentiles(t, out));
    }
    return status_ok();
}

static struct status tier_decode(struct series_bytes *t, uint32_t steps, struct bytes encoded)
{
    struct reader r = reader_of(encoded);
    struct series_step step;
    for (uint32_t count = 0; step_take(&r, &step); count++) {
        if (count == steps || (count > 0 && step.number <= t->last)) {
            return status_of(STATUS_INVALID);
        }
        t->last = step.number;
    }
    if (r.failed || encoded.size == 0) {
        return status_of(r.failed ? STATUS_INVALID : STATUS_OK);
    }
    t->data = mem_alloc(capacity_of(encoded.size));
    if (t->data == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    memcpy(t->data, encoded.data, encoded.size);
    t->size = encoded.size;
    return status_ok();
}

struct status series_decode(struct series *s, struct bytes encoded)
{
    struct series made = {};
    struct reader r = reader_of(encoded);
    struct status status = status_ok();
    for (unsigned k = 0; k < SERIES_TIERS && status_is_ok(status); k++) {
        const uint32_t steps = series_tiers[k].steps;
        const struct bytes tier = reader_blob(&r, (size_t)steps * SERIES_STEP_BYTES_MAX);
        status = r.failed ? status_of(STATUS_INVALID) : tier_decode(&made.tiers[k], steps, tier);
    }
    series_close(status_is_ok(status) ? s : &made);
    if (status_is_ok(status)) {
        *s = made;
    }
    return status;
}
