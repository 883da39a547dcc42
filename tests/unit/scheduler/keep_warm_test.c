/* scaling.idle: auto on the leader. A start takes 50 ms, and so is worth 256 MiB for 42 s. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/instances.h"
#include "tests/unit/scheduler/workload.h"

enum { LARGE_MIB = 256, SMALL_MIB = 16, INSTANCES_MAX = 16 };

/* The agent reports that each instance uses so much memory. */
static void run_s(struct workload *l, unsigned seconds, uint64_t mib)
{
    struct world *w = l->world;
    while (seconds-- > 0) {
        struct instance_usage usages[INSTANCES_MAX];
        struct message m = {.type = MESSAGE_HEARTBEAT, .heartbeat.instances = usages};
        for (const struct instance *i = w->core->instances; i != nullptr; i = i->hh.next) {
            assert_true(m.heartbeat.instances_count < INSTANCES_MAX);
            usages[m.heartbeat.instances_count++] =
                (struct instance_usage){.instance = i->id, .memory_bytes = mib << 20};
        }
        core_receive(w->core, w->now, core_node_peer(w->core, "n1"), &m);
        workload_run(l, 1000);
    }
}

static struct load *add_auto(struct workload *l, struct load load)
{
    l->world->spec.idle_auto = true;
    load.start_ms = 50;
    struct load *added = workload_add(l, load);
    l->world->spec.idle_auto = false;
    return added;
}

static struct load *add_scheduled(struct workload *l, const char *cron)
{
    struct schedule_spec every = {.name = "tick", .cron = cron, .overlap = ""};
    l->world->spec.schedules = &every;
    l->world->spec.schedules_count = 1;
    struct load *added = add_auto(l, (struct load){.name = "timer", .cpu = 100});
    l->world->spec.schedules_count = 0;
    return added;
}

static void expect_why(struct workload *l, const struct load *load, const char *text)
{
    user_query(l->world, 1, "why", load->name);
    expect_records(l->world, text);
}

static void burst(struct workload *l, const struct load *load, unsigned calls)
{
    while (calls-- > 0) {
        workload_call(l, load);
    }
}

/* Ends when the next call of the rhythm is due. */
static void call_every_100_s(struct workload *l, const struct load *load, unsigned times)
{
    while (times-- > 0) {
        workload_call(l, load);
        run_s(l, 100, LARGE_MIB);
    }
}

static void a_fixed_time_learns_nothing(void **state)
{
    struct workload *l = *state;
    struct load *f = workload_add(l, (struct load){.name = "api", .cpu = 100});
    call_every_100_s(l, f, 4);
    assert_int_equal(workload_held(l, f), 0);
    assert_int_equal(f->starts, 4);
}

static void a_rhythm_is_prewarmed_from_its_third_call(void **state)
{
    struct workload *l = *state;
    struct load *f = add_auto(l, (struct load){.name = "api", .cpu = 100});
    call_every_100_s(l, f, 1);
    assert_int_equal(workload_held(l, f), 0);
    workload_call(l, f);
    run_s(l, 59, LARGE_MIB);
    assert_int_equal(workload_held(l, f), 1);
    run_s(l, 11, LARGE_MIB);
    assert_int_equal(workload_held(l, f), 0);
    expect_why(l, f, "stop an instance on n1: idle for 60 s, and 1 of 1 gaps between invocations");
    expect_why(l, f, "a cold start (50 ms) costs as much as 256 MiB for 42 s");
    expect_why(l, f, "an instance will be pre-warmed in 16 s");
    run_s(l, 30, LARGE_MIB);
    assert_int_equal(workload_held(l, f), 1);
    expect_why(l, f,
               "pre-warm an instance on n1: 1 of 1 gaps between invocations lasted 86 to 102 s");
    expect_why(l, f, "1 idle instance is kept for another 3 s");
}

static void an_abandoned_rhythm_is_prewarmed_once(void **state)
{
    struct workload *l = *state;
    struct load *f = add_auto(l, (struct load){.name = "api", .cpu = 100});
    call_every_100_s(l, f, 3);
    const uint32_t starts = f->starts;
    run_s(l, 400, LARGE_MIB);
    assert_int_equal(workload_held(l, f), 0);
    assert_int_equal(f->starts, starts);
    assert_int_equal(l->world->core->awake_count, 0);
}

