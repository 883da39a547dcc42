/* The rules of W3C Trace Context. */
#include "common/trace_context.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define TRACE "0123456789abcdef0123456789abcdef"
#define IDS TRACE "-00000000000000a1"
#define PARENT "00-" IDS "-01"

static struct bytes text(const char *from)
{
    return bytes_of(from, strlen(from));
}

static void expect(const char *parent, const char *state, const char *wanted)
{
    struct trace_context room;
    const struct bytes header = text(state);
    const struct bytes made = trace_context_parse(text(parent), &header, 1, &room);
    if (!bytes_equal(made, text(wanted))) {
        fail_msg("\"%s\" with \"%s\" gives \"%.*s\"", parent, state, (int)made.size,
                 made.size > 0 ? (const char *)made.data : "");
    }
    assert_true(bytes_equal(trace_context_checked(made), made));
}

static void expect_state(const char *state, const char *wanted)
{
    char whole[TRACE_CONTEXT_BYTES_MAX + 1];
    (void)snprintf(whole, sizeof whole, PARENT "%s", wanted);
    expect(PARENT, state, whole);
}

/* Appends an entry of that size. */
static char *entry_put(char *list, char key, size_t size)
{
    char *at = list + strlen(list);
    if (at > list) {
        *at++ = ',';
    }
    memset(at, key, size);
    at[1] = '=';
    at[size] = '\0';
    return list;
}

static void version_00_passes_unchanged(void **)
{
    expect(PARENT, "", PARENT);
    expect(" \t" PARENT "\t ", "", PARENT);
    expect("00-" IDS "-00", "", "00-" IDS "-00");
    expect("00-" IDS "-03", "", "00-" IDS "-03");
}

static void a_later_version_becomes_00_with_its_sampled_flag(void **)
{
    expect("01-" IDS "-01", "a=1", PARENT "a=1");
    expect("fe-" IDS "-09-more fields", "", PARENT);
    expect("cc-" IDS "-ff-", "", PARENT);
    expect("cc-" IDS "-fa", "", "00-" IDS "-00");
}

static void an_invalid_traceparent_takes_its_tracestate_along(void **)
{
    static const char *const invalid[] = {
        "",
        "ff-" IDS "-01",
        "0A-" IDS "-01",
        "000-" IDS "-01",
        "00-" IDS "-1",
        "00-" IDS "-0A",
        "00-" IDS "-0g",
        "00_" IDS "-01",
        PARENT "-more",
        PARENT "," PARENT,
        "01-" IDS "-01.more",
        "00-00000000000000000000000000000000-00000000000000a1-01",
        "00-0123456789ABCDEF0123456789abcdef-00000000000000a1-01",
        "00-" TRACE "-0000000000000000-01",
        "00-" TRACE "-00000000000000A1-01",
        "00-" TRACE "0-0000000000000a1-01",
    };
    for (size_t i = 0; i < countof(invalid); i++) {
        expect(invalid[i], "a=1", "");
    }
}

static void a_tracestate_loses_blanks_and_repeated_keys(void **)
{
    expect_state(" a=1 \t, ,,\tb= x y ,", "a=1,b= x y");
    expect_state("1a_-*/@z=!~", "1a_-*/@z=!~");
    expect_state("a=1,ab=2,a=3,a=4,ab=5", "a=1,ab=2");
    struct trace_context room;
    const struct bytes headers[] = {text("a=1"), text(""), text("b=2,a=3")};
    assert_true(bytes_equal(trace_context_parse(text(PARENT), headers, countof(headers), &room),
                            text(PARENT "a=1,b=2")));
}

static void an_invalid_tracestate_is_dropped_alone(void **)
{
    static const char *const invalid[] = {"z=1,a",    "z=1,a=",    "z=1,=1",     "z=1,A=1",
                                          "z=1,@a=1", "z=1,a =1",  "z=1,a=b=c",  "z=1,a=b\tc",
                                          "a.b=1",    "a=b\r\nc:", "a=\xc3\xa9", "a=\x7f"};
    for (size_t i = 0; i < countof(invalid); i++) {
        expect_state(invalid[i], "");
    }
}

static void keys_values_and_entries_have_limits(void **)
{
    char list[600] = "";
    expect_state(entry_put(list, 'a', 2 + 256), list);
    list[0] = '\0';
    expect_state(entry_put(list, 'a', 2 + 257), "");
    (void)snprintf(list, sizeof list, "%0256d=1", 1);
    expect_state(list, list);
    (void)snprintf(list, sizeof list, "%0257d=1", 1);
    expect_state(list, "");
    size_t size = 0;
    for (int i = 0; i < 32; i++) {
        size += (size_t)snprintf(list + size, sizeof list - size, "%s%d=1", i > 0 ? "," : "", i);
    }
    expect_state(list, list);
    expect_state(entry_put(list, 'a', 3), "");
}

static void long_entries_are_dropped_first_and_then_the_last(void **)
{
    char list[1024] = "", wanted[1024] = "";
    expect_state(entry_put(entry_put(list, 'a', 256), 'b', 255), list);
    assert_int_equal(strlen(list), TRACE_STATE_BYTES_MAX);
    expect_state(entry_put(list, 'c', 3), entry_put(entry_put(wanted, 'a', 256), 'c', 3));
    list[0] = wanted[0] = '\0';
    (void)entry_put(list, 'z', 129);
    for (const char *key = "abc"; *key != '\0'; key++) {
        (void)entry_put(list, *key, 128);
        (void)entry_put(wanted, *key, 128);
    }
    expect_state(entry_put(entry_put(list, 'd', 126), 'e', 3), wanted);
}

static void only_a_parsed_context_passes_the_check(void **)
{
    static const char *const others[] = {"00", "01-" IDS "-01", PARENT " a=1",
                                         PARENT "a=1\r\nb: 2"};
    for (size_t i = 0; i < countof(others); i++) {
        assert_int_equal(trace_context_checked(text(others[i])).size, 0);
    }
    char id[TRACE_ID_STRING_BYTES];
    trace_context_id(text(PARENT "a=1"), id);
    assert_string_equal(id, TRACE);
    trace_context_id(text("00-" TRACE), id);
    assert_string_equal(id, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(version_00_passes_unchanged),
        cmocka_unit_test(a_later_version_becomes_00_with_its_sampled_flag),
        cmocka_unit_test(an_invalid_traceparent_takes_its_tracestate_along),
        cmocka_unit_test(a_tracestate_loses_blanks_and_repeated_keys),
        cmocka_unit_test(an_invalid_tracestate_is_dropped_alone),
        cmocka_unit_test(keys_values_and_entries_have_limits),
        cmocka_unit_test(long_entries_are_dropped_first_and_then_the_last),
        cmocka_unit_test(only_a_parsed_context_passes_the_check),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
