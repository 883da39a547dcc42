/* Pool records and their requests. tests/component/sim/test_pools.c has the life of machines. */
#include "tests/unit/scheduler/world.h"

#include "proto/stored_versions.h"
#include "scheduler/core/model/pool_machines.h"
#include "scheduler/core/nodes/conflicts.h"
#include "scheduler/core/pools/pool_tally.h"
#include "scheduler/state/pools.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#define MACHINE "cpu-0000000a"

enum { MINUTE_MS = 60000 };

static void says(struct world *w, const char *text)
{
    if (strstr(w->text, text) == nullptr) {
        fail_msg("no \"%s\" in\n%s", text, w->text);
    }
    forget_lines(w);
}

static void set(struct world *w, const char *key, const char *value)
{
    user_admin(w, 1, "pool.set", "cpu", key, value);
    says(w, "u1 reply 1 OK");
}

static struct world *with_pool(void **state, const char *max)
{
    set(*state, "max", max);
    return *state;
}

static struct catalog *catalog(const struct world *w)
{
    return (struct catalog *)core_catalog(w->core);
}

static enum machine_state state_of(const struct world *w, const char *name)
{
    const struct catalog_machine *m = catalog_machine_find(catalog(w), name);
    return m == nullptr ? MACHINE_GONE : m->state;
}

static enum status_code move(struct world *w, const char *name, enum machine_state to,
                             uint64_t moves)
{
    const struct command cmd = {.type = COMMAND_MACHINE_MOVE,
                                .time_ms = w->now.unix_ms,
                                .by = "scheduler",
                                .command_machine_move = {name, "cpu", to, moves, "i-1", "why"}};
    return world_apply(w, &cmd).code;
}

static enum status_code admit(struct world *w, const char *name)
{
    const struct command cmd = {.type = COMMAND_NODE_ADMIT,
                                .time_ms = w->now.unix_ms,
                                .by = "scheduler",
                                .command_node_admit = {name}};
    return world_apply(w, &cmd).code;
}

static void run_minutes(struct world *w, int minutes)
{
    for (int s = 0; s < minutes * 60; s++) {
        world_tick(w, 1000);
        forget_lines(w);
    }
}

/* ---- Setting ---- */

static void set_changes_only_what_it_names(void **state)
{
    struct world *w = with_pool(state, "5");
    static const char *const args[][2] = {
        {"min", "1"},       {"spare", "99.5%"},  {"boot_max", "90s"}, {"idle", "5m"},
        {"max_age", "7d"},  {"cpu", "1.5"},      {"memory", "2Gi"},   {"gpus", "2"},
        {"gpu_model", "a"}, {"images", "no"},    {"egress", "yes"},   {"label", "zone=a"},
        {"option", "b=2"},  {"option", "a=x=y"}, {"option", "c=3"},   {"option", "b="}};
    for (size_t i = 0; i < countof(args); i++) {
        set(w, args[i][0], args[i][1]);
    }
    user_query(w, 2, "pool", "cpu");
    expect_records(w, "name=cpu kind=managed state=no_runner min=1 max=5 ");
    expect_records(w, "cpu_millis=1500 memory_bytes=2147483648 gpus=2 gpu_model=a "
                      "size_from=operator");
    expect_records(w, "spare=99.5% boot_ms=0 boot_max_ms=90000 boot_max_auto=false idle_ms=300000 "
                      "max_age_ms=604800000 gpu_memory_bytes=0 gvisor=false images=false "
                      "egress=true disk_bytes=0 directories= labels=zone=a options=a=x=y,c=3");
}

