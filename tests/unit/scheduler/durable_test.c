#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/unit/scheduler/durable_kit.h"

#include <stdio.h>
#include <string.h>

/* ---- From spawn to result ---- */

static void a_spawn_is_acknowledged_run_and_its_result_kept(void **state)
{
    struct world *w = warm(state);
    spawn(w, 7, "x");
    expect(w, "a1 invoke v2.1 i1 x\nu1 spawn_reply 7 OK v2\n");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "y");
    expect(w, "a1 ack v2.1\n");
    user_outcome(w, 2, 8, 2, 0);
    expect(w, "u2 outcome 8 v2 done OK y\n");
    assert_int_equal(core_stats(w->core).jobs_done, 1);
}

/* From an agent that does not say that its attempt is of a durable invocation. */
static void a_long_output_does_not_get_into_the_log(void **state)
{
    struct world *w = warm(state);
    static char text[SPAWN_INLINE_BYTES_MAX + 2];
    memset(text, 'y', sizeof text - 1);
    spawn(w, 7, "x");
    spawn(w, 8, "x");
    forget_lines(w);
    struct message m = {.type = MESSAGE_RESULT,
                        .result = {.invocation = invocation_n(w, 2),
                                   .attempt = 1,
                                   .attempt_term = WORLD_TERM,
                                   .instance = instance_n(w, 1),
                                   .message = "",
                                   .output = bytes_of(text, SPAWN_INLINE_BYTES_MAX)}};
    core_receive(w->core, w->now, 101, &m);
    world_commit(w);
    m.result.invocation = invocation_n(w, 3);
    m.result.output.size++;
    core_receive(w->core, w->now, 101, &m);
    world_commit(w);
    assert_int_equal(core_stats(w->core).jobs_done, 1);
    forget_lines(w);
    user_outcome(w, 1, 9, 3, 0);
    expect(w, "u1 outcome 9 v3 dead FAILED the agent sent a large output inline; check the agent's "
              "version\n");
}

static void why_tells_where_an_invocation_is(void **state)
{
    struct world *w = warm(state);
    spawn(w, 7, "x");
    char id[ID_STRING_BYTES];
    id_format(invocation_n(w, 2), INVOCATION_PREFIX, id);
    user_query(w, 8, "why", id);
    expect_records(w, "attempt 1 runs on n1");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "y");
    user_query(w, 9, "why", id);
    expect_records(w, "done after 1 attempt; see skep result");
}

static void nothing_is_said_or_sent_before_the_commit(void **state)
{
    struct world *w = warm(state);
    w->hold = true;
    spawn(w, 7, "x");
    expect(w, "");
    world_commit(w);
    expect(w, "a1 invoke v2.1 i1 x\nu1 spawn_reply 7 OK v2\n");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "y");
    user_outcome(w, 1, 8, 2, 0); /* a leader that has been replaced must not say "queued" */
    expect(w, "");
    world_commit(w);
    expect(w, "a1 ack v2.1\nu1 outcome 8 v2 done OK y\n");
}

static void whoever_waits_gets_the_outcome_when_it_comes(void **state)
{
    struct world *w = warm(state);
    spawn(w, 7, "x");
    forget_lines(w);
    user_outcome(w, 1, 8, 2, 60000);
    user_outcome(w, 2, 9, 2, 1000);
    expect(w, "");
    world_run(w, 1100);
    expect(w, "u2 outcome 9 v2 queued OK \n");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "y");
    expect(w, "u1 outcome 8 v2 done OK y\na1 ack v2.1\n");
}

static void a_waiter_that_leaves_is_forgotten(void **state)
{
    struct world *w = warm(state);
    spawn(w, 7, "x");
    user_outcome(w, 2, 8, 2, 60000);
    user_close(w, 2);
    forget_lines(w);
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "y");
    expect(w, "a1 ack v2.1\n");
}

static void an_unknown_invocation_is_not_found(void **state)
{
    struct world *w = *state;
    user_outcome(w, 1, 8, 3, 0);
    expect(w, "u1 outcome 8 NOT_FOUND no such durable invocation is known (results expire after "
              "their ttl)\n");
}

static void a_follower_says_where_the_leader_is(void **state)
{
    struct world *w = *state;
    world_follow(w, "10.0.0.9:1");
    forget_lines(w);
    spawn(w, 7, "x");
    expect(w, "u1 spawn_reply 7 NOT_LEADER this scheduler is not the leader\n");
    user_outcome(w, 1, 8, 1, 0);
    expect(w, "u1 outcome 8 NOT_LEADER this scheduler is not the leader\n");
}