static void bursts_that_come_back_keep_their_instances(void **state)
{
    struct workload *l = *state;
    struct load *f = add_auto(l, (struct load){.name = "api", .cpu = 100});
    burst(l, f, 8);
    run_s(l, 100, SMALL_MIB);
    assert_int_equal(workload_held(l, f), 0);
    expect_why(l, f, "idle for 60 s, and only one burst has come so far");
    burst(l, f, 4);
    run_s(l, 100, SMALL_MIB);
    assert_int_equal(workload_held(l, f), 4);
    expect_why(l, f, "4 idle instances are kept: the load has repeatedly come back to 4");
    run_s(l, 60, SMALL_MIB);
    assert_int_equal(workload_held(l, f), 1);
    expect_why(l, f, "the recent load needs 1 instance");
}

static void no_level_above_the_maximum_is_recorded(void **state)
{
    struct workload *l = *state;
    struct load *f = add_auto(l, (struct load){.name = "api", .cpu = 100, .max = 2});
    for (unsigned k = 0; k < 2; k++) {
        burst(l, f, 20);
        run_s(l, 100, SMALL_MIB);
    }
    expect_why(l, f, "2 idle instances are kept: the load has repeatedly come back to 2 instances");
}

static void the_minimum_stays(void **state)
{
    struct workload *l = *state;
    struct load *f = add_auto(l, (struct load){.name = "api", .cpu = 100, .min = 2});
    burst(l, f, 5);
    run_s(l, 200, LARGE_MIB);
    assert_int_equal(workload_held(l, f), 2);
}

static void a_schedule_gets_an_instance_just_in_time(void **state)
{
    struct workload *l = *state;
    struct load *f = add_scheduled(l, "@every 10m");
    while (workload_held(l, f) == 0) {
        workload_run(l, 50);
    }
    assert_in_range(l->world->now.unix_ms % 600000, 599000, 599950);
    expect_why(l, f, "pre-warm an instance on n1: a scheduled run is near");
    run_s(l, 4, LARGE_MIB);
    assert_int_equal(f->done, 1);
    assert_int_equal(f->starts, 1);
    assert_int_equal(workload_held(l, f), 0);
    expect_why(l, f, "the next scheduled run is in 600 s");
}

static void a_frequent_schedule_keeps_its_instance(void **state)
{
    struct workload *l = *state;
    struct load *f = add_scheduled(l, "@every 10s");
    run_s(l, 200, SMALL_MIB);
    assert_in_range(f->done, 19, 20);
    assert_int_equal(f->starts, 1);
}

static void a_call_earns_the_floor_beside_a_schedule(void **state)
{
    struct workload *l = *state;
    struct load *f = add_scheduled(l, "@every 10m");
    run_s(l, 100, LARGE_MIB);
    workload_call(l, f);
    run_s(l, 59, LARGE_MIB);
    assert_int_equal(workload_held(l, f), 1);
    run_s(l, 3, LARGE_MIB);
    assert_int_equal(workload_held(l, f), 0);
}

static void held_schedules_get_no_instance(void **state)
{
    struct workload *l = *state;
    workload_set(l, "work.hold", "a test");
    struct load *f = add_scheduled(l, "@every 10s");
    run_s(l, 30, LARGE_MIB);
    assert_int_equal(f->starts, 0);
}

static void a_prewarmed_instance_yields_to_the_lowest_priority(void **state)
{
    struct workload *l = *state;
    struct load *f = add_auto(l, (struct load){.name = "api", .cpu = 1000, .priority = 9});
    struct load *batch =
        workload_add(l, (struct load){.name = "batch", .cpu = 1000, .priority = 1});
    call_every_100_s(l, f, 2);
    assert_int_equal(workload_held(l, f), 1);
    const uint32_t starts = f->starts;
    workload_call(l, batch);
    run_s(l, 1, LARGE_MIB);
    assert_int_equal(batch->done, 1);
    run_s(l, 100, LARGE_MIB);
    assert_int_equal(f->starts, starts);
}

