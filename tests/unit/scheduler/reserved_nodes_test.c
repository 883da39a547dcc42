/* Nodes that are reserved for a namespace. Every node has the capacity for four instances. */
#include "scheduler/core/model/node_snapshots.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/reserved_nodes.h"
#include "scheduler/core/scaling/builder_sizes.h"
#include "tests/unit/scheduler/pool_kit.h"

static struct pair team_ml = {.key = "team", .value = "ml"};

static void set(const char *key, const char *value, const char *reply)
{
    forget_lines(provider.world);
    user_admin(provider.world, 1, "setting.set", key, "value", value);
    if (strstr(provider.world->text, reply) == nullptr) {
        fail_msg("\"%s\" lacks \"%s\"", provider.world->text, reply);
    }
}

static struct load *busy(const char *name, uint32_t backlog)
{
    return add((struct load){.name = name, .cpu = 250, .memory = 250, .backlog = backlog});
}

static uint32_t on(const char *node, const char *space)
{
    return reserved_nodes_instances(node_find(provider.world->core, node), space);
}

static const char *owner(const char *node)
{
    return node_find(provider.world->core, node)->reserved_for.text;
}

static void apply(struct command cmd)
{
    cmd.by = "";
    assert_int_equal(world_apply(provider.world, &cmd).code, STATUS_OK);
}

static void create(const char *space)
{
    apply((struct command){.type = COMMAND_NAMESPACE_PUT,
                           .command_namespace_put = {.name = space, .owner = "one"}});
}

/* The agent of the node own0 claims the label team=ml. */
static int two_nodes(void **state)
{
    (void)setup_with_node(state);
    provider.offer.labels = &team_ml;
    provider.offer.labels_count = 1;
    node_add();
    create("ml");
    create("web");
    return 0;
}

static void others_stay_off_whatever_their_manifest_says(void **)
{
    set("namespace.ml.nodes", "own0", "OK ml has 1 node\n");
    busy("web/many", 20);
    provider.world->spec.require = &team_ml;
    provider.world->spec.require_count = 1;
    const struct load *pushy =
        add((struct load){.name = "web/pushy", .cpu = 250, .memory = 250, .min = 1, .priority = 9});
    run(10000);
    assert_int_equal(on("n1", "web"), 4);
    assert_int_equal(on("own0", "web") + pushy->starts, 0);
    ask("why", "web/pushy");
    expect_records(provider.world, "never: 1 node reserved for another namespace (own0)");
    set("namespace.ml.nodes", "", "OK ml has 0 nodes\n");
    run(5000);
    assert_int_equal(on("own0", "web"), 4);
}

static void a_namespace_fills_its_own_nodes_first(void **)
{
    set("namespace.ml.nodes", "own0", "OK");
    add((struct load){.name = "ml/f", .cpu = 250, .memory = 250, .min = 5});
    run(5000);
    assert_int_equal(on("own0", "ml"), 4);
    assert_int_equal(on("n1", "ml"), 1);
}

static void a_confined_namespace_leaves_the_common_nodes(void **)
{
    set("namespace.ml.nodes", "own0", "OK");
    busy("ml/f", 20);
    run(5000);
    set("namespace.ml.confined", "yes", "4 of its instances will leave other nodes\n");
    run(SETTLED_MS);
    assert_int_equal(on("own0", "ml"), 4);
    assert_int_equal(on("n1", "ml"), 0);
    ask("why", "ml/f");
    expect_records(provider.world, "outside the nodes to which its namespace is confined (n1)");
    set("namespace.ml.nodes", "", "warning: it is confined, so it can run nothing\n");
    run(SETTLED_MS);
    assert_int_equal(on("own0", "ml") + on("n1", "ml"), 0);
}