static void spawns_out_of_range_are_refused(void **state)
{
    struct world *w = *state;
    struct spawn s = {.priority = 10};
    user_spawn(w, 1, 1, &s);
    s = (struct spawn){.ttl_ms = UINT64_MAX};
    user_spawn(w, 1, 2, &s);
    s = (struct spawn){.delay_ms = SPAWN_DELAY_MS_MAX + 1};
    user_spawn(w, 1, 2, &s);
    s = (struct spawn){.function = "nobody"};
    user_spawn(w, 1, 3, &s);
    expect(w, "u1 spawn_reply 1 INVALID priority 10: must be 1 to 9\n"
              "u1 spawn_reply 2 INVALID ttl and deadline may be at most 7 days\n"
              "u1 spawn_reply 2 INVALID delay and at may be at most 6 days from now: inputs and "
              "outcomes are kept for 7 days from the spawn, not longer\n"
              "u1 spawn_reply 3 NOT_FOUND no function is named nobody; see skep function list\n");
}

/* ---- Keys ---- */

static void a_key_makes_one_invocation(void **state)
{
    struct world *w = warm(state);
    struct spawn s = payload("x");
    s.key = "k";
    user_spawn(w, 1, 7, &s);
    user_spawn(w, 1, 8, &s);
    expect(w, "a1 invoke v2.1 i1 x\nu1 spawn_reply 7 OK v2\nu1 spawn_reply 8 OK v2 existing\n");
    s.payload = bytes_of("other", 5);
    user_spawn(w, 1, 9, &s);
    expect(w, "u1 spawn_reply 9 CONFLICT key k was used for another payload of f\n");
    user_spawn(w, 2, 10, &s); /* Another tenant's key is another key. */
    expect(w, "u2 spawn_reply 10 OK v3\n");
}

static void a_key_lives_as_long_as_its_result(void **state)
{
    struct world *w = warm(state);
    struct spawn s = payload("x");
    s.key = "k";
    s.ttl_ms = 1000;
    user_spawn(w, 1, 7, &s);
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "y");
    world_run(w, 900);
    forget_lines(w);
    user_spawn(w, 1, 8, &s);
    expect(w, "u1 spawn_reply 8 OK v2 existing\n");
    world_run(w, 200);
    forget_lines(w);
    user_outcome(w, 1, 9, 2, 0);
    assert_non_null(strstr(w->text, "NOT_FOUND"));
    user_spawn(w, 1, 10, &s);
    assert_non_null(strstr(w->text, "u1 spawn_reply 10 OK v3\n"));
}

/* ---- Failures ---- */

static void a_failure_is_tried_again_after_its_backoff(void **state)
{
    struct world *w = *state;
    warm_with(w, 2);
    spawn(w, 7, "x");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_FAILED, "no");
    forget_lines(w);
    world_run(w, 50);
    expect(w, "");
    world_run(w, 100);
    expect(w, "a1 invoke v2.2 i1 x\n");
    agent_durable_result(w, 1, 2, 2, 1, STATUS_FAILED, "no");
    forget_lines(w);
    world_run(w, 150); /* Twice as long now. */
    expect(w, "");
    world_run(w, 100);
    expect(w, "a1 invoke v2.3 i1 x\n");
    agent_durable_result(w, 1, 2, 3, 1, STATUS_FAILED, "still no");
    user_outcome(w, 1, 8, 2, 0);
    expect(w, "a1 ack v2.3\nu1 outcome 8 v2 dead FAILED still no\n");
    assert_int_equal(core_stats(w->core).jobs_dead, 1);
}

static void a_final_failure_is_not_tried_again(void **state)
{
    struct world *w = *state;
    warm_with(w, 2);
    w->final = true;
    spawn(w, 7, "x");
    forget_lines(w);
    agent_durable_result(w, 1, 2, 1, 1, STATUS_FAILED, "never");
    user_outcome(w, 1, 8, 2, 0);
    expect(w, "a1 ack v2.1\nu1 outcome 8 v2 dead FAILED never\n");
}

static void a_dead_letter_can_be_redriven_or_purged(void **state)
{
    struct world *w = warm(state);
    spawn(w, 7, "x");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_FAILED, "no");
    forget_lines(w);
    user_query(w, 8, "dead", "f");
    expect(w, "u1 records 8 OK rows=1\n");
    user_on_invocation(w, 9, "dead.redrive", 2);
    expect(w, "a1 invoke v2.2 i1 x\nu1 reply 9 OK\n");
    user_on_invocation(w, 10, "dead.purge", 2);
    expect(w, "u1 reply 10 CONFLICT the invocation has not finished; cancel it first\n");
    agent_durable_result(w, 1, 2, 2, 1, STATUS_FAILED, "no");
    forget_lines(w);
    user_admin(w, 11, "dead.purge", "", "function", "f");
    expect(w, "u1 reply 11 OK 1 done, 0 failed\n");
    user_outcome(w, 1, 12, 2, 0);
    assert_non_null(strstr(w->text, "NOT_FOUND"));
}

