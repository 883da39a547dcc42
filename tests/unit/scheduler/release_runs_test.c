/* Canary releases under load: shares, verdicts, instances and leader changes. */
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/streams.h"
#include "scheduler/core/scaling/release_rule.h"
#include "scheduler/state/pools.h"
#include "tests/unit/scheduler/release_kit.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

enum { MINUTE_MS = 60000 };

static struct kit *serving(void **state, uint32_t callers)
{
    struct kit *k = *state;
    assert_int_equal(kit_deploy(k, 1, NULL, false).code, STATUS_OK);
    k->callers = callers;
    kit_run(k, 1000);
    return k;
}

/* Revision 10 has the world's spec, and is the old revision. */
static struct kit *serving_anew(void **state, uint32_t callers)
{
    struct kit *k = *state;
    assert_int_equal(kit_deploy(k, 10, NULL, false).code, STATUS_OK);
    k->callers = callers;
    kit_run(k, 1000);
    return k;
}

static struct core_stats stats(const struct kit *k)
{
    return core_stats(k->world->core);
}

static void admin(struct kit *k, const char *action, const char *key, const char *value)
{
    forget_lines(k->world);
    user_admin(k->world, 1, action, "f", key, value);
}

static void expect_status(struct kit *k, const char *text)
{
    user_query(k->world, 1, "release", "f");
    expect_records(k->world, text);
}

/* Over two seconds, the canary gets that share of the attempts, and at most a tenth less. */
static void expect_share(struct kit *k, unsigned old, unsigned canary, uint32_t weight)
{
    kit_run(k, 500);
    k->revisions[old].sent = k->revisions[canary].sent = 0;
    kit_run(k, 2000);
    const uint32_t own = k->revisions[canary].sent, all = own + k->revisions[old].sent;
    assert_true(all >= 40);
    assert_in_range(own, all * weight * 9 / 10000, all * weight / 1000 + 3);
}

/* ---- Good revisions ---- */

static void a_good_revision_goes_through_its_steps(void **state)
{
    struct kit *k = serving(state, 10);
    kit_release(k, 2, false);
    const uint64_t index = kit_function(k)->index;
    expect_status(k, "state=starting open=true");
    kit_run_until(k, RELEASE_SHIFTING, 0, 500);
    expect_share(k, 1, 2, 100);
    kit_run_until(k, RELEASE_SHIFTING, 1, 3000);
    expect_share(k, 1, 2, 500);
    assert_int_equal(kit_current(k), 1);
    kit_run_until(k, RELEASE_DONE, 1, 3000);
    assert_int_equal(kit_current(k), 2);
    assert_int_equal(kit_function(k)->index, index);
    kit_run(k, 1000);
    assert_int_equal(kit_instances(k, 1, NULL), 0);
    assert_int_equal(stats(k).calls_ok + stats(k).running + stats(k).queued, stats(k).calls);
    assert_int_equal(stats(k).releases_promoted, 1);
    expect_status(k, "share=100% share_milli=1000 steps=10%,50% step=2 hold=false by=user/alice "
                     "ended_by=scheduler");
    assert_true(kit_record(k)->figures[SIDE_CANARY].calls >= 250);
    assert_in_range(kit_record(k)->figures[SIDE_OLD].p50_us, 45000, 55000);
}

static void without_traffic_the_steps_end_by_time(void **state)
{
    struct kit *k = *state;
    kit_release(k, 2, false);
    kit_run(k, MINUTE_MS - 1000);
    expect_status(k, "waits_for=50 results of the canary revision (0 so far), or 2 more seconds");
    kit_run_until(k, RELEASE_DONE, 1, 2 * MINUTE_MS + 2000);
}

static void a_held_release_waits_at_each_step(void **state)
{
    struct kit *k = serving(state, 10);
    kit_release(k, 2, true);
    admin(k, "release.promote", "step", "true");
    kit_expect(k, "CONFLICT the canary revision of f has not reached its first step");
    kit_run(k, 8000);
    expect_status(k, "state=held");
    expect_status(k, "waits_for=skep release promote f");
    admin(k, "release.promote", "step", "true");
    expect_share(k, 1, 2, 500);
    kit_run(k, 6000);
    assert_int_equal(kit_current(k), 1);
    admin(k, "release.promote", "revision", "03");
    kit_expect(k, "CONFLICT the canary revision of f is not 03");
    admin(k, "release.promote", "revision", "02ab");
    kit_expect(k, "reply 1 OK");
    assert_int_equal(kit_current(k), 2);
    admin(k, "release.abort", NULL, NULL);
    kit_expect(k, "CONFLICT f has no open release");
}

