/* skep function restart in the leader's core. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/unit/scheduler/world.h"

#include <string.h>

#define STOPS " its function was restarted\n"

static int setup(void **state)
{
    (void)world_setup_led(state);
    struct world *w = *state;
    w->spec.idle_ms = 3600000;
    w->spec.queue_max = 100;
    return 0;
}

static void ask(struct world *w, const char *what, const char *text)
{
    user_query(w, 99, what, "f");
    forget_lines(w);
    expect_records(w, text);
}

/* The idle instances i1 to iN of revision 9, which have served v1 to vN at the same time. */
static void have_idle(struct world *w, unsigned count)
{
    world_deploy(w, "f", 9);
    for (unsigned k = 1; k <= count; k++) {
        user_call(w, 1, k, "f", "", 0);
    }
    for (unsigned k = 1; k <= count; k++) {
        agent_ready(w, 1, k);
    }
    for (unsigned k = 1; k <= count; k++) {
        agent_result(w, 1, k, 1, k, STATUS_OK, "");
    }
    world_run(w, 2000);
    forget_lines(w);
}

static void restart(struct world *w)
{
    forget_lines(w);
    user_admin(w, 7, "function.restart", "f", nullptr, nullptr);
    assert_non_null(strstr(w->text, "u1 reply 7 OK"));
    forget_lines(w);
}

/* n1 reports i1 to iN to a new leader. */
static void lead_again(struct world *w, unsigned count)
{
    struct instance_report reports[2];
    world_follow(w, "");
    world_lead(w, WORLD_TERM);
    for (unsigned k = 0; k < count; k++) {
        reports[k] = report_n(w, k + 1, INSTANCE_READY);
        reports[k].revision = world_revision(9);
    }
    agent_register(w, 1, &(struct node_register){.instances = reports, .instances_count = count});
    forget_lines(w);
}

static void the_old_instance_serves_until_its_replacement_is_ready(void **state)
{
    struct world *w = *state;
    have_idle(w, 1);
    restart(w);
    world_run(w, 50);
    user_call(w, 1, 2, "f", "a", 0);
    expect(w, "a1 start i2 f\na1 invoke v2.1 i1 a\n");
    ask(w, "function", "restart=running");
    ask(w, "why", "1 old instance serves meanwhile");
    agent_ready(w, 1, 2);
    world_run(w, 100);
    expect(w, "");
    ask(w, "function", "restart=finished");
    ask(w, "why", "1 instance from before the restart will stop after its invocations");
    agent_result(w, 1, 2, 1, 1, STATUS_OK, "");
    user_call(w, 1, 3, "f", "b", 0);
    world_run(w, 50);
    expect(w, "u1 call_reply 2 OK \na1 invoke v3.1 i2 b\na1 stop i1" STOPS);
}

static void as_many_are_replaced_as_were_needed_lately(void **state)
{
    struct world *w = *state;
    have_idle(w, 2);
    restart(w);
    world_run(w, 50);
    agent_ready(w, 1, 3);
    world_run(w, 50);
    expect(w, "a1 start i3 f\na1 start i4 f\n");
    agent_ready(w, 1, 4);
    world_run(w, 50);
    expect(w, "a1 stop i1" STOPS "a1 stop i2" STOPS);
}

static void scaling_max_holds_over_old_and_new(void **state)
{
    struct world *w = *state;
    w->spec.scale_max = 1;
    have_idle(w, 1);
    user_call(w, 1, 2, "f", "a", 0);
    restart(w);
    world_run(w, 50);
    agent_ready(w, 1, 2);
    user_call(w, 1, 3, "f", "b", 0);
    world_run(w, 100);
    expect(w, "a1 start i2 f\n");
    agent_result(w, 1, 2, 1, 1, STATUS_OK, "");
    expect(w, "u1 call_reply 2 OK \na1 invoke v3.1 i2 b\n");
}

static void on_a_full_cluster_old_instances_are_evicted_in_turn(void **state)
{
    struct world *w = *state;
    w->spec.memory_bytes = WORLD_MEMORY / 2;
    w->spec.scale_min = 2;
    have_idle(w, 2);
    restart(w);
    for (unsigned k = 1; k <= 2; k++) {
        world_run(w, 1000);
        expect(w, k == 1 ? "a1 stop i1 evicted for its replacement\n"
                         : "a1 stop i2 evicted for its replacement\n");
        agent_ended(w, 1, k, STATUS_OK, "");
        world_run(w, 50);
        expect(w, k == 1 ? "a1 start i3 f\n" : "a1 start i4 f\n");
        agent_ready(w, 1, k + 2);
    }
    world_run(w, 100);
    ask(w, "function", "restart=finished");
}

static void an_instance_that_is_starting_begins_again(void **state)
{
    struct world *w = *state;
    world_deploy(w, "f", 9);
    user_call(w, 1, 1, "f", "a", 0);
    restart(w);
    world_run(w, 50);
    expect(w, "a1 stop i1" STOPS "a1 start i2 f\n");
    agent_ready(w, 1, 2);
    expect(w, "a1 invoke v1.1 i2 a\n");
}

