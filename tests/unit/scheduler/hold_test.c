/* The setting work.hold: what waits for its end, what does not, and that a restored state has it
 * from its first moment. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "scheduler/core/cluster/backup_restore.h"
#include "scheduler/state/settings.h"
#include "tests/unit/scheduler/durable_kit.h"

#include <string.h>

/* why "": frees it. */
static void hold_is(struct world *w, const char *why)
{
    user_admin(w, 90, "setting.set", HOLD_SETTING, "value", why);
    assert_non_null(strstr(w->text, "u1 reply 90 OK\n"));
    forget_lines(w);
}

static struct world *held(void **state)
{
    struct world *w = *state;
    w->spec.idle_ms = 60000;
    warm_with(w, 3);
    hold_is(w, "a rehearsal");
    return w;
}

static void spawned_work_waits_until_it_is_freed(void **state)
{
    struct world *w = held(state);
    struct spawn s = payload("late");
    s.delay_ms = 500;
    spawn(w, 7, "x");
    user_spawn(w, 1, 8, &s);
    world_run(w, 900);
    expect(w, "u1 spawn_reply 7 OK v2\nu1 spawn_reply 8 OK v3\n");
    assert_int_equal(core_stats(w->core).work_held, 1);
    hold_is(w, "");
    assert_int_equal(core_stats(w->core).work_held, 0);
    world_run(w, 100);
    expect(w, "a1 invoke v2.1 i1 x\na1 start i2 f\n");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "y");
    expect(w, "a1 invoke v3.1 i1 late\na1 ack v2.1\n");
}

static void no_instance_is_started_for_it(void **state)
{
    struct world *w = *state;
    hold_is(w, "a rehearsal");
    spawn(w, 7, "x");
    world_run(w, 500);
    expect(w, "u1 spawn_reply 7 OK v1\n");
    hold_is(w, "");
    world_run(w, 100);
    expect(w, "a1 start i1 f\n");
}

static void calls_are_answered(void **state)
{
    struct world *w = held(state);
    spawn(w, 7, "x");
    forget_lines(w);
    for (unsigned i = 0; i < 5; i++) {
        user_call(w, 1, 10 + i, "f", "hello", 1000);
        agent_result(w, 1, 3 + i, 1, 1, STATUS_OK, "hi");
    }
    assert_non_null(strstr(w->text, "u1 call_reply 14 OK hi\n"));
    assert_null(strstr(w->text, "v2"));
}

static void what_runs_goes_on_and_is_not_tried_again(void **state)
{
    struct world *w = *state;
    w->spec.idle_ms = 60000;
    warm_with(w, 3);
    spawn(w, 7, "done");
    hold_is(w, "maintenance");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "y");
    expect(w, "a1 ack v2.1\n");
    hold_is(w, "");
    spawn(w, 8, "fails");
    hold_is(w, "maintenance");
    agent_durable_result(w, 1, 3, 1, 1, STATUS_FAILED, "no");
    world_run(w, 3000);
    expect(w, "a1 ack v3.1\n");
    hold_is(w, "");
    world_run(w, 100);
    expect(w, "a1 invoke v3.2 i1 fails\n");
}

static void it_can_be_canceled_and_its_deadline_counts(void **state)
{
    struct world *w = held(state);
    struct spawn s = payload("x");
    s.deadline_ms = 1000;
    user_spawn(w, 1, 7, &s);
    spawn(w, 8, "y");
    user_on_invocation(w, 9, "invocation.cancel", 3);
    world_run(w, 1100);
    expect(w, "u1 spawn_reply 7 OK v2\nu1 spawn_reply 8 OK v3\nu1 reply 9 OK\n");
    user_outcome(w, 1, 10, 2, 0);
    user_outcome(w, 1, 11, 3, 0);
    expect(w, "u1 outcome 10 v2 dead TIMEOUT the deadline passed after 0 attempts\n"
              "u1 outcome 11 v3 canceled CANCELED canceled\n");
}

/* As after an outage: the latest time is made up for. */
static void no_schedule_fires_until_it_is_freed(void **state)
{
    struct world *w = *state;
    struct schedule_spec every = {.name = "tick", .cron = "@every 10s"};
    w->spec.schedules = &every;
    w->spec.schedules_count = 1;
    world_deploy(w, "f", 2);
    hold_is(w, "maintenance");
    world_run(w, 35000);
    forget_lines(w);
    user_query(w, 9, "invocations", "f");
    expect(w, "u1 records 9 OK rows=0\n");
    hold_is(w, "");
    world_run(w, 1500);
    forget_lines(w);
    user_query(w, 10, "invocations", "f");
    expect(w, "u1 records 10 OK rows=1\n");
}

