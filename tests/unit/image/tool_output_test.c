/* What a deploy shows of a tool's output. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/image/tool_output.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* The tool prints the text so many times, in pieces that split its lines. The caller frees. */
static char *shown(enum tool_kind kind, const char *text, size_t times, bool failed)
{
    char *said = nullptr;
    size_t size = 0;
    FILE *real = stderr;
    struct tool_output o;
    stderr = open_memstream(&said, &size);
    tool_output_begin(&o, kind, "step", "running");
    for (size_t i = 0; i < times; i++) {
        tool_output_write(&o, bytes_of(text, 3));
        tool_output_write(&o, bytes_of(text + 3, strlen(text) - 3));
    }
    tool_output_end(&o, failed);
    (void)fclose(stderr);
    stderr = real;
    return said;
}

static void expect(enum tool_kind kind, const char *text, bool failed, const char *wanted)
{
    char *said = shown(kind, text, 1, failed);
    assert_string_equal(said, wanted);
    free(said);
}

static void only_a_failure_shows_the_output(void **)
{
    expect(TOOL_OF_USER, "warning: one\n\033[1mtwo\r\nthree\033[", false, "");
    expect(TOOL_OF_USER, "warning: one\ntwo\r\nthree", true, "warning: one\ntwo\r\nthree\n");
}

static void warnings_of_package_tools_are_shown_once(void **)
{
    expect(TOOL_OF_SKEP, "warning: one\ntwo\n", false, "warning: one\n");
    expect(TOOL_OF_SKEP, "warning: one\ntwo\n", true, "warning: one\ntwo\n");
}

static void a_slow_tool_shows_its_earlier_and_later_output(void **)
{
    char *said = nullptr;
    size_t size = 0;
    FILE *real = stderr;
    struct tool_output o;
    stderr = open_memstream(&said, &size);
    tool_output_begin(&o, TOOL_OF_USER, "step", "running");
    tool_output_write(&o, bytes_of("one\ntw", 6));
    (void)fputs("[slow]", stderr);
    o.slow_at_us = 0;
    tool_output_write(&o, bytes_of("", 0));
    (void)fputs("[silent]", stderr);
    tool_output_write(&o, bytes_of("o\nthree", 7));
    (void)fputs("[end]", stderr);
    tool_output_end(&o, false);
    (void)fclose(stderr);
    stderr = real;
    assert_string_equal(said, "[slow]skep: this step is slow, so its output follows\none\n"
                              "[silent]two\n[end]three\n");
    free(said);
}

static void verbose_shows_everything(void **)
{
    tool_output_set_verbose(true);
    expect(TOOL_OF_USER, "one\ntwo", false, "one\ntwo\n");
    expect(TOOL_OF_SKEP, "warning: one\n", true, "warning: one\n");
    tool_output_set_verbose(false);
}

static void a_secret_is_hidden_however_it_is_cut_and_shown(void **)
{
    tool_output_set_verbose(true);
    assert_true(tool_output_is_unchanged());
    tool_output_hide(bytes_of("hf_private", strlen("hf_private")));
    assert_false(tool_output_is_unchanged());
    for (int verbose = 1; verbose >= 0; verbose--) {
        tool_output_set_verbose(verbose != 0);
        expect(TOOL_OF_USER, "hf_private, hf_public\nhf_", true, "***, hf_public\nhf_\n");
        expect(TOOL_OF_SKEP, "warning: hf_private\n", false, "warning: ***\n");
    }
}

static void no_number_of_secrets_shows_one(void **)
{
    enum { COUNT = 3 * 64 }; /* Each variable may be a URL with a name and a password. */
    char value[64];
    tool_output_hide(bytes_of("password", strlen("password")));
    for (int i = 0; i < COUNT; i++) {
        const int size = snprintf(value, sizeof value, "%03d:password@host", i);
        tool_output_hide(bytes_of(value, (size_t)size));
    }
    for (int i = 0; i < COUNT; i++) {
        (void)snprintf(value, sizeof value, "%03d:password@host, password", i);
        expect(TOOL_OF_USER, value, true, "***, ***\n");
    }
}

static void endless_output_keeps_its_end(void **)
{
    static char line[2 * TOOL_OUTPUT_LINE_BYTES_MAX + 1];
    memset(line, 'x', sizeof line - 1);
    const size_t fitting = TOOL_OUTPUT_BYTES_MAX / strlen(line) - 1;
    char *said = shown(TOOL_OF_USER, line, fitting, true);
    assert_int_equal(strlen(said), fitting * strlen(line) + 1);
    free(said);
    said = shown(TOOL_OF_USER, line, 2 * fitting, true);
    assert_non_null(strstr(said, "--verbose shows it\nxxx"));
    assert_in_range(strlen(said), TOOL_OUTPUT_BYTES_MAX / 2, TOOL_OUTPUT_BYTES_MAX + 100);
    free(said);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_failure_shows_the_output),
        cmocka_unit_test(warnings_of_package_tools_are_shown_once),
        cmocka_unit_test(a_slow_tool_shows_its_earlier_and_later_output),
        cmocka_unit_test(verbose_shows_everything),
        cmocka_unit_test(endless_output_keeps_its_end),
        cmocka_unit_test(a_secret_is_hidden_however_it_is_cut_and_shown),
        cmocka_unit_test(no_number_of_secrets_shows_one),
    };
    return cmocka_run_group_tests_name("tool_output", tests, nullptr, nullptr);
}
