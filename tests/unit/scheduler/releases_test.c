/* The replicated record of a canary release, and what it protects. */
#include "scheduler/core/base/core_internal.h"
#include "scheduler/state/catalog_restore.h"
#include "scheduler/state/revision_history.h"
#include "tests/unit/scheduler/release_kit.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

static void move(struct kit *k, struct command_release_move m, enum status_code expected)
{
    m.name = "f";
    m.reason = m.reason == nullptr ? "" : m.reason;
    kit_apply(k,
              (struct command){
                  .type = COMMAND_RELEASE_MOVE, .by = "scheduler", .command_release_move = m},
              expected);
}

static void end(struct kit *k, enum release_state state)
{
    const struct state_release *r = kit_record(k);
    move(k, (struct command_release_move){.id = r->id, .moves = r->moves, .state = state},
         STATUS_OK);
}

static const struct catalog_revision *revision(const struct kit *k, unsigned n)
{
    const struct digest id = world_revision(n);
    return catalog_revision_find(kit_function(k), &id);
}

static void a_move_on_an_earlier_state_is_refused(void **state)
{
    struct kit *k = *state;
    kit_release(k, 2, false);
    const uint64_t id = kit_record(k)->id;
#define MOVE(code, ...) move(k, (struct command_release_move){__VA_ARGS__}, STATUS_##code)
    MOVE(CONFLICT, .id = id + 1, .state = RELEASE_SHIFTING);
    MOVE(CONFLICT, .id = id, .state = RELEASE_SHIFTING, .step = 1);
    MOVE(INVALID, .id = id, .state = RELEASE_SUPERSEDED);
    MOVE(OK, .id = id, .state = RELEASE_SHIFTING);
    MOVE(CONFLICT, .id = id, .state = RELEASE_BACK);
    MOVE(OK, .id = id, .moves = 1, .state = RELEASE_SHIFTING, .step = 1);
    MOVE(INVALID, .id = id, .moves = 2, .state = RELEASE_SHIFTING, .step = 2);
    MOVE(OK, .id = id, .state = RELEASE_BACK, .cause = RELEASE_CAUSE_USER);
    MOVE(CONFLICT, .id = id, .moves = 3, .state = RELEASE_DONE);
    assert_int_equal(kit_current(k), 1);
}

static void bad_steps_are_refused(void **state)
{
    struct kit *k = *state;
    const uint32_t *const all[] = {(const uint32_t[]){1000, 0}, (const uint32_t[]){500, 500, 0},
                                   (const uint32_t[]){1, 2, 3, 4, 5, 6, 7, 8, 9, 0}};
    for (size_t n = 0; n < countof(all); n++) {
        assert_int_equal(kit_deploy(k, 2, all[n], false).code, STATUS_INVALID);
    }
    assert_null(revision(k, 2));
}

static void only_another_revision_begins_a_release_and_only_once(void **state)
{
    struct kit *k = *state;
    kit_release(k, 1, false);
    assert_null(kit_function(k)->release);
    kit_release(k, 2, false);
    const uint64_t id = kit_record(k)->id;
    kit_release(k, 2, false);
    assert_int_equal(kit_record(k)->id, id);
    assert_false(revision(k, 2)->rolled_back);
    kit_release(k, 2, true);
    assert_int_not_equal(kit_record(k)->id, id);
}

static void a_plain_deploy_ends_the_release(void **state)
{
    struct kit *k = *state;
    static const struct {
        unsigned canary, deployed;
        enum release_state state;
    } rows[] = {{2, 1, RELEASE_SUPERSEDED}, {3, 4, RELEASE_SUPERSEDED}, {5, 5, RELEASE_DONE}};
    for (size_t n = 0; n < countof(rows); n++) {
        kit_release(k, rows[n].canary, false);
        assert_int_equal(kit_deploy(k, rows[n].deployed, nullptr, false).code, STATUS_OK);
        assert_int_equal(kit_record(k)->state, rows[n].state);
        assert_int_equal(kit_current(k), rows[n].deployed);
        assert_int_equal(revision(k, rows[n].canary)->rolled_back, rows[n].state != RELEASE_DONE);
    }
}

static void failed_canaries_displace_neither_the_current_revision_nor_its_rollback(void **state)
{
    struct kit *k = *state;
    kit_call(k, nullptr);
    kit_run(k, 500);
    assert_int_equal(kit_deploy(k, 2, nullptr, false).code, STATUS_OK);
    for (unsigned n = 3; n < 3 + 2 * CATALOG_REVISIONS_MAX; n++) {
        kit_release(k, n, false);
        end(k, RELEASE_BACK);
    }
    user_admin(k->world, 1, "function.rollback", "f", nullptr, nullptr);
    assert_int_equal(kit_current(k), 1);
}