static void bad_values_are_refused_by_name(void **state)
{
    struct world *w = with_pool(state, "5");
    static const char *const bad[][3] = {{"min", "6", "min 6 is above max 5"},
                                         {"max", "2001", "max: at most 2000"},
                                         {"max", "4294967296", "max: 4294967296 is too large"},
                                         {"max", "-1", "max: "},
                                         {"max", "auto", "max: expected a number of machines"},
                                         {"spare", "95", "spare: expected a percentage"},
                                         {"spare", "%", "spare: expected a percentage"},
                                         {"spare", "100%", "spare: not between 50% and 99.9%"},
                                         {"boot_max", "2d", "boot_max: not between 1s and 24h"},
                                         {"idle", "2d", "idle: at most 24h"},
                                         {"max_age", "59s", "max_age: at least 1m"},
                                         {"gpus", "65", "gpus: at most 64"},
                                         {"egress", "maybe", "egress: expected yes or no"},
                                         {"label", "zone", "label: expected KEY=VALUE"},
                                         {"label", "zone=a b", "the label value"},
                                         {"option", "=a", "option"},
                                         {"size", "1", "size: a pool has no such setting"}};
    const uint64_t index = catalog(w)->index;
    for (size_t i = 0; i < countof(bad); i++) {
        user_admin(w, 1, "pool.set", "cpu", bad[i][0], bad[i][1]);
        assert_null(strstr(w->text, "reply 1 OK"));
        says(w, bad[i][2]);
    }
    user_admin(w, 1, "pool.set", "other", "min", "1");
    says(w, "need --max");
    user_admin(w, 1, "pool.set", "a-name-of-forty-one-bytes-which-is-a-lot1", "max", "1");
    says(w, "at most 40 bytes");
    assert_int_equal(catalog(w)->index, index);
}

static void pools_and_options_have_limits(void **state)
{
    struct world *w = with_pool(state, "5");
    char text[32];
    for (int i = 0; i <= POOL_PAIRS_MAX; i++) {
        (void)snprintf(text, sizeof text, "k%d=v", i);
        user_admin(w, 1, "pool.set", "cpu", "option", text);
        says(w, i < POOL_PAIRS_MAX ? "reply 1 OK" : "LIMIT option: a pool has at most 32");
    }
    for (int i = 1; i <= POOLS_MAX; i++) {
        (void)snprintf(text, sizeof text, "p%d", i);
        user_admin(w, 1, "pool.set", text, "max", "1");
        says(w, i < POOLS_MAX ? "reply 1 OK" : "LIMIT the cluster has 64 pools");
    }
}

static void of_two_changes_at_once_the_second_is_refused(void **state)
{
    struct world *w = with_pool(state, "5");
    w->hold = true;
    user_admin(w, 1, "pool.set", "cpu", "min", "2");
    user_admin(w, 2, "pool.set", "cpu", "max", "6");
    world_commit(w);
    says(w, "u1 reply 2 CONFLICT pool cpu was changed meanwhile");
    assert_int_equal(catalog(w)->pools->spec.min, 2);
}

/* ---- Moves ---- */

static void a_machine_that_joins_at_the_last_moment_is_not_removed(void **state)
{
    struct world *w = with_pool(state, "1");
    assert_int_equal(move(w, MACHINE, MACHINE_WANTED, 0), STATUS_OK);
    assert_int_equal(move(w, MACHINE, MACHINE_LEAVING, 1), STATUS_INVALID);
    assert_int_equal(move(w, MACHINE, MACHINE_BOOTING, 1), STATUS_OK);
    assert_int_equal(catalog_node_mode(catalog(w), MACHINE), NODE_MODE_CORDONED);
    assert_int_equal(admit(w, MACHINE), STATUS_OK);
    assert_int_equal(catalog_node_mode(catalog(w), MACHINE), NODE_MODE_NORMAL);
    assert_int_equal(move(w, MACHINE, MACHINE_REMOVING, 2), STATUS_CONFLICT);
    assert_int_equal(state_of(w, MACHINE), MACHINE_JOINED);
}

static void one_machine_may_exceed_max_from_version_19(void **state)
{
    struct world *w = *state;
    world_replay_as(w, VERSION_10);
    set(w, "max", "1");
    assert_int_equal(move(w, MACHINE, MACHINE_WANTED, 0), STATUS_OK);
    assert_int_equal(move(w, "cpu-0000000b", MACHINE_WANTED, 0), STATUS_LIMIT);
    world_raise(w, VERSION_19);
    assert_int_equal(move(w, "cpu-0000000b", MACHINE_WANTED, 0), STATUS_OK);
    assert_int_equal(move(w, "cpu-0000000c", MACHINE_WANTED, 0), STATUS_LIMIT);
}

static void a_machine_that_joins_too_late_gets_no_node(void **state)
{
    struct world *w = with_pool(state, "1");
    assert_int_equal(move(w, MACHINE, MACHINE_WANTED, 0), STATUS_OK);
    assert_int_equal(move(w, MACHINE, MACHINE_REMOVING, 1), STATUS_OK);
    assert_int_equal(admit(w, MACHINE), STATUS_DENIED);
}

