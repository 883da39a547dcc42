/* How a cluster gets its architecture, and what it refuses afterwards. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/need.h"
#include "proto/version.h"
#include "scheduler/core/model/architecture_choice.h"
#include "scheduler/state/catalog_restore.h"
#include "scheduler/state/settings.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

#define REMEDY                                                                                     \
    " machine, or change the setting cluster.architecture while the cluster has no node, "         \
    "function or image\n"
#define ARM64_REFUSED                                                                              \
    "reply 0 CONFLICT the agent is arm64, but the cluster is x86-64; use an x86-64" REMEDY
#define X86_64_REFUSED                                                                             \
    "reply 0 CONFLICT the agent is x86-64, but the cluster is arm64; use an arm64" REMEDY

static struct world *cluster_new(void **state, const struct architecture *leader)
{
    struct world *w = world_new(&(struct core_config){.architecture = leader});
    *state = w;
    world_lead(w, WORLD_TERM);
    user_open(w, 1);
    return w;
}

static void register_as(struct world *w, unsigned n, const char *architecture)
{
    forget_lines(w);
    agent_register(w, n, &(struct node_register){.architecture = architecture});
}

static void arrive(struct world *w, unsigned n, const char *architecture)
{
    agent_open(w, n);
    register_as(w, n, architecture);
}

static struct status set(struct world *w, const char *value)
{
    const struct command cmd = {.type = COMMAND_SETTING,
                                .by = "",
                                .command_setting = {.key = ARCHITECTURE_SETTING, .value = value}};
    return world_apply(w, &cmd);
}

static void setting_is(const struct world *w, const char *value)
{
    assert_string_equal(catalog_setting_find(core_catalog(w->core), ARCHITECTURE_SETTING, ""),
                        value);
}

static bool is_admitted(const struct world *w, const char *node)
{
    return catalog_node_find(core_catalog(w->core), node) != nullptr;
}

static void on_done(void *data, struct status s, const char *, uint64_t)
{
    *(enum status_code *)data = s.code;
}

static void deploy_submit(struct world *w, enum status_code *result)
{
    w->spec.name = "f";
    const struct command cmd = {
        .type = COMMAND_DEPLOY,
        .by = "",
        .command_deploy = {.spec = &w->spec, .revision = world_revision(1)}};
    *result = STATUS_UNKNOWN;
    core_submit(w->core, w->now, &cmd, on_done, result);
}

static void a_first_arm64_agent_decides_whatever_the_leader_is(void **state)
{
    struct world *w = cluster_new(state, &ARCHITECTURE_X86_64);
    arrive(w, 1, "arm64");
    expect(w, "a1 lead term=5 ask\n");
    setting_is(w, "arm64");
    register_as(w, 1, "arm64");
    assert_true(is_admitted(w, "n1"));

    arrive(w, 2, "x86-64");
    expect(w, "a2 " X86_64_REFUSED);
    assert_false(is_admitted(w, "n2"));
}

static void a_first_x86_64_agent_decides_without_a_setting(void **state)
{
    struct world *w = cluster_new(state, &ARCHITECTURE_ARM64);
    w->hold = true;
    arrive(w, 1, "x86-64");
    arrive(w, 2, "arm64");
    expect(w, "a2 " ARM64_REFUSED);
    world_commit(w);
    assert_true(is_admitted(w, "n1"));
    setting_is(w, "");
    assert_ptr_equal(architecture_choice_get(w->core), &ARCHITECTURE_X86_64);
}

static void agents_wait_while_the_choice_is_in_flight(void **state)
{
    struct world *w = cluster_new(state, &ARCHITECTURE_X86_64);
    w->hold = true;
    arrive(w, 1, "arm64");
    arrive(w, 2, "x86-64");
    expect(w, "");
    assert_int_equal(w->pending_count, 1);
    world_commit(w);
    expect(w, "a1 lead term=5 ask\na2 lead term=5 ask\n");
    register_as(w, 2, "x86-64");
    expect(w, "a2 " X86_64_REFUSED);
}

static void a_choice_that_was_not_proposed_is_made_again(void **state)
{
    struct world *w = cluster_new(state, &ARCHITECTURE_ARM64);
    enum status_code result;
    w->propose_code = STATUS_LIMIT;
    deploy_submit(w, &result);
    assert_int_equal(result, STATUS_UNAVAILABLE);
    arrive(w, 1, "arm64");
    w->propose_code = STATUS_OK;
    agent_heartbeat(w, 1, 7);
    expect(w, "a1 lead term=5 ask\n");
    register_as(w, 1, "arm64");
    setting_is(w, "arm64");
}

static void the_leader_decides_if_a_function_comes_first(void **state)
{
    struct world *w = cluster_new(state, &ARCHITECTURE_ARM64);
    enum status_code result;
    assert_ptr_equal(architecture_choice_get(w->core), &ARCHITECTURE_ARM64);
    deploy_submit(w, &result);
    world_commit(w);
    assert_int_equal(result, STATUS_OK);
    setting_is(w, "arm64");
}

static void a_deploy_does_not_follow_a_change_in_flight(void **state)
{
    struct world *w = cluster_new(state, &ARCHITECTURE_X86_64);
    const struct command change = {
        .type = COMMAND_SETTING,
        .by = "",
        .command_setting = {.key = ARCHITECTURE_SETTING, .value = "arm64"}};
    enum status_code changed, deployed;
    w->hold = true;
    core_submit(w->core, w->now, &change, on_done, &changed);
    deploy_submit(w, &deployed);
    assert_int_equal(deployed, STATUS_UNAVAILABLE);
    world_commit(w);
    assert_int_equal(changed, STATUS_OK);

    core_submit(w->core, w->now, &change, on_done, &changed); /* It changes nothing. */
    deploy_submit(w, &deployed);
    world_commit(w);
    assert_int_equal(deployed, STATUS_OK);
}

