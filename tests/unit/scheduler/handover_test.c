/* Calls across a change of leader, a stop of the scheduler and a restart of an agent. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/silence.h"
#include "scheduler/core/cluster/shutdown.h"
#include "scheduler/core/invocations/former_calls.h"
#include "scheduler/state/settings.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

enum { AGENT_1 = 101 };

/* Call 7 of user 1 runs as v1 in instance i1 of "g", which has two slots and no other instance. */
enum { AGENT_PEERS = 100 };

static void have_running(struct world *w)
{
    agent_close(w, 1);
    agent_open(w, 1);
    agent_register(w, 1, &(struct node_register){.answers_former = true});
    w->spec.scale_max = 1;
    w->spec.concurrency = 2;
    w->spec.timeout_ms = 60000;
    world_deploy(w, "g", 1);
    user_call(w, 1, 7, "g", "running", 60000);
    agent_ready(w, 1, 1);
    forget_lines(w);
}

static void have_former(struct world *w)
{
    have_running(w);
    world_follow(w, "127.0.0.1:2");
    expect(w, "a1 reply 0 NOT_LEADER this scheduler is not the leader\n");
    assert_int_equal(shutdown_former_calls(w->core), 1);
}

static void stop_timeout_set(struct world *w, const char *value)
{
    const struct command cmd = {.type = COMMAND_SETTING,
                                .by = "operator",
                                .command_setting = {.key = STOP_TIMEOUT_SETTING, .value = value}};
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
}

static void agent_announces_exit(struct world *w)
{
    core_receive(w->core, w->now, AGENT_1,
                 &(struct message){.type = MESSAGE_HEARTBEAT, .heartbeat = {.stopping = true}});
    w->alive[1] = false;
    forget_lines(w);
}

static void a_former_leader_answers_its_running_call_once(void **state)
{
    struct world *w = *state;
    have_former(w);
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "done");
    expect(w, "u1 call_reply 7 OK done\n");
    assert_string_equal(w->last.node, "n1");
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "done");
    expect(w, "");
    assert_int_equal(core_stats(w->core).calls_ok, 1);
}

static void it_answers_also_when_it_leads_again(void **state)
{
    struct world *w = *state;
    have_former(w);
    world_lead(w, WORLD_TERM + 2);
    forget_lines(w);
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "done");
    expect(w, "u1 call_reply 7 OK done\n");
}

static void another_agent_cannot_answer_the_call(void **state)
{
    struct world *w = *state;
    have_former(w);
    agent_open(w, 2);
    forget_lines(w);
    agent_result(w, 2, 1, 1, 1, STATUS_OK, "forged");
    expect(w, "");
}

static void a_call_that_the_agent_refused_goes_to_the_new_leader(void **state)
{
    struct world *w = *state;
    have_former(w);
    agent_result(w, 1, 1, 1, 1, STATUS_CONFLICT, "the sender is not the leader");
    expect(w, "u1 call_reply 7 NOT_LEADER this scheduler is no longer the leader\n");
    assert_string_equal(w->last.leader, "127.0.0.1:2");
}

static void a_leader_that_agents_no_longer_obey_sends_the_caller_on(void **state)
{
    struct world *w = *state;
    have_running(w);
    for (uint32_t attempt = 1; attempt <= 5; attempt++) {
        forget_lines(w);
        agent_result(w, 1, 1, attempt, 1, STATUS_CONFLICT, "the sender is not the leader");
    }
    expect(w, "u1 call_reply 7 NOT_LEADER the sender is not the leader\n");
}

static void a_caller_that_leaves_cancels_its_call(void **state)
{
    struct world *w = *state;
    have_former(w);
    user_close(w, 1);
    expect(w, "a1 cancel v1.1 i1 the caller disconnected\n");
    assert_int_equal(shutdown_former_calls(w->core), 0);
}

static void a_cancel_ends_only_the_call_that_it_names(void **state)
{
    struct world *w = *state;
    have_former(w);
    struct message cancel = {.type = MESSAGE_CALL_CANCEL, .call_cancel = {.call = 8}};
    core_receive(w->core, w->now, 1, &cancel);
    expect(w, "");
    cancel.call_cancel.call = 7;
    core_receive(w->core, w->now, 1, &cancel);
    expect(w, "a1 cancel v1.1 i1 the caller disconnected\n");
}

