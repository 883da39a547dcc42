#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/dates.h"
#include "common/function/zone.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static uint64_t ms_of(const char *text)
{
    uint64_t ms = 0;
    assert_int_equal(date_parse(text, &ms, nullptr).code, STATUS_OK);
    return ms;
}

static struct cron parsed(const char *text)
{
    struct cron c;
    struct errmsg msg = {.text = ""};
    struct status s = cron_parse(text, &c, &msg);
    if (s.code != STATUS_OK) {
        fail_msg("%s: %s", text, msg.text);
    }
    return c;
}

static void expect_next(const char *cron, const char *after, const char *next)
{
    struct cron c = parsed(cron);
    char got[DATE_STRING_BYTES];
    date_format(cron_next(&c, ms_of(after)), got);
    if (strcmp(got, next) != 0) {
        fail_msg("\"%s\" after %s: %s, not %s", cron, after, got, next);
    }
}

static void next_is_strictly_later(void **)
{
    expect_next("* * * * *", "2027-01-01T00:00:00Z", "2027-01-01T00:01:00Z");
    expect_next("* * * * *", "2027-01-01T00:00:59.999Z", "2027-01-01T00:01:00Z");
    expect_next("30 2 * * *", "2027-01-01T02:30:00Z", "2027-01-02T02:30:00Z");
    expect_next("30 2 * * *", "2027-01-01T02:29:59Z", "2027-01-01T02:30:00Z");
}

static void lists_ranges_steps_and_names_are_read(void **)
{
    expect_next("5,35 * * * *", "2027-01-01T00:05:00Z", "2027-01-01T00:35:00Z");
    expect_next("0 9-17 * * mon-fri", "2027-01-01T17:00:00Z", "2027-01-04T09:00:00Z");
    expect_next("*/20 * * * *", "2027-01-01T00:41:00Z", "2027-01-01T01:00:00Z");
    expect_next("10-30/10 * * * *", "2027-01-01T00:10:00Z", "2027-01-01T00:20:00Z");
    expect_next("7/20 * * * *", "2027-01-01T00:07:00Z", "2027-01-01T00:27:00Z");
    expect_next("0 0 1 JAN,jul *", "2027-01-01T00:00:00Z", "2027-07-01T00:00:00Z");
    expect_next("0 0 * * SUN", "2027-01-01T00:00:00Z", "2027-01-03T00:00:00Z");
    expect_next("0 0 * * 7", "2027-01-01T00:00:00Z", "2027-01-03T00:00:00Z");
    expect_next("0 0 * * 5-7", "2027-01-02T00:00:00Z", "2027-01-03T00:00:00Z");
    expect_next("  0\t0  * *   * ", "2027-01-01T00:00:00Z", "2027-01-02T00:00:00Z");
}

static void shorthands_mean_their_fields(void **)
{
    expect_next("@hourly", "2027-01-01T00:00:00Z", "2027-01-01T01:00:00Z");
    expect_next("@daily", "2027-01-01T00:00:00Z", "2027-01-02T00:00:00Z");
    expect_next("@midnight", "2027-01-01T12:00:00Z", "2027-01-02T00:00:00Z");
    expect_next("@weekly", "2027-01-01T00:00:00Z", "2027-01-03T00:00:00Z");
    expect_next("@monthly", "2027-01-01T00:00:00Z", "2027-02-01T00:00:00Z");
    expect_next("@yearly", "2027-01-01T00:00:00Z", "2028-01-01T00:00:00Z");
    expect_next("@annually", "2027-06-01T00:00:00Z", "2028-01-01T00:00:00Z");
}

static void every_counts_from_1970(void **)
{
    expect_next("@every 90s", "1970-01-01T00:00:00Z", "1970-01-01T00:01:30Z");
    expect_next("@every 90s", "1970-01-01T00:01:30Z", "1970-01-01T00:03:00Z");
    expect_next("@every 1h", "2027-01-01T00:10:00Z", "2027-01-01T01:00:00Z");
}

static void leap_days_come_in_leap_years(void **)
{
    expect_next("0 0 29 2 *", "2027-01-01T00:00:00Z", "2028-02-29T00:00:00Z");
    expect_next("0 0 29 2 *", "2096-03-01T00:00:00Z", "2104-02-29T00:00:00Z");
    expect_next("0 0 31 * *", "2027-03-31T00:00:00Z", "2027-05-31T00:00:00Z");
    /* *-weekday with a step keeps both: a leap day that is a Sunday, 28 years apart. */
    expect_next("0 0 29 2 */7", "2004-03-01T00:00:00Z", "2032-02-29T00:00:00Z");
    expect_next("0 0 29 2 */7", "2088-03-01T00:00:00Z", "2128-02-29T00:00:00Z");
}

