/* How a node is emptied: what takes over, what is waited for, and what ends by force. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/nodes/shutdown_drain.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

enum { AGENT_PEERS = 100 };

static void drain(struct world *w, const char *key, const char *value)
{
    user_admin(w, 90, "node.drain", "n1", key, value);
    forget_lines(w);
}

static void expect_node(struct world *w, const char *text)
{
    user_query(w, 91, "node", "n1");
    forget_lines(w);
    expect_records(w, text);
}

static void expect_wait(struct world *w, const char *text)
{
    user_query(w, 92, "drain", "n1");
    forget_lines(w);
    expect_records(w, text);
}

/* held: results that the agent still has; UINT32_MAX: it does not say. */
static void beat(struct world *w, uint32_t held, const struct instance_usage *instance)
{
    const struct message m = {
        .type = MESSAGE_HEARTBEAT,
        .heartbeat = {.sequence = 7,
                      .instances = (struct instance_usage *)(uintptr_t)instance,
                      .instances_count = instance != nullptr,
                      .results_kept = held + 1}};
    core_receive(w->core, w->now, AGENT_PEERS + 1, &m);
    forget_lines(w);
}

/* An instance i1 of "f" on n1 that runs call 2, or v1, for 10 s at most; n2 is there, too. */
static void have_busy(struct world *w)
{
    have_warm(w);
    user_call(w, 1, 2, "f", "", 0);
    agent_up(w, 2);
}

/* ---- What takes over ---- */

static void what_is_busy_serves_until_another_is_ready(void **state)
{
    struct world *w = *state;
    have_busy(w);
    drain(w, nullptr, nullptr);
    world_run(w, 50);
    expect(w, "a2 start i2 f\n");
    agent_result(w, 1, 2, 1, 1, STATUS_OK, "");
    user_call(w, 1, 3, "f", "a", 0);
    expect(w, "u1 call_reply 2 OK \na1 invoke v3.1 i1 a\n");
    expect_wait(w, "runs 1 invocation, for 10 s at most");
    agent_result(w, 1, 3, 1, 1, STATUS_OK, "");
    expect_wait(w, "serves until an instance elsewhere is ready");
    forget_lines(w);
    agent_ready(w, 2, 2);
    user_call(w, 1, 4, "f", "b", 0);
    expect(w, "a2 invoke v4.1 i2 b\n");
    world_run(w, 50);
    expect(w, "a1 stop i1 the node is draining\n");
}

static void scaling_min_holds_through_a_drain(void **state)
{
    struct world *w = *state;
    w->spec.scale_min = 2;
    w->spec.idle_ms = 3600000;
    world_deploy(w, "g", 2);
    world_run(w, 50);
    agent_ready(w, 1, 1);
    agent_ready(w, 1, 2);
    world_run(w, 5000);
    agent_up(w, 2);
    drain(w, nullptr, nullptr);
    world_run(w, 1000);
    expect(w, "a2 start i3 g\na2 start i4 g\n");
    agent_ready(w, 2, 3);
    world_run(w, 1000);
    expect(w, "");
    agent_ready(w, 2, 4);
    world_run(w, 50);
    expect(w, "a1 stop i1 the node is draining\na1 stop i2 the node is draining\n");
}

static void what_nobody_needs_stops_at_once(void **state)
{
    struct world *w = *state;
    w->spec.idle_ms = 3600000;
    world_deploy(w, "f", 9);
    have_warm(w);
    world_run(w, 2000);
    agent_up(w, 2);
    drain(w, nullptr, nullptr);
    world_run(w, 50);
    expect(w, "a1 stop i1 the node is draining\n");
}

static void a_start_on_the_node_is_taken_back(void **state)
{
    struct world *w = *state;
    user_call(w, 1, 1, "f", "a", 0);
    expect(w, "a1 start i1 f\n");
    agent_up(w, 2);
    drain(w, nullptr, nullptr);
    world_run(w, 50);
    expect(w, "a1 stop i1 the node is draining\na2 start i2 f\n");
}

