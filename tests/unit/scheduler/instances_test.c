#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/unit/scheduler/world.h"

#include <string.h>

static void scale_min_is_started_and_replaced(void **state)
{
    struct world *w = *state;
    w->spec.scale_min = 2;
    world_deploy(w, "g", 2);
    world_run(w, 100);
    expect(w, "a1 start i1 g\na1 start i2 g\n");
    agent_ready(w, 1, 1);
    agent_ready(w, 1, 2);
    agent_ended(w, 1, 1, STATUS_CRASHED, "gone");
    expect(w, "a1 start i3 g\n");
}

static void scale_max_holds(void **state)
{
    struct world *w = *state;
    w->spec.scale_max = 1;
    world_deploy(w, "g", 2);
    user_call(w, 1, 1, "g", "", 0);
    user_call(w, 1, 2, "g", "", 0);
    expect(w, "a1 start i1 g\n");
}

static void instances_spread_over_the_nodes(void **state)
{
    struct world *w = *state;
    agent_up(w, 2);
    user_call(w, 1, 1, "f", "", 0);
    user_call(w, 1, 2, "f", "", 0);
    expect(w, "a1 start i1 f\na2 start i2 f\n");
}

static void what_fits_nowhere_waits_and_is_explained_once(void **state)
{
    struct world *w = *state;
    w->spec.cpu_millis = WORLD_CPU + 1;
    world_deploy(w, "giant", 2);
    user_call(w, 1, 1, "giant", "", 0);
    world_run(w, 500);
    expect(w, "");
    user_query(w, 2, "why", "giant");
    expect(w, "u1 records 2 OK rows=4\n"); /* One of the journal, three about the nodes. */
    expect_records(w, "no node fits an instance: 1 node: 1 with too little CPU left");
    w->spec.cpu_millis = 100;
    world_deploy(w, "giant", 3); /* The next revision fits. */
    world_run(w, 50);
    expect(w, "a1 start i1 giant\n");
}

/* Nothing else would be left of the journal. */
static void work_that_fits_nowhere_is_explained_once_too(void **state)
{
    struct world *w = *state;
    w->spec.cpu_millis = WORLD_CPU;
    world_deploy(w, "large", 2);
    have_warm(w);
    user_call(w, 1, 2, "f", "", 0);
    user_spawn(w, 1, 3, &(struct spawn){.function = "large"});
    world_run(w, 2000);
    forget_lines(w);
    user_query(w, 4, "why", "large");
    expect(w, "u1 records 4 OK rows=9\n");
    expect_records(w, "1 node: 1 with too little CPU left times=1 ");
    char id[ID_STRING_BYTES];
    id_format(invocation_n(w, 3), INVOCATION_PREFIX, id);
    user_query(w, 5, "why", id);
    expect_records(w, "0 attempts running; 1 node: 1 with too little CPU left");
    forget_lines(w);
}

static void a_deadline_tells_that_the_instance_fits_nowhere(void **state)
{
    struct world *w = *state;
    w->spec.cpu_millis = WORLD_CPU + 1;
    world_deploy(w, "giant", 2);
    user_call(w, 1, 7, "giant", "", 1000);
    world_run(w, 1100);
    expect(w, "u1 call_reply 7 TIMEOUT the deadline passed while the call waited for an instance, "
              "which fits on no node; see skep why giant (1 node: 1 with too little CPU left; it "
              "never fits: it requests 1001m of CPU, the largest node has 1)\n");
}

static void a_node_that_comes_takes_what_waited(void **state)
{
    struct world *w = *state;
    w->spec.cpu_millis = 600;
    world_deploy(w, "g", 2);
    user_call(w, 1, 1, "g", "", 0);
    user_call(w, 1, 2, "g", "", 0);
    expect(w, "a1 start i1 g\n");
    agent_open(w, 2);
    agent_register_empty(w, 2);
    expect(w, "a2 lead term=5\na2 start i2 g\n");
}

/* ---- Starts that fail ---- */

