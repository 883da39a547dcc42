/* Time zones as this machine's tzdata has them, against the C library. */
#include "common/function/zone_file.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <cmocka.h>

enum { DAY_S = 86400 };

static struct zone zone_named(const char *name)
{
    struct zone_texts texts;
    struct zone z;
    assert_int_equal(zone_find(name, &texts, nullptr).code, STATUS_OK);
    assert_int_equal(zone_parse(texts.rule, &z, nullptr).code, STATUS_OK);
    assert_int_equal(zone_parse_exceptions(texts.exceptions, &z, nullptr).code, STATUS_OK);
    return z;
}

static void nine_comes_once_a_day_in_irregular_zones(void **)
{
    static const char *const names[] = {"Africa/Casablanca", "Asia/Gaza", "Europe/Dublin",
                                        "America/Nuuk"};
    struct cron nine;
    assert_int_equal(cron_parse("0 9 * * *", &nine, nullptr).code, STATUS_OK);
    for (size_t i = 0; i < countof(names); i++) {
        const struct zone z = zone_named(names[i]);
        assert_int_equal(setenv("TZ", names[i], 1), 0);
        tzset();
        uint64_t at_ms = ZONE_FILE_SINCE_S * UINT64_C(1000);
        for (int day = 0; day < 65 * 366; day++) {
            struct tm local;
            at_ms = zone_next(&nine, &z, at_ms);
            const time_t at_s = (time_t)(at_ms / 1000);
            assert_non_null(localtime_r(&at_s, &local));
            assert_int_equal(at_s + local.tm_gmtoff,
                             ZONE_FILE_SINCE_S + (int64_t)day * DAY_S + 9 * 3600);
        }
    }
}

/* Such a function keeps its revision. */
static void a_regular_zone_has_no_exceptions(void **)
{
    assert_int_equal(zone_named("Europe/Berlin").exceptions_count, 0);
    assert_int_equal(zone_named("Asia/Tokyo").exceptions_count, 0);
}

static void a_truncated_file_is_refused(void **)
{
    static uint8_t file[64 << 10];
    struct zone_texts texts;
    FILE *f = fopen("/usr/share/zoneinfo/Africa/Casablanca", "re");
    assert_non_null(f);
    size_t size = fread(file, 1, sizeof file, f);
    assert_int_equal(fclose(f), 0);
    assert_int_equal(zone_decode(bytes_of(file, size), &texts, nullptr).code, STATUS_OK);
    while (size-- > 0) {
        assert_int_equal(zone_decode(bytes_of(file, size), &texts, nullptr).code, STATUS_INVALID);
    }
}

static void exceptions_are_ordered_and_bounded(void **)
{
    static const char *const bad[] = {"1/2",    "2/2/0",      "1/3/0,2/4/0",
                                      "1/2/0,", "1/2/100000", "1/99999999999999999999/0"};
    char text[ZONE_EXCEPTIONS_BYTES_MAX + 64] = "", again[ZONE_EXCEPTIONS_BYTES_MAX + 1];
    struct zone z;
    for (size_t i = 0; i < countof(bad); i++) {
        assert_int_equal(zone_parse_exceptions(bad[i], &z, nullptr).code, STATUS_INVALID);
    }
    for (int i = 0; i < ZONE_EXCEPTIONS_MAX; i++) {
        size_t used = strlen(text);
        (void)snprintf(text + used, sizeof text - used, "%s200000000%03d/200000000%03d/-36000",
                       i > 0 ? "," : "", i, i + 1);
    }
    assert_int_equal(zone_parse_exceptions(text, &z, nullptr).code, STATUS_OK);
    zone_format_exceptions(&z, again);
    assert_string_equal(again, text);
    (void)snprintf(text, sizeof text, "%s,210000000000/220000000000/0", again);
    assert_int_equal(zone_parse_exceptions(text, &z, nullptr).code, STATUS_INVALID);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(nine_comes_once_a_day_in_irregular_zones),
        cmocka_unit_test(a_regular_zone_has_no_exceptions),
        cmocka_unit_test(a_truncated_file_is_refused),
        cmocka_unit_test(exceptions_are_ordered_and_bounded),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
