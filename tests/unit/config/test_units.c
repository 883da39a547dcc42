#include "common/units.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

static uint64_t parsed(enum unit unit, const char *text)
{
    uint64_t value = 0;
    struct errmsg msg = {""};
    struct status s = unit_parse(unit, text, strlen(text), &value, &msg);
    assert_string_equal(msg.text, "");
    assert_true(status_is_ok(s));
    return value;
}

static enum status_code refused(enum unit unit, const char *text, size_t size)
{
    uint64_t value = 77;
    struct errmsg msg = {""};
    struct status s = unit_parse(unit, text, size, &value, &msg);
    assert_false(status_is_ok(s));
    assert_int_equal(value, 77);
    assert_string_not_equal(msg.text, "");
    return s.code;
}

static void processors_are_thousandths(void **)
{
    assert_int_equal(parsed(UNIT_CPU, "500m"), 500);
    assert_int_equal(parsed(UNIT_CPU, "2"), 2000);
    assert_int_equal(parsed(UNIT_CPU, "1.5"), 1500);
    assert_int_equal(parsed(UNIT_CPU, "0.25"), 250);
    assert_int_equal(parsed(UNIT_CPU, "0.001"), 1);
}

static void bytes_count_by_1024_and_by_1000(void **)
{
    assert_int_equal(parsed(UNIT_BYTES, "7B"), 7);
    assert_int_equal(parsed(UNIT_BYTES, "64Ki"), 64 << 10);
    assert_int_equal(parsed(UNIT_BYTES, "256Mi"), 256 << 20);
    assert_int_equal(parsed(UNIT_BYTES, "2Gi"), UINT64_C(2) << 30);
    assert_int_equal(parsed(UNIT_BYTES, "1Ti"), UINT64_C(1) << 40);
    assert_int_equal(parsed(UNIT_BYTES, "512MiB"), 512 << 20);
    assert_int_equal(parsed(UNIT_BYTES, "1.5Gi"), UINT64_C(3) << 29);
    assert_int_equal(parsed(UNIT_BYTES, "1.1Gi"), 1181116006);
    assert_int_equal(parsed(UNIT_BYTES, "1024"), 1024);
    assert_int_equal(parsed(UNIT_BYTES, "1KB"), 1000);
    assert_int_equal(parsed(UNIT_BYTES, "512M"), 512000000);
    assert_int_equal(parsed(UNIT_BYTES, "2gb"), 2000000000);
    /* Docker's 512m are mebibytes, Kubernetes' are thousandths. */
    assert_int_equal(refused(UNIT_BYTES, "512m", 4), STATUS_INVALID);
    assert_int_equal(refused(UNIT_BYTES, "0.5B", 4), STATUS_INVALID);
    assert_int_equal(refused(UNIT_BYTES, "1,5Gi", 5), STATUS_INVALID);
}

static void durations_are_milliseconds(void **)
{
    assert_int_equal(parsed(UNIT_DURATION, "300ms"), 300);
    assert_int_equal(parsed(UNIT_DURATION, "5s"), 5000);
    assert_int_equal(parsed(UNIT_DURATION, "2m"), 120000);
    assert_int_equal(parsed(UNIT_DURATION, "1h"), 3600000);
    assert_int_equal(parsed(UNIT_DURATION, "1h30m"), 5400000);
    assert_int_equal(parsed(UNIT_DURATION, "1 hour 30 minutes"), 5400000);
    assert_int_equal(parsed(UNIT_DURATION, "1m0.5s"), 60500);
    assert_int_equal(parsed(UNIT_DURATION, "0.5s"), 500);
    assert_int_equal(parsed(UNIT_DURATION, "5min"), 300000);
    assert_int_equal(parsed(UNIT_DURATION, "1d"), 86400000);
    assert_int_equal(parsed(UNIT_DURATION, "2w"), 14 * 86400000);
    static const char *const bad[] = {"5",      "90",    "30m1h", "1h30", "1m1m",  "0.5ms", "1M",
                                      "1h-30m", "1h,5m", "1 2 s", "m",    "1 s x", "1.5.5s"};
    for (size_t i = 0; i < countof(bad); i++) {
        assert_int_equal(refused(UNIT_DURATION, bad[i], strlen(bad[i])), STATUS_INVALID);
    }
    struct errmsg msg;
    uint64_t ms;
    assert_int_equal(unit_parse(UNIT_DURATION, "90", 2, &ms, &msg).code, STATUS_INVALID);
    assert_string_equal(msg.text, "\"90\" has no unit; write 90s, 90m or 90h");
}

