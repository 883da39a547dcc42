/* Which instances are evicted when no node has capacity. allocation_test.c has the shares.
 * A node has WORLD_CPU; n1 is up. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/unit/scheduler/world.h"

#include <string.h>

#define FOR_HIGH "preempted by high, which has a higher priority\n"

static void deploy(struct world *w, const char *name, unsigned revision, uint32_t cpu_millis,
                   uint32_t priority)
{
    w->spec.cpu_millis = cpu_millis;
    w->spec.memory_bytes = cpu_millis; /* An idle instance reserves only its memory. */
    w->spec.priority = priority;
    w->spec.idle_ms = 600000;
    w->spec.timeout_ms = 600000;
    world_deploy(w, name, revision);
    forget_lines(w);
}

/* Instance n of the function runs call n on that node. */
static void have_called(struct world *w, const char *function, unsigned node, unsigned n)
{
    user_call(w, 1, n, function, "", 0);
    agent_ready(w, node, n);
    forget_lines(w);
}

static void have_idle(struct world *w, const char *function, unsigned node, unsigned n)
{
    have_called(w, function, node, n);
    agent_result(w, node, n, 1, n, STATUS_OK, "");
    world_run(w, 50);
    forget_lines(w);
}

/* A function's only instance is safe from equals until it has been idle for this long. */
static void outlast_time_slices(struct world *w)
{
    world_run(w, 1000);
    expect(w, "");
}

/* Instance n of the function runs durable invocation n on that node. */
static void have_spawned(struct world *w, const char *function, unsigned node, unsigned n)
{
    user_spawn(w, 1, n, &(struct spawn){.function = function});
    world_run(w, 50);
    agent_ready(w, node, n);
    forget_lines(w);
}

/* ---- Idle instances ---- */

static void all_that_must_go_stop_at_once_and_no_more(void **state)
{
    struct world *w = *state;
    static const char *const names[] = {"a", "b", "c"};
    for (unsigned k = 0; k < 3; k++) {
        deploy(w, names[k], 2 + k, 300, 0);
        have_idle(w, names[k], 1, 1 + k);
    }
    outlast_time_slices(w);
    deploy(w, "big", 9, 700, 0);
    user_call(w, 1, 9, "big", "", 0);
    expect(w, "a1 stop i1 evicted for big\na1 stop i2 evicted for big\n");
    agent_ended(w, 1, 1, STATUS_OK, "");
    world_run(w, 100);
    expect(w, "");
    agent_ended(w, 1, 2, STATUS_OK, "");
    expect(w, "a1 start i4 big\n");
}

static void an_older_instance_stays_where_a_later_one_is_enough(void **state)
{
    struct world *w = *state;
    deploy(w, "small", 2, 100, 0);
    have_idle(w, "small", 1, 1);
    deploy(w, "large", 3, 800, 0);
    have_idle(w, "large", 1, 2);
    outlast_time_slices(w);
    deploy(w, "big", 4, 700, 0);
    user_call(w, 1, 9, "big", "", 0);
    expect(w, "a1 stop i2 evicted for big\n");
}

static void nothing_stops_for_room_that_would_not_do(void **state)
{
    struct world *w = *state;
    deploy(w, "idle", 2, 300, 0);
    have_idle(w, "idle", 1, 1);
    deploy(w, "busy", 3, 300, 0);
    have_called(w, "busy", 1, 2);
    deploy(w, "big", 4, 800, 0);
    user_call(w, 1, 9, "big", "", 0);
    world_run(w, 5000);
    expect(w, "");
    agent_result(w, 1, 2, 1, 2, STATUS_OK, "");
    expect(w, "u1 call_reply 2 OK \na1 stop i1 evicted for big\na1 stop i2 evicted for big\n");
}

static void a_stop_on_a_node_of_no_use_holds_nobody_up(void **state)
{
    struct world *w = *state;
    agent_up(w, 2);
    deploy(w, "a", 2, WORLD_CPU, 0);
    have_idle(w, "a", 1, 1);
    deploy(w, "b", 3, WORLD_CPU, 0);
    have_idle(w, "b", 2, 2);
    outlast_time_slices(w);
    deploy(w, "x", 4, WORLD_CPU, 0);
    deploy(w, "y", 5, WORLD_CPU, 0);
    user_call(w, 1, 8, "x", "", 0);
    user_call(w, 1, 9, "y", "", 0);
    expect(w, "a1 stop i1 evicted for x\na2 stop i2 evicted for y\n");
    agent_ended(w, 2, 2, STATUS_OK, "");
    expect(w, "a2 start i3 y\n");
}