static void poison_is_quarantined_after_its_crashes(void **state)
{
    struct world *w = *state;
    w->spec.poison_max = 2;
    warm_with(w, 9);
    spawn(w, 7, "x");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_CRASHED, "segfault");
    world_run(w, 150);
    agent_durable_result(w, 1, 2, 2, 1, STATUS_CRASHED, "segfault");
    forget_lines(w);
    user_outcome(w, 1, 8, 2, 0);
    expect(w, "u1 outcome 8 v2 dead CRASHED poison: its instance crashed 2 times; the last one: "
              "segfault\n");
}

static void an_attempt_lost_with_its_node_is_nobodys_failure(void **state)
{
    struct world *w = warm(state);
    spawn(w, 7, "x");
    agent_up(w, 2);
    forget_lines(w);
    agent_close(w, 1);
    world_run(w, 3300);
    assert_non_null(strstr(w->text, "a2 start i2 f\n"));
    agent_ready(w, 2, 2);
    assert_non_null(strstr(w->text, "a2 invoke v2.2 i2 x\n"));
    forget_lines(w);
    agent_durable_result(w, 2, 2, 2, 2, STATUS_OK, "y");
    expect(w, "a2 ack v2.2\n");
    assert_int_equal(core_stats(w->core).attempts_lost, 1);
}

static void an_instance_killed_for_another_attempt_is_nobodys_failure(void **state)
{
    struct world *w = warm(state);
    spawn(w, 7, "x");
    forget_lines(w);
    agent_ended(w, 1, 1, STATUS_TIMEOUT, "killed: it did not give up an invocation that was over");
    assert_non_null(strstr(w->text, "a1 start i2 f\n"));
    agent_ready(w, 1, 2);
    assert_non_null(strstr(w->text, "a1 invoke v2.2 i2 x\n"));
    core_check(w->core);
}

static void the_first_success_counts_and_later_ends_are_late(void **state)
{
    struct world *w = warm(state);
    spawn(w, 7, "x");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "first");
    forget_lines(w);
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "second");
    expect(w, "a1 ack v2.1\n");
    user_outcome(w, 1, 8, 2, 0);
    expect(w, "u1 outcome 8 v2 done OK first\n");
}

static void a_success_that_comes_late_counts_while_another_attempt_runs(void **state)
{
    struct world *w = warm(state);
    spawn(w, 7, "x");
    agent_up(w, 2);
    agent_close(w, 1);
    world_run(w, 3300);
    agent_ready(w, 2, 2);
    agent_open(w, 1);
    forget_lines(w);
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "late");
    expect(w, "a2 cancel v2.2 i2 the invocation has finished\na1 ack v2.1\n");
    user_outcome(w, 1, 8, 2, 0);
    expect(w, "u1 outcome 8 v2 done OK late\n");
}

static void a_refused_attempt_counts_for_nothing(void **state)
{
    struct world *w = warm(state);
    spawn(w, 7, "x");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_LIMIT, "busy");
    expect(w, "a1 invoke v2.1 i1 x\nu1 spawn_reply 7 OK v2\n");
    world_run(w, 150);
    expect(w, "a1 invoke v2.1 i1 x\n"); /* Each number counts towards JOB_ATTEMPTS_MAX. */
}

static void work_beyond_what_a_runner_takes_starts_another_instance(void **state)
{
    struct world *w = *state;
    w->spec.concurrency = 3;
    w->offered = 1;
    deploy_with(w, 0);
    spawn(w, 7, "x");
    spawn(w, 8, "y");
    forget_lines(w);
    agent_ready(w, 1, 1);
    world_run(w, 150);
    expect(w, "a1 invoke v1.1 i1 x\na1 start i2 f\n");
}

/* An input outside the log, which waits in the scheduler before it is sent. */
static void spawn_large(struct world *w)
{
    w->spec.timeout_ms = 1000;
    warm_with(w, 0);
    user_spawn(w, 1, 7, &(struct spawn){.payload_ref = {{0xaa, 1}}, .payload_bytes = 100000});
    assert_int_equal(w->last.timeout_ms, 1000);
    forget_lines(w);
}

/* Attempt n of v2 gets its input now. */
static void input_sent(struct world *w, uint32_t n)
{
    const struct message m = {.type = MESSAGE_INVOKE,
                              .term = WORLD_TERM,
                              .invoke = {.invocation = invocation_n(w, 2), .attempt = n}};
    core_input_sent(w->core, w->now, &m);
}

