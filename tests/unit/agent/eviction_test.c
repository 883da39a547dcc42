/* Which caches go when a volume needs their place. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/volume/eviction.h"

enum { ITEMS = 4, CAPACITY = 100 };

/* A letter for each evicted item, or "refused". */
static const char *plan(struct eviction_item items[ITEMS], uint64_t wanted)
{
    static char out[ITEMS + 1];
    const bool fits = eviction_plan(items, ITEMS, wanted, CAPACITY, CAPACITY);
    size_t count = 0;
    for (size_t i = 0; i < ITEMS; i++) {
        out[count] = (char)('a' + i);
        count += items[i].evict;
    }
    out[count] = '\0';
    assert_true(fits || count == 0);
    return fits ? out : "refused";
}

static void the_least_recently_used_go_first_and_the_mounted_never(void **state)
{
    (void)state;
    struct eviction_item items[ITEMS] = {{.amount = 20, .used_ms = 3},
                                         {.amount = 30, .used_ms = 1, .in_use = true},
                                         {.amount = 20, .used_ms = 2},
                                         {.amount = 20, .used_ms = 4, .own = true}};
    assert_string_equal(plan(items, 10), "");
    assert_string_equal(plan(items, 11), "c");
    assert_string_equal(plan(items, 31), "ac");
    assert_string_equal(plan(items, 70), "acd");
    assert_string_equal(plan(items, 71), "refused");
}

static void a_namespace_beyond_three_quarters_loses_its_own_caches(void **state)
{
    (void)state;
    struct eviction_item items[ITEMS] = {{.amount = 25, .used_ms = 1},
                                         {.amount = 25, .used_ms = 3, .own = true},
                                         {.amount = 25, .used_ms = 2, .own = true},
                                         {.amount = 25, .used_ms = 4, .own = true}};
    assert_string_equal(plan(items, 25), "c");
    assert_string_equal(plan(items, 75), "bcd");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_least_recently_used_go_first_and_the_mounted_never),
        cmocka_unit_test(a_namespace_beyond_three_quarters_loses_its_own_caches),
    };
    return cmocka_run_group_tests_name("eviction", tests, NULL, NULL);
}
