/* What a start costs those who wait for it, and who is told. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/unit/scheduler/world.h"

#include <string.h>

enum { AGENT_PEERS = 100 };

/* Time passes without a tick. */
static void pass(struct world *w, uint64_t ms)
{
    w->now.mono_us += ms * 1000;
    w->now.unix_ms += ms;
}

/* Instance n is ready on n1 after 700 ms of the agent's work. */
static void ready(struct world *w, unsigned n, const char *origin, const char *why)
{
    struct start_phase phases[] = {{.name = "cell", .us = 100000}, {.name = "init", .us = 600000}};
    struct instance_report r = report_n(w, n, INSTANCE_READY);
    r.concurrency = w->spec.concurrency;
    r.startup_us = 700000;
    r.origin = origin;
    r.origin_why = why;
    r.phases = phases;
    r.phases_count = 2;
    const struct message m = {
        .type = MESSAGE_INSTANCE_EVENT, .term = WORLD_TERM, .instance_event = {.report = &r}};
    core_receive(w->core, w->now, AGENT_PEERS + 1, &m);
}

static void ask_why(struct world *w, struct id128 id, char prefix)
{
    char text[ID_STRING_BYTES];
    id_format(id, prefix, text);
    user_query(w, 99, "why", text);
    forget_lines(w);
}

/* The first call or spawn to a function scaled to zero waits for no tick. */
static void a_start_is_decided_in_the_turn_in_which_work_arrives(void **state)
{
    struct world *w = *state;
    user_call(w, 1, 1, "f", "", 0);
    expect(w, "a1 start i1 f\n");
    world_deploy(w, "g", 2);
    user_spawn(w, 1, 2, &(struct spawn){.function = "g"});
    expect(w, "a1 start i2 g\nu1 spawn_reply 2 OK v1\n");
}

static void a_call_is_told_what_it_waited_for(void **state)
{
    struct world *w = *state;
    user_call(w, 1, 1, "f", "", 0);
    pass(w, 710);
    ready(w, 1, "cold", "no snapshot yet: it is being created");
    pass(w, 5);
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "");
    assert_string_equal(w->last.start,
                        "cold queue=0 place=10000 cell=100000 init=600000 first_result=5000");
    static const char phases[] =
        "on n1 (cold: no snapshot yet: it is being created): queue 0.0 ms, place 10.0 ms, cell "
        "100.0 ms, init 600.0 ms, first_result 5.0 ms";
    ask_why(w, invocation_n(w, 1), INVOCATION_PREFIX);
    expect_records(w, phases);
    ask_why(w, instance_n(w, 1), INSTANCE_PREFIX);
    expect_records(w, phases);
    expect_records(w, "an instance of f on n1, cold: no snapshot yet: it is being created: place");
    user_query(w, 3, "instances", "f");
    expect_records(w, "origin=cold origin_why=no snapshot yet: it is being created");
    user_call(w, 1, 2, "f", "", 0);
    agent_result(w, 1, 2, 1, 1, STATUS_OK, "");
    assert_string_equal(w->last.start, ""); /* It found the instance warm. */
}

static void a_call_that_came_during_the_start_waited_for_the_rest(void **state)
{
    struct world *w = *state;
    w->spec.concurrency = 2;
    world_deploy(w, "g", 2);
    user_call(w, 1, 1, "g", "", 0);
    pass(w, 200);
    user_call(w, 1, 2, "g", "", 0);
    expect(w, "a1 start i1 g\n");
    pass(w, 510);
    ready(w, 1, "restored", "");
    agent_result(w, 1, 2, 1, 1, STATUS_OK, "");
    assert_string_equal(w->last.start,
                        "restored queue=0 place=0 cell=0 init=510000 first_result=0");
    ask_why(w, invocation_n(w, 2), INVOCATION_PREFIX);
    expect_records(w, "(restored from memory): queue 0.0 ms");
}

/* Without room no start can be decided. */
static void waiting_for_a_decision_is_the_queue_s_part(void **state)
{
    struct world *w = *state;
    w->spec.cpu_millis = WORLD_CPU;
    world_deploy(w, "big", 2);
    user_call(w, 1, 1, "big", "", 0);
    agent_ended(w, 1, 1, STATUS_LIMIT, "no room");
    forget_lines(w);
    world_run(w, 200);
    expect(w, "a1 start i2 big\n");
    struct instance_report r = report_n(w, 2, INSTANCE_READY);
    r.function = "big";
    r.revision = world_revision(2);
    const struct message m = {
        .type = MESSAGE_INSTANCE_EVENT, .term = WORLD_TERM, .instance_event = {.report = &r}};
    core_receive(w->core, w->now, AGENT_PEERS + 1, &m);
    agent_result(w, 1, 1, 1, 2, STATUS_OK, "");
    assert_string_equal(w->last.start, " queue=200000 place=0 start=0 first_result=0");
}

static void a_durable_invocation_s_wait_is_in_the_journal(void **state)
{
    struct world *w = *state;
    user_spawn(w, 1, 1, &(struct spawn){.function = "f"});
    pass(w, 800);
    ready(w, 1, "standby", "");
    agent_durable_result(w, 1, 1, 1, 1, STATUS_OK, "");
    ask_why(w, invocation_n(w, 1), INVOCATION_PREFIX);
    expect_records(
        w, "on n1 (restored in advance, on standby): queue 0.0 ms, place 100.0 ms, cell 100.0 ms");
}

#define LED(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(a_start_is_decided_in_the_turn_in_which_work_arrives),
        LED(a_call_is_told_what_it_waited_for),
        LED(a_call_that_came_during_the_start_waited_for_the_rest),
        LED(waiting_for_a_decision_is_the_queue_s_part),
        LED(a_durable_invocation_s_wait_is_in_the_journal),
    };
    return cmocka_run_group_tests_name("starts", tests, nullptr, nullptr);
}
