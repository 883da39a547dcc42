/* Operators' labels: what counts for a node, and which instances move. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/version.h"
#include "scheduler/state/catalog_restore.h"
#include "scheduler/state/node_labels.h"
#include "scheduler/state/pools.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>
#include <string.h>

enum { AGENT_PEERS = 100 };

static struct pair zone_a = {.key = "zone", .value = "a"};

static void must(struct world *w, const struct command *cmd)
{
    assert_int_equal(world_apply(w, cmd).code, STATUS_OK);
}

static void label(struct world *w, const char *node, const char *key, const char *value)
{
    user_admin(w, 90, "node.label", node, key, value);
    assert_non_null(strstr(w->text, "u1 reply 90 OK"));
    forget_lines(w);
}

static void expect_node(struct world *w, const char *node, const char *text)
{
    user_query(w, 91, "node", node);
    forget_lines(w);
    expect_records(w, text);
}

static void claims_zone_a(struct world *w, unsigned n)
{
    agent_open(w, n);
    const struct node_register r = {.boot = 1,
                                    .cpu_millis = WORLD_CPU,
                                    .memory_bytes = WORLD_MEMORY,
                                    .labels = &zone_a,
                                    .labels_count = 1};
    agent_register(w, n, &r);
    w->alive[n] = true;
    forget_lines(w);
}

/* The function g requires zone=a, and its only instance is i1 on that node. */
static void have_resident(struct world *w, unsigned node)
{
    w->spec.scale_min = 1;
    w->spec.require = &zone_a;
    w->spec.require_count = 1;
    world_deploy(w, "g", 2);
    world_run(w, 50);
    agent_ready(w, node, 1);
    world_run(w, 2000);
    forget_lines(w);
}

/* ---- What counts ---- */

static void a_recorded_key_cannot_be_claimed_by_any_node(void **state)
{
    struct world *w = *state;
    claims_zone_a(w, 2);
    expect_node(w, "n2", "labels=zone=a label_sources=zone=a (agent) ");
    user_admin(w, 7, "node.label", "n1", "zone", "b");
    expect(w, "u1 reply 7 OK from now on, no node's agent.yaml can set zone\n");
    expect_node(w, "n1", "labels=zone=b label_sources=zone=b (operator) ");
    expect_node(w, "n2", "labels= label_sources=zone=a (agent, ignored) ");
    label(w, "n1", "zone", "");
    expect_node(w, "n2", "labels=zone=a ");
}

static void expect_start_for(struct world *w, const char *function, const char *value,
                             const char *line)
{
    static struct pair wanted;
    wanted = (struct pair){.key = "node", .value = value};
    w->spec.scale_min = 1;
    w->spec.require = &wanted;
    w->spec.require_count = 1;
    forget_lines(w);
    world_deploy(w, function, 2);
    world_run(w, 50);
    assert_non_null(strstr(w->text, line));
    forget_lines(w);
}

static void the_key_node_matches_a_name_and_an_explicit_label(void **state)
{
    struct world *w = *state;
    claims_zone_a(w, 2);
    expect_start_for(w, "g", "n2", "a2 start i1 g");
    expect_start_for(w, "h", "n1", "a1 start i2 h");
    label(w, "n2", "node", "large");
    expect_start_for(w, "k", "large", "a2 start i3 k");
    expect_start_for(w, "m", "n2", "a2 start i4 m");
    expect_node(w, "n1", "labels= ");
}

static void a_pool_labels_its_nodes_unless_their_own_record_does(void **state)
{
    struct world *w = *state;
    struct pair labels[] = {{.key = "disk", .value = "ssd"}, {.key = "zone", .value = "p"}};
    struct pool_spec spec = {.name = "asg",
                             .size = &(struct machine_size){.gpu_model = ""},
                             .labels = labels,
                             .labels_count = 2};
    must(w, &(struct command){.type = COMMAND_POOL_PUT, .by = "", .command_pool_put.spec = &spec});
    must(w, &(struct command){.type = COMMAND_TOKEN_CREATE,
                              .by = "",
                              .command_token_create = {.id = "t",
                                                       .role = "agent",
                                                       .name = "",
                                                       .expires_ms = UINT64_MAX,
                                                       .pool = "asg",
                                                       .uses = 1}});
    must(w, &(struct command){.type = COMMAND_TOKEN_USE,
                              .by = "",
                              .command_token_use = {"t", "agent", "n2", "4a00112233445566", "k"}});
    claims_zone_a(w, 2);
    expect_node(w, "n2",
                "labels=disk=ssd,zone=p label_sources=disk=ssd (pool), zone=p (pool), "
                "zone=a (agent, ignored) ");
    label(w, "n2", "disk", "hdd");
    expect_node(w, "n2", "labels=disk=hdd,zone=p ");
}