static void a_failed_first_deploy_decides_nothing(void **state)
{
    struct world *w = cluster_new(state, &ARCHITECTURE_X86_64);
    enum status_code result;
    w->propose_code = STATUS_LIMIT;
    deploy_submit(w, &result);
    assert_int_equal(result, STATUS_LIMIT);
    w->propose_code = STATUS_OK;
    world_run(w, 100);
    arrive(w, 1, "arm64");
    setting_is(w, "arm64");
}

static void a_choice_lasts_while_its_deploy_is_in_flight(void **state)
{
    struct world *w = cluster_new(state, &ARCHITECTURE_X86_64);
    enum status_code result;
    w->hold = true;
    deploy_submit(w, &result);
    core_tick(w->core, w->now);
    assert_false(architecture_choice_is_open(w->core));
    world_commit(w);
}

static void a_choice_lasts_until_the_only_node_is_removed(void **state)
{
    struct world *w = cluster_new(state, &ARCHITECTURE_X86_64);
    w->propose_code = STATUS_LIMIT; /* The node registers, but is not yet in the catalog. */
    arrive(w, 1, "x86-64");
    w->propose_code = STATUS_OK;
    core_tick(w->core, w->now);
    arrive(w, 2, "arm64");
    expect(w, "a2 " ARM64_REFUSED);

    const struct command admission = {
        .type = COMMAND_NODE_ADMIT, .by = "", .command_node_admit.name = "n1"};
    assert_int_equal(world_apply(w, &admission).code, STATUS_OK);
    const struct command removal = {
        .type = COMMAND_NODE_REMOVE, .by = "", .command_node_remove.name = "n1"};
    assert_int_equal(world_apply(w, &removal).code, STATUS_OK);
    world_run(w, 100);
    forget_lines(w);
    agent_heartbeat(w, 2, 7);
    expect(w, "a2 lead term=5 -agent/n1 ask\n");
    register_as(w, 2, "arm64");
    setting_is(w, "arm64");
}

static void a_refused_agent_is_explained_and_not_asked_again(void **state)
{
    struct world *w = cluster_new(state, &ARCHITECTURE_X86_64);
    assert_int_equal(set(w, "arm64").code, STATUS_OK);
    arrive(w, 1, "x86-64");
    forget_lines(w);
    agent_heartbeat(w, 1, 7);
    expect(w, "a1 reply 7 CONFLICT\n");

    w->alive[1] = true;
    world_run(w, 10000);
    user_query(w, 8, "alerts", "");
    expect_records(w, "wrong_architecture");
    expect_records(w, "the agent is x86-64, but the cluster is arm64");
    user_query(w, 9, "why", "n1");
    expect_records(w, "refused: the agent is x86-64");

    assert_int_equal(set(w, "x86-64").code, STATUS_OK);
    register_as(w, 1, "x86-64");
    assert_true(is_admitted(w, "n1"));
    world_run(w, 10000);
    user_query(w, 10, "alerts", "");
    assert_null(strstr(w->records, "wrong_architecture"));
}

