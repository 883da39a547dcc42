/* Which machines a pool keeps when it shrinks, and when it replaces them. */
#include "tests/unit/scheduler/pool_kit.h"

#include "proto/node_checks.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/state/settings.h"

/* On how many nodes the function has instances. */
static uint32_t nodes_of(const char *name)
{
    uint32_t count = 0;
    for (const struct node *n = provider.world->core->nodes; n != nullptr; n = n->hh.next) {
        const struct instance *i = n->instances;
        while (i != nullptr && strcmp(i->function->name, name) != 0) {
            i = i->node_next;
        }
        count += i != nullptr;
    }
    return count;
}

static void pool_begin(const char *machines, const char *max)
{
    pool_create("cpu", max);
    pool_set("cpu", "min", machines);
    run(10000);
}

/* ---- Shrinking ---- */

static void a_minimum_keeps_its_spread(void **)
{
    pool_begin("5", "10");
    provider.world->spec.spread = "node";
    add((struct load){.name = "api", .cpu = 100, .min = 3});
    run(1000);
    pool_set("cpu", "min", "0");
    expect_steady("cpu", 3);
    assert_int_equal(nodes_of("api"), 3);
    ask("why", "pool/cpu");
    expect_records(provider.world, "the emptiest machine stays for the placement.spread of api");
}

static void spread_instances_move_to_nodes_without_their_kind(void **)
{
    pool_begin("4", "10");
    provider.world->spec.spread = "node";
    add((struct load){.name = "a", .cpu = 100, .min = 2});
    add((struct load){.name = "b", .cpu = 100, .min = 2});
    run(1000);
    pool_set("cpu", "min", "0");
    expect_steady("cpu", 2);
    assert_int_equal(nodes_of("a") + nodes_of("b"), 4);
}

static void a_node_that_idle_instances_fill_takes_no_spread_instance(void **)
{
    pool_begin("3", "3");
    provider.world->spec.spread = "node";
    add((struct load){.name = "api", .cpu = 100, .memory = 200, .min = 2});
    run(1000);
    provider.world->spec.spread = "";
    provider.world->spec.anti_affinity = &(struct text){"api"};
    provider.world->spec.anti_affinity_count = 1;
    add((struct load){.name = "large", .cpu = 500, .memory = 500, .min = 1});
    provider.world->spec.anti_affinity_count = 0;
    run(1000);
    struct load *idle = add((struct load){
        .name = "idle", .cpu = 10, .memory = 400, .idle_ms = LONG_MS, .ms = 3000, .backlog = 5});
    run(1000);
    idle->backlog = 0;
    run(SETTLED_MS);
    pool_set("cpu", "min", "0");
    expect_steady("cpu", 3);
}

static void load_that_is_spread_holds_two_machines(void **)
{
    pool_begin("6", "10");
    provider.world->spec.spread = "node";
    add((struct load){.name = "work", .cpu = 100, .ms = 2000, .backlog = 6});
    run(5000);
    assert_int_equal(nodes_of("work"), 6);
    pool_set("cpu", "min", "0");
    run(SETTLED_MS);
    expect_steady("cpu", 2);
    assert_int_equal(nodes_of("work"), 2);
}

static void spread_over_a_label_keeps_a_machine_in_each_zone(void **)
{
    const char *const pools[][2] = {{"a", "zone=a"}, {"b", "zone=b"}};
    for (size_t k = 0; k < 2; k++) {
        pool_create(pools[k][0], "10");
        pool_set(pools[k][0], "label", pools[k][1]);
        pool_set(pools[k][0], "min", "2");
    }
    run(10000);
    provider.world->spec.spread = "zone";
    add((struct load){.name = "api", .cpu = 100, .min = 4});
    run(1000);
    pool_set("a", "min", "0");
    pool_set("b", "min", "0");
    expect_steady("a", 1);
    expect_steady("b", 1);
}

static void an_explicit_idle_holds_its_machine(void **)
{
    pool_create("cpu", "10");
    provider.world->spec.idle_auto = false;
    const struct load *model = add((struct load){.name = "model", .cpu = 100, .idle_ms = 200000});
    workload_call(provider.load, model);
    expect_steady("cpu", 1);
    ask("why", "pool/cpu");
    expect_records(provider.world, "the emptiest machine stays for the scaling.idle of model");
    run(150000);
    expect_steady("cpu", 0);
    assert_int_equal(model->starts, 1);
}

static void idle_instances_move_with_an_explicit_idle(void **)
{
    pool_begin("4", "10");
    provider.world->spec.idle_auto = false;
    struct load *model = add((struct load){
        .name = "model", .cpu = 100, .memory = 500, .idle_ms = LONG_MS, .ms = 5000, .backlog = 4});
    run(2000);
    model->backlog = 0;
    assert_int_equal(nodes_of("model"), 4);
    run(80000);
    pool_set("cpu", "min", "0");
    expect_steady("cpu", 2);
    assert_int_equal(workload_held(provider.load, model), 4);
    assert_int_equal(model->starts, 6);
}