static void a_failed_start_fails_the_queue_and_backs_off_longer_each_time(void **state)
{
    struct world *w = *state;
    user_call(w, 1, 1, "f", "", 0);
    agent_ended(w, 1, 1, STATUS_FAILED, "no such handler");
    expect(w,
           "a1 start i1 f\nu1 call_reply 1 FAILED an instance could not start: no such handler\n");
    assert_int_equal(core_stats(w->core).starts_failed, 1);
    user_call(w, 1, 2, "f", "", 0);
    world_run(w, 450);
    expect(w, ""); /* 500 ms after the first failure */
    world_run(w, 100);
    expect(w, "a1 start i2 f\n");
    agent_ended(w, 1, 2, STATUS_FAILED, "no such handler");
    expect(w, "u1 call_reply 2 FAILED an instance could not start: no such handler\n");
    user_call(w, 1, 3, "f", "", 0);
    world_run(w, 950);
    expect(w, ""); /* 1000 ms after the second */
    world_run(w, 100);
    expect(w, "a1 start i3 f\n");
}

static void a_start_that_ends_without_a_code_is_a_crash(void **state)
{
    struct world *w = *state;
    user_call(w, 1, 1, "f", "", 0);
    agent_ended(w, 1, 1, STATUS_OK, "it exited");
    expect(w, "a1 start i1 f\nu1 call_reply 1 CRASHED an instance could not start: it exited\n");
}

static void another_revision_ends_the_back_off(void **state)
{
    struct world *w = *state;
    user_call(w, 1, 1, "f", "", 0);
    agent_ended(w, 1, 1, STATUS_FAILED, "bad code");
    forget_lines(w);
    world_deploy(w, "f", 2);
    user_call(w, 1, 2, "f", "", 0);
    expect(w, "a1 start i2 f\n");
    agent_ended(w, 1, 2, STATUS_FAILED, "bad code");
    user_call(w, 1, 3, "f", "", 0);
    forget_lines(w);
    world_run(w, 550); /* Its first failure: the shortest wait. */
    expect(w, "a1 start i3 f\n");
}

static void a_ready_instance_ends_the_back_off(void **state)
{
    struct world *w = *state;
    user_call(w, 1, 1, "f", "", 0);
    user_call(w, 1, 2, "f", "", 0);
    agent_ended(w, 1, 1, STATUS_FAILED, "bad luck");
    expect(w, "a1 start i1 f\na1 start i2 f\n"); /* The other one is on its way. */
    agent_ready(w, 1, 2);
    expect(w, "a1 invoke v1.1 i2 \n");
    user_call(w, 1, 3, "f", "", 0);
    expect(w, "a1 start i3 f\na1 start i4 f\n"); /* For the one that waited and the new one. */
}

static void an_agent_that_refuses_starts_is_asked_later_each_time(void **state)
{
    struct world *w = *state;
    const enum status_code codes[] = {STATUS_LIMIT, STATUS_CONFLICT, STATUS_UNAVAILABLE};
    user_call(w, 1, 1, "f", "", 0);
    expect(w, "a1 start i1 f\n");
    for (unsigned k = 0; k < 3; k++) {
        agent_ended(w, 1, k + 1, codes[k], "full");
        expect(w, ""); /* The queue waits. */
        world_run(w, (UINT64_C(200) << k) - 50);
        expect(w, "");
        world_run(w, 50);
        assert_memory_equal(w->text, "a1 start i", 10);
        forget_lines(w);
    }
    assert_int_equal(core_stats(w->core).starts_failed, 0);
    agent_ready(w, 1, 4);
    expect(w, "a1 invoke v1.1 i4 \n");
}