static void instances_of_others_move_away(void **)
{
    add((struct load){.name = "web/f", .cpu = 250, .memory = 250, .min = 4});
    run(5000);
    set("namespace.ml.nodes", "own0", "; 2 instances of other namespaces will leave\n");
    ask("node", "own0");
    expect_records(provider.world, "reserved_for=ml instances_of_others=2 ");
    run(5000);
    assert_int_equal(on("own0", "web"), 0);
    assert_int_equal(on("n1", "web"), 4);
}

static void reserved_nodes_cost_no_share_of_the_common_nodes(void **)
{
    busy("ml/f", 40);
    run(5000);
    set("namespace.ml.nodes", "own0", "OK");
    const struct load *web = busy("web/f", 40);
    run(SETTLED_MS);
    assert_int_equal(on("own0", "ml"), 4);
    assert_int_equal(on("n1", "ml"), 2);
    assert_int_equal(on("n1", "web"), 2);
    assert_int_equal(web->starts, 2);
    set("namespace.ml.nodes", "", "OK");
    run(SETTLED_MS);
    assert_int_equal(workload_held(provider.load, web), 4);
}

static void functions_share_their_namespaces_nodes_evenly(void **)
{
    set("namespace.ml.nodes", "own0", "OK");
    set("namespace.ml.confined", "yes", "OK");
    const struct load *common = busy("web/f", 40), *first = busy("ml/f", 40);
    run(5000);
    const struct load *second = busy("ml/g", 40);
    run(SETTLED_MS);
    assert_int_equal(workload_held(provider.load, first), 2);
    assert_int_equal(second->starts, 2);
    assert_int_equal(common->starts, 4);
}

static void work_on_reserved_nodes_hides_no_alert(void **)
{
    set("namespace.ml.nodes", "own0", "OK");
    add((struct load){.name = "ml/model", .cpu = 10, .memory = 1000, .min = 1});
    add((struct load){.name = "web/model", .cpu = 10, .memory = 900, .min = 1});
    run(5000);
    busy("ml/f", 1);
    run(400000);
    ask("alerts", "");
    expect_records(provider.world, "minimums_block/ml/f");
}

static void only_an_operators_label_reserves(void **)
{
    set("namespace.ml.nodes", "team=ml", "team=ml matches nothing yet (labels in agent.yaml");
    assert_string_equal(owner("own0"), "");
    admin("node.label", "n1", &team_ml, 1);
    assert_string_equal(owner("n1"), "ml");
    assert_string_equal(owner("own0"), "");
}

static void a_node_has_one_namespace(void **)
{
    admin("node.label", "n1", &team_ml, 1);
    set("namespace.ml.nodes", "team=ml, own0", "2 nodes; warning: all nodes are reserved\n");
    set("namespace.web.nodes", "own0", "CONFLICT own0 is reserved already");
    set("namespace.web.nodes", "n1", "warning: this takes nodes from ml");
    assert_string_equal(owner("n1"), "web");
    set("namespace.wbe.nodes", "n7", "NOT_FOUND no namespace is named wbe");
}

static void force_moves_a_node_in_one_step(void **)
{
    struct pair args[] = {{.key = "value", .value = "own0"}, {.key = "force", .value = "yes"}};
    set("namespace.ml.nodes", "n1, own0, n7", "OK");
    admin("setting.set", "namespace.web.nodes", args, 2);
    assert_non_null(strstr(provider.world->text, "this takes nodes from ml"));
    assert_string_equal(owner("own0"), "web");
    assert_string_equal(reserved_nodes_of(catalog(), "ml"), "n1,n7");
    admin("setting.set", "namespace.default.nodes", args, 2);
    assert_null(catalog_setting_find(catalog(), "namespace.web.nodes", nullptr));
}

static void a_node_can_be_reserved_before_it_joins(void **)
{
    set("namespace.ml.nodes", "own1", "warning: own1 matches nothing yet\n");
    const struct load *web = busy("web/f", 40);
    run(5000);
    node_add();
    run(5000);
    assert_int_equal(web->starts, 8);
}

