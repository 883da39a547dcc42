#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/base/wheel.h"

#include <stdlib.h>
#include <string.h>

enum { ENTRIES = 500, ROUND_US = WHEEL_SLOTS * WHEEL_SLOT_US };

static struct wheel wheel;

static int start_at_zero(void **)
{
    wheel_init(&wheel, 0);
    return 0;
}

static void an_empty_wheel_has_nothing(void **)
{
    assert_null(wheel_expired(&wheel, 0));
    assert_null(wheel_expired(&wheel, 100 * (uint64_t)ROUND_US));
}

static void an_entry_is_never_seen_early_and_at_most_a_slot_late(void **)
{
    const uint64_t deadlines[] = {0,
                                  1,
                                  WHEEL_SLOT_US - 1,
                                  WHEEL_SLOT_US,
                                  WHEEL_SLOT_US + 1,
                                  123456,
                                  ROUND_US,
                                  ROUND_US + 5,
                                  3 * (uint64_t)ROUND_US + 77};
    for (size_t i = 0; i < countof(deadlines); i++) {
        wheel_init(&wheel, 0);
        struct wheel_entry e = {};
        wheel_add(&wheel, &e, deadlines[i]);
        for (uint64_t now = 0; now < deadlines[i]; now += WHEEL_SLOT_US / 2) {
            assert_null(wheel_expired(&wheel, now));
        }
        if (deadlines[i] > 0) {
            assert_null(wheel_expired(&wheel, deadlines[i] - 1));
        }
        assert_ptr_equal(wheel_expired(&wheel, deadlines[i] + WHEEL_SLOT_US), &e);
        assert_null(e.next);
    }
}

static void a_deadline_in_the_past_is_seen_at_once(void **)
{
    struct wheel_entry e = {};
    assert_null(wheel_expired(&wheel, 10 * (uint64_t)ROUND_US));
    wheel_add(&wheel, &e, 5);
    assert_ptr_equal(wheel_expired(&wheel, 10 * (uint64_t)ROUND_US), &e);
}

static void entries_of_one_slot_come_in_the_order_they_went_in(void **)
{
    struct wheel_entry a = {}, b = {}, c = {};
    wheel_add(&wheel, &a, 100);
    wheel_add(&wheel, &b, 100);
    wheel_add(&wheel, &c, 100);
    assert_ptr_equal(wheel_expired(&wheel, ROUND_US), &a);
    assert_ptr_equal(wheel_expired(&wheel, ROUND_US), &b);
    assert_ptr_equal(wheel_expired(&wheel, ROUND_US), &c);
    assert_null(wheel_expired(&wheel, ROUND_US));
}

static void earlier_slots_come_first(void **)
{
    struct wheel_entry late = {}, early = {};
    wheel_add(&wheel, &late, 50 * WHEEL_SLOT_US);
    wheel_add(&wheel, &early, 2 * WHEEL_SLOT_US);
    assert_ptr_equal(wheel_expired(&wheel, 60 * WHEEL_SLOT_US), &early);
    assert_ptr_equal(wheel_expired(&wheel, 60 * WHEEL_SLOT_US), &late);
}

static void an_entry_of_a_later_round_waits_for_it(void **)
{
    struct wheel_entry now = {}, later = {};
    wheel_add(&wheel, &later, 5 * WHEEL_SLOT_US + (uint64_t)ROUND_US);
    wheel_add(&wheel, &now, 5 * WHEEL_SLOT_US);
    assert_ptr_equal(wheel_expired(&wheel, 10 * WHEEL_SLOT_US), &now);
    assert_null(wheel_expired(&wheel, 10 * WHEEL_SLOT_US));
    assert_ptr_equal(wheel_expired(&wheel, 6 * WHEEL_SLOT_US + (uint64_t)ROUND_US), &later);
}

static void after_a_long_pause_everything_due_is_seen(void **)
{
    static struct wheel_entry entries[ENTRIES];
    memset(entries, 0, sizeof entries);
    for (size_t i = 0; i < ENTRIES; i++) {
        wheel_add(&wheel, &entries[i], i * 3 * WHEEL_SLOT_US);
    }
    uint64_t now = 50 * (uint64_t)ROUND_US;
    for (size_t i = 0; i < ENTRIES; i++) {
        assert_non_null(wheel_expired(&wheel, now));
    }
    assert_null(wheel_expired(&wheel, now));
}

