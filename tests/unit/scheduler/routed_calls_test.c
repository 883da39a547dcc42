/* The leader learns of routed calls from the agents' records. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/runner/item_kind.h"
#include "common/silence.h"
#include "proto/routed.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/routed_calls.h"
#include "scheduler/core/model/instances.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

enum { AGENT = 101, TIMEOUT_MS = 60000, GATEWAY = 10, KEY = 77, CALLS_MAX = 100 };

static int setup(void **state)
{
    (void)world_setup_led(state);
    have_warm(*state);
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

static struct attempt_report call_of(struct world *w, struct id128 id)
{
    return (struct attempt_report){
        .invocation = id, .attempt = 1, .instance = instance_n(w, 1), .routed = true};
}

static void register_with(struct world *w, struct attempt_report *calls, uint32_t count)
{
    struct instance_report i = report_n(w, 1, INSTANCE_READY);
    i.inflight = count;
    i.key = KEY;
    agent_register(
        w, 1,
        &(struct node_register){
            .instances = &i, .instances_count = 1, .attempts = calls, .attempts_count = count});
}

/* The agent registers with the routed calls 1 to count, and sends no records. */
static void register_calls(struct world *w, uint32_t count)
{
    struct attempt_report calls[CALLS_MAX];
    for (uint32_t k = 0; k < CALLS_MAX; k++) {
        calls[k] = call_of(w, (struct id128){1, k + 1});
    }
    register_with(w, calls, count);
}

static void leader_change(struct world *w)
{
    world_follow(w, "");
    world_lead(w, WORLD_TERM);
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
    record(w, 1, CALL_BEGUN | CALL_TRIED);
    record(w, 2, CALL_BEGUN | CALL_TRIED | CALL_LEFT);
    expect_running(w, "running=2 ");
    register_calls(w, 0);
    expect_running(w, "running=0 ");
}

static void expect_busy_until_the_call_ends(struct world *w)
{
    world_run(w, 5000);
    user_call(w, 1, 2, "f", "x", 0);
    assert_null(strstr(w->text, "stop"));
    assert_null(strstr(w->text, "invoke"));
    assert_null(strstr(w->text, "cancel"));
    record(w, 1, CALL_ENDED);
    assert_non_null(strstr(w->text, "a1 invoke"));
}

static void a_new_leader_counts_a_call_without_a_record(void **state)
{
    struct world *w = *state;
    leader_change(w);
    register_calls(w, 1);
    expect_busy_until_the_call_ends(w);
}

static void a_repeated_registration_counts_a_call_without_a_record(void **state)
{
    struct world *w = *state;
    register_calls(w, 1);
    expect_busy_until_the_call_ends(w);
}

static void a_listed_call_counts_once(void **state)
{
    struct world *w = *state;
    register_calls(w, 1);
    register_calls(w, 1);
    expect_running(w, "running=1 ");
    record(w, 1, CALL_BEGUN);
    expect_running(w, "running=1 ");
    register_calls(w, 1);
    expect_running(w, "running=1 ");
}

static void a_listed_call_counts_beside_an_invoke_that_is_on_its_way(void **state)
{
    struct world *w = *state;
    user_call(w, 1, 2, "f", "x", 0);
    register_calls(w, 1);
    expect_running(w, "running=2 ");
}

static void a_listed_call_puts_off_a_stop(void **state)
{
    struct world *w = *state;
    world_run(w, 1500);
    assert_non_null(strstr(w->text, "a1 stop i1"));
    forget_lines(w);
    register_calls(w, 1);
    assert_non_null(strstr(w->text, "a1 stop i1"));
    world_run(w, 10000);
    assert_null(strstr(w->text, "kill"));
}

static void a_canceled_call_does_not_put_off_a_stop(void **state)
{
    struct world *w = *state;
    struct attempt_report call = call_of(w, (struct id128){1, 1});
    call.canceled = true;
    world_run(w, 1500);
    register_with(w, &call, 1);
    world_run(w, 10000);
    assert_non_null(strstr(w->text, "a1 kill i1"));
}

static void a_canceled_call_does_not_protect_its_instance(void **state)
{
    struct world *w = *state;
    struct attempt_report call = call_of(w, (struct id128){1, 1});
    const struct instance *i = instance_find(w->core, call.instance);
    register_with(w, &call, 1);
    assert_true(instance_runs_calls(i));
    call.canceled = true;
    register_with(w, &call, 1);
    assert_true(instance_works(i));
    assert_false(instance_runs_calls(i));
}

static void a_node_cannot_list_calls_in_the_instance_of_another(void **state)
{
    struct world *w = *state;
    struct attempt_report calls[] = {call_of(w, (struct id128){1, 1}),
                                     call_of(w, (struct id128){1, 2})};
    calls[1].instance = instance_n(w, 2); /* It does not exist. */
    agent_up(w, 2);
    agent_register(w, 2, &(struct node_register){.attempts = calls, .attempts_count = 2});
    expect_running(w, "running=0 ");
}

static void a_listed_call_does_not_get_the_id_of_a_spawn(void **state)
{
    struct world *w = *state;
    user_spawn(w, 1, 2, &(struct spawn){.delay_ms = TIMEOUT_MS});
    struct attempt_report call = call_of(w, invocation_n(w, w->invocations.count));
    assert_non_null(jobs_find(&w->core->catalog.jobs, call.invocation));
    register_with(w, &call, 1);
    expect_running(w, "running=0 ");
}

