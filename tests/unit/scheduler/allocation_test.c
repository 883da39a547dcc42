/* How a full cluster is shared under steady load. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/scaling/victims.h"
#include "tests/unit/scheduler/workload.h"

#include <string.h>

#define ADD(name_, ...) workload_add(l, (struct load){.name = name_, __VA_ARGS__})
#define HELD(load) workload_held(l, load)

static void ask(struct workload *l, const char *what, const char *name)
{
    user_query(l->world, 1, what, name);
    forget_lines(l->world);
}

/* ---- Functions ---- */

static void a_backlog_leaves_a_called_function_its_instance(void **state)
{
    struct workload *l = *state;
    struct load *batch = ADD("batch", .cpu = 250, .backlog = 10);
    workload_run(l, 1000);
    struct load *api = ADD("api", .cpu = 250, .ms = 50, .call_every_ms = 500);
    workload_run(l, 20000);
    assert_int_equal(api->starts, 1);
    assert_int_equal(api->done, 40);
    assert_int_equal(batch->starts, 4);
}

static void backlogs_even_out_and_then_start_nothing(void **state)
{
    struct workload *l = *state;
    struct load *a = ADD("a", .cpu = 100, .backlog = 20);
    workload_run(l, 1000);
    struct load *b = ADD("b", .cpu = 100, .backlog = 20), *c = ADD("c", .cpu = 100, .backlog = 20);
    workload_run(l, 30000);
    assert_int_equal(HELD(a), 4);
    assert_int_equal(HELD(b), 3);
    assert_int_equal(HELD(c), 3);
    assert_int_equal(a->starts + b->starts + c->starts, 16);
}

static void the_first_idle_instance_is_evicted_not_the_longest_job(void **state)
{
    struct workload *l = *state;
    ADD("batch", .cpu = 250, .backlog = 10, .long_attempts = 3);
    workload_run(l, 1000);
    struct load *api = ADD("api", .cpu = 250);
    workload_call(l, api);
    workload_run(l, 1000);
    assert_int_equal(api->done, 1);
    assert_int_equal(workload_interrupted(l), 0);
}

static void a_large_instance_gets_its_victims_together(void **state)
{
    struct workload *l = *state;
    struct load *a = ADD("a", .cpu = 125, .backlog = 10),
                *b = ADD("b", .cpu = 125, .ms = 700, .backlog = 10);
    workload_run(l, 2000);
    struct load *large = ADD("large", .cpu = 750);
    workload_call(l, large);
    workload_run(l, 1500);
    assert_int_equal(large->done, 1);
    assert_int_equal(HELD(a), 1);
    assert_int_equal(HELD(b), 1);
    assert_int_equal(a->starts + b->starts, 8);
}

static void paused_instances_are_not_spare_when_one_resumes(void **state)
{
    struct workload *l = *state;
    struct core *c = l->world->core;
    ADD("batch", .cpu = 250, .ms = 4000, .backlog = 10, .long_attempts = 1);
    workload_run(l, 1000);
    workload_call(l, ADD("large", .cpu = 1000, .timeout_ms = 60000));
    workload_run(l, 10000);
    struct function_state *large = function_state_find(c, "large");
    struct instance *idle[2] = {nullptr, nullptr};
    for (struct instance *i = large->claim.paused; i != nullptr; i = i->paused_next) {
        if (i->inflight == 0 && l->world->now.mono_us - i->used_us > 5000000) {
            idle[idle[0] != nullptr] = i;
        }
    }
    assert_non_null(idle[1]);
    claim_resume(c, idle[0]);
    const struct claimant k = claimant_of(c, l->world->now, large);
    assert_int_equal(victim_assess(&k, idle[0]).verdict.rule, PREEMPT_OVER_SHARE);
    assert_int_equal(victim_assess(&k, idle[1]).verdict.rule, PREEMPT_OVER_SHARE);
}

static void more_functions_than_places_take_turns(void **state)
{
    struct workload *l = *state;
    struct load *all[] = {ADD("a", .cpu = 500, .backlog = 5), ADD("b", .cpu = 500, .backlog = 5),
                          ADD("c", .cpu = 500, .backlog = 5)};
    workload_run(l, 30000);
    for (size_t k = 0; k < 3; k++) {
        assert_in_range(all[k]->done, 40, 80);
        assert_in_range(all[k]->starts, 2, 20);
    }
}

