/* The limits by which replicas judge a command while they apply it. During an upgrade earlier
 * builds judge the same command, so a number that changes makes replicas differ.
 *
 * Does a test fail here? Leave the old number, add the new one with the version of the cluster from
 * which on it holds (CATALOG_VERSION_SPEC_BYTES shows how), and give it a row. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/backup_restore.h"
#include "scheduler/state/catalog.h"
#include "scheduler/state/function_spec.h"

static void limits_of_version_1_stay(void **state)
{
    (void)state;
    assert_int_equal(CATALOG_FUNCTIONS_MAX, 10000);
    assert_int_equal(CATALOG_REVISIONS_MAX, 10);
    assert_int_equal(CATALOG_NODES_MAX, 5000);
    assert_int_equal(CATALOG_TOKENS_MAX, 1000);
    assert_int_equal(CATALOG_REVOKED_MAX, 10000);
    assert_int_equal(CATALOG_SETTINGS_MAX, 256);
    assert_int_equal(CATALOG_SCHEDULERS_MAX, 16);
    assert_int_equal(CATALOG_TEXT_BYTES_MAX, 256);
    assert_int_equal(CATALOG_IMAGES_MAX, 1000);
    assert_int_equal(IMAGE_BYTES_MAX, UINT64_C(4) << 30);
    assert_int_equal(IMAGE_TEXT_BYTES_MAX, 4096);
    assert_int_equal(IMAGE_ENV_MAX, 64);
    assert_int_equal(IMAGE_WORDS_MAX, 64);
    assert_int_equal(KEYS_MAX, 64);
    assert_int_equal(KEY_WRAPPED_BYTES_MAX, 1024);
    assert_int_equal(KEY_WRAPPED_BY_BYTES_MAX, 63);
    assert_int_equal(JOBS_MAX, 4000000);
    assert_int_equal(JOBS_BYTES_MAX, UINT64_C(8) << 30);
    assert_int_equal(JOB_ATTEMPTS_MAX, 1000);
    assert_int_equal(JOB_POISON_DEFAULT, 3);
    assert_int_equal(JOB_EXPIRE_MAX, 1000);
    assert_int_equal(SPAWN_KEY_BYTES_MAX, 128);
    assert_int_equal(SPAWN_INLINE_BYTES_MAX, 16384);
    assert_int_equal(SPAWN_PRIORITY_MAX, 9);
    assert_int_equal(NAME_BYTES_MAX, 63);
    assert_int_equal(RESTORE_BYTES_MAX, 1984 << 20);
    assert_int_equal(RESTORE_PIECE_BYTES_MAX, 512 << 10);
}

static void limits_of_version_3_stay(void **state)
{
    (void)state;
    assert_int_equal(CATALOG_SPEC_BYTES_MAX, 256 << 20);
    assert_int_equal(CATALOG_REVOKED_MS_MIN, 8 * 24 * 3600 * 1000);
    assert_int_equal(KEYS_USED_MS_MAX, 8 * 24 * 3600 * 1000);
    assert_int_equal(SPAWN_KEPT_MS_MAX, 7 * 24 * 3600 * 1000);
    assert_int_equal(SPAWN_END_MS, 3600 * 1000);
}

static void limits_of_version_4_stay(void **state)
{
    (void)state;
    assert_int_equal(CATALOG_NODES_MANY_MAX, 16000);
}

static void limits_of_secrets_stay(void **state)
{
    (void)state;
    assert_int_equal(CATALOG_SECRETS_MAX, 10000);
    assert_int_equal(CATALOG_SECRET_VERSIONS_MAX, 10);
    assert_int_equal(CATALOG_SECRET_BYTES_MAX, 64 << 20);
    assert_int_equal(SECRET_BYTES_MAX, 32 << 10);
    assert_int_equal(SECRET_VARIABLE_BYTES_MAX, 8 << 10);
    assert_int_equal(MANIFEST_SECRETS_MAX, 16);
}

static void limits_of_version_6_stay(void **state)
{
    (void)state;
    assert_int_equal(CATALOG_NAMED_SETTINGS_MAX, 10000);
    assert_int_equal(SECRET_ROTATION_BYTES, 8 << 20);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(limits_of_version_1_stay), cmocka_unit_test(limits_of_version_3_stay),
        cmocka_unit_test(limits_of_version_4_stay), cmocka_unit_test(limits_of_secrets_stay),
        cmocka_unit_test(limits_of_version_6_stay),
    };
    return cmocka_run_group_tests_name("limits of the state", tests, NULL, NULL);
}