static void at_most_one_percent_of_equal_revisions_are_rolled_back(void **state)
{
    enum { RELEASES = 1000 };
    static const uint32_t rates[] = {10, 50, 200};
    struct kit *k = *state;
    k->world->spec.concurrency = 8;
    serving_anew(state, 5);
    for (uint32_t n = 0; n < RELEASES; n++) {
        k->revisions[10].fails_milli = k->revisions[11].fails_milli = rates[n % 3];
        kit_release(k, kit_current(k) == 10 ? 11 : 10, false);
        for (uint32_t s = 0;
             s < RELEASE_DOUBT_MAX_S + RELEASE_LAST_DOUBT_MAX_S && release_is_open(kit_record(k));
             s++) {
            kit_run(k, 1000);
        }
    }
    assert_true(k->revisions[10].failed > RELEASES && k->revisions[11].failed > RELEASES);
    assert_int_equal(stats(k).releases_promoted + stats(k).releases_rolled_back, RELEASES);
    assert_in_range(stats(k).releases_rolled_back, 0, RELEASES / 100);
}

static void a_caller_with_a_pattern_gives_both_sides_the_same_requests(void **state)
{
    struct kit *k = serving(state, 1);
    assert_int_equal(kit_deploy(k, 2, (const uint32_t[]){500, 0}, true).code, STATUS_OK);
    kit_run(k, 500);
    uint32_t even = 0;
    for (uint32_t n = 0; n < 200; n++) {
        const uint32_t before = k->revisions[2].sent;
        kit_run(k, KIT_STEP_MS);
        even += n % 2 == 0 && k->revisions[2].sent > before;
    }
    assert_in_range(even, 30, 70);
}

static void an_outage_of_both_sides_rolls_nothing_back(void **state)
{
    struct kit *k = serving(state, 10);
    kit_release(k, 2, false);
    kit_run_until(k, RELEASE_SHIFTING, 1, 6000);
    kit_run(k, 1000);
    k->revisions[1].fails_every = k->revisions[2].fails_every = 1;
    kit_run_until(k, RELEASE_DONE, 1, 6000);
}

static void a_slower_revision_gets_its_longer_timeout(void **state)
{
    struct kit *k = *state;
    k->world->spec.timeout_ms = k->world->spec.startup_timeout_ms = 1000;
    serving_anew(state, 4);
    k->world->spec.timeout_ms = MINUTE_MS;
    k->revisions[2].ms = 10000;
    kit_release(k, 2, true);
    kit_run(k, 30000);
    assert_int_equal(stats(k).calls_timeout, 0);
    assert_true(k->revisions[2].ended > 0);
}

/* ---- Bad revisions ---- */

static void expect_cheap_rollback(struct kit *k, unsigned old, uint64_t limit_ms)
{
    kit_release(k, 2, false);
    kit_run_until(k, RELEASE_BACK, 0, limit_ms);
    k->revisions[2].hangs = false;
    kit_run(k, 3000);
    assert_int_equal(kit_record(k)->cause, RELEASE_CAUSE_FAILURES);
    assert_in_range(k->revisions[2].sent, 3, 10);
    assert_int_equal(kit_current(k), old);
    assert_int_equal(kit_instances(k, 2, NULL), 0);
}

static void a_failing_revision_is_rolled_back_with_its_reason(void **state)
{
    struct kit *k = serving(state, 1);
    k->revisions[2].fails_every = 1;
    expect_cheap_rollback(k, 1, 5000);
    expect_status(k, "state=rolled_back open=false");
    expect_status(k, " invocations failed on the canary revision, and 0 of ");
    expect_status(k, "error=FAILED: KeyError: 'id'");
    user_query(k->world, 1, "why", "f");
    expect_records(k->world, "was rolled back because ");
    user_query(k->world, 1, "alerts", "");
    expect_records(k->world, "release_rolled_back");
    assert_int_equal(kit_deploy(k, 3, NULL, false).code, STATUS_OK);
    user_query(k->world, 1, "alerts", "");
    assert_null(strstr(k->world->records, "release_rolled_back"));
}

static void many_callers_and_a_late_commit_cost_no_more(void **state)
{
    struct kit *k = *state;
    k->world->spec.concurrency = 64;
    serving_anew(state, 400);
    k->revisions[2].fails_every = 1;
    k->lag_ms = 1000;
    expect_cheap_rollback(k, 10, 5000);
}

