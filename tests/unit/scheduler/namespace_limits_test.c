/* The bounds on stored state in detail. exhaustion_test.c reaches each bound once. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/stored_versions.h"
#include "scheduler/core/base/state_size.h"
#include "tests/unit/scheduler/namespace_kit.h"

static void the_next_namespace_gets_half_and_expired_items_do_not_count(void **state)
{
    struct world *w = *state;
    assert_int_equal(fill(w, "shop", add_join_token), 1000);
    assert_int_equal(fill(w, "bank", add_join_token), 500);
    assert_int_equal(add_join_token(w, "default", 0), STATUS_OK);
    user_query(w, 1, "namespace_usage", "bank");
    expect_records(w, "resource=join_tokens used=500 limit=499\n");
    expect_records(w, "resource=bindings used=1 limit=49999\n");
    world_tick(w, 2000);
    assert_int_equal(add_join_token(w, "shop", 0), STATUS_OK);
    forget_lines(w);
    user_query(w, 2, "namespace_usage", "nobody");
    expect(w, "u1 records 2 NOT_FOUND rows=0 no namespace is named nobody; see skep namespace "
              "list\n");
}

static void secrets_rotate_and_are_deleted_at_the_bound(void **state)
{
    struct world *w = *state;
    assert_int_equal(secret_set(w, "shop/db", 17), STATUS_OK);
    assert_int_equal(secret_set(w, "bank/db", 17), STATUS_OK);
    assert_int_equal(fill(w, "shop", add_large_secret), 2047);
    assert_int_equal(add_large_secret(w, "bank", 0), STATUS_OK);
    assert_int_equal(add_large_secret(w, "bank", 1), STATUS_OK);
    assert_int_equal(secret_set(w, "shop/new", 1), STATUS_LIMIT);

    const uint64_t bytes = catalog(w)->secrets.bytes;
    assert_int_equal(add_large_secret(w, "shop", 0), STATUS_OK);
    assert_string_equal(msg.text, "2");
    assert_int_equal(catalog(w)->secrets.bytes, bytes);
    assert_int_equal(secret_set(w, "shop/db", 4000), STATUS_OK);
    assert_int_equal(secret_set(w, "bank/db", 4000), STATUS_OK);
    assert_int_equal(secrets_find(&catalog(w)->secrets, "shop/db")->count, 1);
    assert_int_equal(secrets_find(&catalog(w)->secrets, "bank/db")->count, 2);

    assert_int_equal(apply(w, (struct command){.type = COMMAND_SECRET_DELETE,
                                               .command_secret_delete = {.name = "shop/n0"}}),
                     STATUS_OK);
    assert_int_equal(secret_set(w, "shop/new", 1), STATUS_OK);
}

static void rotations_cannot_exhaust_the_secrets(void **state)
{
    struct world *w = *state;
    for (unsigned n = 0; n < 3000; n++) {
        assert_int_equal(add_secret(w, "shop", n), STATUS_OK);
    }
    assert_in_range(fill(w, "shop", add_large_secret), 2048, 2304);
    said("namespace shop would have");
    assert_int_equal(add_large_secret(w, "bank", 0), STATUS_OK);
}

static void a_full_history_is_redeployed_at_the_bound(void **state)
{
    struct world *w = *state;
    const struct bytes large = bytes_of(zeros, sizeof zeros);
    for (unsigned n = 0; n < CATALOG_REVISIONS_MAX; n++) {
        assert_int_equal(deploy(w, "shop/old", digest_n("old", n), large), STATUS_OK);
    }
    (void)fill(w, "shop", add_large_function);
    assert_int_equal(deploy(w, "shop/old", digest_n("old", 99), large), STATUS_OK);
}

static enum status_code set(struct world *w, const char *key, const char *value)
{
    return apply(w, (struct command){.type = COMMAND_SETTING,
                                     .command_setting = {.key = key, .value = value}});
}

static enum status_code add_setting(struct world *w, const char *prefix, unsigned n)
{
    char key[CATALOG_TEXT_BYTES_MAX];
    (void)snprintf(key, sizeof key, "%s.n%u.queued", prefix, n);
    return set(w, key, "1");
}

static void fixed_keys_and_limits_of_namespaces_always_fit(void **state)
{
    struct world *w = *state;
    assert_int_equal(fill(w, "tenant", add_setting), CATALOG_NAMED_SETTINGS_MAX);
    assert_int_equal(set(w, "namespace.nobody.queued", "1"), STATUS_LIMIT);
    assert_int_equal(set(w, "tenant.n0.queued", "2"), STATUS_OK);
    assert_int_equal(set(w, "work.hold", "now"), STATUS_OK);
    assert_int_equal(set(w, "tenant.default.running", "1"), STATUS_OK);
    for (unsigned n = 0; n < 300; n++) {
        create(w, name_of("", "", n));
        assert_int_equal(add_setting(w, "namespace", n), STATUS_OK);
    }
    struct arena a = {.bytes_max = SIZE_MAX / 2};
    struct state s;
    struct catalog copy = {};
    assert_int_equal(catalog_export(catalog(w), &a, &s).code, STATUS_OK);
    assert_int_equal(catalog_import(&copy, &s, &msg).code, STATUS_OK);
    assert_int_equal(HASH_COUNT(copy.settings), CATALOG_NAMED_SETTINGS_MAX + 302);
    catalog_close(&copy);
    arena_close(&a);
}

static void a_namespace_without_its_own_limit_has_the_default(void **state)
{
    struct world *w = *state;
    world_deploy(w, "shop/f", 1);
    world_deploy(w, "bank/f", 1);
    user_admin(w, 1, "setting.set", "namespaces.queued", "value", "7");
    user_admin(w, 2, "setting.set", "namespace.default.queued", "value", "3");
    user_admin(w, 3, "setting.set", "namespace.bank.queued", "value", "0");
    assert_int_equal(jobs_namespace_find(&catalog(w)->jobs, "shop/f")->queued_max, 7);
    assert_int_equal(jobs_namespace_find(&catalog(w)->jobs, "bank/f")->queued_max, 0);
}

static void a_log_of_version_5_replays_with_its_limits(void **state)
{
    struct world *w = *state;
    world_replay_as(w, VERSION_5);
    assert_int_equal(fill(w, "shop", add_large_secret), 2048);
    assert_int_equal(add_secret(w, "bank", 0), STATUS_LIMIT);
    assert_int_equal(add_large_secret(w, "shop", 0), STATUS_LIMIT);
    assert_int_equal(fill(w, "shop", add_join_token), 1000);
    assert_int_equal(add_join_token(w, "bank", 0), STATUS_LIMIT);
    assert_int_equal(set(w, "namespace.bank.queued", "1"), STATUS_OK);
    assert_int_equal(apply(w, (struct command){.type = COMMAND_NAMESPACE_END,
                                               .command_namespace_end = {.name = "bank"}}),
                     STATUS_OK);
    assert_int_equal(fill(w, "tenant", add_setting), CATALOG_SETTINGS_MAX - 1);
}

/* ---- The size of the whole state ---- */