static void an_uncordon_takes_a_leaving_machine_back(void **state)
{
    struct world *w = with_pool(state, "1");
    assert_int_equal(move(w, MACHINE, MACHINE_WANTED, 0), STATUS_OK);
    assert_int_equal(admit(w, MACHINE), STATUS_OK);
    assert_int_equal(move(w, MACHINE, MACHINE_LEAVING, 2), STATUS_OK);
    assert_int_equal(catalog_node_mode(catalog(w), MACHINE), NODE_MODE_DRAINING);
    user_admin(w, 1, "node.uncordon", MACHINE, nullptr, nullptr);
    assert_int_equal(move(w, MACHINE, MACHINE_REMOVING, 3), STATUS_CONFLICT);
    assert_int_equal(state_of(w, MACHINE), MACHINE_JOINED);
}

static void a_provider_cannot_claim_another_node(void **state)
{
    struct world *w = with_pool(state, "1");
    assert_int_equal(move(w, "n1", MACHINE_STRAY, 0), STATUS_EXISTS);
    assert_int_equal(move(w, "n2", MACHINE_STRAY, 0), STATUS_OK);
    agent_up(w, 2);
    assert_int_equal(state_of(w, "n2"), MACHINE_GONE);
    assert_int_equal(catalog_node_mode(catalog(w), "n2"), NODE_MODE_NORMAL);
}

/* ---- Runners ---- */

static void ask(struct world *w, const char *runner)
{
    const struct message m = {.type = MESSAGE_QUERY,
                              .request = 3,
                              .query = {"pool_orders", "cpu", .state = runner, .limit = 4}};
    core_receive(w->core, w->now, 1, &m);
}

/* Answers the order of the last records. */
static void report(struct world *w, const char *key, const char *value)
{
    char order[64];
    assert_int_equal(sscanf(w->records, "order=%63s", order), 1);
    struct pair args[] = {{.key = "order", .value = order}, {.key = key, .value = value}};
    const struct message m = {
        .type = MESSAGE_ADMIN, .request = 4, .admin = {"pool.report", "cpu", args, 2}};
    core_receive(w->core, w->now, 1, &m);
    says(w, "u1 reply 4 OK");
}

static void an_order_has_the_options_and_is_given_again_when_its_runner_is_silent(void **state)
{
    struct world *w = with_pool(state, "1");
    set(w, "min", "1");
    set(w, "option", "type=large");
    set(w, "label", "zone=a");
    ask(w, "a");
    world_run(w, 2000);
    assert_null(catalog(w)->machines);
    expect_records(w, "do=list pool=cpu machine= label.zone=a option.type=large\n");
    report(w, "message", "");
    world_run(w, 2000);
    ask(w, "a");
    expect_records(w, "do=add pool=cpu machine=cpu-");
    expect_records(w, "token_valid_s=750 label.zone=a option.type=large\n");
    world_run(w, 14000);
    ask(w, "b");
    assert_string_equal(w->records, "");
    world_run(w, 2000);
    ask(w, "b");
    expect_records(w, "do=add");
    report(w, "id", "i-\033[2J");
    world_run(w, 100);
    assert_string_equal(catalog(w)->machines->id, "i-?[2J");
}

static struct status tally_keep(void *data, const struct pool_tally *t)
{
    *(struct pool_tally *)data = *t;
    return status_ok();
}

static void a_list_with_a_bad_name_is_a_provider_error(void **state)
{
    struct world *w = with_pool(state, "1");
    struct pool_tally tally = {.name = ""};
    ask(w, "a");
    report(w, "machine", "Not/A/Name running");
    user_query(w, 2, "alerts", "");
    expect_records(w, "the provider's list fails (invalid: machine");
    assert_int_equal(pool_tally_each(w->core, tally_keep, &tally).code, STATUS_OK);
    assert_int_equal(tally.provider_errors, 1);
    assert_int_equal(tally.max, 1);
}

/* ---- External pools ---- */