static void a_caller_hears_why_starts_were_refused(void **state)
{
    struct world *w = *state;
    user_call(w, 1, 1, "f", "", 5000);
    agent_ended(w, 1, 1, STATUS_LIMIT, "code: no space left on device");
    world_run(w, 200);
    agent_ended(w, 1, 2, STATUS_LIMIT, "code: no space left on device");
    world_run(w, 2500);
    agent_ended(w, 1, 3, STATUS_LIMIT, "code: no space left on device");
    user_query(w, 2, "function", "f");
    expect_records(w, "start=waiting start_why=the last start was refused: n1: code: no space left "
                      "on device");
    forget_lines(w);
    world_run(w, 2500);
    expect(w, "a1 start i4 f\n"
              "u1 call_reply 1 TIMEOUT the deadline passed while the call waited for an instance; "
              "see skep why f (the last start was refused: n1: code: no space left on device)\n");
}

static void a_start_that_was_accepted_does_not_count_as_refused(void **state)
{
    struct world *w = *state;
    user_call(w, 1, 1, "f", "", 60000);
    agent_ended(w, 1, 1, STATUS_LIMIT, "no space left on device");
    world_run(w, 2700);
    user_query(w, 2, "function", "f");
    expect_records(w, "start=starting");
}

/* Its disk is full, so it stays the emptiest. */
static void a_node_that_refused_a_start_comes_last_for_a_while(void **state)
{
    struct world *w = *state;
    agent_up(w, 2);
    user_call(w, 1, 1, "f", "", 60000);
    agent_ended(w, 1, 1, STATUS_LIMIT, "no space left on device");
    forget_lines(w);
    world_run(w, 200);
    expect(w, "a2 start i2 f\n");
    agent_ended(w, 2, 2, STATUS_LIMIT, "no free user");
    world_run(w, 200);
    expect(w, "a1 start i3 f\n"); /* Both refused: the one that did so longest ago. */
    agent_ended(w, 1, 3, STATUS_LIMIT, "no space left on device");
    world_run(w, 400);
    expect(w, "a2 start i4 f\n");
    agent_ready(w, 2, 4);
    user_call(w, 1, 2, "f", "", 0);
    expect(w, "a2 invoke v1.1 i4 \na2 start i5 f\n"); /* A ready instance clears its node. */
    world_run(w, 30000);
    forget_lines(w);
    user_call(w, 1, 3, "f", "", 0);
    expect(w, "a1 start i6 f\n");
}

static void an_ending_instance_is_replaced_unless_it_goes_on(void **state)
{
    struct world *w = *state;
    w->spec.scale_max = 1;
    w->spec.concurrency = 2;
    world_deploy(w, "f", 2);
    user_call(w, 1, 1, "f", "long", 0);
    agent_ready(w, 1, 1);
    agent_event(w, 1, 1, INSTANCE_STOPPING, STATUS_OK, "");
    forget_lines(w);
    user_call(w, 1, 2, "f", "a", 0);
    world_run(w, 50);
    expect(w, "a1 start i2 f\n");
    agent_event(w, 1, 1, INSTANCE_READY, STATUS_OK, ""); /* Its agent has restarted. */
    world_run(w, 50);
    expect(w, "a1 invoke v2.1 i1 a\n");
}

static void the_time_for_a_start_begins_with_its_turn(void **state)
{
    struct world *w = *state;
    user_call(w, 1, 1, "f", "", 60000);
    world_run(w, 15000);
    agent_event(w, 1, 1, INSTANCE_STARTING, STATUS_OK, "");
    forget_lines(w);
    world_run(w, 20000);
    expect(w, "");
    world_run(w, 100);
    assert_non_null(strstr(w->text, "a1 kill i1 did not become ready in time\n"));
    forget_lines(w);
}

static void a_start_that_takes_too_long_is_killed(void **state)
{
    struct world *w = *state;
    user_call(w, 1, 1, "f", "", 60000);
    forget_lines(w);
    world_run(w, 20000); /* startup_timeout and 15 s for the agent to say so itself */
    expect(w, "");
    world_run(w, 100);
    expect(
        w,
        "a1 stop i1 did not become ready in time\n"
        "a1 kill i1 did not become ready in time\n"
        "u1 call_reply 1 TIMEOUT an instance could not start: it did not become ready in time\n");
    agent_ready(w, 1, 1); /* The agent was slow to hear. */
    expect(w, "");
    user_query(w, 9, "nodes", "");
    expect_records(w, "memory_reserved_bytes=100 ");
    agent_ended(w, 1, 1, STATUS_CRASHED, "killed");
    user_query(w, 9, "nodes", "");
    expect_records(w, "memory_reserved_bytes=0 ");
}