static void new_capacity_goes_to_the_function_that_holds_least(void **state)
{
    struct workload *l = *state;
    struct load *batch = ADD("batch", .cpu = 250, .ms = LONG_MS, .backlog = 20);
    workload_run(l, 500);
    struct load *other = ADD("other", .cpu = 250, .ms = LONG_MS, .backlog = 20);
    workload_run(l, 500);
    agent_up(l->world, 2);
    workload_run(l, 500);
    assert_int_equal(HELD(batch), 4);
    assert_int_equal(HELD(other), 4);
}

static void a_short_queue_interrupts_nothing_but_a_lasting_one_does(void **state)
{
    struct workload *l = *state;
    struct load *api = ADD("api", .cpu = 500, .min = 1, .ms = 100);
    workload_run(l, 200);
    ADD("low", .cpu = 500, .priority = 1, .ms = LONG_MS, .backlog = 1);
    for (int k = 0; k < 5; k++) {
        workload_run(l, 1000);
        workload_call(l, api);
        workload_call(l, api);
    }
    workload_run(l, 1000);
    assert_int_equal(workload_interrupted(l), 0);
    api->call_every_ms = 50;
    workload_run(l, 1000);
    assert_int_equal(workload_interrupted(l), 1);
}

static void a_paused_instance_resumes_when_the_claim_ends(void **state)
{
    struct workload *l = *state;
    struct load *api = ADD("api", .cpu = 900, .max = 1, .concurrency = 10, .long_attempts = 1);
    workload_spawn(l, api);
    workload_run(l, 500);
    workload_call(l, ADD("other", .cpu = 250, .timeout_ms = 3000));
    workload_run(l, 2000);
    workload_call(l, api);
    workload_run(l, 500);
    assert_int_equal(api->done, 0);
    workload_run(l, 1500);
    assert_int_equal(api->done, 1);
    assert_int_equal(api->starts, 1);
}

static void short_work_backfills_while_a_large_instance_waits(void **state)
{
    struct workload *l = *state;
    ADD("slow", .cpu = 250, .ms = 60000, .backlog = 1);
    struct load *quick = ADD("quick", .cpu = 250, .backlog = 10),
                *whole = ADD("whole", .cpu = 1000);
    workload_run(l, 30000);
    workload_call(l, whole);
    const uint32_t before = quick->done;
    workload_run(l, 20000);
    assert_true(quick->done - before > 150);
    workload_run(l, 12000);
    assert_int_equal(whole->done, 1);
}

/* ---- Namespaces ---- */

static void namespaces_share_by_weight_however_many_functions_they_have(void **state)
{
    struct workload *l = *state;
    struct load *many[] = {ADD("many/a", .cpu = 50, .backlog = 30),
                           ADD("many/b", .cpu = 50, .backlog = 30),
                           ADD("many/c", .cpu = 50, .backlog = 30)};
    struct load *one = ADD("one/a", .cpu = 50, .backlog = 30);
    workload_run(l, 5000);
    assert_int_equal(HELD(one), 10);
    workload_set(l, "namespace.one.weight", "3");
    workload_run(l, 5000);
    assert_int_equal(HELD(one), 15);
    assert_int_equal(HELD(many[0]) + HELD(many[1]) + HELD(many[2]), 5);
    ask(l, "namespace", "one");
    expect_records(l->world, "weight=3 share_percent=75 fair_share_percent=75 "
                             "cpu_reserved_millis=750 memory_reserved_bytes=15 gpu");
    expect_records(l->world, "cpu_requested_millis=750");
}

/* Two places are left for three instances. If the third of `small` paid for the second of `wide`,
 * which ranks later, `other` would evict `small`, `wide` would evict `other`, and `small`
 * `wide`. */
static void siblings_of_unequal_shapes_and_a_stranger_come_to_rest(void **state)
{
    struct workload *l = *state;
    struct load *small = ADD("a/small", .cpu = 70, .max = 3, .backlog = 20),
                *wide = ADD("a/wide", .cpu = 70, .memory = 190, .max = 2, .backlog = 20),
                *other = ADD("b/other", .cpu = 70, .max = 7, .backlog = 20);
    ADD("c/fixed", .cpu = 230, .priority = 9, .ms = LONG_MS, .backlog = 1);
    workload_run(l, 10000);
    const uint32_t starts = small->starts + wide->starts + other->starts;
    workload_run(l, 20000);
    assert_int_equal(small->starts + wide->starts + other->starts, starts);
    assert_int_equal(HELD(small), 3);
    assert_int_equal(HELD(wide), 2);
    assert_int_equal(HELD(other), 6);
}