static void moving_idle_instances_need_no_cpu_at_once(void **)
{
    pool_begin("2", "10");
    provider.world->spec.idle_auto = false;
    pool_set("cpu", "max", "2");
    const struct load *model =
        add((struct load){.name = "model", .cpu = 500, .idle_ms = LONG_MS, .min = 8});
    run(SETTLED_MS);
    assert_int_equal(workload_held(provider.load, model), 8);
    user_admin(provider.world, 1, "function.scale", "model", "min", "0");
    pool_set("cpu", "min", "0");
    run(3000);
    pool_set("cpu", "max", "10");
    expect_steady("cpu", 1);
    assert_true(provider.added == 2 && workload_held(provider.load, model) == 8);
}

static void an_idle_instance_with_spread_holds_no_machine(void **)
{
    pool_create("cpu", "10");
    provider.world->spec.spread = "node";
    workload_call(provider.load, add((struct load){.name = "api", .cpu = 100, .idle_ms = LONG_MS}));
    expect_steady("cpu", 0);
}

static void an_idle_instance_brings_no_machine(void **)
{
    pool_create("cpu", "10");
    provider.world->spec.idle_auto = false;
    workload_call(provider.load,
                  add((struct load){.name = "a", .cpu = 100, .memory = 900, .idle_ms = LONG_MS}));
    expect_steady("cpu", 1);
    add((struct load){.name = "b", .cpu = 100, .memory = 900, .min = 1});
    expect_steady("cpu", 1);
    assert_int_equal(provider.added, 1);
}

static void a_machine_with_a_cache_leaves_last(void **)
{
    static struct cache_report cache = {.name = "models", .bytes = 1};
    static struct volume_inventory volumes = {.disk_bytes = 9, .caches = &cache, .caches_count = 1};
    pool_begin("1", "10");
    provider.offer.volumes = &volumes;
    pool_set("cpu", "min", "2");
    run(10000);
    pool_set("cpu", "min", "1");
    expect_steady("cpu", 1);
    assert_true(provider.machines[0].ended);
}

/* ---- Replacing ---- */

static const struct load *only_machine_serves(void)
{
    pool_begin("1", "1");
    const struct load *api = add((struct load){.name = "api", .cpu = 800, .min = 1});
    expect_steady("cpu", 1);
    return api;
}

static void the_successor_exceeds_max_and_serves_first(void **)
{
    const struct load *api = only_machine_serves();
    provider.boot_ms = 20000;
    pool_set("cpu", "option", "type=other");
    run(10000);
    ask("why", "pool/cpu");
    expect_records(provider.world, "1 machine is outdated; each stays until its successor serves, "
                                   "so the pool exceeds its max of 1 by one machine");
    for (unsigned k = 0; k < SETTLED_MS / POLL_MS; k++) {
        assert_true(workload_held(provider.load, api) >= 1 && counts("cpu").all <= 2);
        run(POLL_MS);
    }
    expect_steady("cpu", 1);
    assert_true(provider.machines[0].ended && provider.added == 2);
}

static void a_refused_option_removes_no_machine(void **)
{
    const struct load *api = only_machine_serves();
    provider.error = "invalid";
    pool_set("cpu", "option", "typo=large");
    run(15 * 60000);
    assert_true(counts("cpu").serving == 1 && api->starts == 1 && provider.refused == 1);
    provider.error = nullptr;
    pool_set("cpu", "option", "typo=");
    run(SETTLED_MS);
    expect_steady("cpu", 1);
    assert_int_equal(counts("cpu").outdated, 0);
}

static void a_machine_stays_if_its_successor_cannot_run_its_work(void **)
{
    const struct load *api = only_machine_serves();
    provider.offer.cpu_millis = 500;
    pool_set("cpu", "option", "type=small");
    expect_steady("cpu", 1);
    assert_true(provider.added == 2 && provider.machines[1].ended && api->starts == 1);
    ask("alerts", "");
    expect_records(provider.world, "pool_outdated/pool/cpu");
    expect_records(provider.world, "because its successor would not run api");
}

static void a_pause_of_the_leader_is_no_time_to_boot(void **)
{
    provider.world->core->config.pause_ms = CORE_PAUSE_MS;
    provider.boot_ms = 20000;
    pool_create("cpu", "2");
    pool_set("cpu", "boot_max", "90s");
    pool_set("cpu", "min", "1");
    run(10000);
    assert_int_equal(counts("cpu").booting, 1);
    world_tick(provider.world, 120000);
    expect_steady("cpu", 1);
    assert_int_equal(provider.added, 1);
}

static void a_typo_that_is_corrected_during_the_boot_costs_no_machine(void **)
{
    const struct load *api = only_machine_serves();
    provider.boot_ms = 20000;
    pool_set("cpu", "option", "type=small");
    run(10000);
    pool_set("cpu", "option", "type=large");
    run(15000);
    assert_true(provider.machines[1].ended && !provider.machines[1].joined && api->starts == 1);
    run(SETTLED_MS);
    expect_steady("cpu", 1);
    assert_int_equal(counts("cpu").outdated, 0);
}