static void a_replaced_start_is_not_reported_as_late(void **state)
{
    struct world *w = *state;
    user_call(w, 1, 1, "f", "", 60000);
    world_deploy(w, "f", 2);
    forget_lines(w);
    world_run(w, 15100);
    assert_non_null(strstr(w->text, "a1 kill i1 its revision was replaced while it started\n"));
    assert_null(strstr(w->text, "did not become ready"));
    forget_lines(w);
}

/* ---- Stops ---- */

static void an_idle_instance_stops_after_its_time(void **state)
{
    struct world *w = *state;
    have_warm(w);
    world_run(w, 950);
    expect(w, "");
    world_run(w, 100);
    expect(w, "a1 stop i1 idle for scaling.idle\n");
    assert_int_equal(core_stats(w->core).instances_stopped, 1);
    user_call(w, 1, 2, "f", "", 0); /* A stopping one takes nothing. */
    expect(w, "a1 start i2 f\n");
    agent_ended(w, 1, 1, STATUS_OK, "");
    expect(w, "");
    assert_int_equal(core_stats(w->core).instances, 1);
}

static void idle_instances_stop_down_to_scale_min(void **state)
{
    struct world *w = *state;
    w->spec.scale_min = 1;
    world_deploy(w, "g", 2);
    user_call(w, 1, 1, "g", "", 0);
    user_call(w, 1, 2, "g", "", 0);
    agent_ready(w, 1, 1);
    agent_ready(w, 1, 2);
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "");
    agent_result(w, 1, 2, 1, 2, STATUS_OK, "");
    forget_lines(w);
    world_run(w, 2500);
    expect(w, "a1 stop i1 idle for scaling.idle\n");
    assert_int_equal(core_stats(w->core).instances_ready, 1);
}

static void a_busy_instance_does_not_stop(void **state)
{
    struct world *w = *state;
    have_warm(w);
    user_call(w, 1, 2, "f", "", 0);
    forget_lines(w);
    world_run(w, 3000);
    expect(w, "");
}

static void background_tell(struct world *w, uint32_t instance_state, bool works)
{
    w->background = works;
    agent_event(w, 1, 1, instance_state, STATUS_OK, "");
}

static void background_work_keeps_an_instance_but_takes_no_slot(void **state)
{
    struct world *w = *state;
    have_warm(w);
    background_tell(w, INSTANCE_READY, true);
    world_run(w, 3000);
    user_call(w, 1, 2, "f", "x", 0);
    expect(w, "a1 invoke v2.1 i1 x\n");
    agent_result(w, 1, 2, 1, 1, STATUS_OK, "");
    forget_lines(w);
    world_run(w, 3000);
    background_tell(w, INSTANCE_READY, false);
    world_run(w, 950);
    expect(w, "");
    world_run(w, 100);
    expect(w, "a1 stop i1 idle for scaling.idle\n");
}

static void a_stop_that_meets_background_work_does_not_become_a_kill(void **state)
{
    struct world *w = *state;
    have_warm(w);
    world_run(w, 1000);
    expect(w, "a1 stop i1 idle for scaling.idle\n");
    background_tell(w, INSTANCE_STOPPING, true);
    world_run(w, 5000);
    expect(w, "a1 stop i1 its stop was put off for a call\n");
}

static void a_drain_waits_for_the_background_work_of_a_registration(void **state)
{
    struct world *w = *state;
    struct instance_report report = report_n(w, 1, INSTANCE_READY);
    report.revision = world_revision(9);
    report.background = true;
    agent_close(w, 1);
    agent_open(w, 1);
    agent_register(w, 1, &(struct node_register){.instances = &report, .instances_count = 1});
    user_admin(w, 9, "node.drain", "n1", nullptr, nullptr);
    world_run(w, 3000);
    assert_null(strstr(w->text, " i1"));
    background_tell(w, INSTANCE_READY, false);
    world_run(w, 10000);
    assert_non_null(strstr(w->text, "a1 stop i1"));
    forget_lines(w);
}