static void a_canary_of_an_earlier_revision_stays_the_target_of_a_rollback(void **state)
{
    struct kit *k = *state;
    for (unsigned n = 1; n <= 3; n++) {
        assert_int_equal(kit_deploy(k, n, nullptr, false).code, STATUS_OK);
        kit_call(k, nullptr);
        kit_run(k, 500);
    }
    kit_release(k, 2, true);
    user_admin(k->world, 1, "release.abort", "f", nullptr, nullptr);
    kit_release(k, 2, true);
    kit_release(k, 4, true);
    end(k, RELEASE_BACK);
    user_admin(k->world, 1, "function.rollback", "f", nullptr, nullptr);
    assert_int_equal(kit_current(k), 2);

    kit_release(k, 1, true); /* A promotion is a deploy, and rolls nothing back. */
    end(k, RELEASE_DONE);
    user_admin(k->world, 1, "function.rollback", "f", nullptr, nullptr);
    assert_int_equal(kit_current(k), 2);
}

static void a_canary_is_credited_only_the_bytes_that_it_displaces(void **state)
{
    struct kit *k = *state;
    k->world->spec.prefer = &(struct pair){.key = "zone", .value = "a"};
    k->world->spec.prefer_count = 1;
    for (unsigned n = 2; n <= 3; n++) { /* Both are larger than the canaries, and are kept. */
        assert_int_equal(kit_deploy(k, n, nullptr, false).code, STATUS_OK);
        kit_call(k, nullptr);
        kit_run(k, 500);
    }
    k->world->spec.prefer_count = 0;
    for (unsigned n = 4; n < 4 + CATALOG_REVISIONS_MAX; n++) {
        kit_release(k, n, false);
    }
    struct catalog *c = &k->world->core->catalog;
    c->spec_bytes += CATALOG_SPEC_BYTES_MAX;
    c->functions->spec_bytes += CATALOG_SPEC_BYTES_MAX;
    k->world->spec.prefer_count = 1;
    assert_int_equal(kit_deploy(k, 20, (const uint32_t[]){100, 0}, false).code, STATUS_LIMIT);
    c->spec_bytes -= CATALOG_SPEC_BYTES_MAX;
    c->functions->spec_bytes -= CATALOG_SPEC_BYTES_MAX;
}

static void a_canary_cannot_change_who_calls_or_how_inputs_are_kept(void **state)
{
    struct kit *k = *state;
    const uint32_t steps[] = {100, 0};
    const struct function_spec plain = k->world->spec;
    k->world->spec.data_class = "phi";
    assert_int_equal(kit_deploy(k, 2, steps, false).code, STATUS_CONFLICT);
    k->world->spec = plain;
    k->world->spec.web = true;
    assert_int_equal(kit_deploy(k, 2, steps, false).code, STATUS_CONFLICT);
    k->world->spec.web_login = "none";
    assert_int_equal(kit_deploy(k, 2, nullptr, false).code, STATUS_OK);
    k->world->spec.web_login = "";
    assert_int_equal(kit_deploy(k, 3, steps, false).code, STATUS_CONFLICT);
}

static void a_promotion_obeys_the_required_isolation(void **state)
{
    struct kit *k = *state;
    kit_release(k, 2, true);
    kit_apply(k,
              (struct command){.type = COMMAND_SETTING,
                               .command_setting = {.key = "isolation.required", .value = "gvisor"}},
              STATUS_OK);
    user_admin(k->world, 1, "release.promote", "f", nullptr, nullptr);
    kit_expect(k, "DENIED isolation: gvisor is required");
    end(k, RELEASE_DONE);
    assert_int_equal(kit_record(k)->cause, RELEASE_CAUSE_CONFLICT);
    assert_int_equal(kit_current(k), 1);
}

static void a_rollback_aborts_whatever_isolation_is_required(void **state)
{
    struct kit *k = *state;
    kit_release(k, 2, true);
    kit_apply(k,
              (struct command){.type = COMMAND_SETTING,
                               .command_setting = {.key = "isolation.required", .value = "gvisor"}},
              STATUS_OK);
    user_admin(k->world, 1, "function.rollback", "f", nullptr, nullptr);
    assert_int_equal(kit_record(k)->state, RELEASE_BACK);
    user_admin(k->world, 1, "function.rollback", "f", "revision", "02");
    kit_expect(k, "DENIED isolation: gvisor is required");
}