/* A restore from memory is ready long before the next round. */
static void an_instance_that_starts_right_after_an_uncordon_stays(void **state)
{
    struct world *w = *state;
    agent_close(w, 1);
    agent_open(w, 1);
    agent_register(w, 1, &(struct node_register){.processors = 1});
    forget_lines(w);
    have_warm(w);
    drain(w, nullptr, nullptr);
    world_run(w, 100);
    agent_ended(w, 1, 1, STATUS_OK, "");
    user_admin(w, 90, "node.uncordon", "n1", nullptr, nullptr);
    forget_lines(w);
    user_call(w, 1, 2, "f", "a", 0);
    agent_ready(w, 1, 2);
    world_run(w, 100);
    expect(w, "a1 start i2 f\na1 invoke v2.1 i2 a\n");
}

static void nobody_waits_for_what_cannot_come(void **state)
{
    struct world *w = *state;
    have_warm(w);
    drain(w, nullptr, nullptr); /* There is no other node. */
    world_run(w, 100);
    expect(w, "a1 stop i1 the node is draining\n");
}

static void nobody_waits_long_for_room(void **state)
{
    struct world *w = *state;
    w->spec.cpu_millis = WORLD_CPU;
    w->spec.scale_min = 1;
    world_deploy(w, "large", 2);
    world_run(w, 50);
    agent_ready(w, 1, 1);
    agent_up(w, 2);
    w->spec.scale_min = 0;
    w->spec.cpu_millis = 100;
    world_deploy(w, "small", 3);
    user_call(w, 1, 2, "small", "", 0);
    agent_ready(w, 2, 2);
    forget_lines(w);
    drain(w, nullptr, nullptr);
    world_run(w, 9000);
    expect(w, "");
    expect_wait(w, "no node fits it: 2 nodes: 1 cordoned or draining, 1 with too little CPU left");
    world_run(w, 21000);
    forget_lines(w);
    world_run(w, 1000);
    user_query(w, 3, "why", "large");
    forget_lines(w);
    expect_records(w, "stop an instance on n1: the node is draining");
}

/* ---- The end ---- */

static void at_the_deadline_calls_are_unknown_and_durable_attempts_made_again(void **state)
{
    struct world *w = *state;
    w->spec.concurrency = 3;
    w->spec.timeout_ms = 3600000;
    w->spec.retries_max = 0;
    w->spec.idle_ms = 3600000;
    world_deploy(w, "f", 9);
    have_warm(w);
    user_call(w, 1, 2, "f", "a", 0);
    user_spawn(w, 1, 3, &(struct spawn){.payload = bytes_of("b", 1)});
    agent_up(w, 2);
    drain(w, "deadline_ms", "60000");
    world_run(w, 50);
    agent_ready(w, 2, 2);
    forget_lines(w);
    world_run(w, 59900);
    expect(w, "");
    world_run(w, 50);
    expect(w, "a1 stop i1 the drain deadline of the node passed\n"
              "a1 kill i1 the drain deadline of the node passed\n");
    agent_result(w, 1, 2, 1, 1, STATUS_CRASHED, "instance ended");
    agent_durable_result(w, 1, 3, 1, 1, STATUS_UNKNOWN, "instance ended");
    expect(w, "u1 call_reply 2 UNKNOWN the drain deadline of its node passed; the call may have "
              "been done\n"
              "a2 invoke v3.2 i2 b\n"
              "a1 ack v3.1\n");
    expect_node(w, "drained=false instances_left=1 instances_forced=1");
}

static void now_means_now(void **state)
{
    struct world *w = *state;
    have_busy(w);
    drain(w, nullptr, nullptr);
    world_run(w, 1000);
    expect(w, "a2 start i2 f\n");
    drain(w, "now", "true"); /* also when it has begun */
    world_run(w, 50);
    expect(w, "a1 stop i1 the drain deadline of the node passed\n"
              "a1 kill i1 the drain deadline of the node passed\n");
    agent_ended(w, 1, 1, STATUS_OK, "killed"); /* The call's own result was lost. */
    assert_non_null(strstr(w->text, "u1 call_reply 2 UNKNOWN"));
    forget_lines(w);
}