/* The agent counts the timeout from the moment in which it has the payload. */
static void an_attempt_has_its_whole_timeout_after_its_payload_came(void **state)
{
    struct world *w = *state;
    spawn_large(w);
    world_run(w, 9000);
    input_sent(w, 2); /* Another attempt's. */
    input_sent(w, 1);
    world_run(w, 9000);
    input_sent(w, 1); /* It has begun. */
    expect(w, "");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "y");
    expect(w, "dropped aa\na1 ack v2.1\n");
}

static void the_time_of_an_attempt_begins_once(void **state)
{
    struct world *w = *state;
    spawn_large(w);
    input_sent(w, 1);
    world_run(w, 9000);
    input_sent(w, 1);
    world_run(w, 9000);
    expect(w, "a1 cancel v2.1 i1 deadline\n");
    user_outcome(w, 1, 9, 2, 0);
    expect(w, "u1 outcome 9 v2 dead TIMEOUT the attempt did not finish in time\n");
}

static void an_attempt_whose_input_was_never_sent_counts_for_nothing(void **state)
{
    struct world *w = *state;
    spawn_large(w);
    world_run(w, 15000);
    expect(w, "a1 cancel v2.1 i1 its input was not sent in time\na1 start i2 f\n");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_CANCELED, "canceled before it was sent");
    expect(w, "a1 invoke v2.1 i1 \na1 ack v2.1\n");
}

/* An invoke may wait behind others on its way to the agent. */
static void a_small_input_may_be_on_its_way_for_long_too(void **state)
{
    struct world *w = *state;
    w->spec.timeout_ms = 1000;
    warm_with(w, 0);
    spawn(w, 7, "x");
    forget_lines(w);
    world_run(w, 9000);
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "y");
    expect(w, "a1 ack v2.1\n");
}

/* ---- Times ---- */

static void a_delayed_one_waits_for_its_time(void **state)
{
    struct world *w = warm(state);
    struct spawn s = payload("x");
    s.delay_ms = 500;
    user_spawn(w, 1, 7, &s);
    world_run(w, 450);
    expect(w, "u1 spawn_reply 7 OK v2\n");
    world_run(w, 100);
    expect(w, "a1 invoke v2.1 i1 x\n");
}

static void what_has_not_ended_by_its_deadline_is_dead(void **state)
{
    struct world *w = warm(state);
    struct spawn s = payload("x");
    s.deadline_ms = 1000;
    user_spawn(w, 1, 7, &s);
    world_run(w, 1100);
    expect(w, "a1 invoke v2.1 i1 x\n"
              "u1 spawn_reply 7 OK v2\n"
              "a1 cancel v2.1 i1 the invocation has finished\n");
    user_outcome(w, 1, 8, 2, 0);
    expect(w, "u1 outcome 8 v2 dead TIMEOUT the deadline passed after 0 attempts\n");
}

static void a_deadline_that_leaves_no_time_to_run_is_refused(void **state)
{
    struct world *w = warm(state);
    struct spawn s = payload("x");
    s.delay_ms = 1000;
    s.deadline_ms = 1000;
    user_spawn(w, 1, 7, &s);
    s.delay_ms = 0;
    s.at_ms = w->now.unix_ms + 3000;
    user_spawn(w, 1, 8, &s);
    expect(w, "u1 spawn_reply 7 INVALID it would never run: its deadline is 1s from now, and its "
              "delay (or at) lets it start 1s from now\n"
              "u1 spawn_reply 8 INVALID it would never run: its deadline is 1s from now, and its "
              "delay (or at) lets it start 3s from now\n");
    s.at_ms = w->now.unix_ms - 5000;
    user_spawn(w, 1, 9, &s);
    s.at_ms = w->now.unix_ms + 999;
    user_spawn(w, 1, 10, &s);
    expect(w, "a1 invoke v2.1 i1 x\nu1 spawn_reply 9 OK v2\nu1 spawn_reply 10 OK v3\n");
}

static void what_is_too_old_is_not_done_in_a_wave(void **state)
{
    struct world *w = *state;
    w->spec.queue_age_ms = 1000;
    w->spec.scale_max = 1;
    deploy_with(w, 0);
    spawn(w, 7, "x");
    world_run(w, 1500);
    forget_lines(w);
    agent_ready(w, 1, 1);
    user_outcome(w, 1, 8, 1, 0);
    expect(w, "u1 outcome 8 v1 dead TIMEOUT too old: it waited 1500 ms, limits.queue_age is 1000 "
              "ms\n");
    user_on_invocation(w, 9, "dead.redrive", 1); /* Its waiting begins anew. */
    expect(w, "a1 invoke v1.1 i1 x\nu1 reply 9 OK\n");
}

