/* Canary releases under load: shares, verdicts and leader changes. */
#include "common/runner/http_head.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/streams.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/releases/release_groups.h"
#include "scheduler/core/releases/release_results.h"
#include "scheduler/core/releases/release_rule.h"
#include "tests/unit/scheduler/release_kit.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

enum { MINUTE_MS = 60000 };

/* ---- Good revisions ---- */

static void a_good_revision_goes_through_its_steps(void **state)
{
    struct kit *k = kit_serving(state, 1, 10);
    kit_release(k, 2, false);
    const uint64_t index = kit_function(k)->index;
    kit_expect_status(k, "state=starting open=true");
    kit_run_until(k, RELEASE_SHIFTING, 0, 500);
    kit_expect_share(k, 1, 2, 100);
    kit_run_until(k, RELEASE_SHIFTING, 1, 3000);
    kit_expect_share(k, 1, 2, 500);
    assert_int_equal(kit_current(k), 1);
    kit_run_until(k, RELEASE_DONE, 1, 3000);
    assert_int_equal(kit_current(k), 2);
    assert_int_equal(kit_function(k)->index, index);
    kit_run(k, 1000);
    assert_int_equal(kit_instances(k, 1, nullptr), 0);
    assert_int_equal(kit_stats(k).calls_ok + kit_stats(k).running + kit_stats(k).queued,
                     kit_stats(k).calls);
    assert_int_equal(kit_stats(k).releases_promoted, 1);
    kit_expect_status(k,
                      "share=100% share_milli=1000 steps=10%,50% step=2 hold=false by=user/alice "
                      "ended_by=scheduler");
    assert_true(kit_record(k)->figures[SIDE_CANARY].calls >= 250);
    assert_in_range(kit_record(k)->figures[SIDE_OLD].p50_us, 45000, 55000);
}

static void an_instance_that_fails_its_probe_is_replaced_on_either_side(void **state)
{
    struct kit *k = kit_serving(state, 1, 2);
    kit_release(k, 2, true);
    kit_run_until(k, RELEASE_SHIFTING, 0, 500);
    struct core *c = k->world->core;
    const struct function_state *f = function_state_find(c, "f");
    for (unsigned canary = 0; canary <= 1; canary++) {
        struct instance *i = f->instances;
        while (i->side != (canary ? f->canary : f->side) || i->state != INSTANCE_READY) {
            i = i->next;
        }
        const struct id128 id = i->id;
        instance_health_note_probe(c, k->world->now, i, 503);
        kit_run(k, 3000);
        assert_null(instance_find(c, id));
        assert_true(kit_instances(k, 1, nullptr) > 0 && kit_instances(k, 2, nullptr) > 0);
    }
    kit_expect_status(k, "open=true");
}

static void the_calls_of_a_lost_node_are_failures_and_roll_nothing_back(void **state)
{
    enum { LOST = 20 };
    struct kit *k = kit_serving(state, 1, 2);
    kit_release(k, 2, false);
    kit_run_until(k, RELEASE_SHIFTING, 0, 500);
    struct core *c = k->world->core;
    struct function_state *f = function_state_find(c, "f");
    for (unsigned n = 0; n < LOST; n++) {
        release_results_lost(c, k->world->now, f, (struct release_tag){f->release_group->key, true},
                             1000);
    }
    kit_run_until(k, RELEASE_DONE, 1, UINT64_C(10) * MINUTE_MS);
    assert_int_equal(kit_record(k)->figures[SIDE_CANARY].failures, LOST);
    assert_int_equal(kit_record(k)->figures[SIDE_OLD].failures, 0);
}

static void without_traffic_the_steps_end_by_time(void **state)
{
    struct kit *k = *state;
    kit_release(k, 2, false);
    kit_run(k, MINUTE_MS - 1000);
    kit_expect_status(k,
                      "waits_for=50 results of the canary revision (0 so far), or 2 more seconds");
    kit_run_until(k, RELEASE_DONE, 1, 2 * MINUTE_MS + 2000);
}