static void at_the_deadline_nobody_waits_for_another_instance(void **state)
{
    struct world *w = *state;
    w->spec.scale_min = 1;
    world_deploy(w, "g", 2);
    world_run(w, 50);
    agent_ready(w, 1, 1);
    agent_up(w, 2);
    drain(w, "deadline_ms", "2000");
    world_run(w, 1900);
    expect(w, "a2 start i2 g\n");
    world_run(w, 200);
    expect(w, "a1 stop i1 the node is draining\n");
}

static void without_a_deadline_the_last_timeout_is_waited_for(void **state)
{
    struct world *w = *state;
    have_busy(w);
    drain(w, nullptr, nullptr);
    world_run(w, 50);
    agent_ready(w, 2, 2);
    forget_lines(w);
    world_run(w, 24000); /* limits: 10 s, and 15 s for the agent to end it by itself */
    forget_lines(w);
    world_run(w, 1500);
    expect(w, "a1 stop i1 the drain deadline of the node passed\n"
              "a1 kill i1 the drain deadline of the node passed\n");
}

static void a_deadline_that_is_none_drains_nothing(void **state)
{
    struct world *w = *state;
    const char *const bad[] = {"-1", "1h", "99999999999", "99999999999999999999999"};
    for (unsigned k = 0; k < 4; k++) {
        user_admin(w, 5, "node.drain", "n1", "deadline_ms", bad[k]);
        expect(w, "u1 reply 5 INVALID the deadline of a drain is at most 24 hours\n");
    }
    expect_node(w, "state=ready");
}

/* ---- Drained ---- */

static void a_node_is_drained_when_its_agent_holds_nothing(void **state)
{
    struct world *w = *state;
    have_warm(w);
    beat(w, 0, nullptr);
    expect_node(w, "state=ready reason= instances=1");
    expect_node(w, "drained=false instances_left=0");
    drain(w, nullptr, nullptr);
    world_run(w, 100);
    expect_node(w, "state=draining reason= instances=1");
    expect_node(w, "drained=false instances_left=1");
    const struct instance_usage usage = {.instance = instance_n(w, 1)};
    agent_ended(w, 1, 1, STATUS_OK, "");
    expect_node(w, "drained=false instances_left=0"); /* What it said was before. */
    beat(w, 0, &usage);
    expect_node(w, "drained=false");
    beat(w, 2, nullptr);
    expect_node(w, "drained=false");
    expect_wait(w, "the agent holds results that are not acknowledged");
    beat(w, 0, nullptr);
    expect_node(w, "state=draining");
    expect_node(w, "drained=true instances_left=0");
    agent_close(w, 1);
    expect_node(w, "drained=false");
}

static void a_new_leader_finds_out_for_itself(void **state)
{
    struct world *w = *state;
    drain(w, "deadline_ms", "1000");
    world_run(w, 50);
    beat(w, 0, nullptr);
    expect_node(w, "drained=true");
    world_follow(w, "");
    world_lead(w, WORLD_TERM);
    expect_node(w, "drained=false");
    struct instance_report report = report_n(w, 1, INSTANCE_READY);
    report.inflight = 1;
    struct attempt_report attempt = {
        .invocation = {5, 5}, .attempt = 1, .instance = instance_n(w, 1)};
    const struct node_register r = {
        .instances = &report, .instances_count = 1, .attempts = &attempt, .attempts_count = 1};
    agent_register(w, 1, &r);
    forget_lines(w);
    world_run(w, 10000); /* It does not know the deadline, and waits for what may still run. */
    expect(w, "");
    expect_node(w, "drained=false instances_left=1");
}

