/* Starts are ordered in waves, and canceled when nothing waits for them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/unit/scheduler/world.h"

static void node_returns(struct world *w, const struct node_register *r)
{
    agent_close(w, 1);
    agent_open(w, 1);
    agent_register(w, 1, r);
}

/* n1 has one processor, and capacity for 20 instances of "herd". */
static int setup(void **state)
{
    (void)world_setup_led(state);
    struct world *w = *state;
    node_returns(w, &(struct node_register){.processors = 1});
    w->spec.cpu_millis = 50;
    w->spec.memory_bytes = 50;
    w->spec.scale_max = 20;
    w->spec.queue_max = 20;
    world_deploy(w, "herd", 2);
    world_run(w, 100);
    forget_lines(w);
    return 0;
}

static void calls(struct world *w, uint64_t user, const char *function, unsigned count)
{
    for (unsigned k = 1; k <= count; k++) {
        user_call(w, user, k, function, "", 0);
    }
}

static void a_burst_gets_two_starts_per_processor(void **state)
{
    struct world *w = *state;
    calls(w, 1, "herd", 10);
    world_run(w, 500);
    expect(w, "a1 start i1 herd\na1 start i2 herd\n");
    user_query(w, 11, "why", "herd");
    expect_records(w,
                   "further starts wait for the next wave: 2 starting, and n1 runs 1 cold start");
    forget_lines(w);
    agent_ready(w, 1, 1);
    expect(w, "a1 invoke v1.1 i1 \na1 start i3 herd\n");
}

static void a_node_of_unknown_processors_gets_all_starts_at_once(void **state)
{
    struct world *w = *state;
    node_returns(w, &(struct node_register){});
    forget_lines(w);
    calls(w, 1, "herd", 3);
    expect(w, "a1 start i1 herd\na1 start i2 herd\na1 start i3 herd\n");
}

static void a_start_that_returns_its_turn_admits_the_next(void **state)
{
    struct world *w = *state;
    calls(w, 1, "herd", 10);
    forget_lines(w);
    agent_turn(w, 1, 1, TURN_RETURNED);
    world_run(w, 100);
    expect(w, "a1 start i3 herd\n");
}

static void a_first_start_is_ordered_beyond_the_bound(void **state)
{
    struct world *w = *state;
    const char *const names[] = {"g", "h", "k", "l"};
    calls(w, 1, "herd", 10);
    forget_lines(w);
    for (unsigned k = 0; k < 4; k++) {
        world_deploy(w, names[k], 3 + k);
        calls(w, 2, names[k], 2);
    }
    world_run(w, 100);
    expect(w, "a1 start i3 g\na1 start i4 h\na1 start i5 k\na1 start i6 l\n");
}

static void a_second_function_still_fills_the_line(void **state)
{
    struct world *w = *state;
    node_returns(w, &(struct node_register){.processors = 2});
    world_deploy(w, "g", 3);
    calls(w, 1, "herd", 10);
    forget_lines(w);
    calls(w, 2, "g", 10);
    expect(w, "a1 start i5 g\na1 start i6 g\n");
}

static void waiting_starts_are_canceled_when_the_queue_is_empty(void **state)
{
    struct world *w = *state;
    calls(w, 1, "herd", 3);
    agent_ready(w, 1, 1);
    agent_turn(w, 1, 3, TURN_WAITS);
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "");
    forget_lines(w);
    world_run(w, 100);
    expect(w, "");
    agent_result(w, 1, 2, 1, 1, STATUS_OK, "");
    forget_lines(w);
    world_run(w, 100);
    expect(w, "a1 stop i3 the queue emptied before its turn to start\n");
    agent_ended(w, 1, 3, STATUS_OK, "stopped");
    assert_int_equal(core_stats(w->core).starts_canceled, 1);
    assert_int_equal(core_stats(w->core).starts_failed, 0);

    agent_turn(w, 1, 2, TURN_WAITS); /* It has fetched its code only now. */
    world_run(w, 100);
    expect(w, "a1 stop i2 the queue emptied before its turn to start\n");
}

static void the_starts_of_scaling_min_are_not_canceled(void **state)
{
    struct world *w = *state;
    w->spec.scale_min = 3;
    world_deploy(w, "kept", 3);
    world_run(w, 100);
    agent_ready(w, 1, 1);
    agent_turn(w, 1, 3, TURN_WAITS);
    world_run(w, 100);
    expect(w, "a1 start i1 kept\na1 start i2 kept\na1 start i3 kept\n");
}

static void an_adopted_start_counts_in_the_wave(void **state)
{
    struct world *w = *state;
    w->spec.memory_bytes = 100;
    world_deploy(w, "f", 1);
    struct instance_report found[] = {report_n(w, 1, INSTANCE_STARTING),
                                      report_n(w, 2, INSTANCE_STARTING)};
    node_returns(
        w, &(struct node_register){.processors = 1, .instances = found, .instances_count = 2});
    user_spawn(w, 1, 1, &(struct spawn){});
    calls(w, 2, "f", 2);
    forget_lines(w);
    world_run(w, 100);
    assert_int_equal(core_stats(w->core).instances, 2);
}

static void second_node_up(struct world *w, uint32_t processors)
{
    agent_open(w, 2);
    agent_register(w, 2, &(struct node_register){.processors = processors});
    world_run(w, 100);
    forget_lines(w);
}

static void a_full_wave_does_not_hold_up_other_nodes(void **state)
{
    struct world *w = *state;
    second_node_up(w, 3);
    calls(w, 1, "herd", 12);
    world_run(w, 100);
    expect(w, "a1 start i1 herd\na2 start i2 herd\na1 start i3 herd\na2 start i4 herd\n"
              "a2 start i5 herd\na2 start i6 herd\na2 start i7 herd\na2 start i8 herd\n");
}

static void a_full_wave_neither_stops_nor_skews_a_spread(void **state)
{
    struct world *w = *state;
    w->spec.spread = "node";
    world_deploy(w, "even", 3);
    second_node_up(w, 3);
    calls(w, 1, "even", 6);
    world_run(w, 100);
    expect(w, "a1 start i1 even\na2 start i2 even\na1 start i3 even\na2 start i4 even\n"
              "a1 start i5 even\na2 start i6 even\n");
}

static void the_fetches_of_one_function_leave_the_wave_to_others(void **state)
{
    struct world *w = *state;
    w->spec.memory_bytes = 100;
    world_deploy(w, "f", 1);
    struct instance_report found[] = {report_n(w, 1, INSTANCE_STARTING),
                                      report_n(w, 2, INSTANCE_STARTING)};
    found[0].fetch_bytes = found[1].fetch_bytes = 1 << 30;
    node_returns(
        w, &(struct node_register){.processors = 1, .instances = found, .instances_count = 2});
    calls(w, 1, "herd", 5);
    world_run(w, 100);
    assert_int_equal(core_stats(w->core).instances, 4);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_burst_gets_two_starts_per_processor),
        TEST(a_node_of_unknown_processors_gets_all_starts_at_once),
        TEST(a_start_that_returns_its_turn_admits_the_next),
        TEST(a_first_start_is_ordered_beyond_the_bound),
        TEST(a_second_function_still_fills_the_line),
        TEST(waiting_starts_are_canceled_when_the_queue_is_empty),
        TEST(the_starts_of_scaling_min_are_not_canceled),
        TEST(an_adopted_start_counts_in_the_wave),
        TEST(a_full_wave_does_not_hold_up_other_nodes),
        TEST(a_full_wave_neither_stops_nor_skews_a_spread),
        TEST(the_fetches_of_one_function_leave_the_wave_to_others),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
