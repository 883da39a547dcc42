/* The limits by which replicas judge a command while they apply it. During an upgrade earlier
 * builds judge the same command, so a number that changes makes replicas differ.
 *
 * Does a test fail here? Leave the old number, add the new one with the version of the cluster from
 * which on it holds (version 5 shows how), and give it a row. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/manifest/packages.h"
#include "proto/image_run.h"
#include "proto/stored_versions.h"
#include "scheduler/core/access/audit.h"
#include "scheduler/core/cluster/backup_restore.h"
#include "scheduler/state/backup_spec.h"
#include "scheduler/state/catalog.h"
#include "scheduler/state/former_holders.h"
#include "scheduler/state/image_quota.h"
#include "scheduler/state/namespace_limits.h"
#include "scheduler/state/sso.h"
#include "scheduler/state/values/function_spec.h"
#include "scheduler/state/vulns.h"

static void limits_of_version_1_stay(void **)
{
    assert_int_equal(CATALOG_FUNCTIONS_MAX, 10000);
    assert_int_equal(CATALOG_REVISIONS_MAX, 10);
    assert_int_equal(CATALOG_NODES_MAX, 5000);
    assert_int_equal(CATALOG_TOKENS_MAX, 1000);
    assert_int_equal(CATALOG_REVOKED_MAX, 10000);
    assert_int_equal(CATALOG_SETTINGS_MAX, 256);
    assert_int_equal(CATALOG_SCHEDULERS_MAX, 16);
    assert_int_equal(CATALOG_TEXT_BYTES_MAX, 256);
    assert_int_equal(CATALOG_IMAGES_MAX, 1000);
    assert_int_equal(IMAGE_FIXED_BYTES_MAX, UINT64_C(4) << 30);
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
    assert_int_equal(RESTORE_SMALL_BYTES_MAX, 1 << 30);
    assert_int_equal(RESTORE_PIECE_BYTES_MAX, 512 << 10);
}

static void limits_of_version_3_stay(void **)
{
    assert_int_equal(CATALOG_SPEC_BYTES_MAX, 256 << 20);
    assert_int_equal(CATALOG_REVOKED_MS_MIN, 8 * 24 * 3600 * 1000);
    assert_int_equal(CATALOG_REVOKED_USER_MS_MIN, UINT64_C(46) * 24 * 3600 * 1000);
    assert_int_equal(KEYS_USED_MS_MAX, 8 * 24 * 3600 * 1000);
    assert_int_equal(SPAWN_KEPT_MS_MAX, 7 * 24 * 3600 * 1000);
    assert_int_equal(SPAWN_END_MS, 3600 * 1000);
}

static void limits_of_version_4_stay(void **)
{
    assert_int_equal(CATALOG_NODES_MANY_MAX, 16000);
}

static void limits_of_secrets_stay(void **)
{
    assert_int_equal(CATALOG_SECRETS_MAX, 10000);
    assert_int_equal(CATALOG_SECRET_VERSIONS_MAX, 10);
    assert_int_equal(CATALOG_SECRET_BYTES_MAX, 64 << 20);
    assert_int_equal(SECRET_BYTES_MAX, 32 << 10);
    assert_int_equal(SECRET_VARIABLE_BYTES_MAX, 8 << 10);
    assert_int_equal(MANIFEST_SECRETS_MAX, 16);
}

static void limits_of_access_stay(void **)
{
    assert_int_equal(ACCESS_NAMESPACES_MAX, 10000);
    assert_int_equal(ACCESS_ROLES_MAX, 256);
    assert_int_equal(ACCESS_BINDINGS_MAX, 50000);
    assert_int_equal(ACCESS_USERS_MAX, 50000);
    assert_int_equal(ACCESS_TOKENS_MAX, 10000);
    assert_int_equal(ACCESS_USES_MAX, 20000);
    assert_int_equal(ACCESS_KEEPERS_MIN, 2);
    assert_int_equal(ACCESS_EMERGENCY_MS, 3600 * 1000);
}

static void limits_of_version_6_stay(void **)
{
    assert_int_equal(CATALOG_NAMED_SETTINGS_MAX, 10000);
    assert_int_equal(SECRET_ROTATION_BYTES, 8 << 20);
    assert_int_equal(ACCESS_TOKEN_USERS_MAX, 10000);
    assert_int_equal(BACKUP_SPEC_TEXT_BYTES_MAX, 64 << 10);
    assert_int_equal(RESTORE_BYTES_MAX, 1984 << 20);
    /* These two decide whether a command gets a record in the replicated audit log. */
    assert_int_equal(AUDIT_REPEATS_MAX, 8);
    assert_int_equal(AUDIT_UNSTORED_BYTES_MAX, 8 << 20);
}

static void totals_of_all_namespaces_rise_with_version_10(void **)
{
    const struct catalog five = {.cluster_version = VERSION_5},
                         ten = {.cluster_version = VERSION_10};
    assert_int_equal(namespaces_total_max(&five, STORED_API_TOKENS), 10000);
    assert_int_equal(namespaces_total_max(&ten, STORED_API_TOKENS), 20000);
    assert_int_equal(namespaces_total_max(&five, STORED_JOIN_TOKENS), 1000);
    assert_int_equal(namespaces_total_max(&ten, STORED_JOIN_TOKENS), 2000);
    assert_int_equal(namespaces_total_max(&five, STORED_BINDINGS), 50000);
    assert_int_equal(namespaces_total_max(&ten, STORED_BINDINGS), 99000);
    assert_int_equal(namespaces_users_max(&five), 50000);
    assert_int_equal(namespaces_users_max(&ten), 100000);
}

