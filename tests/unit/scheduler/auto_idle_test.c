/* The pure parts of scaling.idle: auto. Unless a test says otherwise, an instance holds 256 MiB and
 * takes 500 ms to start, so that a cold start is worth 418 s of its memory. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "scheduler/placement/auto_idle.h"

#define S UINT64_C(1000000)
constexpr uint64_t MIB = UINT64_C(1) << 20;

static const struct warm_tier instance = {
    .start_us = S / 2, .memory_bytes = 256 * MIB, .prewarms = true};

static struct idle_gaps gaps_of(unsigned count, uint64_t gap_us)
{
    struct idle_gaps g = {};
    while (count-- > 0) {
        idle_gaps_add(&g, gap_us);
    }
    return g;
}

/* ---- Gaps ---- */

static void each_bin_begins_at_its_edge(void **)
{
    for (uint32_t bin = 1; bin <= IDLE_GAPS_BINS; bin++) {
        assert_int_equal(idle_gaps_bin(idle_gaps_edge_us(bin)), bin);
        assert_int_equal(idle_gaps_bin(idle_gaps_edge_us(bin) - 1), bin - 1);
    }
    assert_int_equal(idle_gaps_bin(86400 * S), IDLE_GAPS_BINS - 1);
    assert_int_equal(idle_gaps_bin(UINT64_MAX), IDLE_GAPS_BINS);
}

static void old_gaps_fade(void **)
{
    struct idle_gaps g = gaps_of(IDLE_GAPS_MAX, 300 * S);
    assert_int_equal(idle_gaps_count(&g, 200 * S, UINT64_MAX), IDLE_GAPS_MAX);
    for (int k = 0; k < 10 * IDLE_GAPS_MAX; k++) {
        idle_gaps_add(&g, S);
        assert_in_range(idle_gaps_total(&g), IDLE_GAPS_MAX / 2, IDLE_GAPS_MAX);
    }
    assert_int_equal(idle_gaps_count(&g, 200 * S, UINT64_MAX), 0);
}

/* ---- The plan ---- */

static void costs_follow_the_knob_and_the_callers(void **)
{
    struct warm_tier t = instance;
    assert_int_equal(warm_tier_worth_us(&t), 418 * S);
    assert_int_equal(warm_tier_break_even_us(&t), 37 * S / 2);
    t.warm = "low";
    assert_int_equal(warm_tier_worth_us(&t), 118 * S);
    t.warm = "high";
    assert_int_equal(warm_tier_worth_us(&t), 2018 * S);
    t.warm = "normal";
    t.followers = 2;
    assert_int_equal(warm_tier_worth_us(&t), 818 * S);
}

static void without_gaps_a_tier_stays_for_about_half_its_worth(void **)
{
    const struct idle_gaps none = {};
    const struct warm_tier standby = {.start_us = 4000, .memory_bytes = MIB};
    assert_in_range(warm_tier_keep_us(&instance, &none), 170 * S, 250 * S);
    assert_in_range(warm_tier_keep_us(&standby, &none), 340 * S, 500 * S);
    struct warm_plan p;
    warm_plan_make(&p, &instance, &none);
    assert_int_equal(warm_plan_prewarm_us(&p, 250 * S), UINT64_MAX);
}

static void a_rhythm_drops_the_tier_and_brings_it_back(void **)
{
    const struct idle_gaps g = gaps_of(20, 300 * S);
    struct warm_plan p;
    warm_plan_make(&p, &instance, &g);
    assert_int_equal(warm_plan_drop_us(&p, 60 * S), 60 * S);
    const uint64_t back_us = warm_plan_prewarm_us(&p, 60 * S);
    assert_in_range(back_us, 280 * S, 300 * S);
    assert_in_range(warm_plan_drop_us(&p, back_us), 300 * S, 420 * S);
}

static void without_prewarms_a_rhythm_keeps_the_tier_if_that_pays(void **)
{
    struct warm_tier t = instance;
    t.prewarms = false;
    const struct idle_gaps near = gaps_of(20, 300 * S), far = gaps_of(20, 3000 * S);
    assert_true(warm_tier_keep_us(&t, &near) > 300 * S);
    assert_true(warm_tier_keep_us(&t, &far) < 60 * S);
}