static void scaling_min_is_cut_to_the_share_of_its_namespace(void **state)
{
    struct workload *l = *state;
    struct load *warm = ADD("warm/a", .cpu = 100, .memory = 100, .min = 100);
    workload_run(l, 500);
    struct load *other = ADD("other/a", .cpu = 100, .memory = 100, .backlog = 20);
    workload_run(l, 5000);
    assert_int_equal(HELD(warm), 5);
    assert_int_equal(HELD(other), 5);
}

static void a_quota_holds_at_any_priority_and_is_shared_by_rank(void **state)
{
    struct workload *l = *state;
    workload_set(l, "namespace.default.cpu", "500m");
    struct load *batch = ADD("batch", .cpu = 100, .priority = 9, .backlog = 20);
    workload_run(l, 2000);
    assert_int_equal(batch->starts, 5);
    ask(l, "why", "batch");
    expect_records(l->world, "the quota namespace.default.cpu is 500m, and 500m is in use");
    ask(l, "namespace_usage", "default");
    expect_records(l->world, "resource=cpu_millis used=500 limit=500");
    struct load *large = ADD("large", .cpu = 400, .priority = 9);
    workload_call(l, large);
    workload_run(l, 1500);
    assert_int_equal(large->done, 1);
    assert_int_equal(HELD(batch), 1);
}

static void a_lowered_quota_evicts_the_surplus_first_and_interrupts_nothing(void **state)
{
    struct workload *l = *state;
    struct load *warm = ADD("warm", .cpu = 100, .min = 3),
                *batch = ADD("batch", .cpu = 100, .backlog = 20);
    workload_run(l, 1000);
    workload_set(l, "namespace.default.memory", "5");
    workload_run(l, 1000);
    assert_int_equal(HELD(warm), 3);
    assert_int_equal(HELD(batch), 2);
    workload_set(l, "namespace.default.memory", "0");
    workload_run(l, 1000);
    assert_int_equal(HELD(warm) + HELD(batch), 0);
    ask(l, "alerts", "");
    expect_records(l->world, "namespace.default.memory is 0B, and one instance requests 1B");
    workload_set(l, "namespace.default.memory", "");
    workload_run(l, 1000);
    assert_int_equal(HELD(warm) + HELD(batch), 10);
    assert_int_equal(workload_interrupted(l), 0);
}

static void a_rolling_update_exceeds_a_quota_by_one_instance(void **state)
{
    struct workload *l = *state;
    workload_set(l, "namespace.default.cpu", "300m");
    struct load *api = ADD("api", .cpu = 100, .min = 3);
    workload_run(l, 500);
    workload_deploy(l, api);
    for (int k = 0; k < 100; k++) {
        workload_run(l, 50);
        assert_in_range(HELD(api), 3, 4);
    }
    assert_int_equal(api->starts, 6);
    assert_int_equal(HELD(api), 3);
}

static void a_rolling_update_ends_where_a_quota_admits_less_than_the_minimum(void **state)
{
    struct workload *l = *state;
    workload_set(l, "namespace.default.cpu", "200m");
    struct load *api = ADD("api", .cpu = 100, .min = 3);
    workload_run(l, 500);
    workload_deploy(l, api);
    workload_run(l, 20000);
    assert_int_equal(api->starts, 4);
    assert_int_equal(HELD(api), 2);
    user_admin(l->world, 1, "function.restart", "api", nullptr, nullptr);
    workload_run(l, 20000);
    assert_int_equal(api->starts, 6);
    assert_int_equal(HELD(api), 2);
}

static void a_revision_larger_than_a_quota_is_refused(void **state)
{
    struct workload *l = *state;
    struct errmsg msg;
    workload_set(l, "namespace.default.gpus", "1");
    struct function_spec spec = {.name = "f", .cpu_millis = 1, .gpu_count = 1};
    assert_int_equal(core_quota_check(l->world->core, &spec, &msg).code, STATUS_OK);
    spec.gpu_count = 2;
    assert_int_equal(core_quota_check(l->world->core, &spec, &msg).code, STATUS_INVALID);
    assert_string_equal(msg.text, "f could never start: the quota namespace.default.gpus is 1, and "
                                  "one instance requests 2");
}