static void a_cancel_ends_it_and_its_attempt(void **state)
{
    struct world *w = warm(state);
    spawn(w, 7, "x");
    forget_lines(w);
    user_on_invocation(w, 8, "invocation.cancel", 2);
    expect(w, "a1 cancel v2.1 i1 the invocation has finished\nu1 reply 8 OK\n");
    user_outcome(w, 1, 9, 2, 0);
    expect(w, "u1 outcome 9 v2 canceled CANCELED canceled\n");
    user_on_invocation(w, 10, "invocation.cancel", 2);
    expect(w, "u1 reply 10 CONFLICT the invocation has already finished\n");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_CANCELED, "canceled");
    expect(w, "a1 ack v2.1\n");
}

/* ---- Order and limits ---- */

static void the_urgent_goes_first(void **state)
{
    struct world *w = *state;
    w->spec.scale_max = 1;
    deploy_with(w, 0);
    spawn(w, 1, "first");
    struct spawn s = payload("low");
    s.priority = 1;
    user_spawn(w, 1, 2, &s);
    s = payload("high");
    s.priority = 9;
    user_spawn(w, 1, 3, &s);
    forget_lines(w);
    agent_ready(w, 1, 1);
    expect(w, "a1 invoke v3.1 i1 high\n");
    agent_durable_result(w, 1, 3, 1, 1, STATUS_OK, "");
    expect(w, "a1 invoke v1.1 i1 first\na1 ack v3.1\n");
}

static void tenants_take_turns(void **state)
{
    struct world *w = *state;
    w->spec.scale_max = 1;
    deploy_with(w, 0);
    for (unsigned n = 0; n < 5; n++) {
        spawn(w, 1 + n, "flood");
    }
    const struct spawn s = payload("other");
    user_spawn(w, 2, 9, &s);
    forget_lines(w);
    agent_ready(w, 1, 1);
    agent_durable_result(w, 1, 1, 1, 1, STATUS_OK, "");
    expect(w, "a1 invoke v1.1 i1 flood\na1 invoke v6.1 i1 other\na1 ack v1.1\n");
}

static void a_function_runs_no_more_than_its_limit(void **state)
{
    struct world *w = *state;
    w->spec.running_max = 1;
    deploy_with(w, 0);
    spawn(w, 1, "a");
    spawn(w, 2, "b");
    world_run(w, 200);
    agent_ready(w, 1, 1);
    world_run(w, 200);
    expect(w, "a1 start i1 f\nu1 spawn_reply 1 OK v1\nu1 spawn_reply 2 OK v2\n"
              "a1 invoke v1.1 i1 a\n");
    agent_durable_result(w, 1, 1, 1, 1, STATUS_OK, "");
    expect(w, "a1 invoke v2.1 i1 b\na1 ack v1.1\n");
}

static void a_tenant_runs_and_queues_no_more_than_its_settings(void **state)
{
    struct world *w = *state;
    w->spec.concurrency = 2;
    warm_with(w, 0);
    user_admin(w, 1, "setting.set", "tenant.user1.running", "value", "1");
    user_admin(w, 2, "setting.set", "tenant.default.queued", "value", "2");
    forget_lines(w);
    spawn(w, 7, "a");
    spawn(w, 8, "b");
    spawn(w, 9, "c");
    expect(w, "a1 invoke v2.1 i1 a\nu1 spawn_reply 7 OK v2\nu1 spawn_reply 8 OK v3\n"
              "u1 spawn_reply 9 LIMIT 2 invocations of user1 are queued, as many as "
              "tenant.user1.queued allows; try again\n");
    assert_true(w->last.retry_after_ms > 0);
    const struct spawn s = payload("d");
    user_spawn(w, 2, 10, &s);
    expect(w, "a1 invoke v4.1 i1 d\nu2 spawn_reply 10 OK v4\n");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "");
    expect(w, "a1 invoke v3.1 i1 b\na1 ack v2.1\n");
}

static void a_namespace_runs_and_queues_no_more_than_its_settings(void **state)
{
    struct world *w = *state;
    w->spec.concurrency = 2;
    warm_with(w, 0);
    world_deploy(w, "g", 2);
    user_admin(w, 1, "setting.set", "namespace.default.running", "value", "1");
    user_admin(w, 2, "setting.set", "namespace.default.queued", "value", "3");
    forget_lines(w);
    struct spawn other = payload("c");
    other.function = "g";
    spawn(w, 7, "a");
    spawn(w, 8, "b");
    user_spawn(w, 2, 9, &other);
    user_spawn(w, 2, 10, &other);
    world_run(w, 200); /* No instance starts for what may not run. */
    expect(w, "a1 invoke v2.1 i1 a\nu1 spawn_reply 7 OK v2\nu1 spawn_reply 8 OK v3\n"
              "u2 spawn_reply 9 OK v4\nu2 spawn_reply 10 LIMIT 3 invocations are queued in "
              "default, as many as namespace.default.queued allows; try again\n");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "");
    world_run(w, 200); /* The other function is next. */
    expect(w, "a1 ack v2.1\na1 start i2 g\n");
    agent_ready(w, 1, 2);
    expect(w, "a1 invoke v4.1 i2 c\n");
    world_run(w, 200);
    agent_durable_result(w, 1, 4, 1, 2, STATUS_OK, "");
    expect(w, "a1 invoke v3.1 i1 b\na1 ack v4.1\n");
}