static void slow_failures_cost_no_more(void **state)
{
    struct kit *k = *state;
    k->world->spec.concurrency = 64;
    serving_anew(state, 100);
    k->revisions[2] = (struct character){.fails_every = 1, .ms = 2000, .code = STATUS_INVALID};
    expect_cheap_rollback(k, 10, 5000);
}

static void a_hanging_revision_outlasts_no_step(void **state)
{
    struct kit *k = *state;
    k->world->spec.timeout_ms = 70000;
    serving_anew(state, 1);
    k->callers = 2;
    k->revisions[2].hangs = true;
    expect_cheap_rollback(k, 10, 5 * MINUTE_MS);
}

static void callers_that_give_up_count_as_failures(void **state)
{
    struct kit *k = serving(state, 10);
    k->revisions[2].hangs = true;
    kit_release(k, 2, false);
    for (uint32_t n = 0; n < 20 && release_is_open(kit_record(k)); n++) {
        k->callers = 10;
        kit_run(k, 500);
        k->callers = 0;
        kit_run(k, 200);
        user_close(k->world, 1);
        user_open(k->world, 1);
    }
    assert_int_equal(kit_record(k)->cause, RELEASE_CAUSE_FAILURES);
}

static void responses_with_5xx_count_as_failures(void **state)
{
    struct kit *k = *state;
    k->http = true;
    k->revisions[1].output = "HTTP/1.1 404 Not Found\r\n\r\n";
    k->revisions[2].output = "HTTP/1.1 503 Unavailable\r\n\r\n";
    expect_cheap_rollback(serving(state, 4), 1, 5000);
    expect_status(k, "error=HTTP status 503");
}

static void the_status_of_a_response_is_found(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        uint32_t status;
    } rows[] = {{"HTTP/1.0 500 x", 500},
                {"HTTP/1.1 200", 200},
                {"HTTP/1.1 101 x\r\n\r\nHTTP/1.1 500", 101},
                {"HTTP/1.1 100 x\r\n\r\nHTTP/1.1 103 y\r\n\r\nHTTP/1.1 502 z", 502},
                {"HTTP/1.1 100 x\r\n\r\n", 0},
                {"HTTP/1.1 100 x", 0},
                {"HTTP/1.1 50", 0},
                {"HTTP/1.1 5x0", 0},
                {"", 0}};
    for (size_t n = 0; n < sizeof rows / sizeof rows[0]; n++) {
        assert_int_equal(streams_http_status(bytes_of(rows[n].text, strlen(rows[n].text))),
                         rows[n].status);
    }
}

static void a_single_failure_delays_the_step_and_then_ends_the_release(void **state)
{
    struct kit *k = *state;
    k->revisions[2].fails_every = 1;
    kit_release(k, 2, false);
    kit_run(k, 500);
    kit_call(k, NULL);
    kit_run(k, 2 * MINUTE_MS);
    expect_status(k, "more seconds, because 1 of 1 invocations failed on the canary revision");
    kit_run_until(k, RELEASE_BACK, 0, 10 * MINUTE_MS);
}

static void a_canary_that_does_not_start_costs_nothing(void **state)
{
    struct kit *k = serving(state, 4);
    k->revisions[2].broken = true;
    kit_release(k, 2, false);
    kit_run_until(k, RELEASE_BACK, 0, 3000);
    assert_int_equal(k->revisions[2].starts, 3);
    expect_status(
        k, "cause=start reason=3 starts of the canary revision failed error=a failed start: exit "
           "code 3: no database");
    assert_int_equal(stats(k).calls_ok + stats(k).running + stats(k).queued, stats(k).calls);
}

static void a_canary_that_keeps_exiting_is_rolled_back(void **state)
{
    struct kit *k = *state;
    k->revisions[2].exits = true;
    kit_release(k, 2, false);
    kit_run_until(k, RELEASE_BACK, 0, 3000);
    assert_int_equal(kit_record(k)->cause, RELEASE_CAUSE_START);
}

/* ---- Durable work ---- */

static void a_failure_on_the_canary_uses_up_no_retry(void **state)
{
    struct kit *k = *state;
    k->backlog = 10;
    k->revisions[2] = (struct character){.fails_every = 1, .ms = 200, .code = STATUS_CRASHED};
    k->world->spec.poison_max = 1;
    expect_cheap_rollback(serving_anew(state, 0), 10, 5000);
    k->backlog = 0;
    kit_run(k, 1000);
    assert_int_equal(stats(k).jobs_dead + stats(k).jobs_queued, 0);
    assert_int_equal(stats(k).attempts_canary_retried, k->revisions[2].failed);
    assert_int_equal(k->revisions[10].ended, stats(k).jobs_done);
}