static void a_held_release_waits_at_each_step(void **state)
{
    struct kit *k = kit_serving(state, 1, 10);
    kit_release(k, 2, true);
    kit_admin(k, "release.promote", "step", "true");
    kit_expect(k, "CONFLICT the canary revision of f has not reached its first step");
    kit_run(k, 8000);
    kit_expect_status(k, "state=held");
    kit_expect_status(k, "waits_for=skep release promote f");
    kit_admin(k, "release.promote", "step", "true");
    kit_expect_share(k, 1, 2, 500);
    kit_run(k, 6000);
    assert_int_equal(kit_current(k), 1);
    kit_admin(k, "release.promote", "revision", "03");
    kit_expect(k, "CONFLICT the canary revision of f is not 03");
    kit_admin(k, "release.promote", "revision", "02ab");
    kit_expect(k, "reply 1 OK");
    assert_int_equal(kit_current(k), 2);
    kit_admin(k, "release.abort", nullptr, nullptr);
    kit_expect(k, "CONFLICT f has no open release");
}

static void at_most_one_percent_of_equal_revisions_are_rolled_back(void **state)
{
    enum { RELEASES = 1000 };
    static const uint32_t rates[] = {10, 50, 200};
    struct kit *k = *state;
    k->world->spec.concurrency = 8;
    kit_serving(state, 10, 5);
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
    assert_int_equal(kit_stats(k).releases_promoted + kit_stats(k).releases_rolled_back, RELEASES);
    assert_in_range(kit_stats(k).releases_rolled_back, 0, RELEASES / 100);
}

static void a_caller_with_a_pattern_gives_both_sides_the_same_requests(void **state)
{
    struct kit *k = kit_serving(state, 1, 1);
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
    struct kit *k = kit_serving(state, 1, 10);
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
    kit_serving(state, 10, 4);
    k->world->spec.timeout_ms = MINUTE_MS;
    k->revisions[2].ms = 10000;
    kit_release(k, 2, true);
    kit_run(k, 30000);
    assert_int_equal(kit_stats(k).calls_timeout, 0);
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
    assert_int_equal(kit_instances(k, 2, nullptr), 0);
}

static void a_failing_revision_is_rolled_back_with_its_reason(void **state)
{
    struct kit *k = kit_serving(state, 1, 1);
    k->revisions[2].fails_every = 1;
    expect_cheap_rollback(k, 1, 5000);
    kit_expect_status(k, "state=rolled_back open=false");
    kit_expect_status(k, " invocations failed on the canary revision, and 0 of ");
    kit_expect_status(k, "error=FAILED: KeyError: 'id'");
    user_query(k->world, 1, "why", "f");
    expect_records(k->world, "was rolled back because ");
    user_query(k->world, 1, "alerts", "");
    expect_records(k->world, "release_rolled_back");
    assert_int_equal(kit_deploy(k, 3, nullptr, false).code, STATUS_OK);
    user_query(k->world, 1, "alerts", "");
    assert_null(strstr(k->world->records, "release_rolled_back"));
}

static void many_callers_and_a_late_commit_cost_no_more(void **state)
{
    struct kit *k = *state;
    k->world->spec.concurrency = 64;
    kit_serving(state, 10, 400);
    k->revisions[2].fails_every = 1;
    k->lag_ms = 1000;
    expect_cheap_rollback(k, 10, 5000);
}

static void slow_failures_cost_no_more(void **state)
{
    struct kit *k = *state;
    k->world->spec.concurrency = 64;
    kit_serving(state, 10, 100);
    k->revisions[2] = (struct character){.fails_every = 1, .ms = 2000, .code = STATUS_INVALID};
    expect_cheap_rollback(k, 10, 5000);
}

static void a_hanging_revision_outlasts_no_step(void **state)
{
    struct kit *k = *state;
    k->world->spec.timeout_ms = 70000;
    kit_serving(state, 10, 1);
    k->callers = 2;
    k->revisions[2].hangs = true;
    expect_cheap_rollback(k, 10, 5 * MINUTE_MS);
}

static void callers_that_give_up_count_as_failures(void **state)
{
    struct kit *k = kit_serving(state, 1, 10);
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
    expect_cheap_rollback(kit_serving(state, 1, 4), 1, 5000);
    kit_expect_status(k, "error=HTTP status 503");
}

