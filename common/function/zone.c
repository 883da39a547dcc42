#include "common/function/zone.h"

#include "common/dates.h"
#include "common/units.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    DAY_S = 86400,
    HOUR_S = 3600,
    OFFSET_HOURS_MAX = 24,
    TIME_HOURS_MAX = 167, /* RFC 9636 */
    ALL_HOURS = 0xFFFFFF,
    STEPS_MAX = 2000, /* more than the minutes that a change may repeat */
};

/* ---- Reading ---- */

static bool take_wide(const char **at, uint64_t max, uint64_t *out)
{
    const char *from = *at;
    *out = 0;
    for (; **at >= '0' && **at <= '9' && *out <= max; (*at)++) {
        *out = *out * 10 + (uint64_t)(**at - '0');
    }
    return *at > from && *out <= max;
}

static bool take_number(const char **at, uint32_t max, uint32_t *out)
{
    uint64_t wide;
    bool taken = take_wide(at, max, &wide);
    *out = (uint32_t)wide;
    return taken;
}

static bool take_char(const char **at, char c)
{
    bool there = **at == c;
    *at += there;
    return there;
}

/* [+-]HH[:MM[:SS]] */
static bool take_time(const char **at, uint32_t hours_max, int32_t *out)
{
    uint32_t hours, minutes = 0, seconds = 0;
    bool minus = **at == '-';
    *at += **at == '-' || **at == '+';
    if (!take_number(at, hours_max, &hours) ||
        (take_char(at, ':') && (!take_number(at, 59, &minutes) ||
                                (take_char(at, ':') && !take_number(at, 59, &seconds))))) {
        return false;
    }
    int32_t all = (int32_t)(hours * HOUR_S + minutes * 60 + seconds);
    *out = minus ? -all : all;
    return true;
}

/* CET or <+03>: what people call it, which does not matter here. */
static bool take_name(const char **at)
{
    const char *from = *at;
    bool quoted = take_char(at, '<');
    while ((**at >= 'A' && **at <= 'Z') || (**at >= 'a' && **at <= 'z') ||
           (quoted && ((**at >= '0' && **at <= '9') || **at == '+' || **at == '-'))) {
        (*at)++;
    }
    return *at - from >= 3 && (!quoted || take_char(at, '>'));
}

static bool take_day(const char **at, struct zone_day *out)
{
    struct zone_day d = {.time_s = 2 * HOUR_S};
    bool day;
    if (take_char(at, 'M')) {
        d.kind = 'M';
        day = take_number(at, 12, &d.month) && d.month > 0 && take_char(at, '.') &&
              take_number(at, 5, &d.week) && d.week > 0 && take_char(at, '.') &&
              take_number(at, 6, &d.day);
    } else if (take_char(at, 'J')) {
        d.kind = 'J';
        day = take_number(at, 365, &d.day) && d.day > 0;
    } else {
        day = take_number(at, 365, &d.day);
    }
    *out = d;
    return day && (!take_char(at, '/') || take_time(at, TIME_HOURS_MAX, &out->time_s));
}

static bool take_zone(const char *at, struct zone *z)
{
    /* West of Greenwich the offset is positive. */
    if (!take_name(&at) || !take_time(&at, OFFSET_HOURS_MAX, &z->standard_s)) {
        return false;
    }
    z->standard_s = -z->standard_s;
    z->summer_s = z->standard_s;
    if (*at == '\0') {
        return true;
    }
    z->changes = true;
    z->summer_s = z->standard_s + HOUR_S;
    if (!take_name(&at)) {
        return false;
    }
    if (*at != ',') {
        if (!take_time(&at, OFFSET_HOURS_MAX, &z->summer_s)) {
            return false;
        }
        z->summer_s = -z->summer_s;
    }
    return take_char(&at, ',') && take_day(&at, &z->to_summer) && take_char(&at, ',') &&
           take_day(&at, &z->to_standard) && *at == '\0';
}