static void a_reserved_pool_grows_only_for_its_namespace(void **)
{
    pool_create("gpu", "5");
    set("namespace.ml.nodes", "pool/gpu", "OK ml has 0 nodes and 1 pool\n");
    set("namespace.ml.confined", "yes", "OK");
    const struct load *web =
        add((struct load){.name = "web/f", .cpu = 250, .memory = 250, .min = 12});
    expect_steady("gpu", 0);
    ask("why", "web/f");
    expect_records(provider.world, "pool gpu has machines reserved for another namespace");
    const struct load *ml = add((struct load){.name = "ml/f", .cpu = 250, .memory = 250, .min = 5});
    expect_steady("gpu", 2);
    assert_int_equal(workload_held(provider.load, ml), 5);
    assert_int_equal(web->starts, 8);
}

static void a_common_pool_ignores_what_is_reserved_or_confined(void **)
{
    pool_create("cpu", "5");
    set("namespace.ml.nodes", "own0", "OK");
    set("namespace.ml.confined", "yes", "OK");
    add((struct load){.name = "web/f", .cpu = 250, .memory = 250, .min = 5});
    expect_steady("cpu", 1);
    add((struct load){.name = "ml/f", .cpu = 250, .memory = 250, .min = 12});
    expect_steady("cpu", 1);
}

static void a_builder_is_sized_for_a_node_that_it_may_use(void **)
{
    struct world *w = provider.world;
    node_add();
    provider.offer.egress = true;
    node_add();
    set("namespace.ml.nodes", "own2", "OK");
    assert_true(
        builder_sizes_choose(w->core, w->now, &(struct function_spec){.name = "ml/b"}).egress);
    assert_false(
        builder_sizes_choose(w->core, w->now, &(struct function_spec){.name = "web/b"}).egress);
}

static void snapshots_of_others_are_deleted(void **)
{
    struct world *w = provider.world;
    struct snapshot_report s = {.function = "f",
                                .revision = world_revision(1),
                                .state = SNAPSHOT_OFFERED,
                                .why = "",
                                .made_ms = w->now.unix_ms};
    node_snapshots_keep(w->core, node_find(w->core, "n1"),
                        &(struct snapshot_inventory){.snapshots = &s, .snapshots_count = 1});
    set("namespace.default.nodes", "n1", "OK");
    assert_null(strstr(w->text, "snapshot_order"));
    set("namespace.default.nodes", "", "OK");
    set("namespace.ml.nodes", "n1", "a1 snapshot_order 0 delete r1\n");
}

static void a_reservation_ends_with_its_namespace(void **)
{
    set("namespace.ml.nodes", "own0", "OK");
    set("namespace.ml.confined", "yes", "OK");
    apply((struct command){.type = COMMAND_NAMESPACE_END, .command_namespace_end.name = "ml"});
    assert_string_equal(owner("own0"), "");
    busy("ml/f", 20);
    run(5000);
    assert_int_equal(on("n1", "ml"), 4);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, two_nodes, workload_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(others_stay_off_whatever_their_manifest_says),
        CASE(a_namespace_fills_its_own_nodes_first),
        CASE(a_confined_namespace_leaves_the_common_nodes),
        CASE(instances_of_others_move_away),
        CASE(reserved_nodes_cost_no_share_of_the_common_nodes),
        CASE(functions_share_their_namespaces_nodes_evenly),
        CASE(work_on_reserved_nodes_hides_no_alert),
        CASE(only_an_operators_label_reserves),
        CASE(a_node_has_one_namespace),
        CASE(force_moves_a_node_in_one_step),
        CASE(a_node_can_be_reserved_before_it_joins),
        CASE(a_reserved_pool_grows_only_for_its_namespace),
        CASE(a_common_pool_ignores_what_is_reserved_or_confined),
        CASE(a_builder_is_sized_for_a_node_that_it_may_use),
        CASE(snapshots_of_others_are_deleted),
        CASE(a_reservation_ends_with_its_namespace),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
