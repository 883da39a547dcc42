/* The ledger of usage: months, bounds, snapshots and restores. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/codec.h"
#include "proto/version.h"
#include "scheduler/state/catalog.h"
#include "scheduler/state/values/usage_ledger.h"

#include <stdio.h>
#include <string.h>

enum { JANUARY_2027 = 57 * 12 };
constexpr uint64_t JANUARY_2027_MS = 1798761600000;

static void calls_add(struct usage_ledger **l, uint32_t month, const char *function,
                      uint64_t created_ms, uint64_t calls)
{
    usage_ledger_add(l, month, function, created_ms, &(struct ledger_amounts){{calls}});
}

/* function NULL: all of the namespace. */
static uint64_t calls_of(const struct usage_ledger *l, uint32_t month, const char *space,
                         const char *function)
{
    const struct ledger_month *m = usage_ledger_find(l, month);
    uint64_t calls = 0;
    for (const struct ledger_namespace *n = m == nullptr ? nullptr : m->namespaces; n != nullptr;
         n = n->hh.next) {
        for (const struct ledger_function *f = n->functions;
             f != nullptr && strcmp(n->owner.name.text, space) == 0; f = f->hh.next) {
            const bool wanted = function == nullptr || strcmp(f->name.text, function) == 0;
            calls += wanted ? f->amounts.values[LEDGER_CALLS] : 0;
        }
    }
    return calls;
}

/* Passes the ledger through an encoded state, and returns that state's size. */
static size_t expect_same_after_snapshot(const struct usage_ledger *l, uint64_t now_ms)
{
    struct arena a = {.bytes_max = SIZE_MAX / 2};
    struct state state = {.cluster_version = VERSION_LATEST, .time_ms = now_ms}, back;
    struct buffer encoded = {};
    struct usage_ledger *copy = nullptr;
    assert_int_equal(usage_ledger_export(l, &a, &state).code, STATUS_OK);
    assert_int_equal(state_encode(&state, &encoded).code, STATUS_OK);
    assert_int_equal(state_decode(bytes_of(encoded.data, encoded.size), &a, &back, nullptr).code,
                     STATUS_OK);
    usage_ledger_import(&copy, &back);
    assert_int_equal(usage_ledger_digest(copy, 1), usage_ledger_digest(l, 1));
    assert_int_not_equal(usage_ledger_digest(l, 1), 1);
    const size_t size = encoded.size;
    assert_true(size <= usage_ledger_bytes(l));
    usage_ledger_free(&copy);
    buffer_close(&encoded);
    arena_close(&a);
    return size;
}

static void months_are_in_utc(void **)
{
    assert_int_equal(ledger_month_of(JANUARY_2027_MS), JANUARY_2027);
    assert_int_equal(ledger_month_of(JANUARY_2027_MS - 1), JANUARY_2027 - 1);
    assert_int_equal(ledger_month_begin_ms(JANUARY_2027), JANUARY_2027_MS);
    assert_int_equal(ledger_month_begin_ms(JANUARY_2027 + 14) -
                         ledger_month_begin_ms(JANUARY_2027 + 13),
                     UINT64_C(29) * 86400000);
}

static void a_month_is_deleted_by_cluster_time_after_13_more(void **)
{
    struct catalog c = {};
    struct usage_namespace n = {.name = "ml",
                                .functions = &(struct usage_function){.name = "f", .calls = 2},
                                .functions_count = 1};
    struct usage_month months[] = {{JANUARY_2027, &n, 1}, {JANUARY_2027 + 1, &n, 1}};
    struct command cmd = {.type = COMMAND_USAGE,
                          .time_ms = JANUARY_2027_MS,
                          .by = "scheduler",
                          .command_usage = {UINT64_MAX, months, 2}};
    assert_int_equal(catalog_apply(&c, 1, &cmd, nullptr).code, STATUS_OK);
    assert_int_equal(c.usage->counted_ms, JANUARY_2027_MS);
    assert_null(usage_ledger_find(c.usage, JANUARY_2027 + 1));
    struct command other = {.type = COMMAND_LEASE_TERM,
                            .time_ms = ledger_month_begin_ms(JANUARY_2027 + 14) - 1,
                            .by = ""};
    assert_int_equal(catalog_apply(&c, 2, &other, nullptr).code, STATUS_OK);
    assert_int_equal(calls_of(c.usage, JANUARY_2027, "ml", "f"), 2);
    other.time_ms++;
    assert_int_equal(catalog_apply(&c, 3, &other, nullptr).code, STATUS_OK);
    assert_int_equal(c.usage->functions, 0);
    cmd.command_usage.months_count = 1;
    assert_int_equal(catalog_apply(&c, 4, &cmd, nullptr).code, STATUS_OK);
    assert_int_equal(c.usage->functions, 0);
    catalog_close(&c);
}