static void a_successor_is_judged_after_its_gvisor_probe(void **)
{
    provider.offer.gvisor = "systrap";
    provider.world->spec.isolation = "gvisor";
    const struct load *api = only_machine_serves();
    provider.offer.gvisor = "";
    provider.offer.gvisor_why = NODE_CHECKS_GVISOR_PENDING;
    pool_set("cpu", "option", "type=other");
    run(10000);
    assert_true(counts("cpu").serving == 2 && api->starts == 1);
    provider.offer.gvisor = "systrap";
    provider.offer.gvisor_why = "";
    expect_steady("cpu", 1);
    assert_true(provider.machines[0].ended && provider.added == 2);
}

static void a_machine_that_recovers_is_not_outdated(void **)
{
    provider.offer.gpu = &(struct gpu_inventory){.state = GPU_STATE_NONE};
    pool_begin("1", "1");
    provider.error = "quota";
    provider.offer.no_cells = "no cell starts";
    run(11 * 60000);
    assert_int_equal(counts("cpu").outdated, 1);
    provider.offer.no_cells = "";
    run(SETTLED_MS);
    expect_steady("cpu", 1);
    assert_int_equal(provider.added, 1);
}

static void an_outdated_machine_that_leaves_at_max_gets_a_successor(void **)
{
    const struct load *api = only_machine_serves();
    const struct command drain = {
        .type = COMMAND_MACHINE_MOVE,
        .by = "scheduler",
        .command_machine_move = {provider.machines[0].name, "cpu", MACHINE_LEAVING,
                                 catalog()->machines->moves, "", "its node is lost"}};
    assert_int_equal(world_apply(provider.world, &drain).code, STATUS_OK);
    pool_set("cpu", "option", "type=other");
    run(10000);
    assert_true(api->starts == 2 && provider.added == 2);
}

static void a_setting_replaces_each_machine_once(void **)
{
    pool_begin("3", "3");
    workload_set(provider.load, REPLACE_SETTING, "now");
    run(3 * (uint64_t)SETTLED_MS);
    expect_steady("cpu", 3);
    assert_int_equal(provider.added, 6);
}

static void a_late_refusal_does_not_block_corrected_options(void **)
{
    char id[WORD_BYTES] = "";
    const struct message poll = {
        .type = MESSAGE_QUERY,
        .request = 1,
        .query = {.what = "pool_orders", .name = "cpu", .state = "r", .limit = 1}};
    pool_begin("0", "2");
    pool_set("cpu", "min", "1");
    world_run(provider.world, 100);
    receive(1, &poll);
    expect_records(provider.world, "do=add");
    assert_int_equal(sscanf(provider.world->records, "order=%127s", id), 1);
    world_run(provider.world, 100);
    pool_set("cpu", "option", "type=right");
    struct pair report[] = {{.key = "order", .value = id}, {.key = "error", .value = "invalid"}};
    admin("pool.report", "cpu", report, 2);
    expect_steady("cpu", 1);
}

static void denied_is_retried_every_ten_minutes(void **)
{
    provider.error = "denied";
    pool_begin("1", "1");
    run(11 * 60000);
    assert_int_equal(provider.refused, 2);
    ask("alerts", "");
    expect_records(provider.world, "pool_provider_fails");
    provider.error = nullptr;
    run(10 * 60000);
    expect_steady("cpu", 1);
    ask("alerts", "");
    assert_null(strstr(provider.world->records, "pool_provider_fails"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_minimum_keeps_its_spread),
        TEST(spread_instances_move_to_nodes_without_their_kind),
        TEST(a_node_that_idle_instances_fill_takes_no_spread_instance),
        TEST(load_that_is_spread_holds_two_machines),
        TEST(spread_over_a_label_keeps_a_machine_in_each_zone),
        TEST(an_explicit_idle_holds_its_machine),
        TEST(idle_instances_move_with_an_explicit_idle),
        TEST(moving_idle_instances_need_no_cpu_at_once),
        TEST(an_idle_instance_with_spread_holds_no_machine),
        TEST(an_idle_instance_brings_no_machine),
        TEST(a_machine_with_a_cache_leaves_last),
        TEST(the_successor_exceeds_max_and_serves_first),
        TEST(a_refused_option_removes_no_machine),
        TEST(a_machine_stays_if_its_successor_cannot_run_its_work),
        TEST(a_pause_of_the_leader_is_no_time_to_boot),
        TEST(a_typo_that_is_corrected_during_the_boot_costs_no_machine),
        TEST(a_successor_is_judged_after_its_gvisor_probe),
        TEST(a_machine_that_recovers_is_not_outdated),
        TEST(an_outdated_machine_that_leaves_at_max_gets_a_successor),
        TEST(a_setting_replaces_each_machine_once),
        TEST(a_late_refusal_does_not_block_corrected_options),
        TEST(denied_is_retried_every_ten_minutes),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