/* These tests raise a counter instead of storing gigabytes. */
static void the_state_fits_a_snapshot_whatever_grows_last(void **state)
{
    struct world *w = *state;
    enum status_code first, second;
    world_deploy(w, "f", 1);
    (void)fill(w, "shop", add_large_function);
    (void)fill(w, "shop", add_large_secret);
    assert_int_equal(add_large_function(w, "bank", 0), STATUS_OK);
    assert_int_equal(add_large_function(w, "bank", 1), STATUS_OK);
    const uint64_t pretended = STATE_SIZE_BYTES_MAX - state_size(w->core) - 40;
    assert_true(pretended < CORE_WORK_BYTES_MAX - (1 << 19));
    w->core->catalog.jobs.bytes += pretended;

    propose_deploy(w, "bank/g", &first);
    assert_int_equal(first, STATUS_LIMIT);
    said("the cluster's state is full");
    propose_secret(w, "bank/a", 30, &first);
    propose_secret(w, "bank/b", 30, &second);
    assert_int_equal(second, STATUS_LIMIT);
    forget_lines(w);
    user_spawn(w, 1, 7, &(struct spawn){.payload = bytes_of(zeros, 30)});
    assert_non_null(strstr(w->text, "spawn_reply 7 LIMIT"));
    assert_int_equal(first, STATUS_OK);

    w->core->catalog.jobs.bytes -= pretended;
    propose_deploy(w, "bank/g", &first);
    world_commit(w);
    assert_int_equal(first, STATUS_OK);
}

static void no_attempt_starts_whose_output_a_snapshot_could_not_hold(void **state)
{
    struct world *w = *state;
    world_run(w, 1100);
    user_spawn(w, 1, 7, &(struct spawn){.delay_ms = 100});
    const uint64_t pretended = STATE_SIZE_OUTPUTS_BYTES_MAX - state_size(w->core) + 1;
    w->core->catalog.spec_bytes += pretended;
    world_run(w, 500);
    assert_null(strstr(w->text, "start"));
    user_query(w, 8, "alerts", "");
    expect_records(w, "the cluster's state is full");
    w->core->catalog.spec_bytes -= pretended;
    world_run(w, 500);
    assert_non_null(strstr(w->text, "a1 start i1 f"));
}

static enum status_code restore_begin(struct world *w, uint64_t total)
{
    return apply(w,
                 (struct command){.type = COMMAND_RESTORE,
                                  .command_restore = {.total = total, .data = bytes_of(zeros, 1)}});
}

static void the_largest_state_can_be_restored_since_version_10(void **state)
{
    struct world *w = *state;
    world_replay_as(w, VERSION_5);
    assert_int_equal(restore_begin(w, (1 << 30) + 1), STATUS_LIMIT);
    world_raise(w, VERSION_10);
    assert_int_equal(restore_begin(w, STATE_SIZE_OUTPUTS_BYTES_MAX), STATUS_OK);
}

/* ---- Code ---- */

