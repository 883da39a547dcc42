/* What only one machine has. Machine n runs scheduler hn and node nn, unless a test moves them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/volumes.h"
#include "scheduler/core/cluster/single_points.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>
#include <string.h>

enum { H1, H2, H3, N1, N2, N3, W1, W2, DAEMONS };

static struct connected_daemon daemons[DAEMONS];
static struct machine_facts facts;
static char clause[SINGLE_POINTS_TEXT_BYTES], first_what[400];

static int setup(void **state)
{
    const struct connected_daemon spread[DAEMONS] = {
        {ROLE_SCHEDULER, "h1", 1, "10.0.0.1:7400", true, true},
        {ROLE_SCHEDULER, "h2", 2, "10.0.0.2:7400", true, true},
        {ROLE_SCHEDULER, "h3", 3, "[fd00::3]:7400", true, true},
        {ROLE_AGENT, "n1", 1, "127.0.0.1:5000", false, false},
        {ROLE_AGENT, "n2", 2, "10.0.0.2:5000", false, false},
        {ROLE_AGENT, "n3", 3, "[fd00::3]:5000", false, false},
        {ROLE_WEB, "w1", 1, "127.0.0.1:5001", false, false},
        {ROLE_WEB, "w2", 2, "10.0.0.2:5001", false, false}};
    memcpy(daemons, spread, sizeof daemons);
    facts = (struct machine_facts){.daemons = daemons, .daemons_count = DAEMONS, .voters = 3};
    assert_int_equal(world_setup_led(state), 0);
    agent_up(*state, 2);
    agent_up(*state, 3);
    return 0;
}

static void expect_points(struct world *w, const char *expected)
{
    struct arena a = {};
    char names[400];
    const struct single_point *list = single_points_find(w->core, &facts, &a);
    single_points_name(list, names, sizeof names);
    single_points_describe(list, clause);
    (void)snprintf(first_what, sizeof first_what, "%s", list != nullptr ? list->what : "");
    arena_close(&a);
    assert_string_equal(names, expected);
}

static void register_anew(struct world *w, unsigned node, const struct node_register *r)
{
    agent_close(w, node);
    agent_open(w, node);
    agent_register(w, node, r);
}

static void volumes_report(struct world *w, unsigned node, struct directory_report d)
{
    static struct text any = {DIRECTORY_ANY_NAMESPACE};
    d.name = SHARED_DIRECTORY;
    d.namespaces = &any;
    d.namespaces_count = 1;
    d.problem = d.problem != nullptr ? d.problem : "";
    struct volume_inventory v = {.why = "", .directories = &d, .directories_count = 1};
    register_anew(w, node, &(struct node_register){.volumes = &v, .volumes_count = 1});
}

static void gpu_report(struct world *w, unsigned node, const char *uuid, const char *model)
{
    struct gpu_report gpu = {.uuid = uuid, .model = model};
    struct gpu_inventory v = {.state = GPU_STATE_OK, .gpus = &gpu, .gpus_count = 1};
    register_anew(w, node, &(struct node_register){.gpu = &v, .gpu_count = 1});
}

static void three_machines_with_all_roles_have_none(void **state)
{
    expect_points(*state, "");
    assert_string_equal(clause, "");
}

static void one_machine_has_a_single_entry(void **state)
{
    for (size_t i = 0; i < DAEMONS; i++) {
        daemons[i].machine = 1;
    }
    facts.backups_scheduler = "h1";
    expect_points(*state, "everything=h1");
    assert_string_equal(clause, "everything runs on one machine");
}

static void two_schedulers_on_a_machine_hold_the_quorum(void **state)
{
    daemons[H3].machine = 2;
    expect_points(*state, "quorum=h2");
}

static void with_a_scheduler_down_each_other_holds_the_quorum(void **state)
{
    daemons[H3].votes = false;
    expect_points(*state, "quorum=h1,quorum=h2");
}

static void two_gateways_on_a_machine_are_no_redundancy(void **state)
{
    daemons[W2].machine = 1;
    facts.backups_scheduler = "h1";
    daemons[H1].has_ca_key = daemons[H2].has_ca_key = false;
    expect_points(*state, "gateway=h1,backups=h1,ca_key=h3");
    assert_string_equal(clause,
                        "only h1 has a gateway and the newest backups; only h3 has the CA's key");
}

static void gateway_connect(struct world *w, unsigned daemon, const char *host)
{
    struct identity who = {.role = ROLE_WEB};
    (void)snprintf(who.name.text, sizeof who.name.text, "%s", daemons[daemon].name);
    struct text hosts[] = {{who.name.text}, {host}};
    struct web_gateway said = {.domain = "", .certificate = "", .hosts = hosts, .hosts_count = 2};
    const struct message m = {.type = MESSAGE_WEB_LIST_GET,
                              .request = 9,
                              .web_list_get = {.after = "", .gateway = &said}};
    core_peer_open(w->core, w->now, daemon, &who);
    core_receive(w->core, w->now, daemon, &m);
}

static void urls_need_a_name_for_all_gateways(void **state)
{
    gateway_connect(*state, W1, "10.0.0.1");
    gateway_connect(*state, W2, "10.0.0.2");
    expect_points(*state, "urls=h1");
    user_admin(*state, 7, "setting.set", "gateways.names", "value", "skep.example.com");
    expect_points(*state, "");
}

static void gateways_may_have_their_common_name_from_their_files(void **state)
{
    gateway_connect(*state, W1, "skep.example.com");
    gateway_connect(*state, W2, "skep.example.com");
    expect_points(*state, "");
}

static void daemons_without_a_machine_id_are_grouped_by_address(void **state)
{
    daemons[W1] = (struct connected_daemon){ROLE_WEB, "w1", 0, "10.0.0.9:1", false, false};
    daemons[W2] = (struct connected_daemon){ROLE_WEB, "w2", 0, "10.0.0.9:2", false, false};
    expect_points(*state, "gateway=w1");
}

static void a_server_of_backups_counts_only_inside_the_cluster(void **state)
{
    facts.backups_server = "s3.example.org";
    expect_points(*state, "");
    facts.backups_server = "10.0.0.2:9000";
    expect_points(*state, "backups=h2");
    facts.backups_server = "fd00::3";
    expect_points(*state, "backups=h3");
}

static void volumes_on_a_local_disk_stay_single_when_exported(void **state)
{
    volumes_report(*state, 2, (struct directory_report){.on_local_disk = true});
    expect_points(*state, "shared_volumes=h2");
    volumes_report(*state, 1, (struct directory_report){.nfs_server = "192.168.7.2"});
    volumes_report(*state, 3, (struct directory_report){.nfs_server = "192.168.7.2"});
    expect_points(*state, "shared_volumes=h2");
}

static void an_nfs_server_counts_only_inside_the_cluster(void **state)
{
    volumes_report(*state, 2, (struct directory_report){.nfs_server = "10.0.0.1"});
    volumes_report(*state, 3, (struct directory_report){.nfs_server = "10.0.0.1"});
    expect_points(*state, "shared_volumes=h1");
    volumes_report(*state, 2, (struct directory_report){.nfs_server = "10.0.0.99"});
    volumes_report(*state, 3, (struct directory_report){.nfs_server = "10.0.0.99"});
    expect_points(*state, "");
    volumes_report(*state, 3, (struct directory_report){.problem = "it is not mounted"});
    expect_points(*state, "shared_volumes=h2");
    assert_string_equal(first_what, "a mount of the shared volumes");
}

static void a_cordoned_node_is_no_redundancy(void **state)
{
    user_admin(*state, 7, "node.cordon", "n1", nullptr, nullptr);
    expect_points(*state, "");
    user_admin(*state, 8, "node.cordon", "n2", nullptr, nullptr);
    expect_points(*state, "nodes=h3");
}

static void gpus_and_their_models_count(void **state)
{
    gpu_report(*state, 2, "GPU-2", "NVIDIA H100");
    expect_points(*state, "gpus=h2");
    gpu_report(*state, 3, "GPU-3", "NVIDIA H100");
    expect_points(*state, "");
    gpu_report(*state, 1, "GPU-1", "NVIDIA L4");
    expect_points(*state, "gpu_model=h1");
    assert_string_equal(first_what, "the GPU model NVIDIA L4");
}

static void only_the_most_capable_nodes_count_for_builds(void **state)
{
    register_anew(*state, 2, &(struct node_register){.writable_root = true});
    expect_points(*state, "builds=h2");
    register_anew(*state, 3, &(struct node_register){.writable_root = true});
    expect_points(*state, "");
}

static void the_summary_counts_functions_without_their_names(void **state)
{
    struct world *w = *state;
    static struct pair pin = {.key = "node", .value = "n3"};
    w->spec.require = &pin;
    w->spec.require_count = 1;
    const char *const names[] = {"a", "b", "c", "d", "e"};
    for (unsigned i = 0; i < 5; i++) {
        world_deploy(w, names[i], 2 + i);
    }
    expect_points(w, "functions=h3");
    assert_string_equal(first_what, "a node for a, b, c and 2 more");
    assert_string_equal(clause, "only h3 has a node for 5 functions");
}

static void a_long_summary_ends_between_clauses(void **state)
{
    daemons[H1].name = "a-machine-with-the-longest-name-that-a-scheduler-can-have-no-01";
    daemons[H2].name = "a-machine-with-the-longest-name-that-a-scheduler-can-have-no-02";
    daemons[H3].votes = false;
    struct arena a = {};
    single_points_describe(single_points_find(((struct world *)*state)->core, &facts, &a), clause);
    arena_close(&a);
    assert_non_null(strstr(clause, "no-01 has schedulers that the quorum needs, and more"));
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(three_machines_with_all_roles_have_none),
        TEST(one_machine_has_a_single_entry),
        TEST(two_schedulers_on_a_machine_hold_the_quorum),
        TEST(with_a_scheduler_down_each_other_holds_the_quorum),
        TEST(two_gateways_on_a_machine_are_no_redundancy),
        TEST(urls_need_a_name_for_all_gateways),
        TEST(gateways_may_have_their_common_name_from_their_files),
        TEST(daemons_without_a_machine_id_are_grouped_by_address),
        TEST(a_server_of_backups_counts_only_inside_the_cluster),
        TEST(volumes_on_a_local_disk_stay_single_when_exported),
        TEST(an_nfs_server_counts_only_inside_the_cluster),
        TEST(a_cordoned_node_is_no_redundancy),
        TEST(gpus_and_their_models_count),
        TEST(only_the_most_capable_nodes_count_for_builds),
        TEST(the_summary_counts_functions_without_their_names),
        TEST(a_long_summary_ends_between_clauses),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
