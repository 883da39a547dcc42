/* The migration of a state from before VERSION_OLDEST: one command, before the core leads. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/stored_versions.h"
#include "proto/version.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/migration.h"
#include "scheduler/state/catalog_restore.h"
#include "scheduler/state/settings.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

#define HOUR_MS UINT64_C(3600000)
#define DAY_MS (24 * HOUR_MS)

static const struct id128 result = {1, 1}, delayed = {1, 2};

/* ---- Stored states ---- */

static void apply(struct world *w, struct command cmd)
{
    cmd.by = "";
    cmd.time_ms = w->now.unix_ms;
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
}

/* Replaces the world in *state with a follower that has replayed an empty log of that version. */
static struct world *stored_empty(void **state, uint32_t version)
{
    if (*state != nullptr) {
        (void)world_teardown(state);
    }
    struct world *w = *state = world_new_empty(&(struct core_config){});
    if (version > 1) {
        world_raise(w, version);
    }
    return w;
}

/* The same with a function. */
static struct world *stored(void **state, uint32_t version)
{
    struct world *w = stored_empty(state, version);
    world_deploy(w, "f", 1);
    return w;
}

static const char *ports(const struct world *w)
{
    return catalog_setting_find(core_catalog(w->core), FUNCTIONS_PORTS_SETTING, "unset");
}

static const struct job_table *jobs(const struct world *w)
{
    return &core_catalog(w->core)->jobs;
}

/* ---- Versions and ports ---- */

static void each_state_goes_to_the_lowest_version_that_has_its_rules(void **state)
{
    static const struct {
        uint32_t from, empty_to, used_to;
    } rows[] = {{1, VERSION_21, VERSION_22},
                {VERSION_5, VERSION_21, VERSION_22},
                {VERSION_10, VERSION_21, VERSION_22},
                {VERSION_19, VERSION_21, VERSION_22},
                {VERSION_20, VERSION_21, VERSION_21}};
    for (size_t k = 0; k < countof(rows); k++) {
        struct command cmd;
        struct world *w = stored_empty(state, rows[k].from);
        assert_true(migration_is_due(w->core, w->now, &cmd));
        assert_int_equal(cmd.type, COMMAND_CLUSTER_VERSION);
        assert_int_equal(cmd.command_cluster_version.version, rows[k].empty_to);
        world_deploy(w, "f", 1);
        world_lead(w, WORLD_TERM);
        assert_int_equal(core_cluster_version(w->core), rows[k].used_to);
        assert_false(migration_is_due(w->core, w->now, &cmd));
    }
}

static void a_state_of_the_previous_release_is_not_migrated(void **state)
{
    for (uint32_t version = VERSION_OLDEST; version <= VERSION_LATEST; version++) {
        struct command cmd;
        struct world *w = stored(state, version);
        assert_false(migration_is_due(w->core, w->now, &cmd));
    }
}

/* A leader that was lost may have proposed it too. */
static void a_repeated_migration_changes_nothing(void **state)
{
    struct world *w = stored(state, 1);
    struct command cmd;
    assert_true(migration_is_due(w->core, w->now, &cmd));
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
    const uint64_t began_ms = jobs(w)->retention_began_ms;
    apply(w, (struct command){.type = COMMAND_SETTING,
                              .command_setting = {.key = FUNCTIONS_PORTS_SETTING, .value = ""}});
    cmd.time_ms += DAY_MS;
    assert_int_equal(world_apply(w, &cmd).code, STATUS_EXISTS);
    assert_int_equal(jobs(w)->retention_began_ms, began_ms);
    assert_string_equal(ports(w), "unset");
}

static void functions_from_before_version_20_get_no_ports(void **state)
{
    static const uint32_t versions[] = {1, VERSION_5, VERSION_10, VERSION_19};
    for (size_t k = 0; k < countof(versions); k++) {
        struct world *w = stored(state, versions[k]);
        world_lead(w, WORLD_TERM);
        assert_string_equal(ports(w), "none");
        assert_int_equal(jobs(w)->retention_began_ms != 0, versions[k] == 1);
    }
}