/* ---- A host that shuts down ---- */

static void ignore(void *, struct status s, const char *, uint64_t)
{
    assert_true(status_is_ok(s));
}

static void host_asks(struct world *w, bool drains)
{
    const struct admin a = {.name = "n1"};
    struct shutdown_change change;
    assert_true(status_is_ok(drains ? shutdown_drain_begin(w->core, w->now, &a, &change, nullptr)
                                    : shutdown_drain_end(w->core, &a, &change, nullptr)));
    const struct command cmd = {
        .type = COMMAND_NODE_SET,
        .by = "agent/n1",
        .command_node_set = {.name = "n1", .mode = change.mode, .reason = change.reason}};
    if (change.needed) {
        core_submit(w->core, w->now, &cmd, ignore, nullptr);
    }
    world_run(w, 50);
    forget_lines(w);
}

static void a_host_that_returns_ends_its_own_drain(void **state)
{
    struct world *w = *state;
    host_asks(w, true);
    assert_string_equal(shutdown_drain_state(w->core, "n1"), "draining");
    beat(w, 0, nullptr);
    assert_string_equal(shutdown_drain_state(w->core, "n1"), "drained");
    host_asks(w, false);
    assert_string_equal(shutdown_drain_state(w->core, "n1"), "ready");
}

static void a_cordon_outlasts_a_shutdown(void **state)
{
    struct world *w = *state;
    user_admin(w, 90, "node.cordon", "n1", "reason", "disk swap");
    host_asks(w, true);
    host_asks(w, true);
    expect_node(w, "state=draining");
    host_asks(w, false);
    host_asks(w, false);
    expect_node(w, "state=cordoned reason=disk swap");
}

static void a_host_does_not_end_what_an_operator_began_meanwhile(void **state)
{
    struct world *w = *state;
    host_asks(w, true);
    drain(w, nullptr, nullptr);
    host_asks(w, false);
    expect_node(w, "state=draining");
    user_admin(w, 90, "node.cordon", "n1", "reason", "host shutdown");
    host_asks(w, false);
    expect_node(w, "state=cordoned");
}

static void a_host_cannot_postpone_a_deadline(void **state)
{
    struct world *w = *state;
    struct pair hour = {.key = "deadline_ms", .value = "3600000"};
    const struct admin a = {.name = "n1", .args = &hour, .args_count = 1};
    struct shutdown_change change;
    have_busy(w);
    drain(w, "deadline_ms", "2000");
    world_run(w, 50);
    assert_true(status_is_ok(shutdown_drain_begin(w->core, w->now, &a, &change, nullptr)));
    world_run(w, 2100);
    assert_non_null(strstr(w->text, "a1 kill i1 the drain deadline of the node passed"));
    forget_lines(w);
}

#define LED(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(what_is_busy_serves_until_another_is_ready),
        LED(scaling_min_holds_through_a_drain),
        LED(what_nobody_needs_stops_at_once),
        LED(a_start_on_the_node_is_taken_back),
        LED(an_instance_that_starts_right_after_an_uncordon_stays),
        LED(nobody_waits_for_what_cannot_come),
        LED(nobody_waits_long_for_room),
        LED(at_the_deadline_calls_are_unknown_and_durable_attempts_made_again),
        LED(now_means_now),
        LED(a_host_cannot_postpone_a_deadline),
        LED(at_the_deadline_nobody_waits_for_another_instance),
        LED(without_a_deadline_the_last_timeout_is_waited_for),
        LED(a_deadline_that_is_none_drains_nothing),
        LED(a_node_is_drained_when_its_agent_holds_nothing),
        LED(a_new_leader_finds_out_for_itself),
        LED(a_host_that_returns_ends_its_own_drain),
        LED(a_cordon_outlasts_a_shutdown),
        LED(a_host_does_not_end_what_an_operator_began_meanwhile),
    };
    return cmocka_run_group_tests_name("drain", tests, nullptr, nullptr);
}