static void a_full_queue_still_knows_what_it_took(void **state)
{
    struct world *w = warm(state);
    user_admin(w, 1, "setting.set", "tenant.user1.queued", "value", "1");
    forget_lines(w);
    struct spawn s = payload("x");
    s.key = "k";
    user_spawn(w, 1, 7, &s);
    user_spawn(w, 1, 8, &s);
    expect(w, "a1 invoke v2.1 i1 x\nu1 spawn_reply 7 OK v2\nu1 spawn_reply 8 OK v2 existing\n");
    s.key = "other";
    user_spawn(w, 1, 9, &s);
    assert_non_null(strstr(w->text, "u1 spawn_reply 9 LIMIT"));
}

static void a_removed_setting_gives_way_to_the_default(void **state)
{
    struct world *w = warm(state);
    spawn(w, 1, "a");
    user_admin(w, 2, "setting.set", "tenant.default.running", "value", "3");
    user_admin(w, 3, "setting.set", "tenant.user1.running", "value", "5");
    user_query(w, 4, "tenants", "user1");
    expect_records(w, "running_max=5 ");
    user_admin(w, 5, "setting.set", "tenant.user1.running", "value", "");
    user_query(w, 6, "tenants", "user1");
    expect_records(w, "running_max=3 ");
    forget_lines(w);
    user_query(w, 7, "settings", "");
    expect(w, "u1 records 7 OK rows=1\n");
}

static void a_rate_spreads_the_starts(void **state)
{
    struct world *w = *state;
    w->spec.rate_milli = 2000;
    w->spec.rate_burst = 1;
    warm_with(w, 0);
    spawn(w, 1, "a");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "");
    spawn(w, 2, "b");
    forget_lines(w);
    world_run(w, 300);
    expect(w, "");
    world_run(w, 300);
    expect(w, "a1 invoke v3.1 i1 b\n");
}

static void a_lowered_burst_counts_at_once(void **state)
{
    struct world *w = *state;
    w->spec.rate_milli = 1000;
    w->spec.rate_burst = 100;
    w->spec.concurrency = 50;
    warm_with(w, 0);
    spawn(w, 1, "fills the bucket");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "");
    assert_int_equal(core_stats(w->core).attempts_durable, 1);
    w->spec.rate_burst = 1;
    world_deploy(w, "f", 3);
    for (unsigned n = 0; n < 50; n++) {
        spawn(w, 2 + n, "x");
    }
    world_run(w, 200);
    agent_ready(w, 1, 2);
    assert_int_equal(core_stats(w->core).attempts_durable, 2);
}

static void a_queue_that_is_full_says_so(void **state)
{
    struct world *w = *state;
    w->spec.durable_queue_max = 1;
    deploy_with(w, 0);
    spawn(w, 1, "a");
    spawn(w, 2, "b");
    assert_non_null(strstr(w->text, "u1 spawn_reply 2 LIMIT 1 invocations of f are queued, as many "
                                    "as limits.queue allows; try again\n"));
    core_check(w->core);
}

static void work_takes_no_more_than_its_part_of_the_memory(void **state)
{
    struct world *w = *state;
    static uint8_t input[SPAWN_INLINE_BYTES_MAX];
    struct spawn s = {.payload = bytes_of(input, sizeof input), .key = "k", .delay_ms = 3600000};
    core_memory(w->core, 5 * 2 * SPAWN_INLINE_BYTES_MAX);
    user_spawn(w, 1, 7, &s);
    expect(w, "u1 spawn_reply 7 OK v1\n");
    s.key = "l";
    user_spawn(w, 1, 8, &s);
    assert_true(w->last.retry_after_ms > 0);
    expect(w, "u1 spawn_reply 8 LIMIT 1 invocations and outcomes with 0 MiB fill this scheduler's "
              "memory; cancel or purge some, let outcomes expire sooner (--ttl), or give the "
              "schedulers more memory\n");
    s.key = "k";
    user_spawn(w, 1, 9, &s);
    expect(w, "u1 spawn_reply 9 OK v1 existing\n"); /* It needs no more room. */
    core_memory(w->core, UINT64_MAX);
    s.key = "l";
    user_spawn(w, 1, 10, &s);
    expect(w, "u1 spawn_reply 10 OK v2\n");
}

