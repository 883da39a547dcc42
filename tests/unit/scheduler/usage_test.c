/* What the leader counts of each function: totals, their limit, and the last 15 minutes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/stats/series.h"
#include "tests/unit/scheduler/durable_kit.h"

#include <stdio.h>
#include <string.h>

#define LED(f) cmocka_unit_test_setup_teardown(f, world_setup_led, world_teardown)

enum { STEP_MS = SERIES_STEP_MS, WINDOW_MS = SERIES_STEPS_MAX * STEP_MS };

static struct usage_row rows[USAGE_ROWS_MAX];

static const struct usage_row *row_of(const struct world *w, const char *name)
{
    unsigned count = usage_rows(w->core, rows);
    for (unsigned i = 0; i < count; i++) {
        if (strcmp(rows[i].function, name) == 0) {
            return &rows[i];
        }
    }
    return nullptr;
}

static void end_one(struct world *w, const char *name, enum status_code code, uint64_t took_us)
{
    const struct usage_end end = {.code = code, .since_us = w->now.mono_us - took_us};
    usage_ended(w->core, w->now, function_state_find(w->core, name), &end);
}

static void a_function_that_is_not_used_costs_nothing(void **state)
{
    struct world *w = *state;
    world_tick(w, 100);
    assert_null(function_state_find(w->core, "f")->usage);
    assert_int_equal(usage_rows(w->core, rows), 0);
}

static void calls_are_counted_by_their_end_and_timed_from_their_arrival(void **state)
{
    struct world *w = *state;
    user_call(w, 1, 1, "f", "a", 0);
    user_call(w, 1, 2, "f", "b", 0);
    user_call(w, 1, 3, "f", "over the queue", 0);
    assert_int_equal(row_of(w, "f")->calls_queued, 2);
    world_tick(w, 100);
    agent_ready(w, 1, 1);
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "");
    world_tick(w, 1);
    agent_result(w, 1, 2, 1, 1, STATUS_FAILED, "no");
    const struct usage_row *r = row_of(w, "f");
    const uint64_t calls[USAGE_OUTCOMES] = {[USAGE_OK] = 1, [USAGE_FAILED] = 1, [USAGE_LIMIT] = 1};
    const uint64_t durations[USAGE_BOUNDS + 1] = {[7] = 1, [8] = 1}; /* 100 ms is a bound */
    assert_memory_equal(r->totals.calls, calls, sizeof calls);
    assert_memory_equal(r->totals.durations, durations, sizeof durations);
    assert_int_equal(r->totals.duration_us, 201000);
    assert_int_equal(r->totals.cold_starts, core_stats(w->core).cold_starts);
    assert_int_equal(r->instances, core_stats(w->core).instances);
    assert_int_equal(r->calls_queued, 0);
}

static void durable_attempts_are_counted_apart(void **state)
{
    struct world *w = *state;
    w->alive[1] = true;
    world_run(w, 1500);
    have_warm(w);
    spawn(w, 2, "a");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_FAILED, "no");
    const struct usage_row *r = row_of(w, "f");
    assert_int_equal(r->totals.attempts[USAGE_FAILED], 1);
    assert_int_equal(r->totals.calls[USAGE_FAILED], 0);
}

static void those_beyond_the_limit_are_added_up_until_a_place_is_free(void **state)
{
    struct world *w = *state;
    for (unsigned i = 0; i < USAGE_NAMED_MAX + 2; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "g%u", i);
        world_deploy(w, name, 1);
        end_one(w, name, STATUS_OK, 1);
        assert_true((row_of(w, USAGE_OTHERS) != nullptr) == (i >= USAGE_NAMED_MAX));
    }
    assert_int_equal(usage_rows(w->core, rows), USAGE_NAMED_MAX + 1);
    assert_int_equal(row_of(w, USAGE_OTHERS)->totals.calls[USAGE_OK], 2);
    world_tick(w, WINDOW_MS);
    while (w->core->usages.active != nullptr) {
        world_tick(w, 0);
    }
    assert_int_equal(row_of(w, "g0")->totals.calls[USAGE_OK], 1);
    assert_null(function_state_find(w->core, "g501")->usage);
    end_one(w, "g501", STATUS_OK, 1);
    assert_int_equal(row_of(w, "g501")->totals.calls[USAGE_OK], 1);
    assert_null(row_of(w, "g0"));
    assert_int_equal(row_of(w, USAGE_OTHERS)->totals.calls[USAGE_OK], 2);
}

static void a_quiet_function_keeps_its_totals_and_no_steps(void **state)
{
    struct world *w = *state;
    const struct function_state *f = function_state_find(w->core, "f");
    end_one(w, "f", STATUS_OK, 1);
    world_tick(w, WINDOW_MS - STEP_MS);
    assert_non_null(f->usage->meter);
    world_tick(w, STEP_MS);
    assert_null(f->usage->meter);
    end_one(w, "f", STATUS_OK, 1);
    assert_int_equal(row_of(w, "f")->totals.calls[USAGE_OK], 2);
}

