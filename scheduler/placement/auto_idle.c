#include "scheduler/placement/auto_idle.h"

enum {
    START_US_ASSUMED = 500000,
    LEAD_MARGIN_US = 100000, /* two rounds of the leader */
    RECOUNT_US = 1000000,    /* held levels are counted once in this time at most */
};

static uint64_t later(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static uint64_t earlier(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* ---- What is known ---- */

struct warm_tier auto_idle_tier(const struct auto_idle *a)
{
    return (struct warm_tier){.warm = a->config.warm,
                              .start_us = a->start_us != 0 ? a->start_us : START_US_ASSUMED,
                              .memory_bytes =
                                  a->memory_bytes != 0 ? a->memory_bytes : a->config.memory_bytes,
                              .followers = (uint32_t)((later(a->waiters_milli, 1000) - 500) / 1000),
                              .prewarms = !a->config.gpus}; /* A guess must not take a device. */
}

static void worth_update(struct auto_idle *a)
{
    const struct warm_tier tier = auto_idle_tier(a);
    a->levels.worth_ms = (uint32_t)(warm_tier_worth_us(&tier) / 1000);
}

void auto_idle_configure(struct auto_idle *a, const struct auto_idle_config *config)
{
    a->config = *config;
    a->levels.instances_max = config->instances_max;
    a->levels.floor_ms = (uint32_t)earlier(config->floor_us / 1000, UINT32_MAX);
    worth_update(a);
}

void auto_idle_init(struct auto_idle *a, const struct auto_idle_config *config, uint64_t now_us)
{
    *a = (struct auto_idle){.quiet_us = now_us};
    auto_idle_configure(a, config);
}

void auto_idle_close(struct auto_idle *a)
{
    load_levels_close(&a->levels);
}

void auto_idle_note_invocation(struct auto_idle *a, uint64_t now_us)
{
    const bool ends_gap = !a->active && a->invoked;
    a->active = a->invoked = true;
    if (ends_gap) {
        idle_gaps_add(&a->gaps, now_us - a->quiet_us);
    }
}

void auto_idle_note_load(struct auto_idle *a, uint32_t needed, uint64_t now_us)
{
    if (needed == 0 && a->active) {
        a->active = false;
        a->quiet_us = now_us;
        a->prewarmed_until_us = 0;
    }
    if (needed != a->levels.in_use) {
        load_levels_set(&a->levels, needed, now_us);
    }
}

static uint64_t average(uint64_t before, uint64_t sample)
{
    return before == 0 ? sample : before - before / 4 + sample / 4;
}

void auto_idle_note_start(struct auto_idle *a, const struct auto_idle_start *s)
{
    if (s->restored != a->restored) {
        a->start_us = a->ready_us = a->memory_bytes = a->waiters_milli = 0;
    }
    a->restored = s->restored;
    a->start_us = average(a->start_us, later(s->start_us, 1));
    a->ready_us = later(average(a->ready_us, s->ready_us), s->ready_us);
    if (s->waiters > 0) {
        a->waiters_milli = average(a->waiters_milli, s->waiters * UINT64_C(1000));
    }
    worth_update(a);
}

void auto_idle_note_memory(struct auto_idle *a, uint64_t bytes)
{
    a->memory_bytes = average(a->memory_bytes, bytes);
    worth_update(a);
}

void auto_idle_note_prewarm(struct auto_idle *a, struct auto_idle_span span)
{
    a->prewarmed_until_us = span.until_us;
}

/* ---- Decisions ---- */

/* A single burst says nothing about gaps, and a function that only runs on schedules has none. */
static bool has_plan(const struct auto_idle *a)
{
    return a->invoked ? a->gaps.total > 0 || a->levels.reached <= 1 : !a->config.schedules;
}

static uint64_t floor_us(const struct auto_idle *a)
{
    if (!a->restored) {
        return a->config.floor_us;
    }
    const struct warm_tier tier = auto_idle_tier(a);
    return earlier(later(warm_tier_keep_us(&tier, &a->gaps), AUTO_IDLE_RESTORED_US_MIN),
                   a->config.floor_us);
}

static uint64_t lead_us(const struct auto_idle *a)
{
    const uint64_t ready_us = a->ready_us != 0 ? a->ready_us : START_US_ASSUMED;
    return ready_us + ready_us / 4 + LEAD_MARGIN_US;
}

uint64_t auto_idle_order_us(const struct auto_idle *a, struct auto_idle_span span)
{
    if (span.from_us == AUTO_IDLE_NEVER) {
        return AUTO_IDLE_NEVER;
    }
    return later(span.from_us - earlier(lead_us(a), span.from_us), a->prewarmed_until_us);
}

/* An instance that ended before the plan dropped it was evicted, stopped or has crashed. No prewarm
 * undoes that. */
static struct auto_idle_span planned_prewarm(const struct auto_idle *a, uint64_t now_us)
{
    struct auto_idle_span span = {AUTO_IDLE_PLAN, AUTO_IDLE_NEVER, AUTO_IDLE_NEVER};
    if (a->gaps.total == 0) {
        return span;
    }
    const struct warm_tier tier = auto_idle_tier(a);
    struct warm_plan plan;
    warm_plan_make(&plan, &tier, &a->gaps);
    const uint64_t age_us = later(now_us, a->prewarmed_until_us) - a->quiet_us;
    const uint64_t from_us =
        warm_plan_prewarm_us(&plan, later(age_us, warm_plan_drop_us(&plan, floor_us(a))));
    if (from_us != UINT64_MAX) {
        span.from_us = a->quiet_us + from_us;
        span.until_us = a->quiet_us + warm_plan_drop_us(&plan, from_us);
    }
    return span;
}

static struct auto_idle_span scheduled_span(uint64_t schedule_us)
{
    return (struct auto_idle_span){
        AUTO_IDLE_SCHEDULE, schedule_us,
        schedule_us == AUTO_IDLE_NEVER ? schedule_us : schedule_us + AUTO_IDLE_SCHEDULE_LATE_US};
}

struct auto_idle_span auto_idle_prewarm(const struct auto_idle *a, uint64_t now_us,
                                        uint64_t schedule_us)
{
    const struct auto_idle_span planned = planned_prewarm(a, now_us);
    return schedule_us < planned.from_us ? scheduled_span(schedule_us) : planned;
}

static struct auto_idle_span keep_until(const struct auto_idle_view *v,
                                        enum auto_idle_reason reason, uint64_t until_us)
{
    return (struct auto_idle_span){reason, v->now_us, later(until_us, v->now_us)};
}

static struct auto_idle_span keep_last(const struct auto_idle *a, const struct auto_idle_view *v)
{
    const struct warm_tier tier = auto_idle_tier(a);
    if (v->schedule_us <= v->now_us + lead_us(a) + warm_tier_break_even_us(&tier)) {
        return keep_until(v, AUTO_IDLE_SCHEDULE, scheduled_span(v->schedule_us).until_us);
    }
    if (!has_plan(a)) {
        return keep_until(v, a->invoked ? AUTO_IDLE_FLOOR : AUTO_IDLE_SCHEDULE, 0);
    }
    const struct auto_idle_span next = planned_prewarm(a, v->now_us);
    if (auto_idle_order_us(a, next) <= v->now_us) {
        return keep_until(v, AUTO_IDLE_PLAN, next.until_us);
    }
    struct warm_plan plan;
    warm_plan_make(&plan, &tier, &a->gaps);
    const uint64_t drop_us = warm_plan_drop_us(&plan, v->now_us - a->quiet_us);
    const uint64_t drop_us_max = a->gaps.total == 0 ? AUTO_IDLE_UNKNOWN_US_MAX : UINT64_MAX;
    return keep_until(v, AUTO_IDLE_PLAN, a->quiet_us + earlier(drop_us, drop_us_max));
}

struct auto_idle_span auto_idle_keep(struct auto_idle *a, const struct auto_idle_view *v)
{
    const bool loaded = a->levels.in_use > 0;
    const uint64_t since_us =
        a->config.schedules && !loaded ? earlier(v->used_us, a->quiet_us) : v->used_us;
    const uint64_t floor_end_us = v->used_us == 0 ? 0 : since_us + floor_us(a);
    if (v->now_us < floor_end_us) {
        return keep_until(v, AUTO_IDLE_FLOOR, floor_end_us);
    }
    if (v->instances <= 1 && !loaded) {
        return keep_last(a, v);
    }
    if (a->held.count == 0 || v->now_us >= a->held_at_us + RECOUNT_US) {
        a->held = load_levels_held(&a->levels, v->now_us);
        a->held_at_us = v->now_us;
    }
    if (v->instances > later(a->held.count, a->levels.in_use)) {
        return keep_until(v, AUTO_IDLE_LEVELS, 0);
    }
    const uint64_t recount_us = a->held_at_us + RECOUNT_US;
    const bool steady = !loaded && a->held.until_us != UINT64_MAX;
    return keep_until(v, AUTO_IDLE_LEVELS,
                      steady ? later(a->held.until_us, recount_us) : recount_us);
}