static void whoever_asks_is_told_how_to_free_it(void **state)
{
    static const char text[] = "durable work and schedules are held (a rehearsal) until `skep "
                               "setting set work.hold \"\"`";
    struct world *w = held(state);
    char id[ID_STRING_BYTES];
    spawn(w, 7, "x");
    id_format(invocation_n(w, 2), INVOCATION_PREFIX, id);
    const char *const names[] = {"", "f", id};
    for (size_t i = 0; i < countof(names); i++) {
        user_query(w, 8, "why", names[i]);
        expect_records(w, text);
    }
    user_query(w, 9, "invocation", id);
    expect_records(w, text);
    user_query(w, 10, "why", "n1");
    assert_null(strstr(w->records, text));
    hold_is(w, "");
    user_query(w, 11, "invocation", id);
    assert_null(strstr(w->records, text));
}

/* ---- A restored state ---- */

/* The state of a cluster with a warm function, work that waits, and a schedule whose time comes. */
static void saved(struct buffer *out)
{
    struct world *w = nullptr;
    struct schedule_spec every = {.name = "tick", .cron = "@every 10s"};
    assert_int_equal(world_setup_led((void **)&w), 0);
    w->spec.schedules = &every;
    w->spec.schedules_count = 1;
    world_deploy(w, "g", 2);
    spawn(w, 7, "x");
    world_snapshot(w, out);
    void *gone = w;
    world_teardown(&gone);
}

static struct status restore(struct world *w, const struct buffer *state, const char *hold)
{
    size_t half = state->size / 2;
    struct command c = {.type = COMMAND_RESTORE,
                        .by = "",
                        .command_restore = {.restore = {.high = 1},
                                            .total = state->size,
                                            .data = bytes_of(state->data, half),
                                            .hold = hold}};
    assert_int_equal(world_apply(w, &c).code, STATUS_OK);
    c.command_restore.offset = half;
    c.command_restore.data = bytes_of(state->data + half, state->size - half);
    return world_apply(w, &c);
}

static struct world *empty_leader(void **state)
{
    struct world *w = *state;
    user_open(w, 1);
    world_lead(w, WORLD_TERM);
    agent_up(w, 1);
    return w;
}

static void a_restored_state_is_held_from_its_first_moment(void **state)
{
    struct buffer s = {};
    struct world *w = empty_leader(state);
    saved(&s);
    assert_int_equal(restore(w, &s, "a rehearsal").code, STATUS_OK);
    world_run(w, 25000);
    expect(w, "");
    /* Whoever leads next has it too, by the log or by a snapshot. */
    struct buffer snapshot = {};
    world_snapshot(w, &snapshot);
    world_follow(w, "");
    assert_int_equal(
        core_restore(w->core, w->now, bytes_of(snapshot.data, snapshot.size), nullptr).code,
        STATUS_OK);
    core_role(w->core, w->now, true, WORLD_TERM, "s1", "127.0.0.1:1");
    agent_register_empty(w, 1);
    forget_lines(w);
    world_run(w, 25000);
    assert_null(strstr(w->text, "start"));
    assert_int_equal(core_stats(w->core).jobs, 1);
    forget_lines(w);
    hold_is(w, "");
    world_run(w, 1500);
    assert_non_null(strstr(w->text, "a1 start i1 "));
    assert_int_equal(core_stats(w->core).jobs, 2); /* The schedule's latest time. */
    buffer_close(&snapshot);
    buffer_close(&s);
}

static void without_a_hold_it_goes_on_at_once(void **state)
{
    struct buffer s = {};
    struct world *w = empty_leader(state);
    saved(&s);
    assert_int_equal(restore(w, &s, "").code, STATUS_OK);
    world_run(w, 1500);
    assert_non_null(strstr(w->text, "a1 start i1 f\n"));
    buffer_close(&s);
}

#define LED(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)
#define EMPTY(name) cmocka_unit_test_setup_teardown(name, world_setup, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(spawned_work_waits_until_it_is_freed),
        LED(no_instance_is_started_for_it),
        LED(calls_are_answered),
        LED(what_runs_goes_on_and_is_not_tried_again),
        LED(it_can_be_canceled_and_its_deadline_counts),
        LED(no_schedule_fires_until_it_is_freed),
        LED(whoever_asks_is_told_how_to_free_it),
        EMPTY(a_restored_state_is_held_from_its_first_moment),
        EMPTY(without_a_hold_it_goes_on_at_once),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