static void endless_names_cost_only_their_own_namespace_its_detail(void **)
{
    enum { NAMES = 10 * LEDGER_NAMED_SHARED };
    struct usage_ledger *l = nullptr;
    char name[32];
    for (unsigned k = 0; k < NAMES; k++) {
        (void)snprintf(name, sizeof name, "flood/f%u", k);
        calls_add(&l, JANUARY_2027, name, 1, 1);
    }
    assert_int_equal(calls_of(l, JANUARY_2027, "flood", nullptr), NAMES);
    assert_int_equal(calls_of(l, JANUARY_2027, "flood", ""), NAMES - LEDGER_NAMED_SHARED);
    for (unsigned k = 0; k < LEDGER_NAMED_SHARED / 2; k++) {
        (void)snprintf(name, sizeof name, "ml/f%u", k);
        calls_add(&l, JANUARY_2027, name, 1, 1);
    }
    assert_int_equal(calls_of(l, JANUARY_2027, "ml", ""), 0);
    calls_add(&l, JANUARY_2027, "flood/f0", 1, 4);
    assert_int_equal(calls_of(l, JANUARY_2027, "flood", "f0"), 5);
    calls_add(&l, JANUARY_2027 + 1, "flood/late", 1, 1);
    assert_int_equal(calls_of(l, JANUARY_2027 + 1, "flood", "late"), 1);
    (void)expect_same_after_snapshot(l, ledger_month_begin_ms(JANUARY_2027 + 1));
    usage_ledger_free(&l);
}

static void a_month_is_bounded_and_loses_no_call(void **)
{
    enum { NAMESPACES = LEDGER_NAMESPACES_MAX + 3, EACH = LEDGER_NAMED_ASSURED + 1 };
    struct usage_ledger *l = nullptr;
    char name[32];
    for (unsigned k = 0; k < NAMESPACES * EACH; k++) {
        (void)snprintf(name, sizeof name, "n%u/f%u", k / EACH, k % EACH);
        calls_add(&l, JANUARY_2027, name, 1, 1);
    }
    assert_int_equal(usage_ledger_find(l, JANUARY_2027)->named, LEDGER_NAMED_MAX);
    assert_int_equal(calls_of(l, JANUARY_2027, "n2500", ""), 1);
    assert_int_equal(calls_of(l, JANUARY_2027, "n19999", ""), EACH);
    assert_int_equal(calls_of(l, JANUARY_2027, "", ""), 3 * EACH);
    (void)expect_same_after_snapshot(l, JANUARY_2027_MS);
    usage_ledger_free(&l);
}

static void invalid_names_count_as_unnamed_and_sums_saturate(void **)
{
    struct usage_ledger *l = nullptr;
    struct usage_function functions[] = {{.name = "=1+1", .calls = UINT64_MAX},
                                         {.name = "a/b", .calls = 2}};
    struct usage_namespace spaces[] = {{"ml", 1, functions, 2}, {"M L", 1, functions + 1, 1}};
    const struct command_usage cmd = {0, &(struct usage_month){JANUARY_2027, spaces, 2}, 1};
    usage_ledger_apply(&l, &cmd, JANUARY_2027_MS);
    assert_int_equal(calls_of(l, JANUARY_2027, "ml", ""), UINT64_MAX);
    assert_int_equal(calls_of(l, JANUARY_2027, "", ""), 2);
    usage_ledger_free(&l);
}

static void a_ledger_is_taken_in_parts(void **)
{
    struct usage_ledger *from = nullptr, *to = nullptr;
    char name[32];
    for (unsigned k = 0; k < 100; k++) {
        (void)snprintf(name, sizeof name, "n%u/f%u", k % 3, k);
        calls_add(&from, JANUARY_2027 - k % 2, name, 1, k + 1);
    }
    const uint64_t digest = usage_ledger_digest(from, 1);
    for (size_t left = 100; left > 0; left = left > 7 ? left - 7 : 0) {
        struct arena a = {};
        struct command_usage cmd;
        assert_int_equal(from->functions, left);
        usage_ledger_take(from, 7, &a, &cmd);
        usage_ledger_apply(&to, &cmd, JANUARY_2027_MS);
        arena_close(&a);
    }
    assert_int_equal(usage_ledger_digest(from, 1), 1);
    assert_int_equal(usage_ledger_digest(to, 1), digest);
    usage_ledger_free(&from);
    usage_ledger_free(&to);
}

