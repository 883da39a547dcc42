/* The disk budget, with a fake store on a fake disk. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/disk/disk_owners.h"

#include <sys/statvfs.h>

enum { MIB = 1 << 20, TOTAL_MIB = 1600, FLOOR_MIB = 114, ALERT_MIB = 164, ITEMS = 2 };

static struct fake {
    uv_loop_t loop;
    struct disk_budget *budget;
    struct disk_item items[ITEMS];
    struct disk_use uses[ITEMS];
    const char *directory;
    unsigned free_mib;
    uint64_t cap_bytes;
} fake;

int __wrap_statvfs(const char *path, struct statvfs *out);
int __wrap_statvfs(const char *, struct statvfs *out)
{
    *out = (struct statvfs){.f_frsize = MIB, .f_blocks = TOTAL_MIB, .f_bavail = fake.free_mib};
    return 0;
}

static void list(void *, struct disk_listing *out)
{
    out->directory = fake.directory;
    out->bytes_max = fake.cap_bytes;
    for (size_t k = 0; k < ITEMS; k++) {
        disk_listing_add(out, fake.items[k]);
    }
}

static void evict(void *, const struct disk_item *item)
{
    fake.items[item->id.v[0]].leaving = true;
}

static int setup(void **)
{
    fake = (struct fake){.directory = "/", .free_mib = FLOOR_MIB, .cap_bytes = UINT64_MAX};
    for (size_t k = 0; k < ITEMS; k++) {
        fake.items[k] = (struct disk_item){.kind = STORED_IMAGE,
                                           .id = {{(uint8_t)k}},
                                           .use = &fake.uses[k],
                                           .bytes = UINT64_C(40) * MIB};
    }
    assert_int_equal(uv_loop_init(&fake.loop), 0);
    assert_true(status_is_ok(disk_budget_open(&fake.budget, &fake.loop, "/")));
    disk_budget_attach(fake.budget, STORED_IMAGE,
                       (struct disk_store){nullptr, list, evict, nullptr});
    return 0;
}

static int teardown(void **)
{
    disk_budget_close(fake.budget);
    assert_int_equal(uv_run(&fake.loop, UV_RUN_DEFAULT), 0);
    return uv_loop_close(&fake.loop);
}

static enum status_code admit(uint64_t mib)
{
    return disk_budget_admit(fake.budget, &(struct disk_request){STORED_CODE, "f", mib * MIB, 0},
                             nullptr)
        .code;
}

static struct disk_report report_at(unsigned free_mib)
{
    fake.free_mib = free_mib;
    disk_budget_tick(fake.budget);
    return disk_budget_stats(fake.budget).report;
}

static void answer(const char *function, uint64_t unix_ms)
{
    struct stored_item item = {.kind = STORED_IMAGE, .function = function};
    disk_owners_apply(fake.budget, &(struct stored_owners){.items = &item, .items_count = 1},
                      unix_ms);
}

static void writers_wait_for_late_space_without_a_second_eviction(void **)
{
    assert_int_equal(admit(81), STATUS_LIMIT);
    assert_false(fake.items[0].leaving);
    assert_int_equal(admit(30), STATUS_OK);
    assert_true(fake.items[0].leaving);
    fake.items[0].bytes = 0;
    assert_int_equal(admit(10), STATUS_OK);
    assert_false(fake.items[1].leaving);
    assert_true(disk_budget_must_wait(fake.budget, STORED_CODE));
    fake.free_mib += 40;
    assert_int_equal(uv_run(&fake.loop, UV_RUN_DEFAULT), 0);
    assert_false(disk_budget_must_wait(fake.budget, STORED_CODE));
}

static void the_capacity_for_images_is_the_smaller_of_disk_and_cap(void **)
{
    assert_int_equal(report_at(FLOOR_MIB).image_capacity_bytes / MIB, TOTAL_MIB - FLOOR_MIB);
    fake.cap_bytes = UINT64_C(100) * MIB;
    assert_int_equal(report_at(FLOOR_MIB).image_capacity_bytes, fake.cap_bytes);
}

static void a_start_evicts_its_own_image_last(void **)
{
    assert_true(status_is_ok(disk_budget_expect(fake.budget, &fake.items[0].id, 1, nullptr)));
    assert_int_equal(admit(1), STATUS_OK);
    assert_true(fake.items[1].leaving && !fake.items[0].leaving);
}

static void a_share_presses_only_its_namespace_and_spares_its_first_code(void **)
{
    struct disk_request request = {.kind = STORED_CODE, .function = "lab/g", .bytes = MIB};
    fake.free_mib += 10;
    disk_budget_share(fake.budget, true);
    for (size_t k = 0; k < ITEMS; k++) {
        fake.items[k].in_use = true;
        disk_use_note(&fake.uses[k], "lab/f");
    }
    fake.items[1].kind = STORED_CODE;
    fake.items[1].bytes = DISK_CODE_ALLOWANCE_BYTES - MIB + 1;
    assert_int_equal(disk_budget_admit(fake.budget, &request, nullptr).code, STATUS_LIMIT);
    assert_true(disk_budget_is_pressed(fake.budget, "lab/f"));
    assert_false(disk_budget_is_pressed(fake.budget, "shop/f"));
    fake.items[1].bytes--;
    assert_int_equal(disk_budget_admit(fake.budget, &request, nullptr).code, STATUS_OK);
}

static void data_on_another_disk_makes_no_space(void **)
{
    fake.directory = "/proc";
    assert_int_equal(admit(1), STATUS_LIMIT);
}

static void the_disk_is_not_low_while_eviction_helps(void **)
{
    disk_use_note(&fake.uses[1], nullptr);
    assert_false(report_at(FLOOR_MIB - 1).low);
    assert_true(fake.items[0].leaving && !fake.items[1].leaving);
}

static void long_idle_data_leaves_a_margin_for_other_programs(void **)
{
    disk_use_note(&fake.uses[0], nullptr);
    fake.uses[1].used_ms = 1;
    (void)report_at(FLOOR_MIB + TOTAL_MIB / 16);
    assert_false(fake.items[1].leaving);
    (void)report_at(FLOOR_MIB + 1);
    assert_true(fake.items[1].leaving && !fake.items[0].leaving);
}

static void the_disk_is_low_before_it_is_full(void **)
{
    fake.items[0].in_use = fake.items[1].in_use = true;
    assert_false(report_at(ALERT_MIB).low);
    assert_true(report_at(ALERT_MIB - 1).low);
    assert_false(report_at(FLOOR_MIB).full);
    assert_true(report_at(FLOOR_MIB - 1).full);
    assert_int_equal(disk_budget_expect(fake.budget, nullptr, 0, nullptr).code, STATUS_LIMIT);
}

static void an_image_is_deleted_once_it_has_stayed_unnamed(void **)
{
    struct disk_owners owners = {};
    struct stored_item asked[STORED_ITEMS_MAX];
    answer("", 1);
    answer("lab/f", 2);
    assert_int_equal(disk_owners_ask(&owners, fake.budget, 0, asked), ITEMS);
    assert_string_equal(asked[0].function, "lab/f");
    assert_int_equal(disk_owners_ask(&owners, fake.budget, DISK_OWNERS_ASK_MS - 1, asked), 0);
    answer("", 40000);
    answer("", 69999);
    assert_false(fake.items[0].leaving);
    answer("", 70000);
    assert_true(fake.items[0].leaving && !fake.items[1].leaving);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(writers_wait_for_late_space_without_a_second_eviction,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(the_capacity_for_images_is_the_smaller_of_disk_and_cap,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(a_start_evicts_its_own_image_last, setup, teardown),
        cmocka_unit_test_setup_teardown(
            a_share_presses_only_its_namespace_and_spares_its_first_code, setup, teardown),
        cmocka_unit_test_setup_teardown(data_on_another_disk_makes_no_space, setup, teardown),
        cmocka_unit_test_setup_teardown(the_disk_is_not_low_while_eviction_helps, setup, teardown),
        cmocka_unit_test_setup_teardown(long_idle_data_leaves_a_margin_for_other_programs, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(the_disk_is_low_before_it_is_full, setup, teardown),
        cmocka_unit_test_setup_teardown(an_image_is_deleted_once_it_has_stayed_unnamed, setup,
                                        teardown),
    };
    return cmocka_run_group_tests_name("disk_budget", tests, nullptr, nullptr);
}
