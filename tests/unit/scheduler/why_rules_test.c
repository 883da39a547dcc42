/* The rule that `skep why` names first, and the alert minimums_block. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/model/functions.h"
#include "tests/unit/scheduler/workload.h"

#include <stdio.h>
#include <string.h>

#define ADD(name_, ...) workload_add(l, (struct load){.name = name_, __VA_ARGS__})
#define COMMAND "skep setting set "

enum { ALERT_MS = 32000 };

static const char *ask(struct workload *l, const char *what, const char *name)
{
    user_query(l->world, 1, what, name);
    forget_lines(l->world);
    return l->world->records;
}

static void expect_first(struct workload *l, const char *name, const char *text)
{
    const char *first = strstr(ask(l, "why", name), "decision=");
    if (first == nullptr || strncmp(first + strlen("decision="), text, strlen(text)) != 0) {
        fail_msg("\"%s\" does not begin:\n%s", text, l->world->records);
    }
}

/* Runs the command that the last answer suggests. */
static void command_follow(struct workload *l)
{
    char key[64], value[32];
    expect_records(l->world, COMMAND);
    assert_int_equal(
        sscanf(strstr(l->world->records, COMMAND), COMMAND "%63s %31[0-9A-Za-z.]", key, value), 2);
    workload_set(l, key, value);
    workload_run(l, 3000);
}

static void starts_take_30_s(struct workload *l, const char *name)
{
    workload_run(l, 150);
    function_state_find(l->world->core, name)->times.start_us = 30000000;
}

/* ---- Rules ---- */

static void a_higher_priority_is_the_order(void **state)
{
    struct workload *l = *state;
    ADD("high", .cpu = 1000, .priority = 9, .backlog = 2);
    workload_run(l, 500);
    ADD("low", .cpu = 500, .backlog = 1);
    workload_run(l, 2000);
    expect_first(l, "low", "Order: high has a higher priority");
    expect_records(l->world, "rule=order");
    expect_first(l, "high", "Order: high already holds all the capacity that it can get; lower");
}

static void a_minimum_that_frees_nothing_useful_is_not_blamed(void **state)
{
    struct workload *l = *state;
    ADD("tiny", .cpu = 10, .min = 1);
    ADD("high", .cpu = 10, .memory = 900, .priority = 9, .min = 1);
    workload_run(l, 500);
    ADD("lab/job", .cpu = 10, .memory = 500, .backlog = 1);
    workload_run(l, ALERT_MS);
    expect_first(l, "lab/job", "Order: a function of another namespace has a higher priority");
    assert_null(strstr(ask(l, "alerts", ""), "minimums_block"));
}

static void a_long_job_is_named_before_a_time_slice(void **state)
{
    struct workload *l = *state;
    ADD("batch", .cpu = 1000, .ms = LONG_MS, .backlog = 1);
    starts_take_30_s(l, "batch");
    workload_run(l, 3000);
    ADD("api", .cpu = 500, .backlog = 1);
    workload_run(l, 2000);
    expect_first(l, "api",
                 "Eviction: batch finishes its running work first, which has at most 299");
    expect_records(l->world, " s left; to start sooner, raise placement.priority");
    expect_records(l->world, "and waits for v");
    expect_records(l->world, "it also waits at least 29");
}

static void short_jobs_wait_for_the_time_slice(void **state)
{
    struct workload *l = *state;
    ADD("batch", .cpu = 1000, .backlog = 2);
    starts_take_30_s(l, "batch");
    workload_run(l, 3000);
    ADD("api", .cpu = 500, .backlog = 1);
    workload_run(l, 2000);
    expect_first(l, "api", "Turns: batch has its time slice for another 29");
}

static void a_new_backlog_is_promised_nothing_of_its_own_instances(void **state)
{
    struct workload *l = *state;
    ADD("old", .cpu = 250, .ms = LONG_MS, .backlog = 3);
    workload_run(l, 1000);
    ADD("new", .cpu = 250, .ms = LONG_MS, .backlog = 9);
    starts_take_30_s(l, "new");
    workload_run(l, 2000);
    expect_first(l, "new", "Eviction: old finishes its running work first, which has at most 29");
    expect_records(l->world, "it evicts no instance until its queue has lasted as long as a start");
}

static void a_deploy_on_a_full_node_replaces_in_place(void **state)
{
    struct workload *l = *state;
    struct load *model = ADD("model", .cpu = 1000, .min = 1, .ms = LONG_MS, .backlog = 1);
    workload_run(l, 1000);
    workload_deploy(l, model);
    workload_run(l, 2000);
    expect_first(l, "model", "Deploys: model replaces an old instance in place");
}

static void the_suggested_quota_admits_the_instance(void **state)
{
    struct workload *l = *state;
    ADD("lab/model", .cpu = 300, .min = 1);
    workload_set(l, "namespace.lab.cpu", "400m");
    workload_run(l, 500);
    struct load *job = ADD("lab/job", .cpu = 200, .backlog = 1);
    workload_run(l, 2000);
    expect_first(l, "lab/job",
                 "Quota: another instance would exceed the quota of namespace lab, where lab/model "
                 "keeps the last");
    expect_records(l->world, "namespace.lab.cpu 500m");
    command_follow(l);
    assert_true(job->done > 0);
    assert_null(strstr(ask(l, "why", "lab/job"), "kind=rule"));
}

/* ---- The alert ---- */

static const char *const models[] = {"shop/a", "shop/b", "shop/c", "shop/d",
                                     "shop/e", "shop/f", "shop/g", "shop/h"};

