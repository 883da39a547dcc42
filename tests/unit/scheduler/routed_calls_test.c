/* The leader learns of routed calls from the agents' records. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/runner/item_kind.h"
#include "proto/routed.h"
#include "proto/version.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

enum { AGENT = 101, TIMEOUT_MS = 60000 };

static int setup(void **state)
{
    (void)world_setup_led(state);
    have_warm(*state);
    core_agent_speaks(((struct world *)*state)->core, AGENT, VERSION_LATEST);
    return 0;
}

static void record(struct world *w, uint64_t n, uint32_t events)
{
    struct call_record r = {.invocation = {1, n},
                            .attempt = 1,
                            .instance = instance_n(w, 1),
                            .events = events,
                            .age_us = 1,
                            .user = "user/ci",
                            .message = "",
                            .function = "f",
                            .timeout_ms = TIMEOUT_MS};
    core_receive(w->core, w->now, AGENT,
                 &(struct message){.type = MESSAGE_CALL_RECORDS, .call_records = {&r, 1}});
}

static void expect_running(struct world *w, const char *field)
{
    user_query(w, 1, "instances", "");
    expect_records(w, field);
    forget_lines(w);
}

static void a_try_takes_a_slot_and_keeps_its_instance(void **state)
{
    struct world *w = *state;
    record(w, 1, CALL_BEGUN | CALL_TRIED);
    world_run(w, 5000);
    user_call(w, 1, 2, "f", "x", 0);
    assert_null(strstr(w->text, "stop"));
    assert_null(strstr(w->text, "invoke"));
    record(w, 1, CALL_ENDED);
    assert_non_null(strstr(w->text, "a1 invoke"));
    assert_int_equal(core_stats(w->core).calls_tried, 1);
}

static void a_repeated_registration_frees_the_slots_of_calls_that_have_ended(void **state)
{
    struct world *w = *state;
    struct instance_report i = report_n(w, 1, INSTANCE_READY);
    record(w, 1, CALL_BEGUN | CALL_TRIED);
    record(w, 2, CALL_BEGUN | CALL_TRIED | CALL_LEFT);
    expect_running(w, "running=2 ");
    agent_register(w, 1,
                   &(struct node_register){.cpu_millis = WORLD_CPU,
                                           .memory_bytes = WORLD_MEMORY,
                                           .instances = &i,
                                           .instances_count = 1});
    expect_running(w, "running=0 ");
}

static void a_silent_node_keeps_its_routed_calls(void **state)
{
    struct world *w = *state;
    record(w, 1, CALL_BEGUN | CALL_TRIED);
    w->alive[1] = false;
    world_run(w, 5000);
    assert_null(strstr(w->text, "cancel"));
    assert_int_equal(core_stats(w->core).calls_unknown, 1);
}

static void an_agent_cannot_fill_the_leader(void **state)
{
    struct world *w = *state;
    for (uint64_t n = 1; n <= 100; n++) {
        record(w, n, CALL_BEGUN);
    }
    expect_running(w, "running=2 ");
}

static void a_node_hears_of_rights_although_no_gateway_reaches_the_leader(void **state)
{
    struct world *w = *state;
    agent_heartbeat(w, 1, 0);
    assert_null(strstr(w->text, "gateway_list"));
    record(w, 1, CALL_BEGUN | CALL_TRIED | CALL_ENDED);
    agent_heartbeat(w, 1, 0);
    assert_non_null(strstr(w->text, "gateway_list"));
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_try_takes_a_slot_and_keeps_its_instance),
        TEST(a_repeated_registration_frees_the_slots_of_calls_that_have_ended),
        TEST(a_silent_node_keeps_its_routed_calls),
        TEST(an_agent_cannot_fill_the_leader),
        TEST(a_node_hears_of_rights_although_no_gateway_reaches_the_leader),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