static void an_operators_range_of_ports_stays(void **state)
{
    struct world *w = stored(state, VERSION_19);
    apply(w, (struct command){
                 .type = COMMAND_SETTING,
                 .command_setting = {.key = FUNCTIONS_PORTS_SETTING, .value = "9000-9009"}});
    world_lead(w, WORLD_TERM);
    assert_string_equal(ports(w), "9000-9009");
}

static void a_new_cluster_and_one_of_version_20_keep_the_default_ports(void **state)
{
    struct world *w = stored_empty(state, 1);
    world_lead(w, WORLD_TERM);
    world_deploy(w, "f", 1);
    world_raise(w, VERSION_22);
    assert_string_equal(ports(w), "unset");
    assert_int_equal(jobs(w)->retention_began_ms, 0);

    w = stored(state, VERSION_20);
    world_lead(w, WORLD_TERM);
    world_raise(w, VERSION_22);
    assert_string_equal(ports(w), "unset");
}

/* Its operator had the time before finalizing, and its replicas have applied the same command. */
static void a_finalization_by_release_0_3_0_replays_as_it_ran(void **state)
{
    static const uint32_t versions[] = {1, VERSION_19};
    for (size_t k = 0; k < countof(versions); k++) {
        struct world *w = stored(state, versions[k]);
        world_raise(w, VERSION_21);
        for (int finalized = 0; finalized < 2; finalized++) {
            assert_null(core_catalog(w->core)->settings);
            assert_int_equal(jobs(w)->retention_began_ms, 0);
            if (finalized == 0) {
                world_raise(w, VERSION_22);
            }
        }
    }
}

/* ---- Retention ---- */

static void spawn(struct world *w, struct id128 id, uint64_t delay_ms)
{
    const uint64_t not_before_ms = w->now.unix_ms + delay_ms;
    apply(w, (struct command){.type = COMMAND_SPAWN,
                              .command_spawn = {.invocation = id,
                                                .function = "f",
                                                .tenant = "t",
                                                .key = "",
                                                .priority = SPAWN_PRIORITY_DEFAULT,
                                                .not_before_ms = not_before_ms,
                                                .deadline_at_ms = not_before_ms + 60 * DAY_MS,
                                                .ttl_ms = 90 * DAY_MS,
                                                .schedule = ""}});
}

/* A state of version 1 with a result and a delayed job, both a month old. The job is due in a day.
 * Cluster time follows the commands, so the last one is recent. */
static struct world *month_old(void **state)
{
    struct world *w = stored(state, 1);
    spawn(w, result, 0);
    spawn(w, delayed, 31 * DAY_MS);
    apply(w, (struct command){.type = COMMAND_FINISH,
                              .command_finish = {.invocation = result,
                                                 .attempt = 1,
                                                 .message = "",
                                                 .output = bytes_of("kept", 4),
                                                 .node = "n1"}});
    w->now.unix_ms += 30 * DAY_MS;
    world_deploy(w, "f", 1);
    return w;
}

static void pass(struct world *w, uint64_t ms)
{
    world_tick(w, ms);
    world_run(w, 500);
}

/* Both invocations stay for the whole retention time from began_ms on, and no longer. */
static void expect_retained(struct world *w, uint64_t began_ms)
{
    const struct retention r = jobs_retention(jobs(w));
    assert_int_equal(jobs(w)->retention_began_ms, began_ms);
    world_run(w, 500);
    const struct job *done = jobs_find(jobs(w), result), *waits = jobs_find(jobs(w), delayed);
    assert_true(done != nullptr && done->state == INVOCATION_DONE);
    assert_true(waits != nullptr && waits->state == INVOCATION_QUEUED && waits->delayed);
    assert_int_equal(done->end_ms, began_ms + r.kept_ms);
    assert_int_equal(waits->end_ms, began_ms + r.kept_ms - r.end_ms);

    pass(w, began_ms + r.kept_ms - 2 * r.end_ms - w->now.unix_ms);
    assert_int_equal(jobs_count(jobs(w)), 2);
    assert_true(waits->state == INVOCATION_QUEUED && !waits->delayed);
    pass(w, r.end_ms);
    pass(w, r.end_ms);
    assert_int_equal(jobs_count(jobs(w)), 0);
}

static void retention_counts_from_the_migration_of_version_1(void **state)
{
    struct world *w = month_old(state);
    const uint64_t began_ms = w->now.unix_ms;
    world_lead(w, WORLD_TERM);
    expect_retained(w, began_ms);
}

