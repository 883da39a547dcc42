#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/gpu/usable.h"
#include "proto/node_checks.h"

#include <stdio.h>
#include <string.h>

static struct usable usable;
static struct clean clean;
static struct gpu_report driver[2], shown[2];
static size_t count;
static uint64_t setup_stamp;

static bool read_again(void)
{
    memcpy(shown, driver, sizeof shown);
    struct gpu_inventory inventory = {.state = GPU_STATE_OK, .gpus = shown, .gpus_count = count};
    (void)clean_read(&clean, &inventory, 0);
    return usable_read(&usable, &inventory, &clean, setup_stamp);
}

static int setup(void **)
{
    usable = (struct usable){.count = 0};
    clean = (struct clean){.count = 0};
    driver[0] = (struct gpu_report){.uuid = "A", .parent = "", .known = GPU_KNOWS_PROCESSES};
    driver[1] = (struct gpu_report){.uuid = "B", .parent = "", .known = GPU_KNOWS_PROCESSES};
    count = 1;
    (void)read_again();
    return 0;
}

static void finish(const char *uuid, const char *why, uint64_t now_us)
{
    usable_record(&usable, uuid, why, "the fix", now_us);
    usable_release(&usable, uuid);
    (void)read_again();
}

static void check(const char *uuid, const char *why, uint64_t now_us)
{
    const char *taken = usable_take(&usable, now_us);
    assert_string_equal(taken != nullptr ? taken : "", uuid);
    finish(uuid, why, now_us);
}

static bool is_offered(size_t k)
{
    return shown[k].health == GPU_HEALTH_OK && shown[k].dirty[0] == '\0';
}

static void a_device_is_offered_only_after_its_check(void **)
{
    assert_string_equal(shown[0].dirty, NODE_CHECKS_CUDA_PENDING);
    assert_non_null(usable_take(&usable, 0));
    assert_null(usable_take(&usable, 0));
    finish("A", nullptr, 0);
    assert_true(is_offered(0));
    assert_null(usable_take(&usable, UINT64_MAX));
}

static void a_failed_check_is_repeated_at_growing_intervals(void **)
{
    static const uint64_t seconds[] = {2, 4, 8, 16, 32, 60, 60};
    uint64_t now_us = 0;
    for (size_t i = 0; i < countof(seconds); i++) {
        check("A", "the cause", now_us);
        driver[0].xid_count++; /* A check that causes errors does not hasten the next. */
        (void)read_again();
        assert_int_equal(shown[0].health, GPU_HEALTH_FAILED);
        assert_string_equal(shown[0].why, "the cause");
        assert_string_equal(shown[0].fix, "the fix");
        now_us += seconds[i] * 1000000;
        assert_null(usable_take(&usable, now_us - 1));
    }
    check("A", nullptr, now_us);
    assert_true(is_offered(0));
}

static void a_changed_setup_makes_all_checks_due(void **)
{
    count = 2;
    (void)read_again();
    check("A", "the cause", 0);
    check("B", nullptr, 0);
    setup_stamp++;
    assert_true(read_again());
    assert_false(is_offered(0) || is_offered(1));
    check("A", nullptr, 0);
    check("B", nullptr, 0);
    assert_true(is_offered(0) && is_offered(1));
}

static void an_xid_error_is_checked_once_the_instance_has_gone(void **)
{
    check("A", nullptr, 0);
    clean_use(&clean, (const char *[]){"A"}, 1, 0);
    driver[0].xid_count++;
    (void)read_again();
    assert_null(usable_take(&usable, 0));
    clean_use(&clean, nullptr, 0, 0);
    (void)read_again();
    assert_false(is_offered(0));
    check("A", nullptr, 0);
    assert_true(is_offered(0));
}

static void an_instances_failure_makes_a_check_due(void **)
{
    check("A", nullptr, 0);
    usable_doubt(&usable, "A");
    (void)read_again();
    assert_false(is_offered(0));
    check("A", nullptr, 0);
    assert_true(is_offered(0));
}

static void a_device_that_recovers_is_checked_again(void **)
{
    check("A", nullptr, 0);
    driver[0].health = GPU_HEALTH_DEGRADED;
    (void)read_again();
    driver[0].health = GPU_HEALTH_OK;
    (void)read_again();
    assert_false(is_offered(0));
    check("A", nullptr, 0);
    assert_true(is_offered(0));
}

static void a_check_that_an_error_overtakes_does_not_count(void **)
{
    assert_non_null(usable_take(&usable, 0));
    driver[0].xid_count++;
    (void)read_again();
    finish("A", nullptr, 0);
    assert_false(is_offered(0));
}

static void busy_and_unhealthy_devices_are_left_alone(void **)
{
    count = 2;
    driver[0].processes = 1;
    driver[1].health = GPU_HEALTH_DEGRADED;
    (void)read_again();
    assert_null(usable_take(&usable, 0));
}

static void a_mig_instance_is_checked_after_an_error_of_its_gpu(void **)
{
    count = 2;
    driver[0].mig = true;
    driver[1].parent = "A";
    (void)read_again();
    check("B", nullptr, 0);
    assert_null(usable_take(&usable, 0));
    driver[0].xid_count++;
    assert_true(read_again());
    assert_false(is_offered(1));
}

static void a_device_that_returns_is_checked_again(void **)
{
    check("A", nullptr, 0);
    count = 0;
    (void)read_again();
    count = 1;
    (void)read_again();
    assert_false(is_offered(0));
}

static void a_table_full_of_hanging_checks_offers_nothing(void **)
{
    char uuid[16];
    driver[0].uuid = uuid;
    for (int i = 0; i <= 2 * GPUS_MAX; i++) {
        (void)snprintf(uuid, sizeof uuid, "%d", i);
        (void)read_again();
        assert_false(is_offered(0));
        assert_int_equal(usable_take(&usable, 0) != nullptr, i < 2 * GPUS_MAX);
    }
    driver[0].uuid = "A";
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(a_device_is_offered_only_after_its_check, setup),
        cmocka_unit_test_setup(a_failed_check_is_repeated_at_growing_intervals, setup),
        cmocka_unit_test_setup(a_changed_setup_makes_all_checks_due, setup),
        cmocka_unit_test_setup(an_xid_error_is_checked_once_the_instance_has_gone, setup),
        cmocka_unit_test_setup(an_instances_failure_makes_a_check_due, setup),
        cmocka_unit_test_setup(a_device_that_recovers_is_checked_again, setup),
        cmocka_unit_test_setup(a_check_that_an_error_overtakes_does_not_count, setup),
        cmocka_unit_test_setup(busy_and_unhealthy_devices_are_left_alone, setup),
        cmocka_unit_test_setup(a_mig_instance_is_checked_after_an_error_of_its_gpu, setup),
        cmocka_unit_test_setup(a_device_that_returns_is_checked_again, setup),
        cmocka_unit_test_setup(a_table_full_of_hanging_checks_offers_nothing, setup),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