static void counts_have_no_suffix(void **)
{
    assert_int_equal(parsed(UNIT_COUNT, "0"), 0);
    assert_int_equal(parsed(UNIT_COUNT, "007"), 7);
    assert_true(parsed(UNIT_COUNT, "18446744073709551615") == UINT64_MAX);
    assert_int_equal(refused(UNIT_COUNT, "1k", 2), STATUS_INVALID);
}

static void factors_are_thousandths(void **)
{
    assert_int_equal(parsed(UNIT_FACTOR, "2"), 2000);
    assert_int_equal(parsed(UNIT_FACTOR, "2.0"), 2000);
    assert_int_equal(parsed(UNIT_FACTOR, "1.25"), 1250);
    assert_int_equal(refused(UNIT_FACTOR, "500m", 4), STATUS_INVALID);
    assert_int_equal(refused(UNIT_FACTOR, "1.2345", 6), STATUS_INVALID);
    char text[UNIT_STRING_BYTES];
    unit_format(UNIT_FACTOR, 1050, text);
    assert_string_equal(text, "1.05");
    unit_format(UNIT_FACTOR, 2000, text);
    assert_string_equal(text, "2");
}

static void rates_are_billionths_a_second(void **)
{
    assert_int_equal(parsed(UNIT_RATE, "10/s"), 10000000000);
    assert_int_equal(parsed(UNIT_RATE, "0.5/s"), 500000000);
    assert_int_equal(parsed(UNIT_RATE, "600/m"), 10000000000);
    assert_int_equal(parsed(UNIT_RATE, "10/min"), 166666667);
    assert_int_equal(parsed(UNIT_RATE, "90/h"), 25000000);
    assert_int_equal(parsed(UNIT_RATE, "7 / hour"), 1944444);
    assert_int_equal(parsed(UNIT_RATE, "1/h"), 277778);
    assert_int_equal(parsed(UNIT_RATE, "1/d"), 11574);
    assert_int_equal(parsed(UNIT_RATE, "3/15m"), 3333333);
    assert_int_equal(parsed(UNIT_RATE, "1/250ms"), 4000000000);
    assert_int_equal(refused(UNIT_RATE, "10", 2), STATUS_INVALID);
    assert_int_equal(refused(UNIT_RATE, "10/", 3), STATUS_INVALID);
    assert_int_equal(refused(UNIT_RATE, "10/0s", 5), STATUS_INVALID);
    assert_int_equal(refused(UNIT_RATE, "10/s/s", 6), STATUS_INVALID);
    assert_int_equal(refused(UNIT_RATE, "1./s", 4), STATUS_INVALID);
    static const char *const same[] = {"10/s", "7/h", "1/d", "1.666/s", "0.000000001/s", "5/m"};
    for (size_t i = 0; i < countof(same); i++) {
        char text[UNIT_STRING_BYTES];
        unit_format(UNIT_RATE, parsed(UNIT_RATE, same[i]), text);
        assert_string_equal(text, same[i]);
    }
}

static void blanks_and_groups_of_digits_are_taken(void **)
{
    assert_int_equal(parsed(UNIT_COUNT, " 1_000\r"), 1000);
    assert_int_equal(parsed(UNIT_BYTES, "512 Mi"), 512 << 20);
    assert_int_equal(parsed(UNIT_BYTES, "512\xc2\xa0Mi"), 512 << 20);
    assert_int_equal(parsed(UNIT_FACTOR, ".5"), 500);
    for (int unit = UNIT_COUNT; unit < UNITS_COUNT; unit++) {
        assert_int_equal(parsed((enum unit)unit, "0"), 0);
    }
}