static void the_outcome_is_unknown_when_the_agent_disconnects(void **state)
{
    struct world *w = *state;
    have_former(w);
    agent_close(w, 1);
    assert_non_null(strstr(w->text, "u1 call_reply 7 UNKNOWN the leader changed and the node"));
}

static void the_deadline_of_the_call_still_counts(void **state)
{
    struct world *w = *state;
    have_former(w);
    world_tick(w, 60000);
    expect(w, "");
    world_tick(w, 2000);
    expect(w, "a1 cancel v1.1 i1 deadline\n"
              "u1 call_reply 7 TIMEOUT the deadline passed while the call ran\n");
}

static void callers_wait_a_bounded_time_for_an_election(void **state)
{
    struct world *w = *state;
    have_running(w);
    core_role(w->core, w->now, false, WORLD_TERM, "", "");
    world_tick(w, FORMER_CALLS_LEADERLESS_MS - 1);
    expect(w, "");
    world_tick(w, 1);
    expect(
        w,
        "a1 cancel v1.1 i1 the caller is gone\n"
        "u1 call_reply 7 UNKNOWN leadership was lost while the call ran; it may have been done\n");
}

/* Agent 1 connects again, and reports v1 as an attempt of that term. */
static void agent_returns(struct world *w, uint64_t term)
{
    struct instance_report instance = report_n(w, 1, INSTANCE_READY);
    struct attempt_report attempt = {.invocation = invocation_n(w, 1),
                                     .attempt = 1,
                                     .instance = instance_n(w, 1),
                                     .attempt_term = term};
    agent_close(w, 1);
    agent_open(w, 1);
    forget_lines(w);
    agent_register(w, 1,
                   &(struct node_register){.instances = &instance,
                                           .instances_count = 1,
                                           .attempts = &attempt,
                                           .attempts_count = 1});
}

static void a_registration_cancels_only_the_leaders_own_calls_without_a_caller(void **state)
{
    struct world *w = *state;
    have_running(w);
    agent_returns(w, WORLD_TERM);
    assert_null(strstr(w->text, "cancel"));
    agent_close(w, 1);
    user_close(w, 1);
    agent_open(w, 1);
    agent_returns(w, WORLD_TERM - 1);
    assert_null(strstr(w->text, "cancel"));
    agent_returns(w, WORLD_TERM);
    assert_non_null(strstr(w->text, "a1 cancel v1.1 i1 the caller is gone\n"));
}

static void a_stop_waits_for_the_calls_of_a_former_leader(void **state)
{
    struct world *w = *state;
    have_former(w);
    assert_false(shutdown_step(w->core, w->now, false));
    assert_false(shutdown_is_clean(w->core));
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "done");
    assert_true(shutdown_step(w->core, w->now, false));
    assert_true(shutdown_is_clean(w->core));
}

static void a_stop_waits_no_longer_than_the_setting(void **state)
{
    struct world *w = *state;
    stop_timeout_set(w, "10s");
    have_former(w);
    assert_false(shutdown_step(w->core, w->now, false));
    world_tick(w, 9999);
    assert_false(shutdown_step(w->core, w->now, false));
    world_tick(w, 1);
    assert_true(shutdown_step(w->core, w->now, false));
    assert_non_null(strstr(w->text, "u1 call_reply 7 UNKNOWN the scheduler stopped"));
    assert_int_equal(setting_check(STOP_TIMEOUT_SETTING, "1h", nullptr).code, STATUS_OK);
    assert_int_equal(setting_check(STOP_TIMEOUT_SETTING, "3601s", nullptr).code, STATUS_INVALID);
}

static void a_hurried_stop_cancels_and_answers_running_calls(void **state)
{
    struct world *w = *state;
    have_running(w);
    assert_true(shutdown_step(w->core, w->now, true));
    assert_non_null(strstr(w->text, "a1 cancel v1.1 i1 the scheduler stopped\n"
                                    "u1 call_reply 7 UNKNOWN the scheduler stopped"));
}