static void the_canary_keeps_its_secret(void **state)
{
    struct kit *k = *state;
    const struct command remove = {.type = COMMAND_SECRET_DELETE,
                                   .command_secret_delete = {.name = "db"}};
    const struct command put = {.type = COMMAND_SECRET_PUT,
                                .command_secret_put = {.name = "db", .value = bytes_of("x", 1)}};
    kit_apply(k, put, STATUS_OK);
    k->world->spec.secrets = &(struct secret_use){.name = "db", .version = 1, .env = ""};
    k->world->spec.secrets_count = 1;
    kit_release(k, 2, true);
    kit_apply(k, remove, STATUS_CONFLICT);
    for (unsigned n = 0; n < 2 * CATALOG_SECRET_VERSIONS_MAX; n++) {
        kit_apply(k, put, STATUS_OK);
    }
    assert_non_null(
        secret_version_find(secrets_find(&core_catalog(k->world->core)->secrets, "db"), 1));
    end(k, RELEASE_BACK);
    kit_apply(k, remove, STATUS_OK);
}

static void new_schedules_begin_when_the_canary_is_promoted(void **state)
{
    struct kit *k = *state;
    k->world->spec.schedules = &(struct schedule_spec){.name = "s",
                                                       .cron = "@every 10s",
                                                       .timezone = "",
                                                       .zone_rule = "",
                                                       .overlap = "",
                                                       .zone_exceptions = "",
                                                       .catch_up = 5};
    k->world->spec.schedules_count = 1;
    kit_release(k, 2, true);
    kit_run(k, 35000);
    end(k, RELEASE_DONE);
    assert_int_equal(core_stats(k->world->core).schedules_fired, 0);
    kit_run(k, 11000);
    assert_int_equal(core_stats(k->world->core).schedules_fired, 1);
}

static void a_snapshot_and_a_backup_keep_the_release(void **state)
{
    struct kit *k = *state;
    const struct catalog *c = core_catalog(k->world->core);
    kit_release(k, 2, true);
    kit_run(k, 500);
    struct arena a = {};
    struct state s;
    struct catalog copy = {}, restored = {.index = 1};
    assert_int_equal(catalog_export(c, &a, &s).code, STATUS_OK);
    assert_int_equal(catalog_import(&copy, &s, nullptr).code, STATUS_OK);
    assert_int_equal(catalog_digest(&copy), catalog_digest(c));
    catalog_function_find(&copy, "f")->release->steps[1].weight++;
    assert_int_not_equal(catalog_digest(&copy), catalog_digest(c));
    assert_true(status_is_ok(catalog_restore(&restored, &s, &(struct command){}, nullptr)));
    assert_int_equal(catalog_canary(catalog_function_find(&restored, "f"))->id.v[0], 2);

    struct state_release bad[] = {*kit_record(k), *kit_record(k), *kit_record(k), *kit_record(k)};
    bad[0].step = 2;
    bad[1].state = RELEASE_SUPERSEDED + 1;
    bad[2].revision = world_revision(9);
    bad[3].figures_count = 1;
    for (size_t n = 0; n < countof(bad); n++) {
        s.functions[0].release = &bad[n];
        assert_int_equal(catalog_import(&copy, &s, nullptr).code, STATUS_CORRUPT);
    }
    catalog_close(&copy);
    catalog_close(&restored);
    arena_close(&a);
}

static void the_audit_log_has_each_move(void **state)
{
    struct kit *k = *state;
    kit_release(k, 2, true);
    kit_run(k, 500);
    user_admin(k->world, 1, "release.abort", "f", nullptr, nullptr);
    kit_release(k, 3, false);
    end(k, RELEASE_DONE);
    const struct buffer *lines = &core_catalog(k->world->core)->audit.segments->lines;
    static const char *const texts[] = {" canary=10%,50% hold=yes", "\"release.step\"",
                                        "\"release.abort\"", "\"release.finish\""};
    for (size_t n = 0; n < countof(texts); n++) {
        assert_non_null(memmem(lines->data, lines->size, texts[n], strlen(texts[n])));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_move_on_an_earlier_state_is_refused, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(bad_steps_are_refused, kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(only_another_revision_begins_a_release_and_only_once,
                                        kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(a_plain_deploy_ends_the_release, kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(
            failed_canaries_displace_neither_the_current_revision_nor_its_rollback, kit_setup,
            kit_teardown),
        cmocka_unit_test_setup_teardown(a_canary_cannot_change_who_calls_or_how_inputs_are_kept,
                                        kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(the_canary_keeps_its_secret, kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(new_schedules_begin_when_the_canary_is_promoted, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(a_snapshot_and_a_backup_keep_the_release, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(the_audit_log_has_each_move, kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(a_promotion_obeys_the_required_isolation, kit_setup,
                                        kit_teardown),
        cmocka_unit_test_setup_teardown(a_canary_is_credited_only_the_bytes_that_it_displaces,
                                        kit_setup, kit_teardown),
        cmocka_unit_test_setup_teardown(
            a_canary_of_an_earlier_revision_stays_the_target_of_a_rollback, kit_setup,
            kit_teardown),
        cmocka_unit_test_setup_teardown(a_rollback_aborts_whatever_isolation_is_required, kit_setup,
                                        kit_teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