static void a_stop_that_is_not_heard_is_repeated(void **state)
{
    struct world *w = *state;
    have_warm(w);
    world_run(w, 1000);
    expect(w, "a1 stop i1 idle for scaling.idle\n");
    world_run(w, 2000);
    expect(w, "");
    world_run(w, 100);
    expect(w, "a1 kill i1 again\n");
}

/* ---- Room for those who wait ---- */

/* Idle instances i1 and i2 of "f", i1 the least recently used, which fill the node but for 100m;
 * they stay for an hour. */
static void fill_with_idle(struct world *w, uint32_t scale_min)
{
    w->spec.memory_bytes = w->spec.cpu_millis = 450;
    w->spec.idle_ms = 3600000;
    w->spec.scale_min = scale_min;
    world_deploy(w, "f", 9);
    user_call(w, 1, 1, "f", "", 0);
    user_call(w, 1, 2, "f", "", 0);
    agent_ready(w, 1, 1);
    agent_ready(w, 1, 2);
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "");
    world_tick(w, 10);
    agent_result(w, 1, 2, 1, 2, STATUS_OK, "");
    forget_lines(w);
    w->spec.scale_min = 0;
}

static void the_longest_idle_instance_makes_room_for_calls_that_wait(void **state)
{
    struct world *w = *state;
    fill_with_idle(w, 0);
    world_deploy(w, "other", 2);
    user_call(w, 1, 3, "other", "", 0);
    expect(w, "a1 stop i1 evicted for other, which has less than its share\n");
    world_run(w, 1000);
    expect(w, ""); /* One at a time: its room comes first. */
    agent_ended(w, 1, 1, STATUS_OK, "");
    world_run(w, 50);
    expect(w, "a1 start i3 other\n");
    assert_int_equal(core_stats(w->core).instances, 2);
}

/* Whoever waits for room gets it with the next tick, not with the next look at all functions. */
static void room_that_was_made_is_taken_at_once(void **state)
{
    struct world *w = *state;
    fill_with_idle(w, 0);
    world_deploy(w, "other", 2);
    world_tick(w, 50); /* That was a look. */
    user_call(w, 1, 3, "other", "", 0);
    expect(w, "a1 stop i1 evicted for other, which has less than its share\n");
    agent_ended(w, 1, 1, STATUS_OK, "");
    world_tick(w, CORE_TICK_MS);
    expect(w, "a1 start i3 other\n");
}

static void no_room_is_made_for_what_would_not_fit_an_empty_node(void **state)
{
    struct world *w = *state;
    fill_with_idle(w, 0);
    w->spec.cpu_millis = WORLD_CPU + 1;
    world_deploy(w, "giant", 2);
    user_call(w, 1, 3, "giant", "", 0);
    world_run(w, 1000);
    expect(w, "");
    struct pair zone = {.key = "zone", .value = "elsewhere"};
    w->spec.cpu_millis = 450;
    w->spec.require = &zone;
    w->spec.require_count = 1;
    world_deploy(w, "picky", 3);
    user_call(w, 1, 4, "picky", "", 0);
    world_run(w, 1000);
    expect(w, "");
}

static void instances_of_scale_min_make_no_room(void **state)
{
    struct world *w = *state;
    fill_with_idle(w, 2);
    world_deploy(w, "other", 2);
    user_call(w, 1, 3, "other", "", 0);
    world_run(w, 500);
    expect(w, "");
}

static void scale_min_takes_the_surplus_of_an_equal(void **state)
{
    struct world *w = *state;
    fill_with_idle(w, 0);
    w->spec.scale_min = 1;
    world_deploy(w, "other", 2); /* Nobody waits for it. */
    world_run(w, 500);
    expect(w, "a1 stop i1 evicted for other, which has less than its share\n");
}

/* ---- Revisions ---- */