/* The row of the step that began so many before the newest, from "calls=" on. */
static void expect_step(struct world *w, const char *name, unsigned ago, const char *text)
{
    user_query(w, 70, "recent", name);
    assert_non_null(strstr(w->text, "u1 records 70 OK rows=90"));
    forget_lines(w);
    const char *row = strstr(w->records, "calls=");
    for (unsigned i = ago + 1; i < SERIES_STEPS_MAX; i++) {
        row = strstr(row + 1, "calls=");
    }
    assert_memory_equal(row, text, strlen(text));
}

static void a_step_holds_what_ended_in_it_and_leaves_after_15_minutes(void **state)
{
    struct world *w = *state;
    for (unsigned i = 0; i < 98; i++) {
        end_one(w, "f", STATUS_OK, 4);
    }
    end_one(w, "f", STATUS_TIMEOUT, 7);
    end_one(w, "f", STATUS_TIMEOUT, 7);
    const char *busy = "calls=100 failures=2 queued=0 instances=0 cold_starts=0 p50_us=4 p99_us=7";
    const char *empty = "calls=0 failures=0 queued=0 instances=0 cold_starts=0 p50_us=0 p99_us=0";
    expect_step(w, "f", 0, busy);
    world_tick(w, STEP_MS);
    expect_step(w, "f", 0, empty);
    expect_step(w, "f", 1, busy);
    world_tick(w, WINDOW_MS - 2 * STEP_MS);
    end_one(w, "f", STATUS_OK, 1);
    expect_step(w, "f", SERIES_STEPS_MAX - 1, busy);
    world_tick(w, STEP_MS);
    end_one(w, "f", STATUS_OK, 2);
    expect_step(w, "f", SERIES_STEPS_MAX - 1, empty);
    expect_step(w, "f", 0, "calls=1 failures=0 queued=0 instances=0 cold_starts=0 p50_us=2");
}

static void a_queue_and_instances_hold_until_they_change(void **state)
{
    struct world *w = *state;
    w->alive[1] = true;
    user_call(w, 1, 1, "f", "a", 10 * STEP_MS);
    world_run(w, 100);
    expect_step(w, "f", 0, "calls=0 failures=0 queued=1 instances=1 cold_starts=1");
    w->now.unix_ms += 2 * (uint64_t)STEP_MS; /* Without a tick: nothing is written. */
    expect_step(w, "f", 0, "calls=0 failures=0 queued=1 instances=1 cold_starts=0");
    expect_step(w, "f", 3, "calls=0 failures=0 queued=0 instances=0");
}

static void without_a_name_functions_are_added_up(void **state)
{
    struct world *w = *state;
    world_deploy(w, "g", 1);
    world_deploy(w, "unused", 1);
    end_one(w, "f", STATUS_OK, 2);
    end_one(w, "f", STATUS_OK, 2);
    end_one(w, "g", STATUS_CRASHED, 6);
    expect_step(w, "", 0,
                "calls=3 failures=1 queued=0 instances=0 cold_starts=0 p50_us=2 p99_us=6");
    expect_step(w, "unused", 0, "calls=0");
    user_query(w, 71, "recent_functions", "");
    expect(w, "u1 records 71 OK rows=2\n");
    expect_records(w, "name=g calls=1 failures=1 cold_starts=0 p50_us=6 p99_us=6 trend=0 0 ");
    expect_records(w, "failed_code=CRASHED");
    user_query(w, 72, "recent", "none");
    assert_non_null(strstr(w->text, "u1 records 72 NOT_FOUND"));
}

static void a_follower_has_none(void **state)
{
    struct world *w = warm(state);
    user_call(w, 1, 2, "f", "runs", 0);
    world_follow(w, "");
    assert_int_equal(usage_rows(w->core, rows), 0);
}

static void without_memory_nothing_is_counted(void **state)
{
    struct world *w = *state;
    for (unsigned delay = 0; delay < 2; delay++) {
        mem_fault(delay, 1);
        end_one(w, "f", STATUS_OK, 1);
        assert_int_equal(mem_fault_clear(), 1);
        assert_null(row_of(w, "f"));
    }
}

static void percentiles_are_a_sixteenth_off_at_most(void **)
{
    for (uint64_t us = 1; us <= UINT32_MAX; us += us / 7 + 1) {
        struct usage_spread s = {};
        usage_spread_add(&s, us, 99);
        usage_spread_add(&s, UINT64_MAX, 1);
        assert_in_range(usage_spread_percentile(&s, 99), us - us / 16, us + us / 16);
        assert_true(usage_spread_percentile(&s, 100) > UINT32_MAX / 16 * 15);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(a_function_that_is_not_used_costs_nothing),
        LED(calls_are_counted_by_their_end_and_timed_from_their_arrival),
        LED(durable_attempts_are_counted_apart),
        LED(those_beyond_the_limit_are_added_up_until_a_place_is_free),
        LED(a_quiet_function_keeps_its_totals_and_no_steps),
        LED(a_step_holds_what_ended_in_it_and_leaves_after_15_minutes),
        LED(a_queue_and_instances_hold_until_they_change),
        LED(without_a_name_functions_are_added_up),
        LED(a_follower_has_none),
        LED(without_memory_nothing_is_counted),
        cmocka_unit_test(percentiles_are_a_sixteenth_off_at_most),
    };
    return cmocka_run_group_tests_name("usage", tests, nullptr, nullptr);
}