static void the_retry_runs_on_the_old_revision_and_counts_there(void **state)
{
    struct kit *k = *state;
    k->revisions[1].fails_every = k->revisions[2].fails_every = 1;
    assert_int_equal(kit_deploy(k, 2, (const uint32_t[]){990, 0}, true).code, STATUS_OK);
    kit_run(k, 500);
    user_spawn(k->world, 1, 1, &(struct spawn){.function = "f"});
    kit_run(k, 1000);
    assert_int_equal(k->revisions[2].ended, 1);
    assert_int_equal(k->revisions[1].ended, 1);
    assert_int_equal(stats(k).jobs_dead, 1);
}

static void an_attempt_that_fails_after_an_abort_and_a_leader_change_is_retried(void **state)
{
    struct kit *k = *state;
    k->revisions[2] = (struct character){.fails_every = 1, .ms = 2000};
    kit_release(k, 2, true);
    kit_run(k, 500);
    user_spawn(k->world, 1, 1, &(struct spawn){.function = "f"});
    kit_run(k, 100);
    admin(k, "release.abort", NULL, NULL);
    kit_change_leader(k);
    kit_run(k, 3000);
    assert_int_equal(k->revisions[2].failed, 1);
    assert_int_equal(stats(k).jobs_done, 1);
}

static void a_new_leader_retries_on_the_old_revision(void **state)
{
    struct kit *k = *state;
    k->revisions[2].fails_every = 1;
    assert_int_equal(kit_deploy(k, 2, (const uint32_t[]){990, 0}, true).code, STATUS_OK);
    kit_run(k, 500);
    user_spawn(k->world, 1, 1, &(struct spawn){.function = "f"});
    kit_run(k, KIT_STEP_MS);
    assert_int_equal(k->revisions[2].failed, 1);
    assert_int_equal(k->revisions[1].sent, 0);
    kit_change_leader(k);
    kit_run(k, 3000);
    assert_int_equal(k->revisions[2].ended, 1);
    assert_int_equal(k->revisions[1].ended, 1);
}

static void an_earlier_release_excuses_no_failure_of_a_plain_rollout(void **state)
{
    struct kit *k = *state;
    kit_release(k, 2, true);
    admin(k, "release.abort", NULL, NULL);
    assert_int_equal(kit_deploy(k, 2, NULL, false).code, STATUS_OK);
    kit_call(k, NULL);
    kit_run(k, 500);
    k->revisions[2].fails_every = 1;
    assert_int_equal(kit_deploy(k, 3, NULL, false).code, STATUS_OK);
    user_spawn(k->world, 1, 1, &(struct spawn){.function = "f"});
    kit_run(k, 1000);
    assert_int_equal(k->revisions[2].failed, 1);
    assert_int_equal(stats(k).jobs_dead, 1);
}

/* ---- Leader changes ---- */

static void a_new_leader_resumes_each_step(void **state)
{
    struct kit *k = serving(state, 10);
    kit_release(k, 2, false);
    kit_change_leader(k);
    for (uint32_t step = 0; step < 2; step++) {
        kit_run_until(k, RELEASE_SHIFTING, step, 6000);
        kit_run(k, 1000);
        const uint32_t starts = k->revisions[2].starts;
        kit_change_leader(k);
        kit_run(k, KIT_STEP_MS);
        assert_int_equal(k->revisions[2].starts, starts);
        expect_share(k, 1, 2, step == 0 ? 100 : 500);
    }
    kit_run_until(k, RELEASE_DONE, 1, 6000);
    kit_change_leader(k);
    kit_run(k, 1000);
    assert_int_equal(kit_instances(k, 1, NULL), 0);
}

/* ---- Instances ---- */

static void scaling_max_bounds_both_sides_together(void **state)
{
    struct kit *k = *state;
    k->world->spec.scale_max = 1;
    serving_anew(state, 3);
    kit_release(k, 2, false);
    kit_run_until(k, RELEASE_DONE, 1, MINUTE_MS);
    assert_int_equal(k->slots_max, 1);
    assert_true(k->revisions[2].ended >= 250);
}

static void the_old_revision_scales_during_a_release(void **state)
{
    struct kit *k = *state;
    kit_release(k, 2, true);
    kit_run(k, 500);
    assert_int_equal(kit_instances(k, 1, NULL), 0);
    k->callers = 10;
    expect_share(k, 1, 2, 100);
    assert_true(kit_instances(k, 1, NULL) >= 8);
    admin(k, "release.promote", "step", "true");
    kit_run(k, 1000);
    assert_in_range(kit_instances(k, 2, NULL), 4, 6);
    k->callers = 0;
    kit_run(k, 2 * MINUTE_MS + 5000);
    assert_int_equal(kit_instances(k, 1, NULL), 0);
    assert_int_equal(kit_instances(k, 2, NULL), 1);
}