static void uploads_without_a_deploy_leave_capacity_and_are_collected(void **state)
{
    struct world *w = *state;
    assert_int_equal(fill(w, "shop", upload), 30);
    said("namespace shop would have 8126464 bytes of code and recent uploads, and its limit is "
         "7864320");
    user_query(w, 1, "alerts", "");
    expect_records(w, "kind=namespace_full object=shop");
    assert_int_equal(fill(w, "bank", upload), 7);
    assert_int_equal(upload(w, nullptr, 0), STATUS_OK); /* An image. */
    assert_int_equal(catalog(w)->images.collect_before_ms, w->now.unix_ms - UPLOADS_GRACE_MS);

    world_tick(w, 2 * UPLOADS_GRACE_MS);
    assert_int_equal(upload(w, "shop", 0), STATUS_OK);
    assert_int_equal(catalog(w)->images.collect_before_ms, w->now.unix_ms - UPLOADS_GRACE_MS);
}

static void a_long_import_or_restore_keeps_its_chunks(void **state)
{
    struct world *w = *state;
    const uint64_t began_ms = w->now.unix_ms;
    stored_chunks = STORE_CHUNKS / 2;
    for (unsigned n = 0; n < 6; n++) {
        assert_int_equal(upload(w, nullptr, n), STATUS_OK);
        world_tick(w, HOUR_MS / 2);
    }
    assert_int_equal(upload(w, "shop", 0), STATUS_OK);
    assert_int_equal(catalog(w)->images.collect_before_ms, began_ms - UPLOADS_GRACE_MS);

    assert_int_equal(restore_begin(w, 2), STATUS_OK);
    world_tick(w, 2 * HOUR_MS);
    assert_int_equal(upload(w, "shop", 1), STATUS_OK);
    assert_int_equal(catalog(w)->images.collect_before_ms, began_ms - UPLOADS_GRACE_MS);
    assert_int_equal(restore_begin(w, 0), STATUS_OK);
    assert_int_equal(upload(w, "shop", 2), STATUS_OK);
    assert_int_equal(catalog(w)->images.collect_before_ms, w->now.unix_ms - UPLOADS_GRACE_MS);
}

static void a_follower_takes_no_code_from_a_user(void **state)
{
    struct world *w = *state;
    world_follow(w, "");
    assert_int_equal(upload(w, "shop", 0), STATUS_NOT_LEADER);
    assert_false(uploads_renew(w->core, w->now, &(struct upload){1, "shop/f", 1}));
}

static void deployed_code_counts_once_under_a_new_leader(void **state)
{
    struct world *w = *state;
    struct digest chunks[28];
    for (unsigned n = 0; n < 28; n++) {
        chunks[n] = digest_n("shop", n);
    }
    assert_int_equal(deploy(w, "shop/a", chunks[0], bytes_of(chunks, sizeof chunks)), STATUS_OK);
    assert_int_equal(deploy(w, "shop/b", chunks[1], bytes_of(chunks, sizeof chunks)), STATUS_OK);
    stored_chunks = 28;
    assert_int_equal(fill(w, "shop", upload), 2);
    user_query(w, 1, "namespace_usage", "shop");
    expect_records(w, "resource=code_bytes used=7340032 ");
}

static void an_upload_cannot_be_charged_to_another_namespace(void **state)
{
    struct world *w = *state;
    const struct identity who = {.role = ROLE_USER, .name = {"token.shop-n0"}};
    const struct digest hash = digest_n("shop", 0);
    assert_int_equal(add_api_token(w, "shop", 0), STATUS_OK);
    user_close(w, 1);
    core_token_open(w->core, 1, &who, &hash);
    assert_int_equal(fill(w, "bank", upload), 30);
    said("namespace shop");
    assert_int_equal(upload(w, nullptr, 0), STATUS_LIMIT);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(the_next_namespace_gets_half_and_expired_items_do_not_count),
        TEST(secrets_rotate_and_are_deleted_at_the_bound),
        TEST(rotations_cannot_exhaust_the_secrets),
        TEST(a_full_history_is_redeployed_at_the_bound),
        TEST(fixed_keys_and_limits_of_namespaces_always_fit),
        TEST(a_namespace_without_its_own_limit_has_the_default),
        cmocka_unit_test_setup_teardown(a_log_of_version_5_replays_with_its_limits, setup,
                                        world_teardown),
        TEST(uploads_without_a_deploy_leave_capacity_and_are_collected),
        TEST(the_state_fits_a_snapshot_whatever_grows_last),
        cmocka_unit_test_setup_teardown(no_attempt_starts_whose_output_a_snapshot_could_not_hold,
                                        world_setup_led, world_teardown),
        cmocka_unit_test_setup_teardown(the_largest_state_can_be_restored_since_version_10, setup,
                                        world_teardown),
        TEST(a_long_import_or_restore_keeps_its_chunks),
        TEST(a_follower_takes_no_code_from_a_user),
        TEST(deployed_code_counts_once_under_a_new_leader),
        TEST(an_upload_cannot_be_charged_to_another_namespace),
    };
    return cmocka_run_group_tests_name("limits of namespaces", tests, nullptr, nullptr);
}