static void a_prewarm_evicts_nothing(void **state)
{
    struct workload *l = *state;
    struct load *f = add_auto(l, (struct load){.name = "api", .cpu = 1000, .priority = 9});
    call_every_100_s(l, f, 1);
    workload_call(l, f);
    run_s(l, 70, LARGE_MIB);
    struct load *batch = workload_add(
        l, (struct load){.name = "batch", .cpu = 1000, .priority = 1, .backlog = 1, .max = 1});
    run_s(l, 30, LARGE_MIB);
    assert_int_equal(f->starts, 2);
    assert_int_equal(batch->starts, 1);
    expect_why(l, f, "no instance is pre-warmed: there is no free capacity for it");
}

static void a_function_that_waits_prevents_no_prewarm_in_what_it_cannot_use(void **state)
{
    struct workload *l = *state;
    workload_add(l, (struct load){.name = "batch", .cpu = 600, .backlog = 5});
    struct load *f = add_auto(l, (struct load){.name = "api", .cpu = 100});
    call_every_100_s(l, f, 2);
    assert_int_equal(workload_held(l, f), 1);
    expect_why(l, f, "pre-warm an instance on n1");
}

static void a_prewarm_names_the_quota_that_prevents_it(void **state)
{
    struct workload *l = *state;
    struct load *f = add_auto(l, (struct load){.name = "team/api", .cpu = 100});
    call_every_100_s(l, f, 1);
    workload_call(l, f);
    run_s(l, 70, LARGE_MIB);
    workload_set(l, "namespace.team.cpu", "1m");
    run_s(l, 30, LARGE_MIB);
    assert_int_equal(f->starts, 2);
    expect_why(l, f, "no instance is pre-warmed: it would exceed a quota of its namespace");
}

static void a_deploy_keeps_the_rhythm_and_a_deletion_ends_it(void **state)
{
    struct workload *l = *state;
    struct load *f = add_auto(l, (struct load){.name = "api", .cpu = 100});
    call_every_100_s(l, f, 1);
    workload_call(l, f);
    run_s(l, 70, LARGE_MIB);
    l->world->spec.idle_auto = true;
    workload_deploy(l, f);
    run_s(l, 1, LARGE_MIB);
    expect_why(l, f, "an instance will be pre-warmed in");
    const struct command end = {
        .type = COMMAND_FUNCTION_DELETE, .by = "", .command_function_delete.name = "api"};
    assert_int_equal(world_apply(l->world, &end).code, STATUS_OK);
    world_run(l->world, 30000);
    assert_null(l->world->core->instances);
}

static void a_deploy_of_the_same_revision_changes_the_rule_and_keeps_the_instance(void **state)
{
    struct workload *l = *state;
    struct load *f = workload_add(l, (struct load){.name = "api", .cpu = 100});
    workload_call(l, f);
    run_s(l, 10, SMALL_MIB);
    l->world->spec.idle_auto = true;
    world_deploy(l->world, "api", l->revisions);
    workload_call(l, f);
    run_s(l, 100, SMALL_MIB);
    assert_int_equal(workload_held(l, f), 1);
    assert_int_equal(f->starts, 1);
    l->world->spec.idle_auto = false;
    world_deploy(l->world, "api", l->revisions);
    run_s(l, 1, SMALL_MIB);
    assert_int_equal(workload_held(l, f), 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, workload_setup, workload_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_fixed_time_learns_nothing),
        TEST(a_rhythm_is_prewarmed_from_its_third_call),
        TEST(an_abandoned_rhythm_is_prewarmed_once),
        TEST(bursts_that_come_back_keep_their_instances),
        TEST(no_level_above_the_maximum_is_recorded),
        TEST(the_minimum_stays),
        TEST(a_schedule_gets_an_instance_just_in_time),
        TEST(a_frequent_schedule_keeps_its_instance),
        TEST(a_call_earns_the_floor_beside_a_schedule),
        TEST(held_schedules_get_no_instance),
        TEST(a_prewarmed_instance_yields_to_the_lowest_priority),
        TEST(a_prewarm_evicts_nothing),
        TEST(a_function_that_waits_prevents_no_prewarm_in_what_it_cannot_use),
        TEST(a_prewarm_names_the_quota_that_prevents_it),
        TEST(a_deploy_keeps_the_rhythm_and_a_deletion_ends_it),
        TEST(a_deploy_of_the_same_revision_changes_the_rule_and_keeps_the_instance),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