static void the_leaders_clock_does_not_move_cluster_time(void **state)
{
    struct world *w = month_old(state);
    const uint64_t stored_ms = core_catalog(w->core)->time_ms;
    struct command cmd;
    w->now.unix_ms += 365 * DAY_MS;
    assert_true(migration_is_due(w->core, w->now, &cmd));
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
    assert_in_range(core_catalog(w->core)->time_ms, stored_ms, stored_ms + HOUR_MS);
    assert_int_equal(jobs(w)->retention_began_ms, w->now.unix_ms);
}

static void without_a_migration_retention_counts_from_the_spawn(void **state)
{
    struct world *w = month_old(state);
    world_raise(w, VERSION_21);
    world_lead(w, WORLD_TERM);
    world_run(w, 500);
    pass(w, 2 * HOUR_MS);
    assert_int_equal(jobs_count(jobs(w)), 0);
}

/* Migrates a month-old state, and replaces the world with an empty one an hour later. No leader has
 * cut the times in `out` yet. */
static struct world *after_migration(void **state, struct buffer *out, uint64_t *digest)
{
    struct world *w = month_old(state);
    struct command cmd;
    assert_true(migration_is_due(w->core, w->now, &cmd));
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
    world_snapshot(w, out);
    *digest = catalog_digest(core_catalog(w->core));
    const uint64_t unix_ms = w->now.unix_ms;
    w = stored_empty(state, 1);
    w->now.unix_ms = unix_ms + HOUR_MS;
    return w;
}

static void a_snapshot_carries_the_start_of_retention(void **state)
{
    struct buffer snapshot = {};
    uint64_t digest;
    struct world *w = after_migration(state, &snapshot, &digest);
    const uint64_t began_ms = w->now.unix_ms - HOUR_MS;
    assert_int_equal(
        core_restore(w->core, w->now, bytes_of(snapshot.data, snapshot.size), nullptr).code,
        STATUS_OK);
    buffer_close(&snapshot);
    assert_int_equal(catalog_digest(core_catalog(w->core)), digest);
    w->core->catalog.jobs.retention_began_ms++;
    assert_int_not_equal(catalog_digest(core_catalog(w->core)), digest);
    w->core->catalog.jobs.retention_began_ms--;
    w->index = core_catalog(w->core)->index;
    world_lead(w, WORLD_TERM);
    assert_string_equal(ports(w), "none");
    expect_retained(w, began_ms);
}

static void a_backup_carries_the_start_of_retention(void **state)
{
    for (uint32_t kind = RESTORE_OTHER_CA; kind <= RESTORE_SAME_CA; kind++) {
        struct buffer backup = {};
        uint64_t digest;
        struct world *w = after_migration(state, &backup, &digest);
        const uint64_t began_ms = w->now.unix_ms - HOUR_MS;
        world_raise(w, VERSION_LATEST);
        world_lead(w, WORLD_TERM);
        apply(w, (struct command){.type = COMMAND_RESTORE,
                                  .command_restore = {.restore = {.high = 1},
                                                      .total = backup.size,
                                                      .data = bytes_of(backup.data, backup.size),
                                                      .hold = "",
                                                      .kind = kind}});
        buffer_close(&backup);
        assert_string_equal(ports(w), "none");
        expect_retained(w, began_ms);
    }
}

#define TEST(name) cmocka_unit_test_teardown(name, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(each_state_goes_to_the_lowest_version_that_has_its_rules),
        TEST(a_state_of_the_previous_release_is_not_migrated),
        TEST(a_repeated_migration_changes_nothing),
        TEST(functions_from_before_version_20_get_no_ports),
        TEST(an_operators_range_of_ports_stays),
        TEST(a_new_cluster_and_one_of_version_20_keep_the_default_ports),
        TEST(a_finalization_by_release_0_3_0_replays_as_it_ran),
        TEST(retention_counts_from_the_migration_of_version_1),
        TEST(the_leaders_clock_does_not_move_cluster_time),
        TEST(without_a_migration_retention_counts_from_the_spawn),
        TEST(a_snapshot_carries_the_start_of_retention),
        TEST(a_backup_carries_the_start_of_retention),
    };
    return cmocka_run_group_tests_name("migration", tests, nullptr, nullptr);
}
