#include "cli/exercise/samples.h"

#include "common/histogram.h"
#include "common/mem.h"

#include <stdlib.h>

/* A request hangs once it takes twice as long as the last success, and this much more. */
enum { HANGS_US = 1000000 };

bool samples_add(struct samples *s, uint64_t planned_us)
{
    if (s->count == SAMPLES_MAX) {
        return false;
    }
    s->items = mem_must(mem_grow(s->items, s->count, &s->capacity, sizeof *s->items));
    s->items[s->count++] = (struct sample){.planned_us = planned_us};
    return true;
}

void samples_close(struct samples *s)
{
    mem_free(s->items);
    *s = (struct samples){.count = 0};
}

static size_t first_from(const struct samples *s, uint64_t from_us)
{
    size_t low = 0, high = s->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (s->items[middle].planned_us < from_us) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static uint64_t max_of(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

struct measure_counts samples_count(const struct samples *s, uint64_t from_us, uint64_t to_us)
{
    struct measure_counts n = {.sent = 0};
    struct histogram latency = {.count = 0};
    for (size_t i = first_from(s, from_us); i < s->count && s->items[i].planned_us < to_us; i++) {
        const struct sample *r = &s->items[i];
        n.sent++;
        n.ok += r->succeeded && !r->failed;
        n.failed += r->failed;
        n.limited += r->limited;
        n.injected += r->injected;
        if (r->succeeded || r->failed) {
            histogram_record(&latency, r->answered_us - r->planned_us);
        }
        if (r->finished_us != 0) {
            n.finished_max_us = max_of(n.finished_max_us, r->finished_us - r->planned_us);
        }
    }
    n.p50_us = histogram_percentile(&latency, 50);
    n.p99_us = histogram_percentile(&latency, 99);
    n.max_us = latency.max;
    return n;
}

struct success {
    uint64_t sent_us, answered_us;
};

struct successes {
    struct success *items;
    size_t count, capacity;
    uint64_t last_planned_us; /* of all requests */
};

static void successes_add(struct successes *to, const struct samples *s, uint64_t from_us)
{
    for (size_t i = 0; s != nullptr && i < s->count; i++) {
        const struct sample *r = &s->items[i];
        to->last_planned_us = max_of(to->last_planned_us, r->planned_us);
        if (r->succeeded && r->sent_us >= from_us) {
            to->items = mem_must(mem_grow(to->items, to->count, &to->capacity, sizeof *to->items));
            to->items[to->count++] = (struct success){r->sent_us, r->answered_us};
        }
    }
}

static int by_sent(const void *a, const void *b)
{
    const struct success *x = a, *y = b;
    return x->sent_us < y->sent_us ? -1 : x->sent_us > y->sent_us;
}

struct outage samples_outage(const struct samples *s, const struct samples *other,
                             struct outage_scope scope)
{
    const uint64_t from_us = scope.begin.from_us, to_us = scope.begin.to_us;
    struct successes all = {.count = 0};
    successes_add(&all, s, from_us);
    successes_add(&all, other, from_us);
    if (all.count == 0) {
        return (struct outage){.us = max_of(all.last_planned_us, from_us) - from_us};
    }
    qsort(all.items, all.count, sizeof *all.items, by_sent);
    struct outage worst = {.over = true};
    uint64_t last_us = all.items[all.count - 1].sent_us, first_answer_us = UINT64_MAX;
    if (last_us < to_us && last_us < all.last_planned_us) {
        worst = (struct outage){.us = all.last_planned_us - last_us};
    }
    for (size_t i = all.count; i-- > 0;) {
        if (all.items[i].answered_us < first_answer_us) {
            first_answer_us = all.items[i].answered_us;
        }
        uint64_t moment_us = i == 0 ? from_us : all.items[i - 1].sent_us;
        uint64_t middle_us = moment_us + (first_answer_us - moment_us) / 2;
        if ((i == 0 || moment_us < to_us) && middle_us >= scope.middle.from_us &&
            middle_us < scope.middle.to_us) {
            worst.us = max_of(worst.us, first_answer_us - moment_us);
        }
    }
    mem_free(all.items);
    return worst;
}

struct service samples_service(const struct samples *s, struct span span)
{
    const struct sample *last = nullptr;
    for (const struct sample *r = s->items; r != nullptr && r < s->items + s->count; r++) {
        if (r->succeeded && r->sent_us >= span.from_us && r->answered_us <= span.to_us &&
            (last == nullptr || r->sent_us >= last->sent_us)) {
            last = r;
        }
    }
    if (last == nullptr) {
        return (struct service){.down_us = span.to_us - span.from_us};
    }
    const uint64_t patience_us = 2 * (last->answered_us - last->sent_us) + HANGS_US;
    for (size_t i = first_from(s, last->sent_us + 1); i < s->count; i++) {
        const struct sample *r = &s->items[i];
        const bool has_failed = r->failed && !r->succeeded && r->answered_us <= span.to_us;
        if (has_failed || r->planned_us + patience_us < span.to_us) {
            return (struct service){.down_us = span.to_us - last->sent_us};
        }
    }
    return (struct service){.serves = true};
}