struct status zone_parse(const char *text, struct zone *out, struct errmsg *msg)
{
    struct zone z = {};
    size_t size = strnlen(text, ZONE_TEXT_BYTES_MAX + 1);
    if (size > ZONE_TEXT_BYTES_MAX || !take_zone(text, &z)) {
        char quoted[QUOTE_STRING_BYTES];
        text_quote(text, size, quoted);
        return status_fail(msg, STATUS_INVALID, "\"%s\" is not a time zone rule", quoted);
    }
    *out = z;
    return status_ok();
}

static bool take_exception(const char **at, struct zone_exception *out)
{
    uint32_t offset_s;
    if (!take_wide(at, ZONE_UNIX_S_MAX, &out->from_s) || !take_char(at, '/') ||
        !take_wide(at, ZONE_UNIX_S_MAX, &out->to_s) || !take_char(at, '/')) {
        return false;
    }
    bool minus = take_char(at, '-'), taken = take_number(at, ZONE_OFFSET_S_MAX, &offset_s);
    out->ahead_s = minus ? -(int32_t)offset_s : (int32_t)offset_s;
    return taken && out->from_s < out->to_s;
}

struct status zone_parse_exceptions(const char *text, struct zone *z, struct errmsg *msg)
{
    size_t count = 0;
    z->exceptions_count = 0;
    for (const char *at = text; *at != '\0'; count++) {
        struct zone_exception *e = &z->exceptions[count];
        if (count == ZONE_EXCEPTIONS_MAX || (count > 0 && !take_char(&at, ',')) ||
            !take_exception(&at, e) || (count > 0 && e->from_s < e[-1].to_s)) {
            return status_fail(msg, STATUS_INVALID, "time zone exception %zu is not valid",
                               count + 1);
        }
    }
    z->exceptions_count = count;
    return status_ok();
}

void zone_format_exceptions(const struct zone *z, char out[ZONE_EXCEPTIONS_BYTES_MAX + 1])
{
    out[0] = '\0';
    for (size_t i = 0; i < z->exceptions_count; i++) {
        const struct zone_exception *e = &z->exceptions[i];
        size_t used = strlen(out);
        (void)snprintf(out + used, ZONE_EXCEPTIONS_BYTES_MAX + 1 - used,
                       "%s%" PRIu64 "/%" PRIu64 "/%" PRId32, i > 0 ? "," : "", e->from_s, e->to_s,
                       e->ahead_s);
    }
}

/* ---- Changes of the clocks ---- */

/* In seconds since 1970 as the clocks show them. */
static int64_t day_in(const struct zone_day *d, uint32_t year)
{
    int64_t first = (int64_t)date_days(year, 1, 1), day = first + d->day;
    if (d->kind == 'J') {
        day += -1 + (d->day >= 60 && date_leap_year(year));
    } else if (d->kind == 'M') {
        first = (int64_t)date_days(year, d->month, 1);
        uint32_t weekday = (uint32_t)((first + 4) % 7);
        uint32_t of_month = (d->day + 7 - weekday) % 7 + (d->week - 1) * 7;
        of_month -= of_month >= date_days_of_month(year, d->month) ? 7 : 0;
        day = first + of_month;
    }
    return day * DAY_S + d->time_s;
}

static void changes_in(const struct zone *z, uint32_t year, int64_t *to_summer,
                       int64_t *to_standard)
{
    *to_summer = day_in(&z->to_summer, year) - z->standard_s;
    *to_standard = day_in(&z->to_standard, year) - z->summer_s;
}

static uint32_t year_of(const struct zone *z, uint64_t unix_s)
{
    struct date d;
    int64_t local = (int64_t)unix_s + z->standard_s;
    date_of_unix(local < 0 ? 0 : (uint64_t)local, &d);
    return d.year;
}

/* The exception that applies at that time, or else the next; NULL: all have ended. */
static const struct zone_exception *exception_from(const struct zone *z, uint64_t unix_s)
{
    for (size_t i = 0; i < z->exceptions_count; i++) {
        if (unix_s < z->exceptions[i].to_s) {
            return &z->exceptions[i];
        }
    }
    return nullptr;
}

