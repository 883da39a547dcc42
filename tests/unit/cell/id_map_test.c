#include "agent/cell/common/id_range.h"
#include "agent/cell/id_map.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>

#include <stdlib.h>
#include <cmocka.h>

enum { FIRST = 0x78000000 };
constexpr uint32_t NONE = UINT32_MAX;

static uint32_t host_of(struct id_map map, uint32_t stored)
{
    for (char *at = map.text; *at != '\0'; at++) {
        const uint64_t from = strtoul(at, &at, 10), to = strtoul(at, &at, 10);
        if (stored - from < strtoul(at, &at, 10)) {
            return (uint32_t)(stored - from + to);
        }
    }
    return NONE;
}

static void one_user_swaps_with_the_owner(void **)
{
    assert_string_equal(id_map_of_owner(5, 9).text,
                        "0 0 5\n5 9 1\n6 6 3\n9 5 1\n10 10 4294967285\n");
    assert_int_equal(host_of(id_map_of_owner(5, 5), 5), 5);
}

static void further_users_have_fixed_ids(void **)
{
    for (uint32_t first = 0; first <= FIRST; first += FIRST) {
        const struct id_map map = id_map_of_users(1000, first, 33);
        assert_int_equal(host_of(map, 1000), first + 33);
        assert_int_equal(host_of(map, ID_RANGE_STORED), first);
        assert_int_equal(host_of(map, ID_RANGE_STORED + 65535), first + 65535);
    }
}

static void no_user_stands_for_another_user_of_the_host(void **)
{
    static const uint32_t others[] = {0, 33, 1001, 65536, UINT32_MAX - 1};
    for (size_t i = 0; i < countof(others); i++) {
        assert_int_equal(host_of(id_map_of_users(4000000000, FIRST, 40000), others[i]), others[i]);
        assert_int_equal(host_of(id_map_of_users(1000, 0, 0), others[i]), NONE);
    }
}

static void the_namespaces_user_replaces_only_the_first_user(void **)
{
    const uint32_t shared = ID_NAMESPACES_FIRST + 7;
    static const uint32_t users[] = {0, 1, 33, 65535};
    for (uint32_t first = 0; first <= FIRST; first += FIRST) {
        for (const uint32_t *own = users; own < users + 4; own++) {
            const struct host_ids ids = {first, shared, *own, 5};
            const struct id_map image = id_map_of_image(first, *own, shared);
            const struct id_map cache =
                id_map_share(id_map_of_users(1000, first, *own), first + *own, shared);
            for (const uint32_t *n = users; n < users + 4; n++) {
                const uint32_t host = n == own ? shared : first + *n;
                assert_int_equal(host_of(image, *n), host);
                assert_int_equal(host_of(cache, n == own ? 1000 : ID_RANGE_STORED + *n), host);
                assert_int_equal(host_ids_user(ids, *n), host);
                assert_int_equal(host_ids_inside_user(ids, host), *n);
            }
            assert_int_equal(host_of(image, CELL_IDS), NONE);
            assert_int_equal(host_ids_group(ids, 5), shared);
            assert_int_equal(host_ids_inside_group(ids, shared), 5);
        }
    }
    assert_string_equal(id_map_of_image(FIRST, 33, 0).text, "0 2013265920 65536\n");
}

static void ranges_avoid_reserved_ids(void **)
{
    assert_true(id_ranges_are_valid(FIRST, 2046));
    assert_false(id_ranges_are_valid(FIRST, 2047));
    assert_false(id_ranges_are_valid(0, 1));
    assert_false(id_ranges_are_valid(ID_NAMESPACES_FIRST, 1));
    assert_true(id_ranges_are_valid(0x80000000, 1));
    assert_false(id_ranges_are_valid(0xffff0000, 1));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_user_swaps_with_the_owner),
        cmocka_unit_test(further_users_have_fixed_ids),
        cmocka_unit_test(no_user_stands_for_another_user_of_the_host),
        cmocka_unit_test(the_namespaces_user_replaces_only_the_first_user),
        cmocka_unit_test(ranges_avoid_reserved_ids),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