static void on_a_full_cluster_old_instances_make_room(void **state)
{
    struct kit *k = *state;
    k->world->spec.cpu_millis = WORLD_CPU / 4;
    serving_anew(state, 20);
    assert_int_equal(kit_instances(k, 10, NULL), 4);
    k->ready_min = UINT32_MAX;
    kit_release(k, 2, false);
    kit_run_until(k, RELEASE_SHIFTING, 0, 5000);
    kit_run_until(k, RELEASE_DONE, 1, MINUTE_MS);
    assert_int_equal(k->ready_min, 3);
    assert_int_equal(stats(k).calls_ok + stats(k).running + stats(k).queued, stats(k).calls);
}

static void the_last_old_instance_is_not_evicted(void **state)
{
    struct kit *k = *state;
    k->world->spec.cpu_millis = WORLD_CPU;
    serving_anew(state, 2);
    k->ready_min = UINT32_MAX;
    kit_release(k, 2, false);
    kit_run(k, 1000);
    expect_status(
        k, "waits_for=capacity for the canary revision (1 node: 1 with too little CPU left)");
    kit_run_until(k, RELEASE_BACK, 0, 2 * MINUTE_MS + 1000);
    assert_int_equal(kit_record(k)->cause, RELEASE_CAUSE_CAPACITY);
    assert_int_equal(k->ready_min, 1);
}

/* Acts for a second as the pool's runner, whose provider lists the machines that it has added. */
static void pool_serve(struct kit *k)
{
    struct world *w = k->world;
    const struct catalog_machine *m = core_catalog(w->core)->machines;
    const struct message ask = {.type = MESSAGE_QUERY,
                                .request = ++k->requests,
                                .query = {"pool_orders", "cpu", .state = "a", .limit = 1}};
    char order[64], listed[NAME_BYTES_MAX + 16];
    core_receive(w->core, w->now, 1, &ask);
    if (sscanf(w->records, "order=%63s", order) == 1) {
        struct pair args[] = {{.key = "order", .value = order}, {.key = "id", .value = "i-1"}};
        if (m != NULL && strstr(w->records, "do=list") != NULL) {
            (void)snprintf(listed, sizeof listed, "%s booting", m->name);
            args[1] = (struct pair){.key = "machine", .value = listed};
        }
        const struct message report = {.type = MESSAGE_ADMIN,
                                       .request = ++k->requests,
                                       .admin = {"pool.report", "cpu", args, 2}};
        core_receive(w->core, w->now, 1, &report);
    }
    kit_run(k, 1000);
}

static void a_pool_gets_time_to_add_a_machine_for_the_canary(void **state)
{
    struct kit *k = *state;
    struct world *w = k->world;
    w->spec.cpu_millis = WORLD_CPU;
    w->spec.scale_max = 1;
    serving_anew(state, 1);
    static const char *const settings[][2] = {{"max", "2"}, {"cpu", "1"}, {"memory", "1Gi"}};
    for (size_t n = 0; n < sizeof settings / sizeof settings[0]; n++) {
        user_admin(w, 1, "pool.set", "cpu", settings[n][0], settings[n][1]);
    }
    for (uint32_t s = 0; s < 30; s++) {
        pool_serve(k);
    }
    assert_null(core_catalog(w->core)->machines);
    k->ready_min = UINT32_MAX;
    kit_release(k, 2, false);
    for (uint32_t s = 0; s < 180; s++) { /* Without a pool, the release ends after 120 s. */
        pool_serve(k);
    }
    assert_int_equal(kit_record(k)->state, RELEASE_STARTING);
    assert_int_equal(core_catalog(w->core)->pools->machines_count, 1);
    struct identity who = {.role = ROLE_AGENT};
    (void)snprintf(who.name.text, sizeof who.name.text, "%s",
                   core_catalog(w->core)->machines->name);
    core_peer_open(w->core, w->now, 102, &who); /* the world's agent 2 */
    w->alive[2] = true;
    agent_register_empty(w, 2);
    kit_run_until(k, RELEASE_DONE, 1, MINUTE_MS);
    assert_int_equal(kit_instances(k, 2, who.name.text), 1);
    assert_int_equal(k->ready_min, 1);
}

