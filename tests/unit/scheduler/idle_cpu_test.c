/* Idle instances reserve no CPU. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/base/parts.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

static void node_returns(struct world *w, struct instance_report *found, size_t count)
{
    agent_close(w, 1);
    agent_open(w, 1);
    agent_register(w, 1, &(struct node_register){.instances = found, .instances_count = count});
    forget_lines(w);
}

static void expect_reserved(struct world *w, const char *field)
{
    user_query(w, 99, "nodes", "");
    expect_records(w, field);
    forget_lines(w);
}

/* "f" has the idle instance i1, which requests all CPU of n1. So does "low", of a lower
 * priority. */
static int setup(void **state)
{
    (void)world_setup_led(state);
    struct world *w = *state;
    w->spec.cpu_millis = WORLD_CPU;
    w->spec.idle_ms = 600000;
    w->spec.timeout_ms = 600000;
    world_deploy(w, "f", 2);
    w->spec.priority = 4;
    world_deploy(w, "low", 3);
    have_warm(w);
    return 0;
}

static struct instance_report report_of_f(struct world *w, unsigned n)
{
    struct instance_report r = report_n(w, n, INSTANCE_READY);
    r.revision = world_revision(2);
    r.cpu_millis = WORLD_CPU;
    return r;
}

/* i2 of "low" starts beside i1, and runs the call v2. */
static void low_works(struct world *w)
{
    user_call(w, 1, 2, "low", "", 0);
    world_run(w, 900);
    expect(w, "");
    world_run(w, 200);
    expect(w, "a1 start i2 low\n");
    agent_ready(w, 1, 2);
    expect(w, "a1 invoke v2.1 i2 \n");
}

static void the_cpu_is_released_after_a_second_and_taken_back_by_a_call(void **state)
{
    struct world *w = *state;
    expect_reserved(w, "cpu_reserved_millis=1000 ");
    world_run(w, 1100);
    expect_reserved(w, "cpu_reserved_millis=0 ");
    expect_records(w, "memory_reserved_bytes=100 ");
    user_call(w, 1, 2, "f", "", 0);
    expect(w, "a1 invoke v2.1 i1 \n");
    world_run(w, 2000);
    expect_reserved(w, "cpu_reserved_millis=1000 ");
}

static void a_short_overbooking_evicts_nothing(void **state)
{
    struct world *w = *state;
    low_works(w);
    user_call(w, 1, 3, "f", "", 0);
    expect(w, "a1 invoke v3.1 i1 \n");
    world_run(w, 800);
    agent_result(w, 1, 3, 1, 1, STATUS_OK, "");
    world_run(w, 3000);
    agent_result(w, 1, 2, 1, 2, STATUS_OK, "");
    forget_lines(w);
    world_run(w, 100);
    expect(w, "");
    assert_int_equal(core_stats(w->core).instances_overbooked, 0);
}

static void a_lasting_overbooking_stops_the_last_instance_when_it_is_idle(void **state)
{
    struct world *w = *state;
    low_works(w);
    user_call(w, 1, 3, "f", "", 0);
    forget_lines(w);
    world_run(w, 3000);
    expect(w, "");
    user_call(w, 1, 4, "low", "", 0);
    agent_result(w, 1, 2, 1, 2, STATUS_OK, "");
    world_run(w, 100);
    expect(w, "u1 call_reply 2 OK \na1 stop i2 the CPU of its node is overbooked\n");
    assert_int_equal(core_stats(w->core).instances_overbooked, 1);
}

static void an_overbooking_that_has_passed_claims_no_capacity(void **state)
{
    struct world *w = *state;
    low_works(w);
    user_admin(w, 9, "function.scale", "low", "min", "1");
    user_call(w, 1, 3, "f", "", 0);
    world_run(w, 3000);
    user_query(w, 9, "why", "low");
    expect_records(w, "serves until it is replaced: the CPU of its node is overbooked");
    agent_result(w, 1, 3, 1, 1, STATUS_OK, "");
    world_run(w, 5000);
    user_query(w, 9, "why", "low");
    assert_null(strstr(w->records, "until it is replaced"));
    forget_lines(w);
}

