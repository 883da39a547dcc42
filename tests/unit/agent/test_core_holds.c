#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/holds.h"
#include "tests/unit/agent/recording.h"

#include <string.h>

enum { IDLE_MS = 5000 };

static void has(struct recording *r, const char *text)
{
    if (strstr(r->text, text) == nullptr) {
        fail_msg("no \"%s\" in:\n%s", text, r->text);
    }
    recording_clear(r);
}

static void invoke(struct recording *r, unsigned invocation, unsigned hold, unsigned instance)
{
    const struct message m = {.type = MESSAGE_INVOKE,
                              .term = 5,
                              .invoke = {.invocation = invocation_n(invocation),
                                         .attempt = 1,
                                         .instance = instance_n(instance),
                                         .durable = invocation == hold,
                                         .timeout_ms = 3600000,
                                         .hold = invocation_n(hold)}};
    agent_core_receive(r->core, r->now_us, 1, &m);
}

/* v1 holds i1. */
static struct recording *held(void **state, uint32_t lease_ms)
{
    struct recording *r = *state;
    struct function_spec spec = {.name = "f",
                                 .cpu_millis = 100,
                                 .memory_bytes = 100,
                                 .concurrency = 2,
                                 .timeout_ms = 700,
                                 .startup_timeout_ms = 2000,
                                 .sandbox_idle_ms = IDLE_MS};
    const struct message m = {
        .type = MESSAGE_START,
        .term = 5,
        .start = {.instance = instance_n(1), .spec = &spec, .hold = HOLD_EXEC}};
    receive_lead(r, 1, 5, lease_ms);
    agent_core_receive(r->core, r->now_us, 1, &m);
    agent_core_instance_ready(r->core, r->now_us, instance_n(1), 2, 1234, nullptr);
    invoke(r, 1, 1, 1);
    has(r, "invoke v1.1 i1");
    return r;
}

static void a_held_instance_takes_only_the_calls_of_its_hold(void **state)
{
    struct recording *r = held(state, 1000);
    have_ready(r, 2, 2);
    receive_invoke(r, 1, 5, 2, 1, 0);
    has(r, "the instance is a sandbox");
    receive_job(r, 1, 5, 3, 1, 1);
    has(r, "the instance is a sandbox");
    invoke(r, 4, 4, 1);
    has(r, "the instance is not fresh");
    invoke(r, 5, 4, 1);
    has(r, "the instance is not that sandbox");
    invoke(r, 6, 1, 2);
    has(r, "the instance is not a sandbox");
    invoke(r, 7, 1, 1);
    has(r, "invoke v7.1 i1");
}

static void a_running_command_postpones_the_idle_end(void **state)
{
    struct recording *r = held(state, 60000);
    const uint64_t began_us = r->now_us;
    agent_core_instance_busy(r->core, began_us + 4 * SECOND_US, instance_n(1));
    tick_at(r, began_us + 8 * SECOND_US);
    assert_null(strstr(r->text, "kill"));
    tick_at(r, began_us + 9 * SECOND_US);
    has(r, "kill i1");
    agent_core_instance_ended(r->core, r->now_us, instance_n(1), STATUS_CRASHED, "killed");
    has(r, "it was idle for 5s");
}

static void the_exit_of_the_entry_point_ends_the_hold_with_its_output(void **state)
{
    struct recording *r = held(state, 60000);
    agent_core_entry_exited(r->core, instance_n(1), 3, bytes_of(" first", 6));
    has(r, "kill i1");
    agent_core_entry_exited(r->core, instance_n(1), 4, bytes_of(" second", 7));
    agent_core_instance_ended(r->core, r->now_us, instance_n(1), STATUS_CRASHED, "killed");
    has(r, "OK canceled: its entry point exited with 3 first\n");
}

static void a_sandbox_is_not_idle_while_no_leader_can_call_it(void **state)
{
    struct recording *r = held(state, 1000);
    tick_at(r, r->now_us + 20 * SECOND_US);
    assert_null(strstr(r->text, "kill"));
}

/* After its own pause, the agent reads the leader's message before its timer fires. */
static void the_idle_time_begins_anew_when_the_leader_is_heard_again(void **state)
{
    struct recording *r = held(state, 1000);
    r->now_us += 20 * SECOND_US;
    const uint64_t heard_us = r->now_us;
    receive_lead(r, 1, 5, 60000);
    tick_at(r, heard_us + 4 * SECOND_US);
    assert_null(strstr(r->text, "kill"));
    tick_at(r, heard_us + 5 * SECOND_US);
    has(r, "kill i1");
}

static void a_registration_announces_the_end_of_a_hold(void **state)
{
    struct recording *r = held(state, 1000);
    agent_core_peer_close(r->core, r->now_us, 1);
    tick_at(r, r->now_us + 3601 * (uint64_t)SECOND_US);
    has(r, "kill i1");
    agent_core_instance_ended(r->core, r->now_us, instance_n(1), STATUS_CRASHED, "killed");
    assert_true(status_is_ok(agent_core_peer_open(r->core, r->now_us, 1)));
    has(r, "finished=v1");
    receive_lead(r, 1, 5, 1000);
    has(r, "its timeout has passed");
}

static void a_renewal_replaces_the_timeout(void **state)
{
    struct recording *r = held(state, 60000);
    const uint64_t began_us = r->now_us;
    struct message m = {.type = MESSAGE_LEASE_RENEWAL,
                        .term = 5,
                        .lease_renewal = {.hold = invocation_n(1), .hold_left_ms = 1000}};
    agent_core_receive(r->core, began_us, 1, &m);
    m.lease_renewal.hold_left_ms = 3000;
    agent_core_receive(r->core, began_us, 1, &m);
    tick_at(r, began_us + 2 * SECOND_US);
    assert_null(strstr(r->text, "kill"));
    tick_at(r, began_us + 3 * SECOND_US);
    has(r, "kill i1");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, recording_setup_led, recording_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_held_instance_takes_only_the_calls_of_its_hold),
        TEST(a_running_command_postpones_the_idle_end),
        TEST(the_exit_of_the_entry_point_ends_the_hold_with_its_output),
        TEST(a_sandbox_is_not_idle_while_no_leader_can_call_it),
        TEST(the_idle_time_begins_anew_when_the_leader_is_heard_again),
        TEST(a_registration_announces_the_end_of_a_hold),
        TEST(a_renewal_replaces_the_timeout),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
