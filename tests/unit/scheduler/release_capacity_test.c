/* The instances of a canary release: scaling, capacity, pools, drains and restarts. */
#include "scheduler/core/base/core_internal.h"
#include "scheduler/state/pools.h"
#include "tests/unit/scheduler/release_kit.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

enum { MINUTE_MS = 60000 };

static void scaling_max_bounds_both_sides_together(void **state)
{
    struct kit *k = *state;
    k->world->spec.scale_max = 1;
    kit_serving(state, 10, 3);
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
    assert_int_equal(kit_instances(k, 1, nullptr), 0);
    k->callers = 10;
    kit_expect_share(k, 1, 2, 100);
    assert_true(kit_instances(k, 1, nullptr) >= 8);
    kit_admin(k, "release.promote", "step", "true");
    kit_run(k, 1000);
    assert_in_range(kit_instances(k, 2, nullptr), 4, 6);
    k->callers = 0;
    kit_run(k, 2 * MINUTE_MS + 5000);
    assert_int_equal(kit_instances(k, 1, nullptr), 0);
    assert_int_equal(kit_instances(k, 2, nullptr), 1);
}

static void on_a_full_cluster_old_instances_make_room(void **state)
{
    struct kit *k = *state;
    k->world->spec.cpu_millis = WORLD_CPU / 4;
    kit_serving(state, 10, 20);
    assert_int_equal(kit_instances(k, 10, nullptr), 4);
    k->ready_min = UINT32_MAX;
    kit_release(k, 2, false);
    kit_run_until(k, RELEASE_SHIFTING, 0, 5000);
    kit_run_until(k, RELEASE_DONE, 1, MINUTE_MS);
    assert_int_equal(k->ready_min, 3);
    assert_int_equal(kit_stats(k).calls_ok + kit_stats(k).running + kit_stats(k).queued,
                     kit_stats(k).calls);
}

static void the_last_old_instance_is_not_evicted(void **state)
{
    struct kit *k = *state;
    k->world->spec.cpu_millis = WORLD_CPU;
    kit_serving(state, 10, 2);
    k->ready_min = UINT32_MAX;
    kit_release(k, 2, false);
    kit_run(k, 1000);
    kit_expect_status(
        k, "waits_for=capacity for the canary revision (1 node: 1 with too little CPU left)");
    kit_run_until(k, RELEASE_BACK, 0, 2 * MINUTE_MS + 1000);
    assert_int_equal(kit_record(k)->cause, RELEASE_CAUSE_CAPACITY);
    assert_int_equal(k->ready_min, 1);
}

