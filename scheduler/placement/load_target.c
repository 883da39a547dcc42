#include "scheduler/placement/load_target.h"

enum {
    MEAN_US = 3000000,
    SAMPLE_GAP_US_MAX = 1000000,
    STEADY_PERCENT = 65, /* of the CPU */
    GROWTH_PERCENT = 50, /* Saturation hides the demand, so growth aims lower. */
    GROWTH_FACTOR_MAX = 4,
};

static uint32_t larger(uint32_t a, uint32_t b)
{
    return a > b ? a : b;
}

static uint32_t smaller(uint32_t a, uint32_t b)
{
    return a < b ? a : b;
}

static uint32_t rounded_up(double count)
{
    return (uint32_t)(count < 1e9 ? count + 0.999 : 1e9);
}

/* A quarter of all instances would be idle memory in a large function, whose load varies less. */
static uint32_t instances_for(double used, uint32_t max)
{
    const double filled = max == 0 ? 0 : used / max, of_one = (100 - LOAD_TARGET_PERCENT) / 100.0;
    return rounded_up(filled + (filled / 10 > of_one ? filled / 10 : of_one));
}

/* More instances help only if an instance has several requests at a time. */
static uint32_t count_by_cpu(struct load_target *t, const struct load_sample *s, uint64_t now_us)
{
    const uint32_t requests = larger(s->slots, (uint32_t)(t->slots + 0.5)) + s->connections;
    const bool saturated = !s->growing && s->instances > 0 && requests > s->instances &&
                           s->cpu_percent_capped >= (uint64_t)s->instances * LOAD_SATURATED_PERCENT;
    if (!saturated) {
        t->saturated_us = 0;
    } else if (t->saturated_us == 0) {
        t->saturated_us = now_us + 1;
    }
    const double used = (double)s->cpu_percent;
    if (saturated && now_us + 1 - t->saturated_us >= s->patience_us) {
        const uint32_t most = smaller(requests, GROWTH_FACTOR_MAX * s->instances);
        return smaller(rounded_up(used / GROWTH_PERCENT), most);
    }
    const uint32_t enough =
        rounded_up((used > t->cpu_percent ? used : t->cpu_percent) / STEADY_PERCENT);
    return smaller(enough, smaller(requests, t->instances));
}

void load_target_note(struct load_target *t, const struct load_sample *s, uint64_t now_us)
{
    const uint64_t gap_us = t->sampled_us == 0 ? 0 : now_us - t->sampled_us;
    const double weight =
        (double)(gap_us < SAMPLE_GAP_US_MAX ? gap_us : SAMPLE_GAP_US_MAX) / MEAN_US;
    t->slots += ((double)s->slots - t->slots) * weight;
    t->cpu_percent += ((double)s->cpu_percent - t->cpu_percent) * weight;
    t->sampled_us = now_us;
    t->is_due = false;
    const uint32_t by_cpu = count_by_cpu(t, s, now_us);
    uint32_t count = larger(instances_for(t->slots, s->slots_max), by_cpu);
    count = larger(count, instances_for(s->connections, s->connections_max));
    count = count > 1 ? count : 0;
    if (count >= t->instances || now_us - t->held_us >= LOAD_TARGET_HOLD_US) {
        t->instances = count;
        t->is_for_cpu = count == by_cpu;
        t->held_us = now_us;
    }
    const bool light = !load_exceeds_one(s->slots, s->slots_max) &&
                       instances_for(4 * t->slots, s->slots_max) <= 1 &&
                       s->cpu_percent < LOAD_SATURATED_PERCENT;
    if (t->instances == 0 && light) {
        *t = (struct load_target){};
    }
}

bool load_target_is_active(const struct load_target *t)
{
    return t->sampled_us != 0;
}