static void what_scaling_min_keeps_is_spare_once_there_are_more(void **state)
{
    struct world *w = *state;
    w->spec.scale_min = 1;
    deploy(w, "kept", 2, 500, 0);
    have_idle(w, "kept", 1, 1);
    w->spec.scale_min = 0;
    deploy(w, "big", 3, 600, 0);
    user_call(w, 2, 7, "big", "", 100);
    world_run(w, 200);
    assert_null(strstr(w->text, "stop"));
    user_call(w, 1, 2, "kept", "", 0);
    user_call(w, 1, 3, "kept", "", 0);
    agent_ready(w, 1, 2);
    agent_result(w, 1, 2, 1, 1, STATUS_OK, "");
    deploy(w, "half", 4, 500, 0);
    user_call(w, 2, 8, "half", "", 0);
    expect(w, "a1 stop i1 evicted for half, which has less than its share\n");
}

/* ---- Priorities ---- */

static void a_durable_attempt_of_lower_priority_gives_way_and_uses_no_retry(void **state)
{
    struct world *w = *state;
    w->spec.retries_max = 0;
    deploy(w, "low", 2, WORLD_CPU, 4);
    have_spawned(w, "low", 1, 1);
    deploy(w, "high", 3, WORLD_CPU, 0);
    user_call(w, 1, 9, "high", "", 0);
    expect(w, "a1 stop i1 " FOR_HIGH "a1 kill i1 " FOR_HIGH);
    assert_int_equal(core_stats(w->core).attempts_preempted, 1);
    agent_ended(w, 1, 1, STATUS_CRASHED, "killed");
    world_run(w, 100);
    expect(w, "a1 start i2 high\n");
    agent_ready(w, 1, 2);
    agent_result(w, 1, 2, 1, 2, STATUS_OK, "");
    forget_lines(w);
    world_run(w, 5000); /* Its next call would end the attempt again. */
    expect(w, "");
    user_admin(w, 7, "function.delete", "high", nullptr, nullptr);
    world_run(w, 50);
    forget_lines(w);
    agent_ended(w, 1, 2, STATUS_OK, "");
    world_run(w, 50);
    agent_ready(w, 1, 3);
    expect(w, "a1 start i3 low\na1 invoke v1.2 i3 \n");
}

static void equals_and_betters_are_not_preempted(void **state)
{
    struct world *w = *state;
    deploy(w, "first", 2, WORLD_CPU, 6);
    have_spawned(w, "first", 1, 1);
    deploy(w, "equal", 3, WORLD_CPU, 6);
    deploy(w, "lower", 4, 100, 5); /* It has less than its share, too. */
    user_call(w, 1, 8, "lower", "", 0);
    user_call(w, 1, 9, "equal", "", 0);
    world_run(w, 500);
    agent_durable_result(w, 1, 1, 1, 1, STATUS_OK, "");
    expect(w, "a1 ack v1.1\n");
}

static void a_call_is_never_ended_but_its_instance_takes_no_other(void **state)
{
    struct world *w = *state;
    deploy(w, "low", 2, WORLD_CPU, 1);
    have_called(w, "low", 1, 1);
    user_call(w, 1, 2, "low", "", 0);
    deploy(w, "high", 3, WORLD_CPU, 9);
    user_call(w, 1, 9, "high", "", 0);
    world_run(w, 3000);
    expect(w, "");
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "out");
    world_run(w, 50);
    expect(w, "u1 call_reply 1 OK out\na1 stop i1 " FOR_HIGH);
    agent_ended(w, 1, 1, STATUS_OK, "");
    world_run(w, 100);
    expect(w, "a1 start i2 high\n");
}

static void an_instance_is_spared_when_nobody_waits_for_its_room_any_more(void **state)
{
    struct world *w = *state;
    deploy(w, "low", 2, WORLD_CPU, 1);
    have_called(w, "low", 1, 1);
    deploy(w, "high", 3, WORLD_CPU, 9);
    user_call(w, 2, 9, "high", "", 0);
    user_close(w, 2);
    world_run(w, 100);
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "");
    forget_lines(w);
    user_call(w, 1, 2, "low", "", 0);
    expect(w, "a1 invoke v2.1 i1 \n");
}

static void the_lowest_priority_goes_first_unless_it_runs_calls(void **state)
{
    struct world *w = *state;
    agent_up(w, 2);
    agent_up(w, 3);
    deploy(w, "called", 2, WORLD_CPU, 1);
    have_called(w, "called", 1, 1);
    deploy(w, "spawned", 3, WORLD_CPU, 2);
    have_spawned(w, "spawned", 2, 2);
    deploy(w, "other", 4, WORLD_CPU, 3);
    have_spawned(w, "other", 3, 3);
    deploy(w, "high", 5, WORLD_CPU, 9);
    user_call(w, 1, 8, "high", "", 0);
    expect(w, "a2 stop i2 " FOR_HIGH "a2 kill i2 " FOR_HIGH);
    agent_ended(w, 2, 2, STATUS_CRASHED, "killed");
    expect(w, "a2 start i4 high\n");
    agent_ready(w, 2, 4);
    forget_lines(w);
    user_call(w, 1, 9, "high", "", 0);
    world_run(w, 500);
    expect(w, "a3 stop i3 " FOR_HIGH "a3 kill i3 " FOR_HIGH);
}

