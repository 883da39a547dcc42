#include "common/dates.h"

#include "common/check.h"
#include "common/units.h"

#include <stdio.h>
#include <string.h>

enum { DAY_S = 86400, DAYS_OF_400_YEARS = 146097 };

bool date_leap_year(uint32_t year)
{
    return (year % 4 == 0 && year % 100 != 0) || year % 400 == 0;
}

uint32_t date_days_of_month(uint32_t year, uint32_t month)
{
    static const uint8_t days[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    CHECK(month >= 1 && month <= 12);
    return month == 2 && date_leap_year(year) ? 29 : days[month - 1];
}

/* The year is taken to begin in March, so that the leap day is its last. */
uint64_t date_days(uint32_t year, uint32_t month, uint32_t day)
{
    CHECK(year >= DATE_YEAR_MIN && year <= DATE_YEAR_MAX && month >= 1 && month <= 12);
    uint64_t y = month <= 2 ? year - 1 : year;
    uint64_t m = month <= 2 ? month + 9 : month - 3;
    uint64_t of_year = (153 * m + 2) / 5 + day - 1;
    return y * 365 + y / 4 - y / 100 + y / 400 + of_year - 719468;
}

void date_of_unix(uint64_t unix_s, struct date *out)
{
    uint64_t last = (date_days(DATE_YEAR_MAX, 12, 31) + 1) * DAY_S - 1;
    uint64_t s = unix_s > last ? last : unix_s;
    uint64_t days = s / DAY_S;
    uint64_t from_0 = days + 719468; /* since 0000-03-01 */
    uint64_t era = from_0 / DAYS_OF_400_YEARS;
    uint64_t of_era = from_0 % DAYS_OF_400_YEARS;
    uint64_t y = (of_era - of_era / 1460 + of_era / 36524 - of_era / 146096) / 365;
    uint64_t of_year = of_era - (365 * y + y / 4 - y / 100);
    uint64_t m = (5 * of_year + 2) / 153;
    *out = (struct date){
        .year = (uint32_t)(y + era * 400 + (m >= 10 ? 1 : 0)),
        .month = (uint32_t)(m < 10 ? m + 3 : m - 9),
        .day = (uint32_t)(of_year - (153 * m + 2) / 5 + 1),
        .hour = (uint32_t)(s % DAY_S / 3600),
        .minute = (uint32_t)(s % 3600 / 60),
        .second = (uint32_t)(s % 60),
        .weekday = (uint32_t)((days + 4) % 7), /* 1970-01-01 was a Thursday. */
    };
}

/* ---- Texts ---- */

/* Exactly `digits` of them. */
static bool take_number(const char **at, unsigned digits, uint32_t *out)
{
    uint32_t value = 0;
    for (unsigned i = 0; i < digits; i++, (*at)++) {
        if (**at < '0' || **at > '9') {
            return false;
        }
        value = value * 10 + (uint32_t)(**at - '0');
    }
    *out = value;
    return true;
}

static bool take_char(const char **at, const char *any)
{
    if (**at == '\0' || strchr(any, **at) == nullptr) {
        return false;
    }
    (*at)++;
    return true;
}

static bool take_fraction(const char **at, uint32_t *ms)
{
    *ms = 0;
    if (**at != '.' && **at != ',') { /* ISO 8601 prefers the comma, as date -Ins writes it. */
        return true;
    }
    (*at)++;
    unsigned digits = 0;
    for (; **at >= '0' && **at <= '9'; (*at)++, digits++) {
        *ms = digits < 3 ? *ms * 10 + (uint32_t)(**at - '0') : *ms;
    }
    for (unsigned i = digits; i < 3; i++) {
        *ms *= 10;
    }
    return digits > 0 && digits <= 9;
}

/* Z, UTC or GMT, or how many minutes the text's clock is ahead of UTC: +HH:MM, +HHMM or +HH. */
static bool take_offset(const char **at, int32_t *minutes)
{
    *minutes = 0;
    (void)take_char(at, " ");
    if (strcmp(*at, "UTC") == 0 || strcmp(*at, "GMT") == 0) {
        *at += 3;
        return true;
    }
    if (take_char(at, "Zz")) {
        return true;
    }
    bool behind = **at == '-';
    uint32_t h, m = 0;
    if (!take_char(at, "+-") || !take_number(at, 2, &h)) {
        return false;
    }
    bool more = take_char(at, ":") || **at != '\0';
    if ((more && !take_number(at, 2, &m)) || h > 23 || m > 59) {
        return false;
    }
    *minutes = (behind ? -1 : 1) * (int32_t)(h * 60 + m);
    return true;
}

/* Seconds since 1970, as `date -d @...` takes them. */
static bool parse_unix(const char *text, uint64_t *unix_ms)
{
    uint64_t s = 0, end = (date_days(DATE_YEAR_MAX, 12, 31) + 1) * DAY_S;
    const char *at = text;
    for (; *at >= '0' && *at <= '9' && s < end; at++) {
        s = s * 10 + (uint64_t)(*at - '0');
    }
    if (at == text || *at != '\0' || s >= end) {
        return false;
    }
    *unix_ms = s * 1000;
    return true;
}

static bool parse(const char *text, uint64_t *unix_ms)
{
    struct date d = {};
    uint32_t ms = 0;
    int32_t ahead;
    const char *at = text;
    if (*at == '@') {
        return parse_unix(at + 1, unix_ms);
    }
    if (!take_number(&at, 4, &d.year) || !take_char(&at, "-") || !take_number(&at, 2, &d.month) ||
        !take_char(&at, "-") || !take_number(&at, 2, &d.day) || !take_char(&at, "Tt ") ||
        !take_number(&at, 2, &d.hour) || !take_char(&at, ":") || !take_number(&at, 2, &d.minute) ||
        (take_char(&at, ":") && (!take_number(&at, 2, &d.second) || !take_fraction(&at, &ms))) ||
        !take_offset(&at, &ahead) || *at != '\0') {
        return false;
    }
    if (d.year < DATE_YEAR_MIN || d.month < 1 || d.month > 12 || d.day < 1 ||
        d.day > date_days_of_month(d.year, d.month) || d.hour > 23 || d.minute > 59 ||
        d.second > 60) {
        return false;
    }
    int64_t s = (int64_t)(date_days(d.year, d.month, d.day) * DAY_S + (uint64_t)d.hour * 3600 +
                          (uint64_t)d.minute * 60 + (d.second > 59 ? 59 : d.second)) -
                (int64_t)ahead * 60;
    if (s < 0 || s >= (int64_t)(date_days(DATE_YEAR_MAX, 12, 31) + 1) * DAY_S) {
        return false;
    }
    *unix_ms = (uint64_t)s * 1000 + ms;
    return true;
}

struct status date_parse(const char *text, uint64_t *unix_ms, struct errmsg *msg)
{
    if (parse(text, unix_ms)) {
        return status_ok();
    }
    char quoted[QUOTE_STRING_BYTES], zoned[64];
    text_quote(text, strlen(text), quoted);
    (void)snprintf(zoned, sizeof zoned, "%.40sZ", text);
    uint64_t ignored;
    if (text[0] == '@' && text[1] != '\0' && text[1 + strspn(text + 1, "0123456789")] == '\0') {
        return status_fail(msg, STATUS_INVALID,
                           "\"%s\" is after the year %d: @ takes seconds, not milliseconds", quoted,
                           DATE_YEAR_MAX);
    }
    if (parse(zoned, &ignored)) {
        return status_fail(msg, STATUS_INVALID,
                           "\"%s\" has no time zone; append Z for UTC, or an offset such as +01:00",
                           quoted);
    }
    return status_fail(msg, STATUS_INVALID,
                       "\"%s\" is not a time such as 2027-01-31T08:30:00Z (RFC 3339)", quoted);
}

struct status date_check_unit(uint64_t unix_ms, struct errmsg *msg)
{
    const uint64_t earliest_ms = UINT64_C(100000000000);
    if (unix_ms >= earliest_ms && unix_ms < 1000 * earliest_ms) {
        return status_ok();
    }
    char date[DATE_STRING_BYTES];
    date_format(unix_ms, date);
    return unix_ms < earliest_ms
               ? status_fail(msg, STATUS_INVALID, "the time is %s, decades ago", date)
               : status_fail(msg, STATUS_INVALID, "the time is thousands of years ahead");
}

void date_format(uint64_t unix_ms, char out[DATE_STRING_BYTES])
{
    struct date d;
    date_of_unix(unix_ms / 1000, &d);
    char text[64];
    (void)snprintf(text, sizeof text, "%04u-%02u-%02uT%02u:%02u:%02uZ", d.year, d.month, d.day,
                   d.hour, d.minute, d.second);
    memcpy(out, text, DATE_STRING_BYTES - 1);
    out[DATE_STRING_BYTES - 1] = '\0';
}