static void a_rollback_makes_the_old_instances_serve_again(void **state)
{
    struct world *w = *state;
    have_warm(w);
    world_deploy(w, "f", 2);
    user_admin(w, 5, "function.rollback", "f", nullptr, nullptr);
    forget_lines(w);
    user_call(w, 1, 2, "f", "", 0);
    expect(w, "a1 invoke v2.1 i1 \n");
}

/* ---- Events that do not fit ---- */

static void an_unknown_instance_is_killed_unless_it_ended(void **state)
{
    struct world *w = *state;
    agent_ready(w, 1, 9);
    expect(w, "a1 kill i9 not known to the leader\n");
    agent_ended(w, 1, 9, STATUS_OK, "");
    expect(w, "");
    assert_int_equal(core_stats(w->core).reports_stale, 2);
}

static void an_instance_of_another_node_is_not_touched(void **state)
{
    struct world *w = *state;
    have_warm(w);
    agent_up(w, 2);
    agent_ended(w, 2, 1, STATUS_CRASHED, "a lie");
    expect(w, "");
    assert_int_equal(core_stats(w->core).instances, 1);
    assert_int_equal(core_stats(w->core).reports_stale, 1);
}

static void ready_twice_is_ready_once(void **state)
{
    struct world *w = *state;
    have_warm(w);
    user_call(w, 1, 2, "f", "", 0);
    forget_lines(w);
    agent_ready(w, 1, 1);
    expect(w, "");
}

static void events_of_agents_that_have_not_registered_do_not_count(void **state)
{
    struct world *w = *state;
    agent_open(w, 2);
    forget_lines(w);
    agent_ready(w, 2, 9);
    agent_ready(w, 7, 9); /* no such connection */
    expect(w, "");
}

/* ---- What the edge asks ---- */

static void instances_are_found_by_function_and_id(void **state)
{
    struct world *w = *state;
    user_call(w, 1, 1, "f", "", 0);
    user_call(w, 1, 2, "f", "", 0);
    struct id128 found[4];
    assert_int_equal(core_function_instances(w->core, "f", found, 4), 2);
    assert_int_equal(id_compare(found[0], instance_n(w, 2)), 0); /* newest first */
    assert_int_equal(core_function_instances(w->core, "f", found, 1), 1);
    assert_int_equal(core_function_instances(w->core, "none", found, 4), 0);
    const char *node = nullptr;
    assert_int_equal(core_instance_peer(w->core, instance_n(w, 1), &node), 101);
    assert_string_equal(node, "n1");
    assert_int_equal(core_instance_peer(w->core, (struct id128){1, 2}, &node), 0);
    assert_int_equal(core_node_peer(w->core, "n1"), 101);
    assert_int_equal(core_node_peer(w->core, "n9"), 0);
}

#define LED(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

/* ---- Revisions that no deploy lets in, and that an older build may have restored ---- */

static void use_revision(const struct function_spec *changed)
{
    void *state;
    assert_int_equal(world_setup_led(&state), 0);
    struct world *w = state;
    have_warm(w);
    w->spec = *changed;
    world_deploy(w, "f", 2);
    user_call(w, 1, 1, "f", "x", 500);
    user_spawn(w, 1, 2, &(struct spawn){.payload = bytes_of("x", 1)});
    world_run(w, 200);
    if (strstr(w->text, "start i2") != nullptr) {
        agent_ready(w, 1, 2);
    }
    world_run(w, 2000);
    user_query(w, 3, "functions", "");
    user_query(w, 4, "why", "f");
    world_run(w, 31000);
    world_lead(w, WORLD_TERM + 1);
    forget_lines(w);
    assert_int_equal(world_teardown(&state), 0);
}