static void reclaim_after_interrupts_only_other_namespaces_above_their_share(void **state)
{
    struct workload *l = *state;
    struct load *sim = ADD("sim/run", .cpu = 250, .ms = LONG_MS, .backlog = 10);
    workload_run(l, 500);
    workload_set(l, "placement.reclaim_after", "5s");
    struct load *own = ADD("sim/other", .cpu = 250, .backlog = 1);
    workload_run(l, 10000);
    own->backlog = 0;
    struct load *shop = ADD("shop/job", .cpu = 250, .ms = LONG_MS, .backlog = 10);
    workload_run(l, 4500);
    assert_int_equal(workload_interrupted(l), 0);
    workload_run(l, 20000);
    assert_int_equal(workload_interrupted(l), 2);
    assert_int_equal(HELD(sim), 2);
    assert_int_equal(HELD(shop), 2);
}

static void a_function_is_not_starved_by_the_share_of_its_namespace(void **state)
{
    struct workload *l = *state;
    struct load *one = ADD("a/one", .cpu = 250, .memory = 250, .min = 1),
                *two = ADD("a/two", .cpu = 250, .memory = 250, .min = 1);
    workload_run(l, 200);
    ADD("b/batch", .cpu = 250, .memory = 250, .backlog = 10);
    struct load *late = ADD("a/late", .cpu = 250, .memory = 250);
    workload_run(l, 1000);
    workload_spawn(l, late);
    workload_run(l, 59000);
    assert_int_equal(late->done, 0);
    workload_run(l, 3000);
    assert_int_equal(late->done, 1);
    assert_int_equal(one->starts + two->starts, 2);
}

static void a_large_and_a_small_function_that_starve_both_get_a_turn(void **state)
{
    struct workload *l = *state;
    ADD("a/one", .cpu = 250, .memory = 250, .min = 1);
    ADD("a/two", .cpu = 250, .memory = 250, .min = 1);
    ADD("b/slow", .cpu = 250, .memory = 250, .ms = 8000, .max = 2, .backlog = 10);
    workload_run(l, 1000);
    agent_up(l->world, 2);
    ADD("a/three", .cpu = 250, .memory = 250, .min = 1);
    ADD("a/four", .cpu = 250, .memory = 250, .min = 1);
    ADD("b/long", .cpu = 250, .memory = 250, .ms = LONG_MS, .backlog = 1);
    ADD("b/fast", .cpu = 250, .memory = 250, .max = 1, .backlog = 10);
    struct load *large = ADD("a/large", .cpu = 500, .memory = 500),
                *small = ADD("a/small", .cpu = 250, .memory = 250);
    workload_run(l, 4000);
    workload_spawn(l, large);
    workload_run(l, 500);
    workload_spawn(l, small);
    workload_run(l, 59000);
    assert_int_equal(large->done + small->done, 0);
    workload_run(l, 12000);
    assert_int_equal(large->done + small->done, 1);
    workload_run(l, 70000);
    assert_int_equal(large->done + small->done, 2);
}

static void a_small_function_does_not_pay_for_a_large_one_of_its_namespace(void **state)
{
    struct workload *l = *state;
    struct load *large = ADD("a/large", .cpu = 600, .max = 1, .backlog = 2);
    struct load *api = ADD("a/api", .cpu = 100, .max = 1, .ms = 50, .call_every_ms = 500);
    workload_run(l, 1000);
    ADD("b/batch", .cpu = 100, .backlog = 20);
    workload_run(l, 19000);
    assert_int_equal(api->done, 40);
    assert_int_equal(api->starts + large->starts, 2);
}

static void short_calls_use_a_granted_quota_until_the_claimant_has_a_node(void **state)
{
    struct workload *l = *state;
    struct load *api = ADD("a/api", .cpu = 100, .max = 1, .ms = 50, .call_every_ms = 500);
    workload_set(l, "namespace.a.cpu", "500m");
    workload_run(l, 1000);
    struct load *batch = ADD("b/batch", .cpu = 100, .backlog = 20, .long_attempts = 9);
    workload_run(l, 1000);
    struct load *large = ADD("a/large", .cpu = 500);
    workload_spawn(l, large);
    workload_run(l, 18000);
    assert_int_equal(api->done, 40);
    assert_int_equal(api->starts, 2);
    batch->long_attempts = 0;
    workload_run(l, 3000);
    assert_int_equal(large->done, 1);
    assert_int_equal(workload_interrupted(l), 0);
}