static void a_removed_entry_is_not_seen(void **)
{
    struct wheel_entry a = {}, b = {};
    wheel_add(&wheel, &a, 100);
    wheel_add(&wheel, &b, 100);
    wheel_remove(&a);
    assert_ptr_equal(wheel_expired(&wheel, ROUND_US), &b);
    assert_null(wheel_expired(&wheel, ROUND_US));
    wheel_remove(&a); /* In no wheel: nothing happens. */
    wheel_add(&wheel, &a, ROUND_US);
    assert_ptr_equal(wheel_expired(&wheel, 2 * ROUND_US), &a);
}

/* Against a plain list: whatever the order of adding, removing and looking, the same are seen. */
static void random_entries_are_seen_as_in_a_plain_list(void **)
{
    static struct wheel_entry entries[ENTRIES];
    memset(entries, 0, sizeof entries);
    unsigned seed = 12345;
    uint64_t now = 0;
    for (int step = 0; step < 20000; step++) {
        size_t k = (size_t)rand_r(&seed) % ENTRIES;
        if (entries[k].next == nullptr) {
            wheel_add(&wheel, &entries[k],
                      now + (uint64_t)rand_r(&seed) % (3 * (uint64_t)ROUND_US));
        } else if (rand_r(&seed) % 4 == 0) {
            wheel_remove(&entries[k]);
        }
        now += (uint64_t)rand_r(&seed) % (2 * WHEEL_SLOT_US);
        for (struct wheel_entry *e = wheel_expired(&wheel, now); e != nullptr;
             e = wheel_expired(&wheel, now)) {
            assert_true(e->deadline_us <= now);
        }
        for (size_t i = 0; i < ENTRIES && step % 64 == 0; i++) {
            assert_true(entries[i].next == nullptr || entries[i].deadline_us + WHEEL_SLOT_US > now);
        }
    }
}

static void what_is_collected_is_neither_early_nor_late(void **)
{
    static struct wheel_entry entries[ENTRIES];
    memset(entries, 0, sizeof entries);
    unsigned seed = 54321;
    uint64_t now = 0;
    for (int step = 0; step < 5000; step++) {
        struct wheel_entry *e = &entries[(size_t)rand_r(&seed) % ENTRIES];
        uint64_t before = e->next == nullptr ? UINT64_MAX : e->deadline_us;
        uint64_t span = step % 2 == 0 ? 3 * (uint64_t)ROUND_US : 2 * WHEEL_SLOT_US;
        uint64_t deadline = step % 7 == 0 ? 0 : now + (uint64_t)rand_r(&seed) % span;
        wheel_advance(&wheel, e, deadline);
        assert_int_equal(e->deadline_us, deadline < before ? deadline : before);
        now += step % 1000 == 999 ? 2 * ROUND_US : (uint64_t)rand_r(&seed) % (2 * WHEEL_SLOT_US);
        struct wheel_entry due;
        wheel_collect(&wheel, now, &due);
        for (e = wheel_next(&due); e != nullptr; e = wheel_next(&due)) {
            assert_true(e->deadline_us <= now);
        }
        size_t late = 0;
        for (size_t i = 0; i < ENTRIES; i++) {
            late += entries[i].next != nullptr && entries[i].deadline_us <= now;
        }
        assert_int_equal(late, 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(an_empty_wheel_has_nothing, start_at_zero),
        cmocka_unit_test_setup(an_entry_is_never_seen_early_and_at_most_a_slot_late, start_at_zero),
        cmocka_unit_test_setup(a_deadline_in_the_past_is_seen_at_once, start_at_zero),
        cmocka_unit_test_setup(entries_of_one_slot_come_in_the_order_they_went_in, start_at_zero),
        cmocka_unit_test_setup(earlier_slots_come_first, start_at_zero),
        cmocka_unit_test_setup(an_entry_of_a_later_round_waits_for_it, start_at_zero),
        cmocka_unit_test_setup(after_a_long_pause_everything_due_is_seen, start_at_zero),
        cmocka_unit_test_setup(a_removed_entry_is_not_seen, start_at_zero),
        cmocka_unit_test_setup(random_entries_are_seen_as_in_a_plain_list, start_at_zero),
        cmocka_unit_test_setup(what_is_collected_is_neither_early_nor_late, start_at_zero),
    };
    return cmocka_run_group_tests_name("wheel", tests, nullptr, nullptr);
}