static void no_number_of_a_revision_stops_the_scheduler(void **state)
{
    struct world *w = *state;
    struct function_spec spec = w->spec;
#define TRY_NUMBER(field)                                                                          \
    spec = w->spec;                                                                                \
    spec.field = 0;                                                                                \
    use_revision(&spec);                                                                           \
    memset(&spec.field, 0xff, sizeof spec.field);                                                  \
    use_revision(&spec);
#define TRY_U32(field) TRY_NUMBER(field)
#define TRY_U64(field) TRY_NUMBER(field)
#define TRY_BOOL(field)
#define TRY_STR(field)
#define TRY_BYTES(field)
#define TRY_F(kind, field) TRY_##kind(field)
#define TRY_L(type, field)
    FIELDS_function_spec(TRY_F, TRY_L, TRY_L)
}

static void calls_of_a_revision_without_slots_are_told(void **state)
{
    struct world *w = *state;
    w->spec.concurrency = 0;
    w->spec.scale_min = 1;
    world_deploy(w, "f", 2);
    user_call(w, 1, 1, "f", "x", 0);
    world_run(w, 100);
    expect(w, "u1 call_reply 1 INVALID its revision has scaling.concurrency 0; deploy it again\n");
}

/* As when a backup has brought the function with an index of another log. */
static void a_deploy_at_the_functions_own_index_is_followed(void **state)
{
    struct world *w = *state;
    have_warm(w);
    w->index = catalog_function_find(core_catalog(w->core), "f")->index - 1;
    struct catalog *catalog = (struct catalog *)(uintptr_t)core_catalog(w->core);
    catalog->index = w->index;
    world_deploy(w, "f", 2);
    world_run(w, 200);
    expect(w, "a1 start i2 f\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(scale_min_is_started_and_replaced),
        LED(scale_max_holds),
        LED(instances_spread_over_the_nodes),
        LED(what_fits_nowhere_waits_and_is_explained_once),
        LED(work_that_fits_nowhere_is_explained_once_too),
        LED(a_deadline_tells_that_the_instance_fits_nowhere),
        LED(a_node_that_comes_takes_what_waited),
        LED(a_failed_start_fails_the_queue_and_backs_off_longer_each_time),
        LED(a_start_that_ends_without_a_code_is_a_crash),
        LED(another_revision_ends_the_back_off),
        LED(a_ready_instance_ends_the_back_off),
        LED(an_agent_that_refuses_starts_is_asked_later_each_time),
        LED(a_caller_hears_why_starts_were_refused),
        LED(a_start_that_was_accepted_does_not_count_as_refused),
        LED(a_node_that_refused_a_start_comes_last_for_a_while),
        LED(an_ending_instance_is_replaced_unless_it_goes_on),
        LED(the_time_for_a_start_begins_with_its_turn),
        LED(a_start_that_takes_too_long_is_killed),
        LED(a_replaced_start_is_not_reported_as_late),
        LED(an_idle_instance_stops_after_its_time),
        LED(idle_instances_stop_down_to_scale_min),
        LED(a_busy_instance_does_not_stop),
        LED(background_work_keeps_an_instance_but_takes_no_slot),
        LED(a_stop_that_meets_background_work_does_not_become_a_kill),
        LED(a_drain_waits_for_the_background_work_of_a_registration),
        LED(a_stop_that_is_not_heard_is_repeated),
        LED(the_longest_idle_instance_makes_room_for_calls_that_wait),
        LED(room_that_was_made_is_taken_at_once),
        LED(no_room_is_made_for_what_would_not_fit_an_empty_node),
        LED(instances_of_scale_min_make_no_room),
        LED(scale_min_takes_the_surplus_of_an_equal),
        LED(a_rollback_makes_the_old_instances_serve_again),
        LED(an_unknown_instance_is_killed_unless_it_ended),
        LED(an_instance_of_another_node_is_not_touched),
        LED(ready_twice_is_ready_once),
        LED(events_of_agents_that_have_not_registered_do_not_count),
        LED(instances_are_found_by_function_and_id),
        LED(no_number_of_a_revision_stops_the_scheduler),
        LED(calls_of_a_revision_without_slots_are_told),
        cmocka_unit_test_setup_teardown(a_deploy_at_the_functions_own_index_is_followed,
                                        world_setup_led, world_teardown),
    };
    return cmocka_run_group_tests_name("instances", tests, nullptr, nullptr);
}