static void replacements_that_fail_leave_the_old_instance(void **state)
{
    struct world *w = *state;
    have_idle(w, 1);
    restart(w);
    for (unsigned k = 2; k <= 4; k++) {
        ask(w, "function", "restart=running");
        world_run(w, 2100);
        agent_ended(w, 1, k, STATUS_FAILED, "no database");
    }
    ask(w, "function", "restart=failed");
    expect_records(w, "failed_why=no database");
    user_call(w, 1, 2, "f", "a", 0);
    expect(w, "a1 invoke v2.1 i1 a\n");
    restart(w); /* The database is back. */
    ask(w, "function", "restart=running");
    world_run(w, 50);
    expect(w, "a1 start i5 f\n");
}

static void a_new_leader_goes_on(void **state)
{
    struct world *w = *state;
    have_idle(w, 1);
    restart(w);
    lead_again(w, 1);
    world_run(w, 50);
    user_call(w, 1, 2, "f", "a", 0);
    expect(w, "a1 invoke v2.1 i1 a\n");
    ask(w, "function", "ready=1 starting=1");
    agent_result(w, 1, 2, 1, 1, STATUS_OK, "");
    lead_again(w, 2);
    world_run(w, 100);
    expect(w, "a1 stop i1" STOPS);
    ask(w, "function", "restart=finished");
}

static void an_instance_that_returns_after_the_finish_gets_no_work(void **state)
{
    struct world *w = *state;
    have_idle(w, 1);
    lead_again(w, 0);
    restart(w);
    world_run(w, 100);
    ask(w, "function", "restart=finished");
    lead_again(w, 1);
    world_run(w, 50);
    user_call(w, 1, 2, "f", "a", 0);
    expect(w, "a1 stop i1" STOPS "a1 start i3 f\n"); /* i2 was the trial instance. */
}

static void snapshot_tell(struct world *w, uint64_t made_ms)
{
    struct snapshot_report s = {.revision = world_revision(9),
                                .function = "f",
                                .state = SNAPSHOT_OFFERED,
                                .why = "",
                                .made_ms = made_ms};
    struct snapshot_inventory all = {.snapshots = &s, .snapshots_count = 1};
    core_receive(w->core, w->now, 101,
                 &(struct message){.type = MESSAGE_HEARTBEAT,
                                   .heartbeat = {.snapshots = &all, .snapshots_count = 1}});
}

static void the_memory_snapshot_is_deleted_and_taken_again(void **state)
{
    struct world *w = *state;
    w->spec.snapshot = "memory";
    world_deploy(w, "f", 9);
    snapshot_tell(w, w->now.unix_ms);
    world_run(w, 100);
    forget_lines(w);
    user_admin(w, 7, "function.restart", "f", nullptr, nullptr);
    world_run(w, 50);
    assert_non_null(strstr(w->text, " delete r9\n"));
    assert_non_null(strstr(w->text, "a1 start i1 f\n"));
    forget_lines(w);
    snapshot_tell(w, w->now.unix_ms);
    assert_null(strstr(w->text, "delete"));
}

static void the_state_keeps_a_restart(void **state)
{
    struct world *w = *state;
    restart(w);
    world_run(w, 100);
    restart(w);
    struct arena a = {};
    struct state s;
    struct catalog copy = {};
    assert_true(status_is_ok(catalog_export(core_catalog(w->core), &a, &s)));
    assert_true(status_is_ok(catalog_import(&copy, &s, nullptr)));
    assert_int_equal(catalog_digest(&copy), catalog_digest(core_catalog(w->core)));
    const struct catalog_function *f = catalog_function_find(&copy, "f");
    assert_in_range(f->restart_finished_ms, 1, f->restarted_ms - 1);
    catalog_close(&copy);
    arena_close(&a);
}

static void it_needs_a_function(void **state)
{
    struct world *w = *state;
    user_admin(w, 8, "function.restart", "other", nullptr, nullptr);
    assert_non_null(strstr(w->text, "u1 reply 8 NOT_FOUND"));
    forget_lines(w);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(the_old_instance_serves_until_its_replacement_is_ready),
        TEST(as_many_are_replaced_as_were_needed_lately),
        TEST(scaling_max_holds_over_old_and_new),
        TEST(on_a_full_cluster_old_instances_are_evicted_in_turn),
        TEST(an_instance_that_is_starting_begins_again),
        TEST(replacements_that_fail_leave_the_old_instance),
        TEST(a_new_leader_goes_on),
        TEST(an_instance_that_returns_after_the_finish_gets_no_work),
        TEST(the_memory_snapshot_is_deleted_and_taken_again),
        TEST(the_state_keeps_a_restart),
        cmocka_unit_test_setup_teardown(it_needs_a_function, world_setup_led, world_teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