static void a_release_waits_while_no_node_is_ready(void **state)
{
    struct kit *k = *state;
    k->world->alive[1] = false;
    agent_close(k->world, 1);
    kit_release(k, 2, true);
    kit_run(k, 15 * MINUTE_MS);
    assert_int_equal(kit_record(k)->state, RELEASE_STARTING);
}

static void a_restored_release_waits_for_a_node_that_fits(void **state)
{
    struct kit *k = *state;
    struct buffer b = {0};
    k->world->spec.cpu_millis = 2 * WORLD_CPU;
    kit_release(k, 2, true);
    world_snapshot(k->world, &b);
    kit_apply(
        k,
        (struct command){.type = COMMAND_FUNCTION_DELETE, .command_function_delete = {.name = "f"}},
        STATUS_OK);
    kit_apply(
        k,
        (struct command){.type = COMMAND_RESTORE,
                         .command_restore = {.total = b.size, .data = bytes_of(b.data, b.size)}},
        STATUS_OK);
    buffer_close(&b);
    kit_run(k, 5 * MINUTE_MS);
    assert_int_equal(kit_record(k)->state, RELEASE_STARTING);
    kit_run_until(k, RELEASE_BACK, 0, 10 * MINUTE_MS);
}

static void a_canary_that_never_fits_holds_up_no_start_of_the_old_revision(void **state)
{
    struct kit *k = *state;
    k->world->spec.cpu_millis = 2 * WORLD_CPU;
    kit_release(k, 2, false);
    kit_run(k, 1000);
    kit_call(k, NULL);
    assert_int_equal(kit_instances(k, 1, NULL), 1);
    kit_run_until(k, RELEASE_BACK, 0, 11000);
    assert_non_null(strstr(kit_record(k)->reason, "it never fits"));
}

static void the_canary_takes_all_while_the_old_revision_cannot_start(void **state)
{
    struct kit *k = *state;
    k->revisions[1].broken = true;
    kit_release(k, 2, true);
    kit_run(k, 500);
    k->callers = 4;
    kit_run(k, 2000);
    assert_true(k->revisions[2].ended > 100);
    assert_int_equal(stats(k).calls_ok + stats(k).running + stats(k).queued, stats(k).calls);
    k->revisions[1].broken = false;
    kit_run(k, 4000);
    expect_share(k, 1, 2, 100);
}

static void the_canary_takes_all_while_agents_refuse_the_old_revision(void **state)
{
    struct kit *k = *state;
    k->revisions[1].refused = true;
    kit_release(k, 2, true);
    kit_run(k, 500);
    k->callers = 4;
    kit_run(k, 2000);
    assert_true(k->revisions[2].ended > 100);
    k->revisions[1].refused = false;
    kit_run(k, 11000);
    expect_share(k, 1, 2, 100);
}

static void a_drain_replaces_the_canary_first(void **state)
{
    struct kit *k = *state;
    kit_release(k, 2, true);
    kit_run(k, 500);
    agent_up(k->world, 2);
    k->ready_min = UINT32_MAX;
    user_admin(k->world, 1, "node.drain", "n1", NULL, NULL);
    kit_run(k, 1000);
    assert_int_equal(kit_instances(k, 2, "n1"), 0);
    assert_int_equal(kit_instances(k, 2, "n2"), 1);
    assert_int_equal(k->ready_min, 1);
}

static void a_drain_waits_for_the_old_revision_though_the_canary_never_fits(void **state)
{
    struct kit *k = serving(state, 1);
    k->world->spec.require = &(struct pair){.key = "zone", .value = "none"};
    k->world->spec.require_count = 1;
    agent_up(k->world, 2);
    kit_release(k, 2, true);
    kit_run(k, 500);
    k->revisions[1].broken = true;
    user_admin(k->world, 1, "node.drain", "n1", NULL, NULL);
    kit_run(k, 1000);
    assert_int_equal(kit_instances(k, 1, "n1"), 1);
    assert_int_equal(stats(k).calls_ok + stats(k).running + stats(k).queued, stats(k).calls);
}

static void a_restart_replaces_the_canary_first(void **state)
{
    struct kit *k = *state;
    kit_release(k, 2, true);
    kit_run(k, 500);
    k->ready_min = UINT32_MAX;
    admin(k, "function.restart", NULL, NULL);
    kit_run(k, 1000);
    assert_int_equal(k->revisions[2].starts, 2);
    assert_int_equal(kit_instances(k, 2, NULL), 1);
    assert_int_equal(k->ready_min, 1);
    expect_status(k, "state=held");
}