/* ---- Deploys and drains ---- */

static void a_broken_revision_costs_one_old_instance_at_most(void **state)
{
    struct workload *l = *state;
    struct load *api = ADD("api", .cpu = 250, .memory = 250, .min = 3);
    workload_run(l, 500);
    struct load *batch = ADD("batch", .cpu = 250, .memory = 250, .ms = LONG_MS, .backlog = 10);
    workload_run(l, 500);
    api->broken = true;
    workload_deploy(l, api);
    for (int k = 0; k < 200; k++) {
        workload_run(l, 100);
        assert_true(HELD(api) >= 2);
    }
    assert_true(api->starts > 4);
    assert_int_equal(HELD(batch), 1);
}

static void a_deploy_evicts_the_old_instance_that_is_idle_first(void **state)
{
    struct workload *l = *state;
    struct load *batch = ADD("batch", .cpu = 500, .backlog = 10, .long_attempts = 1);
    workload_run(l, 1000);
    workload_deploy(l, batch);
    workload_run(l, 1000);
    assert_int_equal(batch->starts, 3);
}

static void a_deploy_takes_its_surge_from_a_backlog(void **state)
{
    struct workload *l = *state;
    struct load *api = ADD("api", .cpu = 250, .min = 1);
    ADD("batch", .cpu = 250, .backlog = 10);
    workload_run(l, 1000);
    workload_deploy(l, api);
    for (int k = 0; k < 40; k++) {
        workload_run(l, 50);
        ask(l, "function", "api");
        assert_null(strstr(l->world->records, "serving=0"));
    }
    assert_int_equal(api->starts, 2);
}

static void a_deploy_evicts_nothing_for_an_old_instance_that_stops_as_idle(void **state)
{
    struct workload *l = *state;
    struct load *api = ADD("api", .cpu = 250, .priority = 9, .idle_ms = 1000);
    workload_call(l, api);
    workload_run(l, 500);
    ADD("batch", .cpu = 250, .max = 3, .ms = LONG_MS, .backlog = 3);
    const struct instance *old = function_state_find(l->world->core, "api")->instances;
    workload_run(l, (old->used_us + 950000 - l->world->now.mono_us) / 1000);
    assert_int_equal(HELD(api), 1);
    workload_deploy(l, api);
    workload_run(l, 500);
    assert_int_equal(HELD(api), 0);
    assert_int_equal(workload_interrupted(l), 0);
}

static void a_draining_instance_counts_for_neither_min_nor_max(void **state)
{
    struct workload *l = *state;
    struct load *api = ADD("api", .cpu = 250, .min = 1, .max = 1, .concurrency = 10,
                           .idle_ms = 1000, .long_attempts = 1);
    workload_spawn(l, api);
    workload_run(l, 500);
    agent_up(l->world, 2);
    user_admin(l->world, 1, "node.drain", "n1", nullptr, nullptr);
    workload_run(l, 30000);
    workload_call(l, api);
    workload_run(l, 500);
    assert_int_equal(api->done, 1);
    assert_int_equal(api->starts, 2);
}

static void a_replaced_instance_does_not_serve_again(void **state)
{
    struct workload *l = *state;
    struct load *api =
        ADD("api", .cpu = 250, .max = 1, .concurrency = 10, .idle_ms = 1000, .long_attempts = 1);
    workload_spawn(l, api);
    workload_run(l, 500);
    agent_up(l->world, 2);
    user_admin(l->world, 1, "node.drain", "n1", nullptr, nullptr);
    workload_run(l, 20000);
    assert_int_equal(api->starts, 2);
    workload_call(l, api);
    workload_run(l, 600);
    assert_int_equal(api->done, 1);
    assert_int_equal(api->starts, 3);
}

/* ---- Limits ---- */

static void work_that_a_tenant_limit_holds_back_starts_no_instance(void **state)
{
    struct workload *l = *state;
    workload_set(l, "tenant.default.running", "1");
    struct load *work = ADD("work", .cpu = 100, .ms = LONG_MS, .idle_ms = 1000, .backlog = 30);
    workload_run(l, 500);
    struct load *other = ADD("other", .cpu = 100, .backlog = 30);
    user_spawn(l->world, 1, 1, &(struct spawn){.function = "work", .priority = 9});
    workload_run(l, 10000);
    assert_int_equal(work->starts, 1);
    assert_int_equal(other->starts, 0);
    work->user = 2; /* Another tenant has a limit of its own. */
    work->backlog += 5;
    workload_run(l, 5000);
    assert_int_equal(work->starts, 2);
}