static void scaling_min_spares_the_only_instance_of_an_equal(void **state)
{
    struct world *w = *state;
    deploy(w, "low", 2, WORLD_CPU, 0);
    have_idle(w, "low", 1, 1);
    w->spec.scale_min = 1;
    deploy(w, "equal", 3, WORLD_CPU, 0);
    world_run(w, 500);
    expect(w, "");
    deploy(w, "high", 4, WORLD_CPU, 6);
    world_run(w, 50);
    expect(w, "a1 stop i1 " FOR_HIGH);
    agent_ended(w, 1, 1, STATUS_OK, "");
    expect(w, "a1 start i2 high\n");
}

static void room_in_parts_is_kept_for_whom_it_is_made(void **state)
{
    struct world *w = *state;
    deploy(w, "low", 2, 500, 1);
    have_spawned(w, "low", 1, 1);
    have_spawned(w, "low", 1, 2);
    deploy(w, "high", 3, WORLD_CPU, 9);
    user_call(w, 1, 9, "high", "", 0);
    forget_lines(w);
    agent_ended(w, 1, 1, STATUS_CRASHED, "killed");
    world_run(w, 500);
    expect(w, "");
    agent_ended(w, 1, 2, STATUS_CRASHED, "killed");
    expect(w, "a1 start i3 high\n");
}

static void free_room_goes_to_the_most_urgent(void **state)
{
    struct world *w = *state;
    user_admin(w, 7, "node.cordon", "n1", nullptr, nullptr);
    deploy(w, "low", 2, WORLD_CPU, 1);
    deploy(w, "high", 3, WORLD_CPU, 9);
    user_call(w, 1, 1, "low", "", 0);
    user_call(w, 1, 2, "high", "", 0);
    forget_lines(w);
    agent_open(w, 2);
    forget_lines(w);
    agent_register_empty(w, 2);
    world_run(w, 100);
    expect(w, "a2 start i1 high\n");
}

static void a_deleted_function_leaves_nothing_reserved(void **state)
{
    struct world *w = *state;
    deploy(w, "low", 2, WORLD_CPU, 1);
    have_called(w, "low", 1, 1);
    deploy(w, "high", 3, WORLD_CPU, 9);
    user_call(w, 1, 9, "high", "", 0);
    user_admin(w, 7, "function.delete", "high", nullptr, nullptr);
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "");
    world_run(w, 100);
    forget_lines(w);
    user_call(w, 1, 2, "low", "", 0);
    assert_non_null(strstr(w->text, "a1 invoke "));
    forget_lines(w);
}

static void room_is_kept_while_the_calls_of_further_victims_run(void **state)
{
    struct world *w = *state;
    deploy(w, "low", 2, 500, 1);
    have_called(w, "low", 1, 1);
    have_called(w, "low", 1, 2);
    user_call(w, 1, 3, "low", "", 0);
    deploy(w, "high", 3, WORLD_CPU, 9);
    user_call(w, 1, 9, "high", "", 0);
    for (unsigned n = 1; n <= 2; n++) {
        world_run(w, 5000);
        expect(w, "");
        agent_result(w, 1, n, 1, n, STATUS_OK, "");
        world_run(w, 50);
        forget_lines(w);
        agent_ended(w, 1, n, STATUS_OK, "");
    }
    expect(w, "a1 start i3 high\n");
}

static void a_node_that_is_kept_for_long_sends_others_to_make_room_elsewhere(void **state)
{
    struct world *w = *state;
    struct pair label = {.key = "big", .value = "yes"};
    deploy(w, "idle", 2, WORLD_CPU, 0);
    have_idle(w, "idle", 1, 1);
    agent_open(w, 2);
    agent_register(w, 2, &(struct node_register){.labels = &label, .labels_count = 1});
    deploy(w, "low", 3, 500, 1);
    have_called(w, "low", 2, 2);
    deploy(w, "other", 4, 500, 0);
    w->spec.require = &label;
    w->spec.require_count = 1;
    deploy(w, "high", 5, WORLD_CPU, 9);
    user_call(w, 1, 8, "high", "", 0);
    world_run(w, 3000);
    user_call(w, 1, 9, "other", "", 0);
    expect(w, "a1 stop i1 evicted for other\n");
}