static void day_and_weekday_both_given_mean_either(void **)
{
    expect_next("0 0 13 * 5", "2027-01-02T00:00:00Z", "2027-01-08T00:00:00Z");
    expect_next("0 0 13 * 5", "2027-01-08T00:00:00Z", "2027-01-13T00:00:00Z");
    expect_next("0 0 31 2 1", "2027-02-01T00:00:00Z", "2027-02-08T00:00:00Z");
}

static void the_end_of_time_has_no_next(void **)
{
    struct cron c = parsed("@yearly");
    assert_int_equal(cron_next(&c, ms_of("9999-01-01T00:00:00Z")), 0);
    assert_int_equal(cron_next(&c, UINT64_MAX), 0);
    c = parsed("@every 8784h");
    assert_int_equal(cron_next(&c, UINT64_MAX), 0);
    c = parsed("* * * * *");
    assert_int_equal(cron_next(&c, ms_of("9999-12-31T23:59:00Z")), 0);
}

#define BERLIN "CET-1CEST,M3.5.0,M10.5.0/3"

static void expect_in(const char *rule, const char *cron, const char *after, const char *next)
{
    struct cron c = parsed(cron);
    struct zone z;
    char got[DATE_STRING_BYTES];
    assert_int_equal(zone_parse(rule, &z, nullptr).code, STATUS_OK);
    date_format(zone_next(&c, &z, ms_of(after)), got);
    if (strcmp(got, next) != 0) {
        fail_msg("\"%s\" in %s after %s: %s, not %s", cron, rule, after, got, next);
    }
}

static void times_follow_the_clocks_of_their_zone(void **)
{
    expect_in(BERLIN, "0 9 * * *", "2027-01-10T12:00:00Z", "2027-01-11T08:00:00Z");
    expect_in(BERLIN, "0 9 * * *", "2027-07-10T12:00:00Z", "2027-07-11T07:00:00Z");
    expect_in("AEST-10AEDT,M10.1.0,M4.1.0/3", "0 9 * * *", "2027-01-10T00:00:00Z",
              "2027-01-10T22:00:00Z");
    expect_in("IST-5:30", "0 9 * * *", "2027-01-10T12:00:00Z", "2027-01-11T03:30:00Z");
    expect_in("<-03>3", "0 0 29 2 *", "2027-01-10T12:00:00Z", "2028-02-29T03:00:00Z");
    expect_in(BERLIN, "@every 90s", "2027-01-10T12:00:00Z", "2027-01-10T12:01:30Z");
}

static void a_skipped_time_comes_at_the_jump_and_a_doubled_one_once(void **)
{
    expect_in(BERLIN, "30 2 * * *", "2027-03-27T12:00:00Z", "2027-03-28T01:00:00Z");
    expect_in(BERLIN, "30 2 * * *", "2027-03-28T01:00:00Z", "2027-03-29T00:30:00Z");
    expect_in(BERLIN, "30 2 * * *", "2027-10-30T12:00:00Z", "2027-10-31T00:30:00Z");
    expect_in(BERLIN, "30 2 * * *", "2027-10-31T00:30:00Z", "2027-11-01T01:30:00Z");
    /* Every hour: none is left out, none is late. */
    expect_in(BERLIN, "*/30 * * * *", "2027-10-31T00:30:00Z", "2027-10-31T01:00:00Z");
    expect_in(BERLIN, "*/30 * * * *", "2027-10-31T01:00:00Z", "2027-10-31T01:30:00Z");
    expect_in(BERLIN, "*/30 * * * *", "2027-03-28T00:30:00Z", "2027-03-28T01:00:00Z");
}

static void zones_agree_with_the_c_library(void **)
{
    static const char *const rules[] = {BERLIN,
                                        "EST5EDT,M3.2.0,M11.1.0",
                                        "IST-5:30",
                                        "UTC0",
                                        "AEST-10AEDT,M10.1.0,M4.1.0/3",
                                        "EST5EDT,J60/0,J300/1:30",
                                        "<+1030>-10:30<+11>-11,M10.1.0,M4.1.0"};
    for (size_t i = 0; i < countof(rules); i++) {
        struct zone z;
        assert_int_equal(zone_parse(rules[i], &z, nullptr).code, STATUS_OK);
        assert_int_equal(setenv("TZ", rules[i], 1), 0);
        tzset();
        for (time_t s = 1800000000; s < 1800000000 + 5 * 366 * 86400; s += 1799) {
            struct tm tm;
            assert_non_null(localtime_r(&s, &tm));
            assert_int_equal(zone_ahead_s(&z, (uint64_t)s), tm.tm_gmtoff);
        }
    }
    assert_int_equal(unsetenv("TZ"), 0);
    static const char *const bad[] = {"",
                                      "CET",
                                      "CET-1CEST",
                                      "CET-1CEST,M3.5.0",
                                      "CE-1",
                                      "CET-25",
                                      "CET-1CEST,M13.5.0,M10.5.0",
                                      "CET-1CEST,M3.5.0,M10.5.0x"};
    for (size_t i = 0; i < countof(bad); i++) {
        struct zone z;
        assert_int_equal(zone_parse(bad[i], &z, nullptr).code, STATUS_INVALID);
    }
}