static void a_large_canary_does_not_evict_the_last_two_old_instances_together(void **state)
{
    struct kit *k = *state;
    k->world->spec.cpu_millis = WORLD_CPU / 2;
    kit_serving(state, 10, 20);
    k->ready_min = UINT32_MAX;
    k->world->spec.cpu_millis = WORLD_CPU;
    kit_release(k, 2, false);
    kit_run_until(k, RELEASE_BACK, 0, 2 * MINUTE_MS + 1000);
    assert_int_equal(k->ready_min, 2);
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
        if (m != nullptr && strstr(w->records, "do=list") != nullptr) {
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
    w->spec.memory_bytes = WORLD_MEMORY;
    w->spec.scale_max = 1;
    kit_serving(state, 10, 1);
    static const char *const settings[][2] = {{"max", "2"}, {"cpu", "1"}, {"memory", "1Gi"}};
    for (size_t n = 0; n < countof(settings); n++) {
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
    struct buffer b = {};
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
    kit_call(k, nullptr);
    assert_int_equal(kit_instances(k, 1, nullptr), 1);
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
    assert_int_equal(kit_stats(k).calls_ok + kit_stats(k).running + kit_stats(k).queued,
                     kit_stats(k).calls);
    k->revisions[1].broken = false;
    kit_run(k, 4000);
    kit_expect_share(k, 1, 2, 100);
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
    kit_expect_share(k, 1, 2, 100);
}

static void a_drain_replaces_the_canary_first(void **state)
{
    struct kit *k = *state;
    kit_release(k, 2, true);
    kit_run(k, 500);
    agent_up(k->world, 2);
    k->ready_min = UINT32_MAX;
    user_admin(k->world, 1, "node.drain", "n1", nullptr, nullptr);
    kit_run(k, 1000);
    assert_int_equal(kit_instances(k, 2, "n1"), 0);
    assert_int_equal(kit_instances(k, 2, "n2"), 1);
    assert_int_equal(k->ready_min, 1);
}

static void a_drain_waits_for_the_old_revision_though_the_canary_never_fits(void **state)
{
    struct kit *k = kit_serving(state, 1, 1);
    k->world->spec.require = &(struct pair){.key = "zone", .value = "none"};
    k->world->spec.require_count = 1;
    agent_up(k->world, 2);
    kit_release(k, 2, true);
    kit_run(k, 500);
    k->revisions[1].broken = true;
    user_admin(k->world, 1, "node.drain", "n1", nullptr, nullptr);
    kit_run(k, 1000);
    assert_int_equal(kit_instances(k, 1, "n1"), 1);
    assert_int_equal(kit_stats(k).calls_ok + kit_stats(k).running + kit_stats(k).queued,
                     kit_stats(k).calls);
}

static void a_restart_replaces_the_canary_first(void **state)
{
    struct kit *k = *state;
    kit_release(k, 2, true);
    kit_run(k, 500);
    k->ready_min = UINT32_MAX;
    kit_admin(k, "function.restart", nullptr, nullptr);
    kit_run(k, 1000);
    assert_int_equal(k->revisions[2].starts, 2);
    assert_int_equal(kit_instances(k, 2, nullptr), 1);
    assert_int_equal(k->ready_min, 1);
    kit_expect_status(k, "state=held");
}

static void a_restart_fails_while_the_canary_does_not_start_again(void **state)
{
    struct kit *k = kit_serving(state, 1, 4);
    kit_release(k, 2, true);
    kit_run(k, 500);
    k->revisions[2].broken = true;
    kit_admin(k, "function.restart", nullptr, nullptr);
    kit_run(k, 5000);
    user_query(k->world, 1, "function", "f");
    expect_records(k->world, "restart=failed");
    expect_records(k->world, "restart_why=the canary revision fails");
    assert_int_equal(kit_instances(k, 2, nullptr), 1);
    k->revisions[2].broken = false;
    kit_admin(k, "function.restart", nullptr, nullptr);
    kit_run(k, 1000);
    user_query(k->world, 1, "function", "f");
    expect_records(k->world, "restart=finished");
    kit_expect_status(k, "state=held");
}

static void a_restart_is_not_finished_while_a_release_has_no_instance(void **state)
{
    struct kit *k = *state;
    k->revisions[2].refused = true;
    kit_release(k, 2, true);
    kit_admin(k, "function.restart", nullptr, nullptr);
    kit_run(k, 500);
    user_query(k->world, 1, "function", "f");
    expect_records(k->world, "restart=running");
    k->revisions[2].refused = false;
    kit_run(k, 10000);
    user_query(k->world, 1, "function", "f");
    expect_records(k->world, "restart=finished");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        KIT_TEST(scaling_max_bounds_both_sides_together),
        KIT_TEST(the_old_revision_scales_during_a_release),
        KIT_TEST(on_a_full_cluster_old_instances_make_room),
        KIT_TEST(the_last_old_instance_is_not_evicted),
        KIT_TEST(a_large_canary_does_not_evict_the_last_two_old_instances_together),
        KIT_TEST(a_pool_gets_time_to_add_a_machine_for_the_canary),
        KIT_TEST(a_release_waits_while_no_node_is_ready),
        KIT_TEST(a_restored_release_waits_for_a_node_that_fits),
        KIT_TEST(a_canary_that_never_fits_holds_up_no_start_of_the_old_revision),
        KIT_TEST(the_canary_takes_all_while_the_old_revision_cannot_start),
        KIT_TEST(the_canary_takes_all_while_agents_refuse_the_old_revision),
        KIT_TEST(a_drain_replaces_the_canary_first),
        KIT_TEST(a_drain_waits_for_the_old_revision_though_the_canary_never_fits),
        KIT_TEST(a_restart_replaces_the_canary_first),
        KIT_TEST(a_restart_is_not_finished_while_a_release_has_no_instance),
        KIT_TEST(a_restart_fails_while_the_canary_does_not_start_again),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
