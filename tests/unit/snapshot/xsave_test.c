/* Which registers of a thread go into a snapshot: sizes as a processor with AMX has them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/snapshot/checkpoint/xsave.h"

#include <string.h>

enum { FEATURES_AT = 464, IN_USE_AT = 512, AREA_BYTES = 11008 };

/* x87, SSE, AVX, AVX-512 (three), PKRU, the tiles' shapes and the tiles. */
constexpr uint64_t ALL = 0x602e7;
static const struct xsave_part parts[64] = {
    [2] = {576, 256}, [5] = {1088, 64},  [6] = {1152, 512},   [7] = {1664, 1024},
    [9] = {2688, 8},  [17] = {2752, 64}, [18] = {2816, 8192},
};

static void the_last_component_decides(void **)
{
    assert_int_equal(xsave_size(3, parts), 576);
    assert_int_equal(xsave_size(7, parts), 832);
    assert_int_equal(xsave_size(ALL, parts), AREA_BYTES);
    assert_int_equal(xsave_size(ALL & ~XSAVE_ASKED, parts), 2816);
}

static bool cut(uint64_t all, uint64_t in_use, uint64_t *features, uint32_t *bytes)
{
    static alignas(8) uint8_t area[AREA_BYTES];
    memcpy(area + FEATURES_AT, &all, sizeof all);
    memcpy(area + IN_USE_AT, &in_use, sizeof in_use);
    return xsave_cut(area, sizeof area, features, bytes);
}

static void what_must_be_asked_for_is_left_out(void **)
{
    uint64_t features = 0;
    uint32_t bytes = 0;
    assert_true(cut(ALL & ~XSAVE_ASKED, 7, &features, &bytes));
    assert_int_equal(features, ALL & ~XSAVE_ASKED);
    assert_int_equal(bytes, AREA_BYTES);
    assert_true(cut(ALL, 7, &features, &bytes));
    assert_int_equal(features, ALL & ~XSAVE_ASKED);
    assert_in_range(bytes, 576, AREA_BYTES - 1); /* by this machine's processor */
    assert_false(cut(ALL, XSAVE_ASKED, &features, &bytes));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_last_component_decides),
        cmocka_unit_test(what_must_be_asked_for_is_left_out),
    };
    return cmocka_run_group_tests_name("snapshot_xsave", tests, nullptr, nullptr);
}