static void work_that_a_rate_holds_back_interrupts_nothing(void **state)
{
    struct workload *l = *state;
    ADD("low", .cpu = 250, .priority = 1, .ms = LONG_MS, .backlog = 4);
    workload_run(l, 500);
    struct load *mail = ADD("mail", .cpu = 250, .rate_milli = 100, .backlog = 30);
    workload_run(l, 25000);
    assert_int_equal(mail->done, 3);
    assert_int_equal(workload_interrupted(l), 1);
}

static void take_turns(struct workload *l, const char *key, const char *value)
{
    workload_set(l, key, value);
    struct load *first = ADD("first", .cpu = 100, .backlog = 20);
    workload_run(l, 2000);
    struct load *second = ADD("second", .cpu = 100, .backlog = 20);
    first->done = 0;
    workload_run(l, 20000);
    assert_true(first->done > 10);
    assert_in_range(second->done, first->done * 3 / 4, first->done * 5 / 4);
}

static void functions_take_turns_under_a_tenant_limit(void **state)
{
    take_turns(*state, "tenant.default.running", "4");
}

static void functions_take_turns_under_a_tenant_rate(void **state)
{
    take_turns(*state, "tenant.default.rate", "2/s");
}

static void functions_take_turns_under_a_namespace_limit(void **state)
{
    take_turns(*state, "namespace.default.running", "1");
}

static void a_function_that_cannot_start_holds_no_turn(void **state)
{
    struct workload *l = *state;
    workload_set(l, "tenant.default.running", "1");
    struct load *batch = ADD("batch", .cpu = 100, .backlog = 5);
    ADD("huge", .cpu = 2000, .backlog = 1);
    ADD("broken", .cpu = 100, .backlog = 1, .broken = true);
    workload_run(l, 10000);
    assert_true(batch->done > 25);
}

/* ---- Explanations ---- */

static void why_names_the_holder_and_the_awaited_attempt(void **state)
{
    struct workload *l = *state;
    ADD("batch", .cpu = 250, .ms = LONG_MS, .backlog = 10);
    workload_run(l, 10000);
    workload_call(l, ADD("api", .cpu = 250));
    workload_run(l, 2000);
    ask(l, "why", "api");
    expect_records(l->world, "api has 0 instances and priority 5, and has lacked capacity for 2 s; "
                             "namespace default holds 100% of the cluster");
    expect_records(l->world, "batch, with priority 5, holds 4 instances (CPU 1, memory 4B)");
    expect_records(l->world, "it will evict 1 instance on n1, or others that become idle first, "
                             "and waits for v");
    expect_records(l->world, " of batch, which has run for 11 s and has at most 2989 s left");
}

static void why_remembers_who_held_the_capacity_when_a_call_timed_out(void **state)
{
    struct workload *l = *state;
    ADD("batch", .cpu = 500, .ms = LONG_MS, .backlog = 1);
    ADD("lab/secret", .cpu = 500, .ms = LONG_MS, .backlog = 1);
    workload_run(l, 500);
    workload_call(l, ADD("api", .cpu = 250, .timeout_ms = 4000));
    workload_run(l, 10000);
    ask(l, "why", "api");
    assert_null(strstr(l->world->records, "kind=holders"));
    expect_records(l->world, "a call timed out in the queue; batch, with priority 5, holds 1 "
                             "instance (CPU 500m, memory 1B); other namespaces hold 1 instance");
    assert_null(strstr(l->world->records, "secret"));
}

static void why_hides_the_functions_of_other_namespaces(void **state)
{
    struct workload *l = *state;
    ADD("lab/secret", .cpu = 250, .ms = LONG_MS, .backlog = 10);
    workload_run(l, 1000);
    workload_call(l, ADD("api", .cpu = 250));
    ask(l, "why", "api");
    expect_records(l->world, "other namespaces hold 4 instances");
    expect_records(l->world, "waits for an attempt of a function of another namespace");
    assert_null(strstr(l->world->records, "secret"));
    assert_null(strstr(l->world->records, "lab"));
}