/* ---- Levels ---- */

/* A burst lasts for a second. */
static void burst(struct load_levels *l, uint32_t size, uint64_t at_s)
{
    load_levels_set(l, size, at_s * S);
    load_levels_set(l, 0, (at_s + 1) * S);
}

static void only_levels_that_came_back_are_held(void **)
{
    struct load_levels l = {.floor_ms = 60000, .worth_ms = 418000};
    burst(&l, 100, 0);
    assert_int_equal(load_levels_held(&l, 61 * S).count, 1);
    burst(&l, 10, 101);
    assert_int_equal(load_levels_held(&l, 162 * S).count, 10);
    assert_int_equal(load_levels_held(&l, 162 * S).until_us, 252 * S);
    assert_int_equal(load_levels_held(&l, 252 * S).count, 1);
    load_levels_close(&l);
}

static void a_level_is_not_held_for_longer_than_its_worth(void **)
{
    struct load_levels l = {.floor_ms = 60000, .worth_ms = 418000};
    burst(&l, 10, 0);
    burst(&l, 10, 420);
    assert_int_equal(load_levels_held(&l, 481 * S).count, 1);
    burst(&l, 10, 821);
    assert_int_equal(load_levels_held(&l, 882 * S).until_us, (822 + 418) * S);
    load_levels_close(&l);
}

static void a_level_that_was_held_in_vain_must_earn_its_credit(void **)
{
    struct load_levels l = {.floor_ms = 60000, .worth_ms = 418000};
    burst(&l, 10, 0);
    burst(&l, 10, 101);
    burst(&l, 10, 2000);
    assert_int_equal(load_levels_held(&l, 2061 * S).count, 1);
    burst(&l, 10, 2101);
    assert_int_equal(load_levels_held(&l, 2162 * S).count, 10);
    load_levels_close(&l);
}

static void levels_are_bounded(void **)
{
    struct load_levels l = {.floor_ms = 60000, .worth_ms = 418000};
    mem_fault(0, 1);
    burst(&l, 10, 0);
    assert_int_equal(mem_fault_clear(), 1);
    assert_int_equal(l.reached, 0);
    burst(&l, LOAD_LEVELS_MAX + 1, 2);
    burst(&l, LOAD_LEVELS_MAX + 1, 102);
    assert_int_equal(load_levels_held(&l, 163 * S).count, LOAD_LEVELS_MAX);
    assert_int_equal(l.capacity, LOAD_LEVELS_MAX);
    load_levels_close(&l);
}

/* ---- The rule ---- */

static const struct auto_idle_config plain = {.floor_us = 60 * S, .memory_bytes = 256 * MIB};

static void invoke(struct auto_idle *a, uint32_t needed, uint64_t at_s)
{
    auto_idle_note_invocation(a, at_s * S);
    auto_idle_note_load(a, needed, at_s * S);
    auto_idle_note_load(a, 0, at_s * S);
}

static uint64_t kept_until_us(struct auto_idle *a, uint32_t instances, uint64_t used_s,
                              uint64_t now_s)
{
    const struct auto_idle_view v = {now_s * S, AUTO_IDLE_NEVER, used_s * S, instances};
    return auto_idle_keep(a, &v).until_us;
}

static void after_one_burst_every_instance_stops_at_the_floor(void **)
{
    struct auto_idle a;
    auto_idle_init(&a, &plain, 0);
    invoke(&a, 50, 10);
    assert_int_equal(kept_until_us(&a, 50, 10, 69), 70 * S);
    assert_int_equal(kept_until_us(&a, 50, 10, 70), 70 * S);
    assert_int_equal(kept_until_us(&a, 1, 10, 70), 70 * S);
    assert_int_equal(auto_idle_prewarm(&a, 70 * S, AUTO_IDLE_NEVER).from_us, AUTO_IDLE_NEVER);
    auto_idle_close(&a);
}

