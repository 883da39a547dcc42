#include "scheduler/placement/load_target.h"

enum { MEAN_US = 3000000, SAMPLE_GAP_US_MAX = 1000000 };

static uint32_t larger(uint32_t a, uint32_t b)
{
    return a > b ? a : b;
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
static void cpu_note(struct load_target *t, const struct load_sample *s, uint64_t now_us)
{
    const uint32_t requests = (uint32_t)(t->slots + 0.5) + s->connections;
    const bool saturated =
        requests > s->instances &&
        load_saturates_cpu(s->cpu_used_millis, (uint64_t)s->instances * s->cpu_millis);
    if (!saturated || s->growing) {
        const uint32_t enough = s->cpu_millis == 0
                                    ? 0
                                    : rounded_up((double)s->cpu_used_millis * 100 /
                                                 LOAD_TARGET_PERCENT / s->cpu_millis);
        const uint32_t useful = enough < requests ? enough : requests;
        t->by_cpu = saturated || t->by_cpu < useful ? t->by_cpu : useful;
        t->saturated_us = 0;
    } else if (t->saturated_us == 0) {
        t->saturated_us = now_us + 1;
    } else if (now_us + 1 - t->saturated_us >= LOAD_TARGET_SATURATED_US) {
        const uint32_t more = s->instances + larger(s->instances / 2, 1);
        t->by_cpu = more < requests ? more : requests;
        t->saturated_us = now_us + 1;
    }
}

void load_target_note(struct load_target *t, const struct load_sample *s, uint64_t now_us)
{
    const uint64_t gap_us = t->sampled_us == 0 ? 0 : now_us - t->sampled_us;
    t->slots += ((double)s->slots - t->slots) *
                (double)(gap_us < SAMPLE_GAP_US_MAX ? gap_us : SAMPLE_GAP_US_MAX) / MEAN_US;
    t->sampled_us = now_us;
    cpu_note(t, s, now_us);
    uint32_t count = larger(instances_for(t->slots, s->slots_max), t->by_cpu);
    count = larger(count, instances_for(s->connections, s->connections_max));
    count = count > 1 ? count : 0;
    if (count >= t->instances || now_us - t->held_us >= LOAD_TARGET_HOLD_US) {
        t->instances = count;
        t->held_us = now_us;
    }
    const bool light = !load_exceeds_one(s->slots, s->slots_max) &&
                       instances_for(4 * t->slots, s->slots_max) <= 1 &&
                       !load_saturates_cpu(s->cpu_used_millis, s->cpu_millis);
    if (t->instances == 0 && light) {
        *t = (struct load_target){0};
    }
}

bool load_target_is_active(const struct load_target *t)
{
    return t->sampled_us != 0;
}
