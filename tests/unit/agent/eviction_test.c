/* Which data a node evicts, and which requests for space it refuses. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/disk/eviction.h"

enum { ITEMS = 4, CAPACITY = 100 };

/* A letter for each evicted item, "refused" or "over its share". */
static const char *plan_with(struct disk_item items[ITEMS], struct eviction_bound bound)
{
    static char out[ITEMS + 1];
    bound.kinds = bound.kinds != 0 ? bound.kinds : ~0U;
    bound.limit = bound.limit != 0 ? bound.limit : CAPACITY;
    bound.space = bound.space != nullptr ? bound.space : "lab";
    const enum eviction_verdict verdict = eviction_plan(items, ITEMS, &bound);
    const bool fits = verdict == EVICTION_FITS;
    size_t count = 0;
    for (size_t i = 0; i < ITEMS; i++) {
        out[count] = (char)('a' + i);
        count += items[i].evict;
        items[i].evict = false;
    }
    out[count] = '\0';
    assert_true(fits || count == 0);
    return fits ? out : verdict == EVICTION_FULL ? "refused" : "over its share";
}

#define PLAN(items, ...) plan_with(items, (struct eviction_bound){__VA_ARGS__})

static const char *plan(struct disk_item items[ITEMS], uint64_t wanted)
{
    return PLAN(items, .wanted = wanted);
}

static void the_least_recently_used_go_first_and_the_mounted_never(void **)
{
    struct disk_item items[ITEMS] = {{.bytes = 20, .used_ms = 3},
                                     {.bytes = 30, .used_ms = 1, .in_use = true},
                                     {.bytes = 20, .used_ms = 2},
                                     {.bytes = 20, .used_ms = 4, .space = {"lab"}}};
    assert_string_equal(plan(items, 10), "");
    assert_string_equal(plan(items, 11), "c");
    assert_string_equal(plan(items, 31), "ac");
    assert_string_equal(plan(items, 70), "acd");
    assert_string_equal(plan(items, 71), "refused");
}

static void a_namespace_beyond_three_quarters_loses_its_own_caches(void **)
{
    struct disk_item items[ITEMS] = {{.bytes = 25, .used_ms = 1},
                                     {.bytes = 25, .used_ms = 3, .space = {"lab"}},
                                     {.bytes = 25, .used_ms = 2, .space = {"lab"}},
                                     {.bytes = 25, .used_ms = 4, .space = {"lab"}}};
    assert_string_equal(plan(items, 25), "c");
    assert_string_equal(plan(items, 75), "bcd");
}

static void all_kinds_have_one_order_with_unnamed_data_first(void **)
{
    struct disk_item items[ITEMS] = {
        {.kind = STORED_CODE, .bytes = 25, .used_ms = 3},
        {.kind = STORED_IMAGE, .bytes = 25, .used_ms = 4, .unnamed = true},
        {.kind = STORED_SNAPSHOT, .bytes = 25, .used_ms = 2},
        {.kind = STORED_VOLUME, .bytes = 25, .used_ms = 1}};
    assert_string_equal(plan(items, 25), "b");
    assert_string_equal(plan(items, 50), "bd");
    assert_string_equal(plan(items, 75), "bcd");
    assert_string_equal(PLAN(items, .wanted = 76, .kinds = 1U << STORED_CODE), "a");
    assert_string_equal(PLAN(items, .measure = EVICTION_COUNT, .limit = 2), "bd");
    assert_string_equal(PLAN(items, .wanted = 101, .soft = true), "abcd");
    items[0].leaving = items[2].evict = true;
    assert_string_equal(plan(items, 50), "c");
}

static void a_share_counts_only_data_in_use(void **)
{
    struct disk_item items[ITEMS] = {{.bytes = 20, .space = {"shop"}, .in_use = true},
                                     {.bytes = 50, .space = {"lab"}, .in_use = true},
                                     {.bytes = 30, .space = {"lab"}}};
    assert_string_equal(PLAN(items, .wanted = 10, .shared = true), "c");
    assert_string_equal(PLAN(items, .wanted = 11, .shared = true), "over its share");
    assert_string_equal(PLAN(items, .wanted = 11, .shared = true, .space = "shop"), "c");
    assert_string_equal(plan(items, 30), "c");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_kinds_have_one_order_with_unnamed_data_first),
        cmocka_unit_test(a_share_counts_only_data_in_use),
        cmocka_unit_test(the_least_recently_used_go_first_and_the_mounted_never),
        cmocka_unit_test(a_namespace_beyond_three_quarters_loses_its_own_caches),
    };
    return cmocka_run_group_tests_name("eviction", tests, nullptr, nullptr);
}