/* Spawns that are proposed and not committed, until one is refused; returns how many there are. */
static unsigned fill(struct world *w, uint64_t user)
{
    static uint8_t input[SPAWN_INLINE_BYTES_MAX];
    const struct spawn s = {.payload = bytes_of(input, sizeof input)};
    unsigned count = 0;
    for (;; count++) {
        user_spawn(w, user, 7, &s);
        if (w->size > 0) {
            return count;
        }
    }
}

static void spawns_on_their_way_keep_no_change_waiting(void **state)
{
    struct world *w = warm(state);
    w->hold = true;
    assert_true(fill(w, 1) > CORE_PENDING_MAX);
    forget_lines(w);
    user_admin(w, 8, "node.cordon", "n1", nullptr, nullptr);
    expect(w, ""); /* It is on its way, too. */
}

static void one_user_leaves_room_for_the_spawns_of_others(void **state)
{
    struct world *w = warm(state);
    w->hold = true;
    unsigned count = fill(w, 1);
    expect(w, "u1 spawn_reply 7 LIMIT user1 has reached the per-user limit of uncommitted work; "
              "try again\n");
    assert_true(w->last.retry_after_ms > 0);
    assert_true(fill(w, 2) >= count / 2);
    forget_lines(w);
    user_on_invocation(w, 9, "invocation.cancel", 1);
    expect(w, ""); /* It needs no room for an input. */
}

static void a_proposal_that_is_refused_is_told_and_loses_nothing(void **state)
{
    struct world *w = warm(state);
    w->propose_code = STATUS_LIMIT;
    spawn(w, 7, "x");
    assert_non_null(strstr(w->text, "u1 spawn_reply 7 LIMIT"));
    assert_true(w->last.retry_after_ms > 0);
    w->propose_code = STATUS_OK;
    spawn(w, 8, "x");
    forget_lines(w);
    w->propose_code = STATUS_LIMIT;
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "y"); /* Not committed, not acknowledged. */
    expect(w, "");
    world_run(w, 500); /* And not done over while the agent has the result. */
    expect(w, "");
    w->propose_code = STATUS_OK;
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "y"); /* Sent again. */
    expect(w, "a1 ack v2.1\n");
}

static void a_failure_sent_again_is_acknowledged_once_it_is_committed(void **state)
{
    struct world *w = warm(state);
    spawn(w, 7, "x");
    forget_lines(w);
    w->hold = true;
    agent_durable_result(w, 1, 2, 1, 1, STATUS_FAILED, "no");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_FAILED, "no");
    expect(w, "");
    assert_int_equal(w->pending_count, 1);
    world_commit(w);
    expect(w, "a1 ack v2.1\n");
}

static void a_question_under_a_limit_is_told_so(void **state)
{
    struct world *w = warm(state);
    spawn(w, 7, "x");
    forget_lines(w);
    w->propose_code = STATUS_LIMIT;
    user_outcome(w, 1, 8, 2, 0);
    assert_non_null(strstr(w->text, "u1 outcome 8 LIMIT"));
    user_admin(w, 9, "invocation.cancel", "", "function", "f");
    assert_non_null(strstr(w->text, "u1 reply 9 FAILED 0 done, 1 failed"));
    core_check(w->core);
}

static void many_stop_at_the_first_refusal(void **state)
{
    struct world *w = *state;
    spawn(w, 1, "a");
    spawn(w, 2, "b");
    spawn(w, 3, "c");
    forget_lines(w);
    w->propose_code = STATUS_LIMIT;
    user_admin(w, 9, "invocation.cancel", "", "function", "f");
    expect(w, "u1 reply 9 FAILED 0 done, 1 failed; more remain: repeat the command\n");
}

static void a_rate_is_not_used_up_by_who_may_not_start(void **state)
{
    struct world *w = *state;
    w->spec.rate_milli = 500; /* One in two seconds. */
    w->spec.rate_burst = 1;
    w->spec.concurrency = 2;
    warm_with(w, 0);
    user_admin(w, 1, "setting.set", "tenant.user1.running", "value", "1");
    spawn(w, 2, "a");
    spawn(w, 3, "b");
    world_run(w, 5000); /* The token is there again; b waits for its tenant. */
    forget_lines(w);
    const struct spawn s = payload("c");
    user_spawn(w, 2, 4, &s);
    assert_non_null(strstr(w->text, "a1 invoke v4.1 i1 c\n"));
}