static void the_status_of_a_response_is_found(void **)
{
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
    for (size_t n = 0; n < countof(rows); n++) {
        assert_int_equal(http_head_status(bytes_of(rows[n].text, strlen(rows[n].text))),
                         rows[n].status);
    }
}

static void a_single_failure_delays_the_step_and_then_ends_the_release(void **state)
{
    struct kit *k = *state;
    k->revisions[2].fails_every = 1;
    kit_release(k, 2, false);
    kit_run(k, 500);
    kit_call(k, nullptr);
    kit_run(k, 2 * MINUTE_MS);
    kit_expect_status(k, "more seconds, because 1 of 1 invocations failed on the canary revision");
    kit_run_until(k, RELEASE_BACK, 0, 10 * MINUTE_MS);
}

static void a_canary_that_does_not_start_costs_nothing(void **state)
{
    struct kit *k = kit_serving(state, 1, 4);
    k->revisions[2].broken = true;
    kit_release(k, 2, false);
    kit_run_until(k, RELEASE_BACK, 0, 3000);
    assert_int_equal(k->revisions[2].starts, 3);
    kit_expect_status(
        k, "cause=start reason=3 starts of the canary revision failed error=a failed start: exit "
           "code 3: no database");
    assert_int_equal(kit_stats(k).calls_ok + kit_stats(k).running + kit_stats(k).queued,
                     kit_stats(k).calls);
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
    expect_cheap_rollback(kit_serving(state, 10, 0), 10, 5000);
    k->backlog = 0;
    kit_run(k, 1000);
    assert_int_equal(kit_stats(k).jobs_dead + kit_stats(k).jobs_queued, 0);
    assert_int_equal(kit_stats(k).attempts_canary_retried, k->revisions[2].failed);
    assert_int_equal(k->revisions[10].ended, kit_stats(k).jobs_done);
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
    assert_int_equal(kit_stats(k).jobs_dead, 1);
}

static void an_attempt_that_fails_after_an_abort_and_a_leader_change_is_retried(void **state)
{
    struct kit *k = *state;
    k->revisions[2] = (struct character){.fails_every = 1, .ms = 2000};
    kit_release(k, 2, true);
    kit_run(k, 500);
    user_spawn(k->world, 1, 1, &(struct spawn){.function = "f"});
    kit_run(k, 100);
    kit_admin(k, "release.abort", nullptr, nullptr);
    kit_change_leader(k);
    kit_run(k, 3000);
    assert_int_equal(k->revisions[2].failed, 1);
    assert_int_equal(kit_stats(k).jobs_done, 1);
}

static void an_attempt_that_outlasts_two_releases_is_retried(void **state)
{
    struct kit *k = *state;
    k->revisions[2] = (struct character){.fails_every = 1, .ms = 2000};
    kit_release(k, 2, true);
    kit_run(k, 500);
    user_spawn(k->world, 1, 1, &(struct spawn){.function = "f"});
    kit_run(k, 100);
    kit_admin(k, "release.abort", nullptr, nullptr);
    kit_release(k, 3, true);
    kit_admin(k, "release.abort", nullptr, nullptr);
    kit_change_leader(k);
    kit_run(k, 3000);
    assert_int_equal(k->revisions[2].failed, 1);
    assert_int_equal(kit_stats(k).jobs_done, 1);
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
    kit_admin(k, "release.abort", nullptr, nullptr);
    assert_int_equal(kit_deploy(k, 2, nullptr, false).code, STATUS_OK);
    kit_call(k, nullptr);
    kit_run(k, 500);
    k->revisions[2].fails_every = 1;
    assert_int_equal(kit_deploy(k, 3, nullptr, false).code, STATUS_OK);
    user_spawn(k->world, 1, 1, &(struct spawn){.function = "f"});
    kit_run(k, 1000);
    assert_int_equal(k->revisions[2].failed, 1);
    assert_int_equal(kit_stats(k).jobs_dead, 1);
}

/* ---- Leader changes ---- */

