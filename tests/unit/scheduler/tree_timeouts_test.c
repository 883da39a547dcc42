/* Parents that time out while their children are queued. */
#include "tests/unit/scheduler/tree_kit.h"

#include "scheduler/core/invocations/calls.h"
#include "scheduler/core/invocations/outcomes.h"
#include "scheduler/core/invocations/queued_children.h"

enum { TIMEOUT_MS = 60000 };

static const struct job *parent;

static void parent_starts(const char *callee, uint32_t retries)
{
    w->spec.retries_max = retries;
    DEPLOY("parent", .timeout_ms = TIMEOUT_MS, .calls = {{callee}});
    user_spawns("parent");
    parent = running("parent")->job;
}

static void model_is_busy(void)
{
    w->spec.queue_max = 100;
    DEPLOY("model", .max = 1, .timeout_ms = 10 * LONG_MS);
    user_spawns("model");
}

static struct id128 parent_awaits_the_busy_model(uint32_t retries)
{
    model_is_busy();
    parent_starts("model", retries);
    return awaits(running("parent"), "model", 0);
}

/* An agent ends the waits of an attempt before it sends the result. */
static void timeout_send(const struct attempt *a)
{
    const struct nested_parent *p;
    while ((p = nested_parent_find(w->core, a->id, a->instance->id)) != nullptr) {
        if (p->waits->call != nullptr) {
            calls_fail_queued(w->core, w->now, p->waits->call, STATUS_CANCELED, "");
        } else {
            outcomes_fail_waiter(w->core, p->waits->waiter, STATUS_CANCELED, "");
        }
    }
    result_send_as(a, STATUS_TIMEOUT);
}

static void parent_times_out(void)
{
    const struct attempt *a = running("parent");
    world_run(w, TIMEOUT_MS - (w->now.mono_us - a->sent_us) / 1000);
    timeout_send(a);
    settle();
}

static void expect_parent(uint32_t failures, const char *message)
{
    struct arena a = {};
    struct state_job s;
    jobs_content(&w->core->catalog.jobs, parent, &a, &s);
    const char *cause = strstr(s.message, "its children");
    assert_string_equal(cause != nullptr ? cause : "", message);
    assert_int_equal(parent->failures, failures);
    arena_close(&a);
}

static void expect_free_retry(void)
{
    expect_parent(0, "its children were queued, so no retry was used");
    assert_non_null(parent->running);
}

/* ---- Timeouts that use no retry ---- */

static void a_parent_outlasts_a_long_queue(void **)
{
    const struct id128 child = parent_awaits_the_busy_model(1);
    for (int k = 0; k < 2 * QUEUED_CHILDREN_REPEATS_MAX; k++) {
        parent_times_out();
        expect_free_retry();
        wait_send(running("parent"), child);
    }
    assert_int_equal(running("parent")->instance->health.failures, 0);
    assert_int_equal(w->core->stats.attempts_lost, 0);
    finish(running("model"));
    finish(running("model"));
    finish(running("parent"));
    assert_int_equal(parent->state, INVOCATION_DONE);
}

static void a_queued_grandchild_costs_no_retry(void **)
{
    model_is_busy();
    DEPLOY("middle", .calls = {{"model"}});
    parent_starts("middle", 1);
    (void)awaits(running("parent"), "middle", 0);
    calls(running("middle"), "model");
    parent_times_out();
    expect_free_retry();
}

static void a_child_that_has_started_late_costs_no_retry(void **)
{
    (void)parent_awaits_the_busy_model(1);
    settle_for(TIMEOUT_MS / 2);
    finish(running("model"));
    parent_times_out();
    expect_free_retry();
}

static void a_child_that_is_queued_only_at_the_end_costs_no_retry(void **)
{
    model_is_busy();
    parent_starts("model", 1);
    world_run(w, TIMEOUT_MS - SETTLE_MS - 1000);
    call_send(running("parent"), "model");
    parent_times_out();
    expect_free_retry();
}

static void a_child_that_waits_for_capacity_costs_no_retry(void **)
{
    DEPLOY("train", .memory = 600);
    DEPLOY("model", .memory = 600);
    user_spawns("train");
    parent_starts("model", 1);
    (void)awaits(running("parent"), "model", 0);
    parent_times_out();
    expect_free_retry();
}

static void a_timeout_that_the_agent_does_not_report_costs_no_retry(void **)
{
    (void)parent_awaits_the_busy_model(1);
    settle_for(TIMEOUT_MS + 4 * SETTLE_MS);
    expect_free_retry();
}

static void a_timeout_right_after_a_leader_change_costs_no_retry(void **)
{
    (void)parent_awaits_the_busy_model(1);
    parent->running->attempt_term--;
    leader_change();
    timeout_send(running("parent"));
    settle();
    expect_free_retry();
}

static void a_timeout_without_a_leader_costs_no_retry(void **)
{
    (void)parent_awaits_the_busy_model(1);
    world_follow(w, "");
    world_lead(w, WORLD_TERM);
    agent_register_empty(w, 1);
    agent_durable_result(w, 1, 2, 1, 2, STATUS_TIMEOUT, "");
    settle();
    expect_free_retry();
}

/* ---- Timeouts that count ---- */

static void a_short_queue_does_not_excuse_a_slow_child(void **)
{
    (void)parent_awaits_the_busy_model(1);
    finish(running("model"));
    parent_times_out();
    expect_parent(1, "");
}