static struct world *with_external_node(void **state)
{
    struct world *w = with_pool(state, "none");
    assert_int_equal(pools_external_check(catalog(w), "cpu", "n2", nullptr).code, STATUS_OK);
    pools_external_join(catalog(w), "cpu", "n2");
    agent_up(w, 2);
    assert_int_equal(state_of(w, "n2"), MACHINE_JOINED);
    return w;
}

static void an_external_pool_takes_no_runner_and_no_max(void **state)
{
    struct world *w = with_external_node(state);
    ask(w, "a");
    says(w, "INVALID");
    user_admin(w, 1, "pool.set", "cpu", "max", "3");
    says(w, "CONFLICT pool cpu has nodes that joined with a token");
    world_run(w, UINT64_C(2) * MINUTE_MS);
    user_query(w, 2, "alerts", "");
    assert_null(strstr(w->records, "pool_"));
}

static void an_external_node_is_removed_when_it_was_lost_for_an_hour(void **state)
{
    struct world *w = with_external_node(state);
    agent_close(w, 2);
    run_minutes(w, 59);
    assert_non_null(catalog_node_find(catalog(w), "n2"));
    run_minutes(w, 2);
    assert_null(catalog_node_find(catalog(w), "n2"));
    assert_null(catalog(w)->machines);
    assert_non_null(catalog_node_find(catalog(w), "n1")); /* As lost, but in no pool. */
}

static void deleting_an_external_pool_drains_and_removes_its_nodes(void **state)
{
    struct world *w = with_external_node(state);
    user_admin(w, 1, "pool.delete", "cpu", nullptr, nullptr);
    world_run(w, 3000);
    assert_int_equal(catalog_node_mode(catalog(w), "n2"), NODE_MODE_DRAINING);
    assert_int_equal(pools_external_check(catalog(w), "cpu", "n3", nullptr).code, STATUS_CONFLICT);
    const struct message empty = {.type = MESSAGE_HEARTBEAT, .heartbeat = {.results_kept = 1}};
    core_receive(w->core, w->now, core_node_peer(w->core, "n2"), &empty);
    w->alive[2] = false;
    world_run(w, 2000);
    assert_null(catalog(w)->pools);
    assert_null(catalog_node_find(catalog(w), "n2"));
}

static void a_pool_has_a_limit_of_machines(void **state)
{
    struct world *w = with_pool(state, "none");
    for (int i = 0; i < POOL_MACHINES_MAX; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "m%d", i);
        assert_int_equal(pools_external_check(catalog(w), "cpu", name, nullptr).code, STATUS_OK);
        pools_external_join(catalog(w), "cpu", name);
    }
    assert_int_equal(pools_external_check(catalog(w), "cpu", "n9", nullptr).code, STATUS_LIMIT);
}

/* ---- Snapshots and backups ---- */

static struct world *with_saved_machine(void **state, struct buffer *saved)
{
    struct world *w = with_pool(state, "3");
    set(w, "option", "type=large");
    assert_int_equal(move(w, MACHINE, MACHINE_WANTED, 0), STATUS_OK);
    assert_int_equal(move(w, MACHINE, MACHINE_BOOTING, 1), STATUS_OK);
    assert_int_equal(admit(w, MACHINE), STATUS_OK);
    assert_int_equal(move(w, "cpu-0000000b", MACHINE_WANTED, 0), STATUS_OK);
    world_snapshot(w, saved);
    return w;
}

static void a_snapshot_and_the_digest_have_pools_and_machines(void **state)
{
    struct buffer saved = {};
    struct world *w = with_saved_machine(state, &saved);
    const uint64_t digest = catalog_digest(catalog(w));
    catalog(w)->machines->moves++;
    const uint64_t moved = catalog_digest(catalog(w));
    catalog(w)->pools->failures++;
    assert_true(moved != digest && catalog_digest(catalog(w)) != moved);
    world_follow(w, "");
    assert_int_equal(core_restore(w->core, w->now, bytes_of(saved.data, saved.size), nullptr).code,
                     STATUS_OK);
    assert_int_equal(catalog_digest(catalog(w)), digest);
    buffer_close(&saved);
}

