#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/common/builder_disk.h"
#include "proto/builders.h"

#include <stdlib.h>

constexpr uint64_t MIB = UINT64_C(1) << 20;

static void a_name_gives_the_kind_and_the_step(void **)
{
    assert_int_equal(builder_named("a-m/skep.build"), BUILDER_BUILD);
    assert_int_equal(builder_step_named("a-m/skep.build"), 0);
    assert_int_equal(builder_named("skep.install-gvisor-xl"), BUILDER_INSTALL_GVISOR);
    assert_int_equal(builder_step_named("skep.install-gvisor-xl"), 3);
    assert_int_equal(builder_named("a/skep.install-l"), BUILDER_INSTALL);
    assert_int_equal(builder_named("skep.deploy-m"), BUILDER_NONE);
    assert_int_equal(builder_named("skep.build-m-l"), BUILDER_NONE);
    assert_int_equal(builder_named(nullptr), BUILDER_NONE);
}

static void the_steps_end_at_the_largest_disk(void **)
{
    static const uint64_t mib[][BUILDER_STEPS] = {{1024, 4096, 32768, 262144},
                                                  {1024, 4096, 16384, 32768},
                                                  {1024, 4096, 8192, 8192},
                                                  {64, 256, 256, 256},
                                                  {64, 64, 64, 64}};
    for (size_t i = 0; i < countof(mib); i++) {
        for (unsigned step = 0; step < BUILDER_STEPS; step++) {
            assert_int_equal(builder_step_bytes(step, mib[i][BUILDER_STEPS - 1] * MIB),
                             mib[i][step] * MIB);
        }
    }
}

static void tool_says(const char *text)
{
    for (; *text != '\0'; text++) {
        builder_disk_read(bytes_of(text, 1));
    }
}

static void gigabytes_of_wheels_need_one_rerun(void **)
{
    assert_int_equal(setenv(BUILDER_DISK_VARIABLE, "34359738368", 1), 0);
    assert_int_equal(setenv("SKEP_FUNCTION", "ml/skep.build", 1), 0);
    tool_says("Downloading a (nanMiB)\nDownloading b (1e99GiB)\nDownloading c (-9GiB)\nDownloading "
              "d (9999 files)\n");
    for (int i = 0; i < 1000; i++) {
        tool_says("a long line ");
    }
    assert_int_equal(builder_disk_choose(0), 0);
    tool_says("\nDownloading torch (846.9MiB)\nDownloading cuda (2.1GiB)\nerror: not found\n");
    assert_false(builder_disk_is_short(true));
    tool_says("warn: No space left on device (os error 28)\n");
    assert_true(builder_disk_is_short(false));
    assert_int_equal(builder_disk_bytes(builder_disk_choose(1)), 16384 * MIB);

    builder_disk_expect(UINT64_MAX);
    assert_int_equal(builder_disk_choose(0), BUILDER_STEPS - 1);
    assert_int_equal(setenv("SKEP_FUNCTION", "ml/skep.build-xl", 1), 0);
    assert_false(builder_disk_is_short(true));
    assert_int_equal(setenv("SKEP_FUNCTION", "ml/skep.build", 1), 0);
    assert_int_equal(unsetenv(BUILDER_DISK_VARIABLE), 0);
    assert_false(builder_disk_is_short(true));
    assert_int_equal(builder_disk_choose(0), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_name_gives_the_kind_and_the_step),
        cmocka_unit_test(the_steps_end_at_the_largest_disk),
        cmocka_unit_test(gigabytes_of_wheels_need_one_rerun),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