static void signs_and_other_bases_are_refused(void **)
{
    static const char *const bad[] = {"",    "-1",   "+1", "1 1",      "_1", "0x1", " ",
                                      "1e3", "1__0", "1_", "\xc2\xbd", ".",  "_"};
    for (size_t i = 0; i < countof(bad); i++) {
        for (int unit = UNIT_COUNT; unit < UNITS_COUNT; unit++) {
            assert_int_equal(refused((enum unit)unit, bad[i], strlen(bad[i])), STATUS_INVALID);
        }
    }
    assert_int_equal(refused(UNIT_COUNT, "1\0002", 3), STATUS_INVALID);
    assert_int_equal(refused(UNIT_CPU, "1.", 2), STATUS_INVALID);
    assert_int_equal(refused(UNIT_CPU, "1.5m", 4), STATUS_INVALID);
    assert_int_equal(refused(UNIT_CPU, "1.0001", 6), STATUS_INVALID);
}

static void overflow_is_a_limit(void **)
{
    assert_int_equal(refused(UNIT_COUNT, "18446744073709551616", 20), STATUS_LIMIT);
    assert_int_equal(refused(UNIT_BYTES, "16777216Ti", 10), STATUS_LIMIT);
    assert_true(parsed(UNIT_BYTES, "16777215Ti") == UINT64_C(16777215) << 40);
    assert_int_equal(refused(UNIT_CPU, "18446744073709551.616", 21), STATUS_LIMIT);
    assert_int_equal(refused(UNIT_COUNT, "000000000000000000000000000000000000001", 39),
                     STATUS_INVALID);
}

static void what_is_formatted_reads_back(void **)
{
    static const uint64_t values[] = {0,       1,       10,      999,     1000, 1500,      60000,
                                      3600000, 5400000, 1 << 10, 3 << 20, 1025, UINT64_MAX};
    for (size_t i = 0; i < countof(values); i++) {
        for (int unit = UNIT_COUNT; unit < UNITS_COUNT; unit++) {
            char text[UNIT_STRING_BYTES];
            unit_format((enum unit)unit, values[i], text);
            assert_true(parsed((enum unit)unit, text) == values[i]);
        }
    }
}

static void quotes_escape_and_cut(void **)
{
    char out[QUOTE_STRING_BYTES];
    char longer[200];
    text_quote("a\n\"\\\x7f\xff", 6, out);
    assert_string_equal(out, "a\\x0a\\x22\\x5c\\x7f\\xff");
    text_quote("gr\u00f6\u00dfe \u4e16\u00a0\u200b\u2026\xc3", 20, out);
    assert_string_equal(out, "gr\u00f6\u00dfe \u4e16\\xc2\\xa0\\xe2\\x80\\x8b\u2026\\xc3");
    memset(longer, '\n', sizeof longer);
    text_quote(longer, sizeof longer, out);
    assert_true(strlen(out) < sizeof out);
    assert_string_equal(out + strlen(out) - 3, "...");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(processors_are_thousandths),
        cmocka_unit_test(bytes_count_by_1024_and_by_1000),
        cmocka_unit_test(durations_are_milliseconds),
        cmocka_unit_test(counts_have_no_suffix),
        cmocka_unit_test(factors_are_thousandths),
        cmocka_unit_test(rates_are_billionths_a_second),
        cmocka_unit_test(blanks_and_groups_of_digits_are_taken),
        cmocka_unit_test(signs_and_other_bases_are_refused),
        cmocka_unit_test(overflow_is_a_limit),
        cmocka_unit_test(what_is_formatted_reads_back),
        cmocka_unit_test(quotes_escape_and_cut),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