static void an_unknown_architecture_is_refused_and_decides_nothing(void **state)
{
    struct world *w = cluster_new(state, &ARCHITECTURE_X86_64);
    arrive(w, 1, "riscv64");
    assert_non_null(strstr(w->text, "CONFLICT the agent is of an unknown architecture"));
    arrive(w, 2, "arm64");
    setting_is(w, "arm64");
}

static void the_setting_changes_only_in_an_empty_cluster(void **state)
{
    struct world *w = cluster_new(state, &ARCHITECTURE_X86_64);
    assert_int_equal(setting_check(ARCHITECTURE_SETTING, "aarch64", nullptr).code, STATUS_INVALID);
    assert_int_equal(set(w, "arm64").code, STATUS_OK);
    assert_int_equal(set(w, "").code, STATUS_OK);
    arrive(w, 1, "x86-64");
    assert_int_equal(set(w, "arm64").code, STATUS_CONFLICT);
    assert_int_equal(set(w, "x86-64").code, STATUS_OK);

    const struct command removal = {
        .type = COMMAND_NODE_REMOVE, .by = "", .command_node_remove.name = "n1"};
    assert_int_equal(world_apply(w, &removal).code, STATUS_OK);
    assert_int_equal(set(w, "arm64").code, STATUS_OK);
    world_deploy(w, "f", 1);
    assert_int_equal(set(w, "x86-64").code, STATUS_CONFLICT);
    assert_int_equal(set(w, "").code, STATUS_CONFLICT);
    setting_is(w, "arm64");
}

/* Restores the world's state into a cluster with that setting, and gives the result's
 * architecture; NULL: the restore was refused. */
static const struct architecture *restored_into(const struct world *w, const char *value)
{
    struct arena a = {};
    struct state backup;
    struct catalog c = {.cluster_version = VERSION_LATEST};
    const struct command setting = {
        .type = COMMAND_SETTING,
        .by = "",
        .command_setting = {.key = ARCHITECTURE_SETTING, .value = value}};
    assert_int_equal(catalog_apply(&c, 1, &setting, nullptr).code, STATUS_OK);
    assert_int_equal(catalog_export(core_catalog(w->core), &a, &backup).code, STATUS_OK);
    const struct status s = catalog_restore(&c, &backup, &(struct command){}, nullptr);
    assert_true(status_is_ok(s) || s.code == STATUS_CONFLICT);
    const struct architecture *result = status_is_ok(s) ? cluster_architecture_get(&c) : nullptr;
    catalog_close(&c);
    arena_close(&a);
    return result;
}

static void a_backup_of_arm64_needs_a_cluster_of_arm64(void **state)
{
    struct world *w = cluster_new(state, &ARCHITECTURE_X86_64);
    assert_int_equal(set(w, "arm64").code, STATUS_OK);
    assert_ptr_equal(restored_into(w, "x86-64"), &ARCHITECTURE_X86_64); /* It has no programs. */
    world_deploy(w, "f", 1);
    assert_null(restored_into(w, "x86-64"));
    assert_ptr_equal(restored_into(w, "arm64"), &ARCHITECTURE_ARM64);
    assert_ptr_equal(restored_into(w, ""), &ARCHITECTURE_ARM64);
}

static void a_backup_without_the_setting_is_of_x86_64(void **state)
{
    struct world *w = cluster_new(state, &ARCHITECTURE_X86_64);
    world_deploy(w, "f", 1);
    assert_null(restored_into(w, "arm64"));
    assert_ptr_equal(restored_into(w, ""), &ARCHITECTURE_X86_64);
}

#define TEST(name) cmocka_unit_test_teardown(name, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_first_arm64_agent_decides_whatever_the_leader_is),
        TEST(a_first_x86_64_agent_decides_without_a_setting),
        TEST(agents_wait_while_the_choice_is_in_flight),
        TEST(a_choice_that_was_not_proposed_is_made_again),
        TEST(the_leader_decides_if_a_function_comes_first),
        TEST(a_deploy_does_not_follow_a_change_in_flight),
        TEST(a_failed_first_deploy_decides_nothing),
        TEST(a_choice_lasts_while_its_deploy_is_in_flight),
        TEST(a_choice_lasts_until_the_only_node_is_removed),
        TEST(a_refused_agent_is_explained_and_not_asked_again),
        TEST(an_unknown_architecture_is_refused_and_decides_nothing),
        TEST(the_setting_changes_only_in_an_empty_cluster),
        TEST(a_backup_of_arm64_needs_a_cluster_of_arm64),
        TEST(a_backup_without_the_setting_is_of_x86_64),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