static void without_gaps_even_a_cheap_instance_stays_for_a_bounded_time(void **)
{
    struct auto_idle a;
    auto_idle_init(&a, &plain, 0);
    auto_idle_note_start(&a, &(struct auto_idle_start){.ready_us = S, .start_us = S});
    auto_idle_note_memory(&a, 8 * MIB);
    invoke(&a, 1, 10);
    assert_int_equal(kept_until_us(&a, 1, 10, 70), 1210 * S);
    assert_int_equal(kept_until_us(&a, 1, 10, 1210), 1210 * S);
    invoke(&a, 1, 3610);
    assert_true(kept_until_us(&a, 1, 3610, 3670) > 7210 * S);
    auto_idle_close(&a);
}

static void a_gpu_is_prewarmed_for_a_schedule_but_not_for_a_guess(void **)
{
    struct auto_idle a;
    struct auto_idle_config config = plain;
    auto_idle_init(&a, &config, 0);
    for (uint64_t at_s = 600; at_s <= 6000; at_s += 600) {
        invoke(&a, 1, at_s);
    }
    assert_in_range(auto_idle_prewarm(&a, 6060 * S, AUTO_IDLE_NEVER).from_us, 6500 * S, 6600 * S);
    config.gpus = true;
    auto_idle_configure(&a, &config);
    assert_int_equal(auto_idle_prewarm(&a, 6060 * S, AUTO_IDLE_NEVER).from_us, AUTO_IDLE_NEVER);
    assert_int_equal(auto_idle_prewarm(&a, 6060 * S, 9000 * S).from_us, 9000 * S);
    auto_idle_close(&a);
}

static void a_restored_instance_may_stop_before_the_floor(void **)
{
    struct auto_idle a;
    auto_idle_init(&a, &plain, 0);
    auto_idle_note_start(&a, &(struct auto_idle_start){.ready_us = 2 * S, .start_us = 2 * S});
    invoke(&a, 50, 10);
    assert_int_equal(kept_until_us(&a, 50, 10, 11), 70 * S);
    auto_idle_note_start(
        &a, &(struct auto_idle_start){.ready_us = 1000, .start_us = 1000, .restored = true});
    auto_idle_note_memory(&a, 16 * MIB);
    assert_in_range(kept_until_us(&a, 50, 10, 11), 14 * S, 20 * S);
    auto_idle_close(&a);
}

static void a_slow_start_moves_the_next_prewarm_forward_at_once(void **)
{
    struct auto_idle a;
    auto_idle_init(&a, &plain, 0);
    auto_idle_note_start(&a, &(struct auto_idle_start){.ready_us = S, .start_us = S});
    const struct auto_idle_span span = auto_idle_prewarm(&a, 0, 100 * S);
    assert_in_range(auto_idle_order_us(&a, span), 98 * S, 99 * S);
    auto_idle_note_start(&a, &(struct auto_idle_start){.ready_us = 8 * S, .start_us = S});
    assert_in_range(auto_idle_order_us(&a, span), 89 * S, 92 * S);
    auto_idle_close(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_bin_begins_at_its_edge),
        cmocka_unit_test(old_gaps_fade),
        cmocka_unit_test(costs_follow_the_knob_and_the_callers),
        cmocka_unit_test(without_gaps_a_tier_stays_for_about_half_its_worth),
        cmocka_unit_test(a_rhythm_drops_the_tier_and_brings_it_back),
        cmocka_unit_test(without_prewarms_a_rhythm_keeps_the_tier_if_that_pays),
        cmocka_unit_test(only_levels_that_came_back_are_held),
        cmocka_unit_test(a_level_is_not_held_for_longer_than_its_worth),
        cmocka_unit_test(a_level_that_was_held_in_vain_must_earn_its_credit),
        cmocka_unit_test(levels_are_bounded),
        cmocka_unit_test(after_one_burst_every_instance_stops_at_the_floor),
        cmocka_unit_test(without_gaps_even_a_cheap_instance_stays_for_a_bounded_time),
        cmocka_unit_test(a_gpu_is_prewarmed_for_a_schedule_but_not_for_a_guess),
        cmocka_unit_test(a_restored_instance_may_stop_before_the_floor),
        cmocka_unit_test(a_slow_start_moves_the_next_prewarm_forward_at_once),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