static void a_name_ends_with_the_mark_of_its_cluster(void **state)
{
    struct world *w = with_pool(state, "1");
    const struct catalog_pool *p = catalog_pool_find(catalog(w), "cpu");
    struct cluster_id id = {.id = {.low = 0x10c41}, .kind = CLUSTER_ID_BOOTSTRAPPED};
    char name[NAME_BYTES_MAX + 1];
    conflicts_own_cluster(w->core, &id);
    machine_name_make(w->core, p, 10, name);
    assert_string_equal(name, "cpu-a0002321");
    assert_true(machine_name_is_own(w->core, p, name));
    assert_false(machine_name_is_own(w->core, p, "gpu-a0002321"));
    assert_false(machine_name_is_own(w->core, p, "cpu"));
    id.id.low++;
    conflicts_own_cluster(w->core, &id);
    assert_false(machine_name_is_own(w->core, p, name));
}

/* Restores a backup with one machine into *other, which the caller tears down. */
static struct world *with_restored_pool(void **state, void **other)
{
    struct buffer saved = {};
    (void)with_saved_machine(state, &saved);
    assert_int_equal(world_setup(other), 0);
    struct world *w = *other;
    user_open(w, 1);
    world_lead(w, WORLD_TERM);
    const struct command restore = {.type = COMMAND_RESTORE,
                                    .by = "",
                                    .command_restore = {.restore = {.high = 1},
                                                        .total = saved.size,
                                                        .data = bytes_of(saved.data, saved.size),
                                                        .hold = ""}};
    assert_int_equal(world_apply(w, &restore).code, STATUS_OK);
    buffer_close(&saved);
    return w;
}

static void a_restored_pool_is_paused_and_adopts_the_nodes_that_come_back(void **state)
{
    void *other;
    struct world *w = with_restored_pool(state, &other);
    run_minutes(w, 10);
    user_query(w, 2, "alerts", "");
    expect_records(w, "alert=pool_paused/pool/cpu");
    assert_int_equal(catalog(w)->pools->machines_count, 1);
    assert_int_equal(move(w, MACHINE, MACHINE_REMOVING, 1), STATUS_CONFLICT);
    assert_int_equal(admit(w, MACHINE), STATUS_OK);
    user_query(w, 2, "machines", "cpu");
    expect_records(w, "outdated=false id=i-1");
    assert_int_equal(state_of(w, MACHINE), MACHINE_JOINED);
    assert_int_equal(world_teardown(&other), 0);
}

static void a_restored_pool_removes_no_machine_whose_node_stays_away(void **state)
{
    void *other;
    struct world *w = with_restored_pool(state, &other);
    run_minutes(w, 10);
    const struct command resume = {
        .type = COMMAND_POOL_CHANGE, .by = "", .command_pool_change = {"cpu", POOL_RESUME}};
    assert_int_equal(world_apply(w, &resume).code, STATUS_OK);
    run_minutes(w, 1);
    ask(w, "a");
    report(w, "machine", MACHINE " running");
    run_minutes(w, 2);
    assert_int_equal(state_of(w, MACHINE), MACHINE_GONE);
    user_query(w, 2, "alerts", "");
    expect_records(w, "without a record here (" MACHINE ")");
    assert_int_equal(world_teardown(&other), 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(set_changes_only_what_it_names),
        TEST(bad_values_are_refused_by_name),
        TEST(pools_and_options_have_limits),
        TEST(of_two_changes_at_once_the_second_is_refused),
        TEST(a_machine_that_joins_at_the_last_moment_is_not_removed),
        TEST(one_machine_may_exceed_max_from_version_19),
        TEST(a_machine_that_joins_too_late_gets_no_node),
        TEST(an_uncordon_takes_a_leaving_machine_back),
        TEST(a_provider_cannot_claim_another_node),
        TEST(an_order_has_the_options_and_is_given_again_when_its_runner_is_silent),
        TEST(a_list_with_a_bad_name_is_a_provider_error),
        TEST(an_external_pool_takes_no_runner_and_no_max),
        TEST(an_external_node_is_removed_when_it_was_lost_for_an_hour),
        TEST(deleting_an_external_pool_drains_and_removes_its_nodes),
        TEST(a_pool_has_a_limit_of_machines),
        TEST(a_snapshot_and_the_digest_have_pools_and_machines),
        TEST(a_name_ends_with_the_mark_of_its_cluster),
        TEST(a_restored_pool_is_paused_and_adopts_the_nodes_that_come_back),
        TEST(a_restored_pool_removes_no_machine_whose_node_stays_away),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