static void an_error_beside_a_queued_child_uses_a_retry(void **)
{
    (void)parent_awaits_the_busy_model(1);
    result_send_as(running("parent"), STATUS_FAILED);
    expect_parent(1, "");
}

static void a_parent_without_retries_runs_once(void **)
{
    (void)parent_awaits_the_busy_model(0);
    parent_times_out();
    expect_parent(1, "its children were queued");
    assert_int_equal(parent->state, INVOCATION_DEAD);
}

static void model_never_starts(void)
{
    parent_starts("model", 1);
    (void)awaits(running("parent"), "model", 0);
    parent_times_out();
    expect_parent(1, "its children were queued for a function that cannot start");
}

static void a_child_that_fits_no_node_uses_a_retry(void **)
{
    DEPLOY("model", .memory = 2 * WORLD_MEMORY);
    model_never_starts();
}

static void a_child_that_exceeds_the_quota_uses_a_retry(void **)
{
    DEPLOY("model", .memory = 600);
    set("namespace.default.memory", "500");
    model_never_starts();
}

static void a_child_whose_starts_fail_uses_a_retry(void **)
{
    broken = 7;
    DEPLOY("model", 7);
    model_never_starts();
}

static void expect_death_after_the_free_attempts(void)
{
    expect_parent(2, "its children were queued");
    assert_int_equal(parent->state, INVOCATION_DEAD);
    assert_int_equal(parent->attempts, QUEUED_CHILDREN_REPEATS_MAX + 2);
}

static void a_parent_that_spawns_other_children_in_each_attempt_ends(void **)
{
    model_is_busy();
    parent_starts("model", 1);
    for (int k = 0; k < QUEUED_CHILDREN_REPEATS_MAX + 2; k++) {
        (void)awaits(running("parent"), "model", 0);
        parent_times_out();
    }
    expect_death_after_the_free_attempts();
}

static void a_parent_whose_child_a_minimum_keeps_out_ends(void **)
{
    DEPLOY("kept", .memory = 600, .min = 1);
    DEPLOY("model", .memory = 600);
    parent_starts("model", 1);
    const struct id128 child = awaits(running("parent"), "model", 0);
    for (int k = 0; k < QUEUED_CHILDREN_REPEATS_MAX + 2; k++) {
        wait_send(running("parent"), child);
        parent_times_out();
    }
    expect_death_after_the_free_attempts();
}

/* ---- Calls ---- */

static void the_timeout_of_a_call_names_its_queued_children(void **)
{
    model_is_busy();
    DEPLOY("parent", .timeout_ms = TIMEOUT_MS, .calls = {{"model"}});
    user_calls("parent", nullptr);
    calls(running("parent"), "model");
    timeout_send(running("parent"));
    assert_true(said("TIMEOUT ; its children were queued\n"));
}

static void fewer_parents_run_after_their_calls_were_queued(void **)
{
    enum { PARENTS = 6 };
    model_is_busy();
    parent_starts("model", 1);
    for (int k = 1; k < PARENTS; k++) {
        user_spawns("parent");
    }
    const struct function_state *f = function_state_find(w->core, "parent");
    const struct attempt *first[PARENTS];
    const struct instance *i = f->instances;
    for (int k = 0; k < PARENTS; k++, i = i->next) {
        first[k] = i->attempts;
        calls(first[k], "model");
    }
    for (int k = 0; k < PARENTS; k++) {
        timeout_send(first[k]);
    }
    settle();
    assert_int_equal(f->jobs->running, PARENTS / 2);
    user_query(w, 9, "why", "parent");
    expect_records(w, "parent runs only 3 at a time");
    finish(running("parent"));
    assert_int_equal(f->jobs->running, PARENTS / 2 + 1);
    const struct attempt *tight = running("parent");
    calls(tight, "model");
    settle_for(TIMEOUT_MS / 2);
    finish(tight);
    assert_int_equal(f->parents_max, PARENTS / 2 + 1);
    for (int k = 2; k < PARENTS; k++) {
        finish(running("parent"));
    }
    for (int k = 0; k < PARENTS; k++) {
        user_spawns("parent");
    }
    assert_int_equal(f->jobs->running, PARENTS);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_parent_outlasts_a_long_queue),
        TEST(a_queued_grandchild_costs_no_retry),
        TEST(a_child_that_has_started_late_costs_no_retry),
        TEST(a_child_that_is_queued_only_at_the_end_costs_no_retry),
        TEST(a_child_that_waits_for_capacity_costs_no_retry),
        TEST(a_timeout_that_the_agent_does_not_report_costs_no_retry),
        TEST(a_timeout_right_after_a_leader_change_costs_no_retry),
        TEST(a_timeout_without_a_leader_costs_no_retry),
        TEST(a_short_queue_does_not_excuse_a_slow_child),
        TEST(an_error_beside_a_queued_child_uses_a_retry),
        TEST(a_parent_without_retries_runs_once),
        TEST(a_child_that_fits_no_node_uses_a_retry),
        TEST(a_child_that_exceeds_the_quota_uses_a_retry),
        TEST(a_child_whose_starts_fail_uses_a_retry),
        TEST(a_parent_that_spawns_other_children_in_each_attempt_ends),
        TEST(a_parent_whose_child_a_minimum_keeps_out_ends),
        TEST(the_timeout_of_a_call_names_its_queued_children),
        TEST(fewer_parents_run_after_their_calls_were_queued),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