static void bad_labels_are_refused(void **state)
{
    struct world *w = *state;
    user_admin(w, 7, "node.label", "n9", "zone", "a");
    expect(w, "u1 reply 7 NOT_FOUND no node is named n9; see skep node list\n");
    user_admin(w, 7, "node.label", "n1", nullptr, nullptr);
    expect(w, "u1 reply 7 INVALID give labels: KEY=VALUE, or KEY- to remove one\n");
    struct pair pairs[] = {zone_a, {.key = "rack", .value = "a b"}};
    const struct command two = {
        .type = COMMAND_NODE_LABEL, .by = "", .command_node_label = {"n1", pairs, 2}};
    assert_int_equal(world_apply(w, &two).code, STATUS_INVALID);
    pairs[1] = zone_a;
    assert_int_equal(world_apply(w, &two).code, STATUS_INVALID);
    expect_node(w, "n1", "labels= ");
    for (unsigned n = 0; n < NODE_LABELS_MAX; n++) {
        char key[8];
        (void)snprintf(key, sizeof key, "k%u", n);
        label(w, "n1", key, "v");
    }
    label(w, "n1", "k0", "other");
    user_admin(w, 7, "node.label", "n1", "zone", "a");
    expect(w, "u1 reply 7 LIMIT node n1 would have 33 labels, and the limit is 32\n");
}

static void labels_survive_a_snapshot_and_a_backup_restore(void **state)
{
    struct world *w = *state;
    agent_up(w, 2);
    label(w, "n1", "data", "phi");
    struct arena a = {};
    struct state s;
    struct catalog copy = {}, restored = {.cluster_version = VERSION_LATEST};
    assert_int_equal(catalog_export(core_catalog(w->core), &a, &s).code, STATUS_OK);
    assert_int_equal(catalog_import(&copy, &s, nullptr).code, STATUS_OK);
    assert_int_equal(catalog_digest(&copy), catalog_digest(core_catalog(w->core)));
    assert_true(status_is_ok(catalog_restore(&restored, &s, &(struct command){}, nullptr)));
    assert_true(label_key_recorded(&copy, "data") && label_key_recorded(&restored, "data"));
    assert_int_equal(catalog_node_find(&restored, "n1")->labels_count, 1);
    assert_null(catalog_node_find(&restored, "n2"));
    catalog_close(&copy);
    catalog_close(&restored);
    arena_close(&a);
}

/* ---- Instances ---- */

static void an_instance_moves_when_its_node_loses_a_label(void **state)
{
    struct world *w = *state;
    claims_zone_a(w, 2);
    have_resident(w, 2);
    label(w, "n1", "zone", "a");
    world_run(w, 500);
    expect(w, "a1 start i2 g\n");
    user_call(w, 1, 3, "g", "x", 0);
    expect(w, "a2 invoke v1.1 i1 x\n");
    agent_ready(w, 1, 2);
    world_run(w, 100);
    expect(w, "");
    agent_result(w, 2, 1, 1, 1, STATUS_OK, "");
    world_run(w, 50);
    expect(w, "u1 call_reply 3 OK \na2 stop i1 its node lacks a required label\n");
}

static void an_instance_stops_though_no_node_has_the_label(void **state)
{
    struct world *w = *state;
    label(w, "n1", "zone", "a");
    have_resident(w, 1);
    label(w, "n1", "zone", "b");
    for (unsigned ms = 0; ms < 31000 && w->size == 0; ms += 50) {
        world_run(w, 50);
    }
    expect(w, "a1 stop i1 its node lacks a required label\n");
}

static void an_instance_stays_when_the_label_returns_in_time(void **state)
{
    struct world *w = *state;
    label(w, "n1", "zone", "a");
    have_resident(w, 1);
    label(w, "n1", "zone", "b");
    world_run(w, 50);
    label(w, "n1", "zone", "a");
    world_run(w, 60000);
    expect(w, "");
}

static void a_new_leader_moves_a_misplaced_instance(void **state)
{
    struct world *w = *state;
    agent_up(w, 2);
    label(w, "n1", "zone", "a");
    have_resident(w, 1);
    struct instance_report running = report_n(w, 1, INSTANCE_READY);
    running.function = "g";
    running.revision = world_revision(2);
    label(w, "n1", "zone", "");
    label(w, "n2", "zone", "a");
    world_lead(w, WORLD_TERM + 1);
    struct message m = {.type = MESSAGE_NODE_REGISTER,
                        .term = WORLD_TERM + 1,
                        .node_register = {.boot = 1,
                                          .cpu_millis = WORLD_CPU,
                                          .memory_bytes = WORLD_MEMORY,
                                          .instances = &running,
                                          .instances_count = 1}};
    core_receive(w->core, w->now, AGENT_PEERS + 1, &m);
    m.node_register.instances_count = 0;
    core_receive(w->core, w->now, AGENT_PEERS + 2, &m);
    forget_lines(w);
    world_run(w, 500);
    expect(w, "a2 start i2 g\n");
    agent_ready(w, 2, 2);
    world_run(w, 100);
    expect(w, "a1 stop i1 its node lacks a required label\n");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_recorded_key_cannot_be_claimed_by_any_node),
        TEST(the_key_node_matches_a_name_and_an_explicit_label),
        TEST(a_pool_labels_its_nodes_unless_their_own_record_does),
        TEST(bad_labels_are_refused),
        TEST(labels_survive_a_snapshot_and_a_backup_restore),
        TEST(an_instance_moves_when_its_node_loses_a_label),
        TEST(an_instance_stops_though_no_node_has_the_label),
        TEST(an_instance_stays_when_the_label_returns_in_time),
        TEST(a_new_leader_moves_a_misplaced_instance),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