static void a_new_leader_resumes_each_step(void **state)
{
    struct kit *k = kit_serving(state, 1, 10);
    kit_release(k, 2, false);
    kit_change_leader(k);
    for (uint32_t step = 0; step < 2; step++) {
        kit_run_until(k, RELEASE_SHIFTING, step, 6000);
        kit_run(k, 1000);
        const uint32_t starts = k->revisions[2].starts;
        kit_change_leader(k);
        kit_run(k, KIT_STEP_MS);
        assert_int_equal(k->revisions[2].starts, starts);
        kit_expect_share(k, 1, 2, step == 0 ? 100 : 500);
    }
    kit_run_until(k, RELEASE_DONE, 1, 6000);
    kit_change_leader(k);
    kit_run(k, 1000);
    assert_int_equal(kit_instances(k, 1, nullptr), 0);
}

/* ---- Alerts ---- */

static void http_errors_after_a_plain_deploy_raise_an_alert(void **state)
{
    struct kit *k = *state;
    k->http = true;
    k->revisions[1].output = "HTTP/1.1 404 Not Found\r\n\r\n";
    k->revisions[2].output = "HTTP/1.1 500 Internal Server Error\r\n\r\n";
    (void)kit_serving(state, 1, 2);
    user_query(k->world, 1, "function", "f");
    expect_records(k->world, "calls_fail=false");
    assert_int_equal(kit_deploy(k, 2, nullptr, false).code, STATUS_OK);
    kit_run(k, 1000);
    user_query(k->world, 1, "alerts", "");
    expect_records(k->world, "the last with an HTTP status of 500 or more; that began with");
}

static void the_alert_names_the_rollback_also_after_an_aborted_fix(void **state)
{
    struct kit *k = kit_serving(state, 1, 2);
    k->revisions[2].fails_every = 1;
    assert_int_equal(kit_deploy(k, 2, nullptr, false).code, STATUS_OK);
    kit_run(k, 1000);
    kit_release(k, 3, true);
    kit_admin(k, "release.abort", nullptr, nullptr);
    user_query(k->world, 1, "alerts", "");
    expect_records(k->world, "skep function rollback f --revision 01");
}

/* ---- Other changes ---- */

static void a_second_release_takes_the_place_of_the_first(void **state)
{
    struct kit *k = kit_serving(state, 1, 10);
    kit_release(k, 2, true);
    kit_run(k, 1000);
    kit_release(k, 3, true);
    kit_run(k, KIT_STEP_MS);
    const uint32_t sent = k->revisions[2].sent;
    kit_expect_share(k, 1, 3, 100);
    assert_int_equal(k->revisions[2].sent, sent);
    assert_int_equal(kit_instances(k, 2, nullptr), 0);
}

static void failures_of_a_superseded_canary_are_not_the_old_revisions(void **state)
{
    struct kit *k = *state;
    k->revisions[2] = (struct character){.fails_every = 1, .ms = 500};
    kit_release(k, 2, true);
    kit_run(k, 500);
    kit_call(k, nullptr);
    kit_release(k, 3, true);
    kit_run(k, 1000);
    assert_int_equal(k->revisions[2].failed, 1);
    kit_expect_status(k, "old_calls=0 old_failures=0 ");
}

static void a_rollback_without_a_revision_ends_the_release(void **state)
{
    struct kit *k = kit_serving(state, 10, 4);
    kit_release(k, 2, true);
    kit_run(k, 1000);
    kit_admin(k, "function.rollback", nullptr, nullptr);
    assert_int_equal(kit_current(k), 10);
    kit_expect_status(k, "cause=user reason=the function was rolled back");
    user_query(k->world, 1, "alerts", "");
    assert_null(strstr(k->world->records, "release_rolled_back"));
}

static void a_deleted_function_takes_its_release_along(void **state)
{
    struct kit *k = kit_serving(state, 1, 4);
    kit_release(k, 2, true);
    kit_call(k, "02");
    kit_admin(k, "function.delete", nullptr, nullptr);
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
        kit_call(k, nullptr);
    }
    kit_run(k, 3000);
    assert_int_equal(k->revisions[2].failed, 20);
    assert_int_equal(k->revisions[1].ended, 40);
    kit_expect_status(k, "state=held");
    kit_expect_status(k, " calls=0 failures=0 ");
    kit_call(k, "0");
    kit_expect(k, "INVALID revision 0 is ambiguous");
    kit_call(k, "03");
    kit_expect(
        k, "NOT_FOUND revision 03 is neither the current revision of f nor its canary revision");
}