static void why_says_what_keeps_each_instance(void **state)
{
    struct workload *l = *state;
    ADD("high", .cpu = 250, .memory = 250, .priority = 9, .min = 1);
    ADD("equal", .cpu = 250, .memory = 250, .ms = LONG_MS, .backlog = 1);
    workload_run(l, 500);
    ADD("batch", .cpu = 250, .memory = 250, .backlog = 10);
    workload_run(l, 2000);
    ask(l, "why", "batch");
    expect_records(l->world, "it evicts no instance: 2 are its own; 1 is of a higher priority; 1 "
                             "is within the fair share of their function");
}

static void the_alert_names_the_function_whose_calls_time_out(void **state)
{
    struct workload *l = *state;
    ADD("batch", .cpu = 250, .ms = LONG_MS, .backlog = 10);
    workload_run(l, 500);
    struct load *api = ADD("api", .cpu = 250, .call_every_ms = 5000, .timeout_ms = 4000);
    workload_run(l, 40000);
    ask(l, "alerts", "");
    expect_records(l->world, "calls_time_out/api");
    expect_records(l->world, "7 calls timed out while they waited for an instance");
    assert_null(strstr(l->world->records, "batch"));
    api->call_every_ms = 0;
    workload_run(l, 65000);
    ask(l, "alerts", "");
    assert_null(strstr(l->world->records, "api"));
}

int main(void)
{
#define LOADED(test) cmocka_unit_test_setup_teardown(test, workload_setup, workload_teardown)
    const struct CMUnitTest tests[] = {
        LOADED(a_backlog_leaves_a_called_function_its_instance),
        LOADED(backlogs_even_out_and_then_start_nothing),
        LOADED(the_first_idle_instance_is_evicted_not_the_longest_job),
        LOADED(a_large_instance_gets_its_victims_together),
        LOADED(paused_instances_are_not_spare_when_one_resumes),
        LOADED(more_functions_than_places_take_turns),
        LOADED(new_capacity_goes_to_the_function_that_holds_least),
        LOADED(a_short_queue_interrupts_nothing_but_a_lasting_one_does),
        LOADED(a_paused_instance_resumes_when_the_claim_ends),
        LOADED(short_work_backfills_while_a_large_instance_waits),
        LOADED(namespaces_share_by_weight_however_many_functions_they_have),
        LOADED(siblings_of_unequal_shapes_and_a_stranger_come_to_rest),
        LOADED(scaling_min_is_cut_to_the_share_of_its_namespace),
        LOADED(a_quota_holds_at_any_priority_and_is_shared_by_rank),
        LOADED(a_lowered_quota_evicts_the_surplus_first_and_interrupts_nothing),
        LOADED(a_rolling_update_exceeds_a_quota_by_one_instance),
        LOADED(a_rolling_update_ends_where_a_quota_admits_less_than_the_minimum),
        LOADED(a_revision_larger_than_a_quota_is_refused),
        LOADED(reclaim_after_interrupts_only_other_namespaces_above_their_share),
        LOADED(a_function_is_not_starved_by_the_share_of_its_namespace),
        LOADED(a_large_and_a_small_function_that_starve_both_get_a_turn),
        LOADED(a_small_function_does_not_pay_for_a_large_one_of_its_namespace),
        LOADED(short_calls_use_a_granted_quota_until_the_claimant_has_a_node),
        LOADED(a_broken_revision_costs_one_old_instance_at_most),
        LOADED(a_deploy_evicts_the_old_instance_that_is_idle_first),
        LOADED(a_deploy_takes_its_surge_from_a_backlog),
        LOADED(a_deploy_evicts_nothing_for_an_old_instance_that_stops_as_idle),
        LOADED(a_draining_instance_counts_for_neither_min_nor_max),
        LOADED(a_replaced_instance_does_not_serve_again),
        LOADED(work_that_a_tenant_limit_holds_back_starts_no_instance),
        LOADED(work_that_a_rate_holds_back_interrupts_nothing),
        LOADED(functions_take_turns_under_a_tenant_limit),
        LOADED(functions_take_turns_under_a_tenant_rate),
        LOADED(functions_take_turns_under_a_namespace_limit),
        LOADED(a_function_that_cannot_start_holds_no_turn),
        LOADED(why_names_the_holder_and_the_awaited_attempt),
        LOADED(why_hides_the_functions_of_other_namespaces),
        LOADED(why_says_what_keeps_each_instance),
        LOADED(why_remembers_who_held_the_capacity_when_a_call_timed_out),
        LOADED(the_alert_names_the_function_whose_calls_time_out),
    };
    return cmocka_run_group_tests_name("allocation", tests, nullptr, nullptr);
}