static void only_the_alert_names_the_minimums(void **state)
{
    struct workload *l = *state;
    for (size_t k = 0; k < 4; k++) {
        ADD(models[k], .cpu = 10, .memory = 250, .min = 1);
    }
    workload_run(l, 500);
    struct load *job = ADD("lab/job", .cpu = 10, .memory = 250, .backlog = 1);
    workload_run(l, 2000);
    assert_null(strstr(ask(l, "alerts", ""), "minimums_block"));
    workload_run(l, ALERT_MS);
    expect_first(l, "lab/job",
                 "Minimums: a function of another namespace keeps the last instance "
                 "of its scaling.min, with no time limit; ask an operator for a quota");
    assert_null(strstr(l->world->records, "shop"));
    assert_null(strstr(ask(l, "function_alerts", "lab/job"), "shop"));
    assert_non_null(strstr(ask(l, "alerts", ""), "minimums_block/lab/job"));
    expect_records(l->world, "kept out by the scaling.min of shop/");
    expect_records(l->world, " and 1 more;");
    expect_records(l->world, "it allows 99% of that namespace's current use");
    expect_records(l->world, "namespace.shop.memory 999");
    command_follow(l);
    assert_true(job->done > 0);
    workload_run(l, ALERT_MS);
    assert_null(strstr(ask(l, "alerts", ""), "minimums_block"));
}

/* To free only what the job requests would leave a part of it on each node. */
static void the_quota_frees_one_node_whatever_the_sizes(void **)
{
    for (uint32_t round = 0; round < 12; round++) {
        void *fixture = nullptr;
        (void)workload_setup(&fixture);
        struct workload *l = fixture;
        agent_up(l->world, 2);
        for (uint32_t k = 0; k < 8; k++) {
            ADD(models[k], .cpu = 10, .memory = 250 - k * round * 37 % 100, .min = 1);
            workload_run(l, 200);
        }
        struct load *job = ADD("lab/job", .cpu = 10, .memory = 1000 - 40 * round, .backlog = 1);
        workload_run(l, ALERT_MS);
        assert_int_equal(job->starts, 0);
        (void)ask(l, "alerts", "");
        command_follow(l);
        assert_true(job->done > 0);
        (void)workload_teardown(&fixture);
    }
}

static void two_namespaces_in_the_way_get_a_quota_each(void **state)
{
    struct workload *l = *state;
    ADD("shop/model", .cpu = 10, .memory = 500, .min = 1);
    ADD("bank/model", .cpu = 10, .memory = 400, .min = 1);
    workload_run(l, 500);
    struct load *job = ADD("lab/job", .cpu = 10, .memory = 800, .backlog = 1);
    workload_run(l, ALERT_MS);
    assert_non_null(strstr(ask(l, "alerts", ""), "shop/model; the quota stops only part"));
    command_follow(l);
    assert_non_null(strstr(ask(l, "alerts", ""), "bank/model; the quota stops enough"));
    command_follow(l);
    assert_true(job->done > 0);
}

static void a_namespace_that_holds_more_gets_no_alert(void **state)
{
    struct workload *l = *state;
    ADD("shop/model", .cpu = 10, .memory = 300, .min = 1);
    ADD("lab/model", .cpu = 10, .memory = 700, .min = 1);
    workload_run(l, 500);
    ADD("lab/job", .cpu = 10, .memory = 300, .backlog = 1);
    workload_run(l, ALERT_MS);
    assert_null(strstr(ask(l, "alerts", ""), "minimums_block"));
    expect_records(l->world, "no_room/lab/job");
}

/* So many instances and waiting functions are not all examined in one pass. */
static void the_alert_stays_between_the_turns_of_a_large_cluster(void **state)
{
    struct workload *l = *state;
    ADD("bank/model", .cpu = 10, .memory = 400, .min = 1);
    struct load *many = ADD("many", .cpu = 1, .priority = 9, .ms = LONG_MS, .max = 550);
    while (many->backlog < many->max) {
        many->backlog += 10;
        workload_run(l, 300);
    }
    for (size_t k = 0; k < 8; k++) {
        ADD(models[k], .cpu = 10, .memory = 300, .backlog = 1);
    }
    workload_run(l, ALERT_MS + 3000);
    for (int pass = 0; pass < 3; pass++) {
        assert_non_null(strstr(ask(l, "alerts", ""), "minimums_block/shop/a"));
    }
}

int main(void)
{
#define LOADED(test) cmocka_unit_test_setup_teardown(test, workload_setup, workload_teardown)
    const struct CMUnitTest tests[] = {
        LOADED(a_higher_priority_is_the_order),
        LOADED(a_minimum_that_frees_nothing_useful_is_not_blamed),
        LOADED(a_long_job_is_named_before_a_time_slice),
        LOADED(short_jobs_wait_for_the_time_slice),
        LOADED(a_new_backlog_is_promised_nothing_of_its_own_instances),
        LOADED(a_deploy_on_a_full_node_replaces_in_place),
        LOADED(the_suggested_quota_admits_the_instance),
        LOADED(only_the_alert_names_the_minimums),
        cmocka_unit_test(the_quota_frees_one_node_whatever_the_sizes),
        LOADED(two_namespaces_in_the_way_get_a_quota_each),
        LOADED(a_namespace_that_holds_more_gets_no_alert),
        LOADED(the_alert_stays_between_the_turns_of_a_large_cluster),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