static void a_call_that_waits_for_the_canary_holds_up_no_other(void **state)
{
    struct kit *k = kit_serving(state, 1, 1);
    k->callers = 0;
    k->revisions[2].broken = true;
    kit_release(k, 2, false);
    kit_call(k, "02");
    const uint64_t ok = kit_stats(k).calls_ok;
    kit_call(k, nullptr);
    kit_run(k, 100);
    assert_int_equal(kit_stats(k).calls_ok, ok + 1);
    kit_run_until(k, RELEASE_BACK, 0, 3000);
    kit_expect(k, "CONFLICT the revision that the call names has stopped serving");
}

static void calls_that_name_a_revision_are_bounded(void **state)
{
    struct kit *k = *state;
    k->world->spec.queue_max = 5000;
    kit_serving(state, 10, 0);
    for (uint32_t n = 0; n <= 1024; n++) {
        assert_int_equal(kit_stats(k).calls_limit, 0);
        kit_call(k, "0a");
    }
    assert_int_equal(kit_stats(k).calls_limit, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        KIT_TEST(a_good_revision_goes_through_its_steps),
        KIT_TEST(an_instance_that_fails_its_probe_is_replaced_on_either_side),
        KIT_TEST(the_calls_of_a_lost_node_are_failures_and_roll_nothing_back),
        KIT_TEST(without_traffic_the_steps_end_by_time),
        KIT_TEST(a_held_release_waits_at_each_step),
        KIT_TEST(at_most_one_percent_of_equal_revisions_are_rolled_back),
        KIT_TEST(a_caller_with_a_pattern_gives_both_sides_the_same_requests),
        KIT_TEST(an_outage_of_both_sides_rolls_nothing_back),
        KIT_TEST(a_slower_revision_gets_its_longer_timeout),
        KIT_TEST(a_failing_revision_is_rolled_back_with_its_reason),
        KIT_TEST(many_callers_and_a_late_commit_cost_no_more),
        KIT_TEST(slow_failures_cost_no_more),
        KIT_TEST(a_hanging_revision_outlasts_no_step),
        KIT_TEST(callers_that_give_up_count_as_failures),
        KIT_TEST(responses_with_5xx_count_as_failures),
        KIT_TEST(the_status_of_a_response_is_found),
        KIT_TEST(a_single_failure_delays_the_step_and_then_ends_the_release),
        KIT_TEST(a_canary_that_does_not_start_costs_nothing),
        KIT_TEST(a_canary_that_keeps_exiting_is_rolled_back),
        KIT_TEST(a_failure_on_the_canary_uses_up_no_retry),
        KIT_TEST(the_retry_runs_on_the_old_revision_and_counts_there),
        KIT_TEST(an_attempt_that_fails_after_an_abort_and_a_leader_change_is_retried),
        KIT_TEST(an_attempt_that_outlasts_two_releases_is_retried),
        KIT_TEST(a_new_leader_retries_on_the_old_revision),
        KIT_TEST(an_earlier_release_excuses_no_failure_of_a_plain_rollout),
        KIT_TEST(a_new_leader_resumes_each_step),
        KIT_TEST(http_errors_after_a_plain_deploy_raise_an_alert),
        KIT_TEST(the_alert_names_the_rollback_also_after_an_aborted_fix),
        KIT_TEST(a_second_release_takes_the_place_of_the_first),
        KIT_TEST(failures_of_a_superseded_canary_are_not_the_old_revisions),
        KIT_TEST(a_rollback_without_a_revision_ends_the_release),
        KIT_TEST(a_deleted_function_takes_its_release_along),
        KIT_TEST(a_named_revision_gets_the_call_and_no_blame),
        KIT_TEST(a_call_that_waits_for_the_canary_holds_up_no_other),
        KIT_TEST(calls_that_name_a_revision_are_bounded),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