static void a_restore_counts_nothing_twice(void **)
{
    struct usage_ledger *backup = nullptr, *own = nullptr;
    calls_add(&backup, JANUARY_2027, "ml/f", 1, 5);
    calls_add(&backup, JANUARY_2027, "f", 0, 70);
    calls_add(&own, JANUARY_2027, "ml/f", 1, 5); /* The cluster went on after its backup. */
    calls_add(&own, JANUARY_2027, "ml/g", 1, 1);
    calls_add(&own, JANUARY_2027, "trial", 0, 1);
    calls_add(&own, JANUARY_2027 - 1, "new/f", 9, 3);
    usage_ledger_restore(&backup, own, JANUARY_2027_MS);
    assert_int_equal(calls_of(backup, JANUARY_2027, "ml", nullptr), 6);
    assert_int_equal(calls_of(backup, JANUARY_2027, "default", nullptr), 70);
    assert_int_equal(calls_of(backup, JANUARY_2027 - 1, "new", nullptr), 3);
    (void)expect_same_after_snapshot(backup, JANUARY_2027_MS);
    usage_ledger_free(&backup);
    usage_ledger_free(&own);
}

/* docs/reference/benchmarks.md has the printed sizes. */
static void all_months_of_many_functions_stay_small(void **)
{
    const uint64_t month_ms = UINT64_C(30) * 86400000;
    const struct ledger_amounts busy = {
        {1000000, month_ms, month_ms / 2, 8 * month_ms, 4 * month_ms, month_ms, month_ms / 2}};
    for (unsigned functions = 1000; functions <= CATALOG_FUNCTIONS_MAX; functions *= 10) {
        struct usage_ledger *l = nullptr;
        char name[48];
        for (unsigned k = 0; k < LEDGER_MONTHS * functions; k++) {
            (void)snprintf(name, sizeof name, "team-%u/function-name-%u", k % functions / 50,
                           k % functions);
            usage_ledger_add(&l, JANUARY_2027 - k / functions, name, JANUARY_2027_MS, &busy);
        }
        const size_t size = expect_same_after_snapshot(l, JANUARY_2027_MS);
        print_message("%u functions for %d months: %zu bytes\n", functions, LEDGER_MONTHS, size);
        assert_int_equal(l->functions, LEDGER_MONTHS * functions);
        assert_in_range(size, 1, l->functions * 70);
        usage_ledger_free(&l);
    }
}

static uint64_t machine_ms_of(struct usage_ledger *l, uint32_t month, const char *pool)
{
    return pool_ledger_get(&l->pools, month, pool)->machine_ms;
}

static void machine_time_is_split_by_month_and_counted_once(void **)
{
    struct usage_ledger *l = nullptr, *restored = nullptr;
    usage_ledger_add_machine(&l, "gpu", JANUARY_2027_MS - 10, JANUARY_2027_MS + 5);
    usage_ledger_add_machine(&l, "gpu", JANUARY_2027_MS, JANUARY_2027_MS + 2);
    (void)expect_same_after_snapshot(l, JANUARY_2027_MS + 5);
    usage_ledger_add_machine(&restored, "gpu", JANUARY_2027_MS, JANUARY_2027_MS + 5);
    usage_ledger_restore(&restored, l, JANUARY_2027_MS + 5);
    assert_int_equal(machine_ms_of(restored, JANUARY_2027 - 1, "gpu"), 10);
    assert_int_equal(machine_ms_of(restored, JANUARY_2027, "gpu"), 7);
    usage_ledger_expire(l, ledger_month_begin_ms(JANUARY_2027 - 1 + LEDGER_MONTHS));
    assert_int_equal(l->pools.count, 1);
    usage_ledger_free(&l);
    usage_ledger_free(&restored);
}

static void further_pools_share_a_record(void **)
{
    struct usage_ledger *l = nullptr;
    for (unsigned k = 0; k < POOL_LEDGER_NAMED_MAX + 2; k++) {
        char name[16];
        (void)snprintf(name, sizeof name, "p%u", k);
        usage_ledger_add_machine(&l, name, JANUARY_2027_MS, JANUARY_2027_MS + 1);
    }
    assert_int_equal(l->pools.count, POOL_LEDGER_NAMED_MAX + 1);
    assert_int_equal(machine_ms_of(l, JANUARY_2027, ""), 2);
    (void)expect_same_after_snapshot(l, JANUARY_2027_MS + 1);
    usage_ledger_free(&l);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(months_are_in_utc),
        cmocka_unit_test(a_month_is_deleted_by_cluster_time_after_13_more),
        cmocka_unit_test(endless_names_cost_only_their_own_namespace_its_detail),
        cmocka_unit_test(a_month_is_bounded_and_loses_no_call),
        cmocka_unit_test(invalid_names_count_as_unnamed_and_sums_saturate),
        cmocka_unit_test(a_ledger_is_taken_in_parts),
        cmocka_unit_test(a_restore_counts_nothing_twice),
        cmocka_unit_test(all_months_of_many_functions_stay_small),
        cmocka_unit_test(machine_time_is_split_by_month_and_counted_once),
        cmocka_unit_test(further_pools_share_a_record),
    };
    return cmocka_run_group_tests_name("usage_ledger", tests, nullptr, nullptr);
}