static void a_restart_fails_while_the_canary_does_not_start_again(void **state)
{
    struct kit *k = serving(state, 4);
    kit_release(k, 2, true);
    kit_run(k, 500);
    k->revisions[2].broken = true;
    admin(k, "function.restart", NULL, NULL);
    kit_run(k, 5000);
    user_query(k->world, 1, "function", "f");
    expect_records(k->world, "restart=failed");
    expect_records(k->world, "restart_why=the canary revision fails");
    assert_int_equal(kit_instances(k, 2, NULL), 1);
    k->revisions[2].broken = false;
    admin(k, "function.restart", NULL, NULL);
    kit_run(k, 1000);
    user_query(k->world, 1, "function", "f");
    expect_records(k->world, "restart=finished");
    expect_status(k, "state=held");
}

static void http_errors_after_a_plain_deploy_raise_an_alert(void **state)
{
    struct kit *k = *state;
    k->http = true;
    k->revisions[1].output = "HTTP/1.1 404 Not Found\r\n\r\n";
    k->revisions[2].output = "HTTP/1.1 500 Internal Server Error\r\n\r\n";
    (void)serving(state, 2);
    user_query(k->world, 1, "function", "f");
    expect_records(k->world, "calls_fail=false");
    assert_int_equal(kit_deploy(k, 2, NULL, false).code, STATUS_OK);
    kit_run(k, 1000);
    user_query(k->world, 1, "alerts", "");
    expect_records(k->world, "the last with an HTTP status of 500 or more; that began with");
}

static void the_alert_names_the_rollback_also_after_an_aborted_fix(void **state)
{
    struct kit *k = serving(state, 2);
    k->revisions[2].fails_every = 1;
    assert_int_equal(kit_deploy(k, 2, NULL, false).code, STATUS_OK);
    kit_run(k, 1000);
    kit_release(k, 3, true);
    admin(k, "release.abort", NULL, NULL);
    user_query(k->world, 1, "alerts", "");
    expect_records(k->world, "skep function rollback f --revision 01");
}

/* ---- Other changes ---- */

static void a_second_release_takes_the_place_of_the_first(void **state)
{
    struct kit *k = serving(state, 10);
    kit_release(k, 2, true);
    kit_run(k, 1000);
    kit_release(k, 3, true);
    kit_run(k, KIT_STEP_MS);
    const uint32_t sent = k->revisions[2].sent;
    expect_share(k, 1, 3, 100);
    assert_int_equal(k->revisions[2].sent, sent);
    assert_int_equal(kit_instances(k, 2, NULL), 0);
}

static void failures_of_a_superseded_canary_are_not_the_old_revisions(void **state)
{
    struct kit *k = *state;
    k->revisions[2] = (struct character){.fails_every = 1, .ms = 500};
    kit_release(k, 2, true);
    kit_run(k, 500);
    kit_call(k, NULL);
    kit_release(k, 3, true);
    kit_run(k, 1000);
    assert_int_equal(k->revisions[2].failed, 1);
    expect_status(k, "old_calls=0 old_failures=0 ");
}

static void a_rollback_without_a_revision_ends_the_release(void **state)
{
    struct kit *k = serving_anew(state, 4);
    kit_release(k, 2, true);
    kit_run(k, 1000);
    admin(k, "function.rollback", NULL, NULL);
    assert_int_equal(kit_current(k), 10);
    expect_status(k, "cause=user reason=the function was rolled back");
    user_query(k->world, 1, "alerts", "");
    assert_null(strstr(k->world->records, "release_rolled_back"));
}

static void a_deleted_function_takes_its_release_along(void **state)
{
    struct kit *k = serving(state, 4);
    kit_release(k, 2, true);
    kit_call(k, "02");
    admin(k, "function.delete", NULL, NULL);
    kit_expect(k, "CONFLICT the revision that the call names has stopped serving");
    kit_run(k, KIT_STEP_MS);
    kit_release(k, 3, true);
    assert_int_equal(kit_current(k), 3);
    assert_null(kit_function(k)->release);
}

/* ---- Calls that name a revision ---- */

static void a_named_revision_gets_the_call_and_no_blame(void **state)
{
    struct kit *k = *state;
    k->revisions[2].fails_every = 1;
    assert_int_equal(kit_deploy(k, 2, (const uint32_t[]){0, 0}, true).code, STATUS_OK);
    for (uint32_t n = 0; n < 20; n++) {
        kit_call(k, "02ab");
        kit_call(k, "01");
        kit_call(k, NULL);
    }
    kit_run(k, 3000);
    assert_int_equal(k->revisions[2].failed, 20);
    assert_int_equal(k->revisions[1].ended, 40);
    expect_status(k, "state=held");
    expect_status(k, " calls=0 failures=0 ");
    kit_call(k, "0");
    kit_expect(k, "INVALID revision 0 is ambiguous");
    kit_call(k, "03");
    kit_expect(
        k, "NOT_FOUND revision 03 is neither the current revision of f nor its canary revision");
}