static void the_end_of_an_overbooking_does_not_prolong_a_drain(void **state)
{
    struct world *w = *state;
    low_works(w);
    user_admin(w, 9, "function.scale", "low", "min", "1");
    user_call(w, 1, 3, "f", "", 0);
    world_run(w, 8000);
    agent_up(w, 2); /* Both replacements start there, and never become ready. */
    agent_up(w, 3);
    world_run(w, 1000);
    user_admin(w, 9, "node.drain", "n1", nullptr, nullptr);
    agent_result(w, 1, 3, 1, 1, STATUS_OK, "");
    agent_ended(w, 1, 1, STATUS_OK, "");
    world_run(w, w->spec.startup_timeout_ms + START_GUARD_MS - 5000);
    user_query(w, 9, "why", "low");
    expect_records(w, "an instance on n1 finishes 1 invocation and takes no new work");
    forget_lines(w);
}

static void a_closed_last_instance_serves_again_when_the_overbooking_ends(void **state)
{
    struct world *w = *state;
    low_works(w);
    user_admin(w, 9, "function.scale", "low", "min", "1");
    user_call(w, 1, 3, "f", "", 0);
    world_run(w, 40000);
    agent_result(w, 1, 3, 1, 1, STATUS_OK, "");
    world_run(w, 1500);
    forget_lines(w);
    agent_result(w, 1, 2, 1, 2, STATUS_OK, "");
    user_call(w, 1, 4, "low", "", 0);
    world_run(w, 100);
    expect(w, "u1 call_reply 2 OK \na1 invoke v4.1 i2 \n");
}

/* The newer instance, i2 of "low", has a minimum and the priority of "f". */
static void equals_overbook(struct world *w)
{
    w->spec.priority = 5;
    world_deploy(w, "low", 4);
    low_works(w);
    user_admin(w, 9, "function.scale", "low", "min", "1");
    user_call(w, 1, 3, "f", "", 0);
    world_run(w, 90000);
    forget_lines(w);
    agent_result(w, 1, 2, 1, 2, STATUS_OK, "");
    user_call(w, 1, 4, "low", "", 0);
    world_run(w, 100);
    expect(w, "u1 call_reply 2 OK \na1 invoke v4.1 i2 \n");
}

static void an_overbooking_evicts_others_before_the_last_of_a_minimum(void **state)
{
    struct world *w = *state;
    equals_overbook(w);
    user_query(w, 9, "why", "f");
    expect_records(w, "takes no new work: the CPU of its node is overbooked");
    forget_lines(w);
}

static void the_last_instances_of_two_minimums_share_an_overbooked_node(void **state)
{
    struct world *w = *state;
    user_admin(w, 9, "function.scale", "f", "min", "1");
    forget_lines(w);
    equals_overbook(w);
}

static void a_quota_counts_the_cpu_of_idle_instances(void **state)
{
    struct world *w = *state;
    user_admin(w, 1, "setting.set", "namespace.default.cpu", "value", "1");
    expect(w, "u1 reply 1 OK\n");
    user_call(w, 1, 2, "low", "", 0);
    world_run(w, 3000);
    expect(w, "");
    user_query(w, 3, "why", "low");
    expect_records(w, "the quota namespace.default.cpu is 1, and 1 is in use");
}

static void idle_instances_beyond_the_cpu_are_adopted(void **state)
{
    struct world *w = *state;
    struct instance_report found[] = {report_of_f(w, 1), report_of_f(w, 2), report_of_f(w, 3)};
    node_returns(w, found, 3);
    assert_int_equal(core_stats(w->core).instances_ready, 3);
    expect_reserved(w, "cpu_reserved_millis=1000 ");
    world_run(w, 1100);
    expect(w, "");
    expect_reserved(w, "cpu_reserved_millis=0 ");
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(the_cpu_is_released_after_a_second_and_taken_back_by_a_call),
        TEST(a_short_overbooking_evicts_nothing),
        TEST(a_lasting_overbooking_stops_the_last_instance_when_it_is_idle),
        TEST(an_overbooking_that_has_passed_claims_no_capacity),
        TEST(the_end_of_an_overbooking_does_not_prolong_a_drain),
        TEST(a_closed_last_instance_serves_again_when_the_overbooking_ends),
        TEST(an_overbooking_evicts_others_before_the_last_of_a_minimum),
        TEST(the_last_instances_of_two_minimums_share_an_overbooked_node),
        TEST(a_quota_counts_the_cpu_of_idle_instances),
        TEST(idle_instances_beyond_the_cpu_are_adopted),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