static void a_function_with_queued_work_is_not_deleted(void **state)
{
    struct world *w = warm(state);
    spawn(w, 7, "x");
    forget_lines(w);
    user_admin(w, 8, "function.delete", "f", nullptr, nullptr);
    expect(w, "u1 reply 8 CONFLICT 1 durable invocation of f has not finished; wait for it or "
              "cancel it: skep cancel --function f\n");
    user_admin(w, 9, "invocation.cancel", "", "function", "f");
    user_admin(w, 10, "function.delete", "f", nullptr, nullptr);
    assert_non_null(strstr(w->text, "u1 reply 10 OK"));
}

/* One function holds the whole node with a flood; another one's single spawn gets its turn. */
static void a_flood_gives_back_what_another_function_needs(void **state)
{
    struct world *w = *state;
    w->spec.cpu_millis = 500;
    deploy_with(w, 0);
    for (unsigned n = 0; n < 6; n++) {
        spawn(w, 1 + n, "flood");
    }
    world_run(w, 200);
    agent_ready(w, 1, 1);
    agent_ready(w, 1, 2);
    world_deploy(w, "g", 2);
    struct spawn s = payload("g");
    s.function = "g";
    user_spawn(w, 1, 9, &s);
    world_run(w, 200);
    forget_lines(w);
    agent_durable_result(w, 1, 1, 1, 1, STATUS_OK, "");
    world_run(w, 200);
    assert_non_null(strstr(w->text, "a1 stop i1 evicted for g, which has less than its share\n"));
    agent_ended(w, 1, 1, STATUS_OK, "stopped");
    world_run(w, 200);
    assert_non_null(strstr(w->text, "a1 start i3 g\n"));
    core_check(w->core);
}

#define LED(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(a_spawn_is_acknowledged_run_and_its_result_kept),
        LED(a_long_output_does_not_get_into_the_log),
        LED(why_tells_where_an_invocation_is),
        LED(nothing_is_said_or_sent_before_the_commit),
        LED(whoever_waits_gets_the_outcome_when_it_comes),
        LED(a_waiter_that_leaves_is_forgotten),
        LED(an_unknown_invocation_is_not_found),
        LED(a_follower_says_where_the_leader_is),
        LED(spawns_out_of_range_are_refused),
        LED(a_key_makes_one_invocation),
        LED(a_key_lives_as_long_as_its_result),
        LED(a_failure_is_tried_again_after_its_backoff),
        LED(a_final_failure_is_not_tried_again),
        LED(a_dead_letter_can_be_redriven_or_purged),
        LED(poison_is_quarantined_after_its_crashes),
        LED(an_attempt_lost_with_its_node_is_nobodys_failure),
        LED(an_instance_killed_for_another_attempt_is_nobodys_failure),
        LED(the_first_success_counts_and_later_ends_are_late),
        LED(a_success_that_comes_late_counts_while_another_attempt_runs),
        LED(a_refused_attempt_counts_for_nothing),
        LED(work_beyond_what_a_runner_takes_starts_another_instance),
        LED(an_attempt_has_its_whole_timeout_after_its_payload_came),
        LED(the_time_of_an_attempt_begins_once),
        LED(an_attempt_whose_input_was_never_sent_counts_for_nothing),
        LED(a_small_input_may_be_on_its_way_for_long_too),
        LED(a_delayed_one_waits_for_its_time),
        LED(what_has_not_ended_by_its_deadline_is_dead),
        LED(a_deadline_that_leaves_no_time_to_run_is_refused),
        LED(what_is_too_old_is_not_done_in_a_wave),
        LED(a_cancel_ends_it_and_its_attempt),
        LED(the_urgent_goes_first),
        LED(tenants_take_turns),
        LED(a_function_runs_no_more_than_its_limit),
        LED(a_tenant_runs_and_queues_no_more_than_its_settings),
        LED(a_namespace_runs_and_queues_no_more_than_its_settings),
        LED(a_full_queue_still_knows_what_it_took),
        LED(a_removed_setting_gives_way_to_the_default),
        LED(a_rate_spreads_the_starts),
        LED(a_lowered_burst_counts_at_once),
        LED(a_queue_that_is_full_says_so),
        LED(work_takes_no_more_than_its_part_of_the_memory),
        LED(spawns_on_their_way_keep_no_change_waiting),
        LED(one_user_leaves_room_for_the_spawns_of_others),
        LED(a_proposal_that_is_refused_is_told_and_loses_nothing),
        LED(a_failure_sent_again_is_acknowledged_once_it_is_committed),
        LED(a_question_under_a_limit_is_told_so),
        LED(many_stop_at_the_first_refusal),
        LED(a_rate_is_not_used_up_by_who_may_not_start),
        LED(a_function_with_queued_work_is_not_deleted),
        LED(a_flood_gives_back_what_another_function_needs),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