static void what_people_write_becomes_what_every_version_reads(void **)
{
    static const char *const rows[][2] = {
        {"30 2 * * *", "30 2 * * *"},
        {"0  9 * *  MON-fri", "0  9 * *  MON-fri"}, /* Read as it is: it keeps its revision. */
        {"0 9 * * sat-sun", "0 9 * * 0,6"},
        {"0 22-2 * * *", "0 0-2,22-23 * * *"},
        {"0 22-4/2 * * *", "0 0,2,4,22 * * *"},
        {"0 9 * * Monday,wednes", "0 9 * * 1,3"},
        {"0 9 1 September ?", "0 9 1 9 *"},
        {"0 9 ? * fri-mon", "0 9 * * 0-1,5-6"},
        {"0 9 * * 1,3 # on two days", "0 9 * * 1,3"},
        {" 0 9 * * 1\r\n", "0 9 * * 1"},
        {"@daily", "@daily"},
        {" @Daily ", "@daily"},
        {"@every 90s", "@every 90s"},
        {"@every 1h30m", "@every 90m"},
        {"@Every 1 d", "@every 24h"},
        {"*/60 * * * *", "*/60 * * * *"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        char out[CRON_TEXT_BYTES_MAX + 1];
        struct errmsg msg = {.text = ""};
        if (!status_is_ok(cron_write(rows[i][0], out, &msg))) {
            fail_msg("%s: %s", rows[i][0], msg.text);
        }
        assert_string_equal(out, rows[i][1]);
        (void)parsed(out);
    }
}

static void what_nobody_can_mean_is_refused(void **)
{
    static const char *const rows[][2] = {
        {"*/90 * * * *", "\"*/90\": a minute has no step of 90; for every 90 write @every 90m"},
        {"0 */36 * * *", "for every 36 write @every 36h"},
        {"0 0 12 * * ?", "seconds and years are not supported"},
        {"* * * * tu", "\"tu\" is not a weekday"},
        {"70-5 * * * *", "\"70-5\" is not a minute"},
        {"@every 90", "has no unit"},
        {"@reboot", "@reboot"},
        {"# nothing", "minute is missing"},
        {"", "minute is missing"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        char out[CRON_TEXT_BYTES_MAX + 1];
        struct errmsg msg = {.text = ""};
        assert_int_equal(cron_write(rows[i][0], out, &msg).code, STATUS_INVALID);
        if (strstr(msg.text, rows[i][1]) == nullptr) {
            fail_msg("%s: %s", rows[i][0], msg.text);
        }
    }
}

static void wrong_texts_are_refused_with_what_is_wrong(void **)
{
    static const struct {
        const char *text, *part;
    } rows[] = {
        {"", "minute is missing"},
        {"* * * *", "weekday is missing"},
        {"* * * * * *", "more than five"},
        {"60 * * * *", "\"60\" is not a minute of 0 to 59"},
        {"* 24 * * *", "hour"},
        {"* * 0 * *", "day of month"},
        {"* * 32 * *", "day of month"},
        {"* * * 13 *", "month"},
        {"* * * 0 *", "month"},
        {"* * * * 8", "weekday"},
        {"5-1 * * * *", "5-1"},
        {"*/0 * * * *", "*/0"},
        {"1,,2 * * * *", "1,,2"},
        {"1, * * * *", "1,"},
        {"- * * * *", "-"},
        {"1- * * * *", "1-"},
        {"a * * * *", "a"},
        {"99999999999 * * * *", "minute"},
        {"*5 * * * *", "*5"},
        {"* * * janu *", "janu"},
        {"*/mon * * * *", "*/mon"},
        {"* * * * */mon", "*/mon"},
        {"0 0 31 2 *", "never matches a date"},
        {"0 0 30,31 feb *", "never matches a date"},
        {"0 0 31 4,6,9,11 *", "never matches a date"},
        {"@sometimes", "@hourly"},
        {"@every", "@hourly"},
        {"@every 5", "5"},
        {"@every 10ms", "1s to 8784h"},
        {"@every 9999h", "1s to 8784h"},
        {"@every 1h 2h", "1h 2h"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        struct cron c = {.every_ms = 7};
        struct errmsg msg = {.text = ""};
        assert_int_equal(cron_parse(rows[i].text, &c, &msg).code, STATUS_INVALID);
        assert_int_equal(c.every_ms, 7);
        if (strstr(msg.text, rows[i].part) == nullptr) {
            fail_msg("\"%s\": %s", rows[i].text, msg.text);
        }
    }
    char longer[CRON_TEXT_BYTES_MAX + 2];
    memset(longer, '1', sizeof longer);
    longer[sizeof longer - 1] = '\0';
    struct cron c;
    assert_int_equal(cron_parse(longer, &c, nullptr).code, STATUS_INVALID);
}

/* ---- Against an oracle: each minute asked by the C library's calendar ---- */

static bool oracle(const struct cron *c, time_t s)
{
    struct tm tm;
    assert_non_null(gmtime_r(&s, &tm));
    bool day = (c->days >> tm.tm_mday & 1) != 0;
    bool weekday = (c->weekdays >> tm.tm_wday & 1) != 0;
    return (c->minutes >> tm.tm_min & 1) != 0 && (c->hours >> tm.tm_hour & 1) != 0 &&
           (c->months >> (tm.tm_mon + 1) & 1) != 0 && (c->either ? day || weekday : day && weekday);
}

static void next_agrees_with_a_search_minute_by_minute(void **)
{
    static const char *const texts[] = {
        "*/7 3,4 * * *",           "0 0 29 2 *",   "15 6 1-7 * 1",        "59 23 31 12 *",
        "*/59 */23 */30 */11 */6", "0 12 * 2 mon", "1-3,50 22 28-31 * *", "30 0 31 * 5",
    };
    for (size_t i = 0; i < countof(texts); i++) {
        struct cron c = parsed(texts[i]);
        time_t at = (time_t)(ms_of("2027-12-20T23:17:00Z") / 1000);
        time_t end = at + (time_t)(90 * 86400);
        uint64_t next = cron_next(&c, (uint64_t)at * 1000);
        for (time_t s = at + 60; s < end; s += 60) {
            bool wanted = oracle(&c, s);
            assert_int_equal(wanted, next == (uint64_t)s * 1000);
            if (wanted) {
                next = cron_next(&c, (uint64_t)s * 1000);
            }
        }
        assert_true(next >= (uint64_t)end * 1000);
    }
}

/* Random fields, from many places of the calendar. */
static void next_agrees_on_random_schedules(void **)
{
    unsigned seed = 20270131;
    for (int n = 0; n < 300; n++) {
        char text[CRON_TEXT_BYTES_MAX];
        unsigned a = (unsigned)rand_r(&seed), b = (unsigned)rand_r(&seed);
        (void)snprintf(text, sizeof text, "%u-%u/%u %u-23/%u %u,%u */%u %u", a % 30, 30 + a % 30,
                       1 + b % 9, a / 7 % 24, 1 + b % 5, 1 + a % 28, 1 + b % 28, 1 + b % 3, a % 8);
        struct cron c = parsed(text);
        time_t from = (time_t)(86400ULL * (10000 + b % 40000) + a % 86400);
        uint64_t next = cron_next(&c, (uint64_t)from * 1000);
        assert_int_equal(next % 60000, 0);
        assert_true(next > (uint64_t)from * 1000);
        assert_true(oracle(&c, (time_t)(next / 1000)));
        for (time_t s = from - from % 60 + 60; (uint64_t)s * 1000 < next; s += 60) {
            assert_false(oracle(&c, s));
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(next_is_strictly_later),
        cmocka_unit_test(lists_ranges_steps_and_names_are_read),
        cmocka_unit_test(shorthands_mean_their_fields),
        cmocka_unit_test(every_counts_from_1970),
        cmocka_unit_test(leap_days_come_in_leap_years),
        cmocka_unit_test(day_and_weekday_both_given_mean_either),
        cmocka_unit_test(the_end_of_time_has_no_next),
        cmocka_unit_test(times_follow_the_clocks_of_their_zone),
        cmocka_unit_test(a_skipped_time_comes_at_the_jump_and_a_doubled_one_once),
        cmocka_unit_test(zones_agree_with_the_c_library),
        cmocka_unit_test(what_people_write_becomes_what_every_version_reads),
        cmocka_unit_test(what_nobody_can_mean_is_refused),
        cmocka_unit_test(wrong_texts_are_refused_with_what_is_wrong),
        cmocka_unit_test(next_agrees_with_a_search_minute_by_minute),
        cmocka_unit_test(next_agrees_on_random_schedules),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
