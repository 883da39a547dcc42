#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/instance/terminal_limit.h"
#include "common/cleanup.h"
#include "common/file.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static void expect_max(const char *open_now, const char *expected)
{
    char directory[] = "/tmp/skep-pty-XXXXXX", max[24];
    const char *const files[][2] = {{"nr", open_now}, {"reserve", "1024"}, {"max", "4096"}};
    assert_non_null(mkdtemp(directory));
    AUTO_CLOSE int fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    for (size_t i = 0; i < 3; i++) {
        assert_true(file_write_path(fd, files[i][0], O_CREAT, 0600,
                                    bytes_of(files[i][1], strlen(files[i][1]))));
    }
    terminal_limit_raise(directory);
    assert_true(file_read_text(fd, "max", 0, max, sizeof max));
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(unlinkat(fd, files[i][0], 0), 0);
    }
    assert_int_equal(rmdir(directory), 0);
    assert_string_equal(max, expected);
}

static void the_limit_rises_only_when_half_is_in_use(void **)
{
    expect_max("5\n", "4096");
    expect_max("1024\n", "4096");
    expect_max("3071\n", "8190");
    expect_max("900000\n", "1048576");
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(the_limit_rises_only_when_half_is_in_use)};
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
