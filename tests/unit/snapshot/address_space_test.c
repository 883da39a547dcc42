/* Which kernels have enough addresses for snapshots. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/snapshot/checkpoint/maps.h"
#include "agent/snapshot/format/address_space.h"

/* Where a kernel with that many bits may put a stack. */
static uint64_t stack_of(int bits)
{
    return (UINT64_C(1) << bits) - (UINT64_C(1) << 30);
}

static void fewer_than_47_bits_are_refused(void **)
{
    struct errmsg msg = {""};
    assert_true(status_is_ok(maps_refuse_address_space(stack_of(48), &msg)));
    assert_true(status_is_ok(maps_refuse_address_space(stack_of(47), &msg)));
    assert_int_equal(maps_refuse_address_space(stack_of(46), &msg).code, STATUS_UNSUPPORTED);
    assert_int_equal(maps_refuse_address_space(stack_of(39), &msg).code, STATUS_UNSUPPORTED);
    assert_string_equal(msg.text, "a kernel with 39 address bits (memory snapshots need 47)");
}

/* munmap(2) refuses a range that ends above the kernel's limit. */
static void the_end_is_within_the_kernel_and_the_format(void **)
{
    assert_in_range(address_space_end(stack_of(47)), (UINT64_C(1) << 47) - 4096, UINT64_C(1) << 47);
    assert_int_equal(address_space_end(stack_of(48)), SNAPSHOT_USER_END);
    assert_int_equal(address_space_end(stack_of(52)), SNAPSHOT_USER_END);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(fewer_than_47_bits_are_refused),
        cmocka_unit_test(the_end_is_within_the_kernel_and_the_format),
    };
    return cmocka_run_group_tests_name("snapshot_address_space", tests, nullptr, nullptr);
}