static void a_revision_that_does_not_start_ends_no_more_work(void **state)
{
    struct world *w = *state;
    w->spec.scale_min = 1;
    deploy(w, "high", 3, WORLD_CPU, 9);
    for (unsigned n = 1; n <= 3; n++) {
        world_run(w, 2100);
        agent_ended(w, 1, n, STATUS_FAILED, "no such handler");
    }
    w->spec.scale_min = 0;
    deploy(w, "low", 2, WORLD_CPU, 1);
    user_spawn(w, 1, 1, &(struct spawn){.function = "low"});
    agent_ready(w, 1, 4);
    assert_non_null(strstr(w->text, "a1 invoke v1.1 i4"));
    forget_lines(w);
    world_run(w, 10000);
    expect(w, "");
}

static void a_higher_priority_takes_over_a_victim_of_fair_shares(void **state)
{
    struct world *w = *state;
    deploy(w, "all", 2, WORLD_CPU, 0);
    have_spawned(w, "all", 1, 1);
    deploy(w, "small", 3, 100, 0);
    user_call(w, 1, 8, "small", "", 0);
    world_run(w, 100);
    expect(w, "");
    deploy(w, "high", 4, WORLD_CPU, 9);
    user_call(w, 1, 9, "high", "", 0);
    expect(w, "a1 stop i1 " FOR_HIGH "a1 kill i1 " FOR_HIGH);
}

/* Two of three instances are what scaling.min asks for, while the new revision has none. */
static void instances_of_the_revision_before_are_spare_down_to_scaling_min(void **state)
{
    struct world *w = *state;
    for (unsigned n = 2; n <= 4; n++) {
        agent_up(w, n);
    }
    w->spec.scale_min = 2;
    w->spec.queue_max = 10;
    deploy(w, "g", 2, WORLD_CPU, 0);
    for (unsigned n = 1; n <= 3; n++) {
        user_call(w, 1, n, "g", "", 0);
    }
    for (unsigned n = 1; n <= 3; n++) {
        agent_ready(w, n, n);
    }
    for (unsigned n = 1; n <= 3; n++) {
        agent_result(w, n, n, 1, n, STATUS_OK, "");
    }
    deploy(w, "g", 3, WORLD_CPU, 0);
    world_run(w, 50);
    w->spec.scale_min = 0;
    deploy(w, "x", 4, WORLD_CPU, 0);
    deploy(w, "y", 5, WORLD_CPU, 0);
    user_call(w, 1, 8, "x", "", 0);
    user_call(w, 1, 9, "y", "", 0);
    expect(w, "a1 stop i1 evicted for x, which has less than its share\n");
}

/* ---- Anti-affinity ---- */

static void an_idle_instance_that_keeps_another_away_gives_way(void **state)
{
    struct world *w = *state;
    struct text other = {.text = "a"};
    deploy(w, "bystander", 2, 100, 0);
    have_idle(w, "bystander", 1, 1);
    deploy(w, "a", 3, 100, 0);
    have_idle(w, "a", 1, 2);
    w->spec.anti_affinity = &other;
    w->spec.anti_affinity_count = 1;
    outlast_time_slices(w);
    deploy(w, "b", 4, 100, 0);
    user_call(w, 1, 9, "b", "", 0);
    expect(w, "a1 stop i2 evicted for b\n");
}

int main(void)
{
#define LED(test) cmocka_unit_test_setup_teardown(test, world_setup_led, world_teardown)
    const struct CMUnitTest tests[] = {
        LED(all_that_must_go_stop_at_once_and_no_more),
        LED(an_older_instance_stays_where_a_later_one_is_enough),
        LED(nothing_stops_for_room_that_would_not_do),
        LED(a_stop_on_a_node_of_no_use_holds_nobody_up),
        LED(what_scaling_min_keeps_is_spare_once_there_are_more),
        LED(a_durable_attempt_of_lower_priority_gives_way_and_uses_no_retry),
        LED(equals_and_betters_are_not_preempted),
        LED(a_call_is_never_ended_but_its_instance_takes_no_other),
        LED(an_instance_is_spared_when_nobody_waits_for_its_room_any_more),
        LED(the_lowest_priority_goes_first_unless_it_runs_calls),
        LED(scaling_min_spares_the_only_instance_of_an_equal),
        LED(room_in_parts_is_kept_for_whom_it_is_made),
        LED(free_room_goes_to_the_most_urgent),
        LED(a_deleted_function_leaves_nothing_reserved),
        LED(room_is_kept_while_the_calls_of_further_victims_run),
        LED(a_node_that_is_kept_for_long_sends_others_to_make_room_elsewhere),
        LED(a_revision_that_does_not_start_ends_no_more_work),
        LED(a_higher_priority_takes_over_a_victim_of_fair_shares),
        LED(instances_of_the_revision_before_are_spare_down_to_scaling_min),
        LED(an_idle_instance_that_keeps_another_away_gives_way),
    };
    return cmocka_run_group_tests_name("room", tests, nullptr, nullptr);
}
