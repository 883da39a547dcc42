#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include "common/readable.h"

#include <cmocka.h>

#include <stdlib.h>
#include <time.h>

/* 2026-12-24T21:07:55Z */
constexpr uint64_t NOW_MS = 1798146475000;

static void bytes_are_short(void **)
{
    static const struct {
        uint64_t bytes;
        const char *text;
    } table[] = {
        {0, "0B"},
        {1023, "1023B"},
        {1024, "1Ki"},
        {1536, "1.5Ki"},
        {UINT64_C(128) << 20, "128Mi"},
        {(UINT64_C(128) << 20) + 5, "128Mi"},
        {UINT64_C(12345678901), "11.5Gi"},
        {(UINT64_C(1) << 30) - 1, "1Gi"}, /* not 1024Mi */
        {UINT64_MAX, "16Ei"},
    };
    for (size_t i = 0; i < countof(table); i++) {
        char text[READABLE_BYTES];
        readable_bytes(table[i].bytes, text);
        assert_string_equal(text, table[i].text);
    }
}

static void durations_have_two_units_at_most(void **)
{
    static const struct {
        uint64_t us;
        const char *text;
    } table[] = {
        {0, "0us"},
        {999, "999us"},
        {1000, "1ms"},
        {12500, "12.5ms"},
        {999999, "1s"},
        {3200000, "3.2s"},
        {59999999, "1m"},
        {330 * UINT64_C(1000000), "5m30s"},
        {12000 * UINT64_C(1000000), "3h20m"},
        {604800 * UINT64_C(1000000), "7d"},
        {UINT64_MAX, "213503982d8h"},
    };
    for (size_t i = 0; i < countof(table); i++) {
        char text[READABLE_BYTES];
        readable_duration(table[i].us, text);
        assert_string_equal(text, table[i].text);
    }
}

static void dates_of_today_are_a_time(void **)
{
    char text[READABLE_BYTES];
    readable_date(NOW_MS - 1000, NOW_MS, text);
    assert_string_equal(text, "21:07:54");
    readable_date(NOW_MS - UINT64_C(24) * 3600 * 1000, NOW_MS, text);
    assert_string_equal(text, "2026-12-23 21:07");
}

static void the_key_tells_the_unit(void **)
{
    static const struct {
        const char *key;
        uint64_t value;
        const char *text;
        size_t size; /* of the key without its unit */
    } table[] = {
        {"memory_bytes", 1 << 20, "1Mi", 6},
        {"bytes", 2048, "2Ki", 5},
        {"time_ms", NOW_MS, "21:07:55", 4},
        {"timeout_ms", 300000, "5m", 7},
        {"last_ms", 0, "-", 4},
        {"startup_us", 870640, "871ms", 7},
        {"cpu_millis", 1500, "1.5", 3},
        {"load1_milli", 250, "0.25", 5},
    };
    char text[READABLE_BYTES] = "same";
    assert_false(readable_field("attempts", 3, NOW_MS, text));
    assert_false(readable_field("_ms", 3, NOW_MS, text));
    assert_string_equal(text, "same");
    assert_int_equal(readable_key("gpu_count"), 9);
    for (size_t i = 0; i < countof(table); i++) {
        assert_true(readable_field(table[i].key, table[i].value, NOW_MS, text));
        assert_string_equal(text, table[i].text);
        assert_int_equal(readable_key(table[i].key), table[i].size);
    }
}

int main(void)
{
    (void)setenv("TZ", "UTC", 1);
    tzset();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(bytes_are_short),
        cmocka_unit_test(durations_have_two_units_at_most),
        cmocka_unit_test(dates_of_today_are_a_time),
        cmocka_unit_test(the_key_tells_the_unit),
    };
    return cmocka_run_group_tests_name("readable amounts", tests, nullptr, nullptr);
}