static void the_only_scheduler_serves_while_an_older_call_runs(void **state)
{
    struct world *w = *state;
    have_running(w);
    assert_false(shutdown_step(w->core, w->now, false));
    world_tick(w, 10);
    user_call(w, 2, 8, "g", "new", 0);
    user_call(w, 2, 9, "g", "next", 0);
    user_call(w, 2, 10, "g", "queued", 0);
    assert_non_null(strstr(w->text, "a1 invoke v2.1 i1 new\n"));
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "done");
    forget_lines(w);

    assert_false(shutdown_step(w->core, w->now, false));
    user_call(w, 2, 11, "g", "late", 0);
    expect(w, "u2 call_reply 10 NOT_LEADER this scheduler is no longer the leader\n"
              "u2 call_reply 11 NOT_LEADER this scheduler is not the leader\n");
    agent_result(w, 1, 2, 1, 1, STATUS_OK, "");
    agent_result(w, 1, 3, 1, 1, STATUS_OK, "");
    assert_true(shutdown_step(w->core, w->now, false));
    expect(w, "u2 call_reply 8 OK \nu2 call_reply 9 OK \n");
}

static void it_refuses_work_after_half_of_the_time(void **state)
{
    struct world *w = *state;
    stop_timeout_set(w, "2s");
    have_running(w);
    assert_false(shutdown_step(w->core, w->now, false));
    world_run(w, 1000);
    assert_false(shutdown_step(w->core, w->now, false));
    forget_lines(w);
    user_spawn(w, 2, 8, &(struct spawn){.function = "g"});
    assert_non_null(strstr(w->text, "u2 spawn_reply 8 NOT_LEADER"));
}

static void an_agent_that_announces_its_exit_gets_no_more_work(void **state)
{
    struct world *w = *state;
    have_running(w);
    agent_announces_exit(w);
    user_call(w, 2, 8, "g", "waits", 0);
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "done");
    expect(w, "u1 call_reply 7 OK done\n");
    agent_close(w, 1);
    agent_open(w, 1);
    struct instance_report instance = report_n(w, 1, INSTANCE_READY);
    agent_register(
        w, 1, &(struct node_register){.boot = 2, .instances = &instance, .instances_count = 1});
    assert_non_null(strstr(w->text, "a1 invoke v2.1 i1 waits\n"));
}

static void a_follower_answers_only_the_heartbeats_of_an_exit(void **state)
{
    struct world *w = *state;
    have_former(w);
    agent_heartbeat(w, 1, 3);
    expect(w, "");
    const struct message m = {.type = MESSAGE_HEARTBEAT, .request = 4, .heartbeat.stopping = true};
    core_receive(w->core, w->now, AGENT_1, &m);
    assert_non_null(strstr(w->text, "a1 reply 4 NOT_LEADER"));
}

static void running_calls_wait_longer_for_such_an_agent(void **state)
{
    struct world *w = *state;
    have_running(w);
    agent_announces_exit(w);
    agent_close(w, 1);
    world_run(w, SILENCE_LONG_MS - 100);
    expect(w, "");
    world_run(w, 200);
    assert_non_null(strstr(w->text, "u1 call_reply 7 UNKNOWN node n1 was lost"));
}

#define LED(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(a_former_leader_answers_its_running_call_once),
        LED(it_answers_also_when_it_leads_again),
        LED(another_agent_cannot_answer_the_call),
        LED(a_call_that_the_agent_refused_goes_to_the_new_leader),
        LED(a_leader_that_agents_no_longer_obey_sends_the_caller_on),
        LED(a_caller_that_leaves_cancels_its_call),
        LED(a_cancel_ends_only_the_call_that_it_names),
        LED(the_outcome_is_unknown_when_the_agent_disconnects),
        LED(the_deadline_of_the_call_still_counts),
        LED(callers_wait_a_bounded_time_for_an_election),
        LED(a_stop_waits_for_the_calls_of_a_former_leader),
        LED(a_stop_waits_no_longer_than_the_setting),
        LED(a_hurried_stop_cancels_and_answers_running_calls),
        LED(the_only_scheduler_serves_while_an_older_call_runs),
        LED(it_refuses_work_after_half_of_the_time),
        LED(an_agent_that_announces_its_exit_gets_no_more_work),
        LED(a_follower_answers_only_the_heartbeats_of_an_exit),
        LED(running_calls_wait_longer_for_such_an_agent),
        LED(a_registration_cancels_only_the_leaders_own_calls_without_a_caller),
    };
    return cmocka_run_group_tests_name("handover", tests, nullptr, nullptr);
}