static void a_silent_node_keeps_its_routed_calls(void **state)
{
    struct world *w = *state;
    record(w, 1, CALL_BEGUN | CALL_TRIED);
    w->alive[1] = false;
    world_run(w, SILENCE_LONG_MS + 2000);
    assert_null(strstr(w->text, "cancel"));
    assert_int_equal(core_stats(w->core).calls_unknown, 1);
}

static void an_agent_cannot_fill_the_leader(void **state)
{
    struct world *w = *state;
    for (uint64_t n = 1; n <= CALLS_MAX; n++) {
        record(w, n, CALL_BEGUN);
    }
    expect_running(w, "running=2 ");
    register_calls(w, CALLS_MAX);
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

/* ---- Slots that the leader grants ---- */

static struct {
    unsigned count;
    uint64_t key;
    struct id128 invocation;
} grants;

static void grant_note(void *, uint64_t, const struct message *m)
{
    if (m->type == MESSAGE_SLOT_GRANT) {
        grants.count++;
        grants.invocation = m->slot_grant.invoke->invocation;
        grants.key = m->slot_grant.place->key;
    }
}

/* So many gateways announce themselves to a new leader, which does not tick before the ask. */
static uint64_t key_granted(struct world *w, uint64_t announced, uint64_t gateway)
{
    struct web_gateway said = {.domain = "", .certificate = "", .router = "127.0.0.1:1"};
    const struct message announcement = {.type = MESSAGE_WEB_LIST_GET,
                                         .request = 1,
                                         .web_list_get = {.after = "", .gateway = &said}};
    const struct message ask = {
        .type = MESSAGE_CALL, .request = 2, .call = {.function = "f", .routing = ROUTING_ASK}};
    leader_change(w);
    register_calls(w, 0);
    w->core->env.send = grant_note;
    grants.count = 0;
    for (uint64_t k = 0; k <= ROUTED_GATEWAYS_MAX; k++) {
        core_peer_open(w->core, w->now, GATEWAY + k,
                       &(struct identity){.role = ROLE_WEB, .name = {"web"}});
    }
    for (uint64_t k = 0; k < announced; k++) {
        core_receive(w->core, w->now, GATEWAY + k, &announcement);
    }
    core_peer_carry(w->core, 1, gateway);
    core_receive(w->core, w->now, 1, &ask);
    assert_int_equal(grants.count, 1);
    return grants.key;
}

static void a_gateway_routes_before_its_announcement(void **state)
{
    assert_int_equal(key_granted(*state, 0, GATEWAY), KEY);
}

static void the_last_gateway_routes_right_after_its_announcement(void **state)
{
    assert_int_equal(
        key_granted(*state, ROUTED_GATEWAYS_MAX + 1, GATEWAY + ROUTED_GATEWAYS_MAX - 1), KEY);
}

static void a_gateway_beyond_the_limit_relays(void **state)
{
    assert_int_equal(key_granted(*state, ROUTED_GATEWAYS_MAX + 1, GATEWAY + ROUTED_GATEWAYS_MAX),
                     0);
}

static void a_listed_call_keeps_its_granted_slot(void **state)
{
    struct world *w = *state;
    (void)key_granted(w, 1, GATEWAY);
    struct attempt_report call = call_of(w, grants.invocation);
    register_with(w, &call, 1);
    world_run(w, 2 * ROUTED_ASSIGNED_US / 1000);
    assert_true(instance_works(instance_find(w->core, call.instance)));
}

static void a_canceled_call_in_a_granted_slot_counts_as_canceled(void **state)
{
    struct world *w = *state;
    (void)key_granted(w, 1, GATEWAY);
    struct attempt_report call = call_of(w, grants.invocation);
    const struct instance *i = instance_find(w->core, call.instance);
    call.canceled = true;
    register_with(w, &call, 1);
    assert_true(instance_works(i));
    assert_false(instance_runs_calls(i));
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_try_takes_a_slot_and_keeps_its_instance),
        TEST(a_repeated_registration_frees_the_slots_of_calls_that_have_ended),
        TEST(a_new_leader_counts_a_call_without_a_record),
        TEST(a_repeated_registration_counts_a_call_without_a_record),
        TEST(a_listed_call_counts_once),
        TEST(a_listed_call_counts_beside_an_invoke_that_is_on_its_way),
        TEST(a_listed_call_puts_off_a_stop),
        TEST(a_canceled_call_does_not_put_off_a_stop),
        TEST(a_canceled_call_does_not_protect_its_instance),
        TEST(a_node_cannot_list_calls_in_the_instance_of_another),
        TEST(a_listed_call_does_not_get_the_id_of_a_spawn),
        TEST(a_silent_node_keeps_its_routed_calls),
        TEST(an_agent_cannot_fill_the_leader),
        TEST(a_node_hears_of_rights_although_no_gateway_reaches_the_leader),
        TEST(a_gateway_routes_before_its_announcement),
        TEST(the_last_gateway_routes_right_after_its_announcement),
        TEST(a_gateway_beyond_the_limit_relays),
        TEST(a_listed_call_keeps_its_granted_slot),
        TEST(a_canceled_call_in_a_granted_slot_counts_as_canceled),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