int32_t zone_ahead_s(const struct zone *z, uint64_t unix_s)
{
    const struct zone_exception *e = exception_from(z, unix_s);
    if (e != nullptr && e->from_s <= unix_s) {
        return e->ahead_s;
    }
    if (!z->changes) {
        return z->standard_s;
    }
    int64_t from, to, now = (int64_t)unix_s;
    changes_in(z, year_of(z, unix_s), &from, &to);
    bool summer = from < to ? now >= from && now < to : now >= from || now < to;
    return summer ? z->summer_s : z->standard_s;
}

uint64_t zone_change_after_s(const struct zone *z, uint64_t unix_s)
{
    const struct zone_exception *e = exception_from(z, unix_s);
    if (e != nullptr && e->from_s <= unix_s) {
        return e->to_s;
    }
    uint64_t next = e != nullptr ? e->from_s : UINT64_MAX;
    uint32_t year = year_of(z, unix_s);
    for (uint32_t y = year > DATE_YEAR_MIN ? year - 1 : year;
         z->changes && y <= year + 1 && y <= DATE_YEAR_MAX; y++) {
        int64_t both[2];
        changes_in(z, y, &both[0], &both[1]);
        for (size_t i = 0; i < 2; i++) {
            if (both[i] > (int64_t)unix_s && (uint64_t)both[i] < next) {
                next = (uint64_t)both[i];
            }
        }
    }
    return next;
}

/* ---- The next time ---- */

static uint64_t shifted(uint64_t ms, int32_t ahead_s)
{
    int64_t moved = (int64_t)ms + (int64_t)ahead_s * 1000;
    return moved < 0 ? 0 : (uint64_t)moved;
}

/* When the clocks first show it; when they jump where they never do. */
static uint64_t shown_at(const struct zone *z, uint64_t local_ms)
{
    for (uint64_t from_s = shifted(local_ms, -ZONE_OFFSET_S_MAX) / 1000;;) {
        uint64_t at_ms = shifted(local_ms, -zone_ahead_s(z, from_s));
        uint64_t change_s = zone_change_after_s(z, from_s);
        if (at_ms / 1000 < change_s) {
            return at_ms / 1000 < from_s ? from_s * 1000 : at_ms;
        }
        from_s = change_s;
    }
}

/* Hour by hour as they pass: a change of the clocks leaves none out and none undone. */
static uint64_t next_of_every_hour(const struct cron *c, const struct zone *z, uint64_t after_ms)
{
    int32_t ahead = zone_ahead_s(z, after_ms / 1000);
    uint64_t change = zone_change_after_s(z, after_ms / 1000);
    for (int i = 0; i < STEPS_MAX; i++) {
        uint64_t local = cron_next(c, shifted(after_ms, ahead));
        uint64_t next = shifted(local, -ahead);
        if (local == 0 || change == UINT64_MAX || next < change * 1000) {
            return local == 0 ? 0 : next;
        }
        after_ms = change * 1000 - 1;
        ahead = zone_ahead_s(z, change);
        change = zone_change_after_s(z, change);
    }
    return 0;
}

uint64_t zone_next(const struct cron *c, const struct zone *z, uint64_t after_ms)
{
    const uint64_t end_ms = (date_days(DATE_YEAR_MAX, 12, 31) + 1) * DAY_S * 1000;
    if (c->every_ms != 0 || after_ms >= end_ms) {
        return cron_next(c, after_ms); /* 0 behind the calendar's end */
    }
    if (c->hours == ALL_HOURS) {
        return next_of_every_hour(c, z, after_ms);
    }
    uint64_t local = shifted(after_ms, zone_ahead_s(z, after_ms / 1000));
    for (int i = 0; i < STEPS_MAX; i++) {
        local = cron_next(c, local);
        uint64_t next = local == 0 ? 0 : shown_at(z, local);
        if (next == 0 || next > after_ms) {
            return next;
        }
    }
    return 0;
}