static bool override_fits(enum scale_bound bound, uint32_t value)
{
    struct scale_overrides all = {.count = 0};
    const struct scale_override override = {.bound = bound, .value = value};
    return status_is_ok(scale_overrides_put(&all, &override, 1, nullptr));
}

static void limits_of_version_7_stay(void **)
{
    assert_int_equal(ACCESS_TOKEN_VALUES_MAX, 4);
    assert_int_equal(SCALE_BOUNDS_COUNT, 3);
    assert_true(override_fits(SCALE_MIN, 1000) && !override_fits(SCALE_MIN, 1001));
    assert_true(override_fits(SCALE_MAX, 1) && !override_fits(SCALE_MAX, 0));
    assert_true(override_fits(SCALE_MAX, 10000) && !override_fits(SCALE_MAX, 10001));
    assert_true(override_fits(SCALE_BUFFER, 1000) && !override_fits(SCALE_BUFFER, 1001));
}

static void limits_of_version_8_stay(void **)
{
    assert_int_equal(ACCESS_OPENED_BYTES, 256);
    assert_int_equal(SSO_GROUPS_MAX, 64);
    assert_int_equal(SSO_MAPPINGS_MAX, 64);
    assert_int_equal(SSO_STRENGTH_BYTES, 128);
    assert_int_equal(SSO_NONCES_MAX, 20000);
    assert_int_equal(SSO_NONCE_MS, 15 * 60 * 1000);
    assert_int_equal(SSO_TEXT_BYTES, 256);
    assert_int_equal(SSO_CA_BYTES_MAX, 32 << 10);
    assert_int_equal(SSO_VALID_MS_MAX, 24 * 3600 * 1000);
    assert_int_equal(IMAGE_QUOTA_SMALL_BYTES_DEFAULT, UINT64_C(32) << 30);
    assert_int_equal(IMAGE_QUOTA_BYTES_DEFAULT, UINT64_C(64) << 30);
    assert_int_equal(IMAGE_SMALL_BYTES_MAX, UINT64_C(32) << 30);
    assert_int_equal(IMAGE_BYTES_MAX, UINT64_C(256) << 30);
    assert_int_equal(OWNED_IMAGES_MAX, 2000);
    assert_int_equal(OWNED_IMAGE_TEXT_BYTES_MAX, 32 << 10);
    assert_int_equal(LAYER_GRACE_MS, 10 * 60 * 1000);
    assert_int_equal(LAYERS_MAX, 64);
    assert_int_equal(MANIFEST_CALLS_MAX, 64);
    assert_int_equal(PACKAGES_MAX, 256);
    assert_int_equal(PACKAGES_TEXT_BYTES_MAX, 511);
    assert_int_equal(PACKAGE_INVENTORY_BYTES_MAX, 384 << 10);
    assert_int_equal(INVENTORIES_BYTES_MAX, 64 << 20);
    assert_int_equal(INVENTORY_USE_BYTES, 256);
    assert_int_equal(FINDINGS_BYTES_MAX, 64 << 20);
    assert_int_equal(FINDING_BYTES, 2048);
    assert_int_equal(VULN_ID_BYTES_MAX, 63);
    assert_int_equal(VULN_TEXT_BYTES_MAX, 214);
    assert_int_equal(VULN_REPORT_MATCHES_MAX, 500);
    assert_int_equal(VULN_REOPEN_MS, UINT64_C(30) * 24 * 3600 * 1000);
    assert_int_equal(VULN_EXCEPTION_MS_MAX, UINT64_C(365) * 24 * 3600 * 1000);
}

static void limits_of_version_20_stay(void **)
{
    assert_int_equal(IMAGE_STACK_MAX, 128);
    assert_int_equal(SPEC_IMAGES_MAX, 192);
    assert_int_equal(IMAGE_ENV_MANY_MAX, 192);
}

static void limits_of_version_22_stay(void **)
{
    assert_int_equal(FORMER_HOLDERS_MAX, 10000);
    assert_int_equal(FORMER_HOLDERS_SHARE, 1000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(limits_of_version_1_stay),
        cmocka_unit_test(limits_of_version_3_stay),
        cmocka_unit_test(limits_of_version_4_stay),
        cmocka_unit_test(limits_of_secrets_stay),
        cmocka_unit_test(limits_of_access_stay),
        cmocka_unit_test(limits_of_version_6_stay),
        cmocka_unit_test(totals_of_all_namespaces_rise_with_version_10),
        cmocka_unit_test(limits_of_version_7_stay),
        cmocka_unit_test(limits_of_version_8_stay),
        cmocka_unit_test(limits_of_version_20_stay),
        cmocka_unit_test(limits_of_version_22_stay),
    };
    return cmocka_run_group_tests_name("limits of the state", tests, nullptr, nullptr);
}