static void a_call_that_waits_for_the_canary_holds_up_no_other(void **state)
{
    struct kit *k = serving(state, 1);
    k->callers = 0;
    k->revisions[2].broken = true;
    kit_release(k, 2, false);
    kit_call(k, "02");
    const uint64_t ok = stats(k).calls_ok;
    kit_call(k, NULL);
    kit_run(k, 100);
    assert_int_equal(stats(k).calls_ok, ok + 1);
    kit_run_until(k, RELEASE_BACK, 0, 3000);
    kit_expect(k, "CONFLICT the revision that the call names has stopped serving");
}

static void calls_that_name_a_revision_are_bounded(void **state)
{
    struct kit *k = *state;
    k->world->spec.queue_max = 5000;
    serving_anew(state, 0);
    for (uint32_t n = 0; n <= 1024; n++) {
        assert_int_equal(stats(k).calls_limit, 0);
        kit_call(k, "0a");
    }
    assert_int_equal(stats(k).calls_limit, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_good_revision_goes_through_its_steps, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(without_traffic_the_steps_end_by_time, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(a_held_release_waits_at_each_step, kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(a_caller_with_a_pattern_gives_both_sides_the_same_requests,
                                        kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(an_outage_of_both_sides_rolls_nothing_back, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(a_failing_revision_is_rolled_back_with_its_reason,
                                        kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(many_callers_and_a_late_commit_cost_no_more, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(slow_failures_cost_no_more, kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(a_hanging_revision_outlasts_no_step, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(callers_that_give_up_count_as_failures, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(responses_with_5xx_count_as_failures, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(the_status_of_a_response_is_found, kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(a_single_failure_delays_the_step_and_then_ends_the_release,
                                        kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(a_canary_that_does_not_start_costs_nothing, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(a_canary_that_keeps_exiting_is_rolled_back, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(a_failure_on_the_canary_uses_up_no_retry, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(the_retry_runs_on_the_old_revision_and_counts_there,
                                        kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(
            an_attempt_that_fails_after_an_abort_and_a_leader_change_is_retried, kit_setup,
            kit_teardown),
        cmocka_unit_test_setup_teardown(a_new_leader_resumes_each_step, kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(scaling_max_bounds_both_sides_together, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(the_old_revision_scales_during_a_release, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(on_a_full_cluster_old_instances_make_room, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(the_last_old_instance_is_not_evicted, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(a_release_waits_while_no_node_is_ready, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(a_restored_release_waits_for_a_node_that_fits, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(
            a_canary_that_never_fits_holds_up_no_start_of_the_old_revision, kit_setup,
            kit_teardown),
        cmocka_unit_test_setup_teardown(the_canary_takes_all_while_the_old_revision_cannot_start,
                                        kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(a_drain_replaces_the_canary_first, kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(a_second_release_takes_the_place_of_the_first, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(a_rollback_without_a_revision_ends_the_release, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(a_deleted_function_takes_its_release_along, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(a_named_revision_gets_the_call_and_no_blame, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(a_call_that_waits_for_the_canary_holds_up_no_other,
                                        kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(calls_that_name_a_revision_are_bounded, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(a_restart_fails_while_the_canary_does_not_start_again,
                                        kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(http_errors_after_a_plain_deploy_raise_an_alert, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(a_restart_replaces_the_canary_first, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(a_slower_revision_gets_its_longer_timeout, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(an_earlier_release_excuses_no_failure_of_a_plain_rollout,
                                        kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(failures_of_a_superseded_canary_are_not_the_old_revisions,
                                        kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(
            a_drain_waits_for_the_old_revision_though_the_canary_never_fits, kit_setup,
            kit_teardown),
        cmocka_unit_test_setup_teardown(the_alert_names_the_rollback_also_after_an_aborted_fix,
                                        kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(a_new_leader_retries_on_the_old_revision, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(the_canary_takes_all_while_agents_refuse_the_old_revision,
                                        kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(at_most_one_percent_of_equal_revisions_are_rolled_back,
                                        kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(a_pool_gets_time_to_add_a_machine_for_the_canary, kit_setup,
                                        kit_teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
