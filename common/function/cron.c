#include "common/function/cron.h"

#include "common/dates.h"
#include "common/units.h"

#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

/* 29 February on a given weekday may be 40 years away. */
enum { MONTHS_SEARCHED_MAX = 41 * 12, FIELDS = 5, NAME_BYTES = 3 };

struct cron_field {
    const char *title;
    uint32_t min, max;
    const char *const *names; /* of min and those after it */
    uint32_t names_count;
};

static const char *const month_names[] = {"jan", "feb", "mar", "apr", "may", "jun",
                                          "jul", "aug", "sep", "oct", "nov", "dec"};
static const char *const weekday_names[] = {"sun", "mon", "tue", "wed", "thu", "fri", "sat"};

enum { MINUTE, HOUR, DAY, MONTH, WEEKDAY };
static const struct cron_field fields[FIELDS] = {
    [MINUTE] = {"minute", 0, 59, nullptr, 0},        [HOUR] = {"hour", 0, 23, nullptr, 0},
    [DAY] = {"day of month", 1, 31, nullptr, 0},     [MONTH] = {"month", 1, 12, month_names, 12},
    [WEEKDAY] = {"weekday", 0, 7, weekday_names, 7},
};

static const struct {
    const char *name, *fields;
} shorthands[] = {
    {"@hourly", "0 * * * *"},   {"@daily", "0 0 * * *"},   {"@midnight", "0 0 * * *"},
    {"@weekly", "0 0 * * 0"},   {"@monthly", "0 0 1 * *"}, {"@yearly", "0 0 1 1 *"},
    {"@annually", "0 0 1 1 *"},
};

static char lower(char c)
{
    return c >= 'A' && c <= 'Z' ? (char)(c - 'A' + 'a') : c;
}

static bool blank(char c)
{
    return c == ' ' || c == '\t';
}

/* A number or a name of the field. */
static bool take_value(const struct cron_field *f, const char **at, uint32_t *out)
{
    if (**at >= '0' && **at <= '9') {
        uint32_t value = 0;
        for (; **at >= '0' && **at <= '9'; (*at)++) {
            value = value * 10 + (uint32_t)(**at - '0');
            if (value > 9999) {
                return false;
            }
        }
        *out = value;
        return true;
    }
    for (uint32_t i = 0; i < f->names_count; i++) {
        const char *name = f->names[i];
        if (lower((*at)[0]) == name[0] && lower((*at)[1]) == name[1] &&
            lower((*at)[2]) == name[2]) {
            *at += NAME_BYTES;
            *out = f->min + i;
            return true;
        }
    }
    return false;
}

/* One entry of a list: *, N, N-M, with /STEP. */
static bool take_entry(const struct cron_field *f, const char **at, uint64_t *bits)
{
    uint32_t from = f->min, to = f->max, step = 1;
    bool one = false;
    if (**at == '*') {
        (*at)++;
        to = f->min == 0 && f->names_count == 7 ? 6 : f->max; /* Sunday once. */
    } else {
        if (!take_value(f, at, &from)) {
            return false;
        }
        one = **at != '-';
        if (!one) {
            (*at)++;
            if (!take_value(f, at, &to)) {
                return false;
            }
        }
    }
    if (**at == '/') {
        (*at)++;
        if (**at < '0' || **at > '9' || !take_value(f, at, &step) || step == 0) {
            return false;
        }
    } else if (one) {
        to = from;
    }
    if (from < f->min || to > f->max || from > to) {
        return false;
    }
    for (uint32_t v = from; v <= to; v += step) {
        *bits |= UINT64_C(1) << v;
    }
    return true;
}

/* *star: it begins with *. */
static bool take_field(const struct cron_field *f, const char **at, uint64_t *bits, bool *star)
{
    *bits = 0;
    *star = **at == '*';
    for (;;) {
        if (!take_entry(f, at, bits)) {
            return false;
        }
        if (**at != ',') {
            return **at == '\0' || blank(**at);
        }
        (*at)++;
    }
}

static struct status take_fields(const char *text, struct cron *out, struct errmsg *msg)
{
    uint64_t bits[FIELDS];
    bool star[FIELDS];
    const char *at = text;
    for (size_t i = 0; i < FIELDS; i++) {
        while (blank(*at)) {
            at++;
        }
        char quoted[QUOTE_STRING_BYTES];
        size_t size = strcspn(at, " \t");
        text_quote(at, size, quoted);
        if (size == 0) {
            return status_fail(msg, STATUS_INVALID,
                               "the %s is missing: five fields are required, as in \"30 2 * * *\"",
                               fields[i].title);
        }
        if (!take_field(&fields[i], &at, &bits[i], &star[i])) {
            return status_fail(msg, STATUS_INVALID, "\"%s\" is not a %s of %u to %u", quoted,
                               fields[i].title, fields[i].min, fields[i].max);
        }
    }
    while (blank(*at)) {
        at++;
    }
    if (*at != '\0') {
        return status_fail(msg, STATUS_INVALID, "there are more than five fields");
    }
    *out = (struct cron){
        .minutes = bits[MINUTE],
        .hours = (uint32_t)bits[HOUR],
        .days = (uint32_t)bits[DAY],
        .months = (uint32_t)bits[MONTH],
        .weekdays = (uint32_t)((bits[WEEKDAY] | bits[WEEKDAY] >> 7) & 0x7F),
        .either = !star[DAY] && !star[WEEKDAY],
    };
    return status_ok();
}

static struct status take_every(const char *text, struct cron *out, struct errmsg *msg)
{
    uint64_t ms;
    while (blank(*text)) {
        text++;
    }
    TRY(unit_parse(UNIT_DURATION, text, strlen(text), &ms, msg));
    if (ms < CRON_EVERY_MS_MIN || ms > CRON_EVERY_MS_MAX) {
        return status_fail(msg, STATUS_INVALID, "@every takes 1s to 8784h");
    }
    *out = (struct cron){.every_ms = ms};
    return status_ok();
}

struct status cron_parse(const char *text, struct cron *out, struct errmsg *msg)
{
    char quoted[QUOTE_STRING_BYTES];
    size_t size = strnlen(text, CRON_TEXT_BYTES_MAX + 1);
    if (size > CRON_TEXT_BYTES_MAX) {
        return status_fail(msg, STATUS_INVALID, "more than %d bytes", CRON_TEXT_BYTES_MAX);
    }
    text_quote(text, size, quoted);
    struct cron c;
    if (strncmp(text, "@every", 6) == 0 && blank(text[6])) {
        TRY(take_every(text + 6, &c, msg));
    } else if (text[0] == '@') {
        const char *wanted = nullptr;
        for (size_t i = 0; i < countof(shorthands); i++) {
            wanted = strcmp(text, shorthands[i].name) == 0 ? shorthands[i].fields : wanted;
        }
        if (wanted == nullptr) {
            return status_fail(msg, STATUS_INVALID,
                               "\"%s\" is not one of @hourly, @daily, @weekly, @monthly, @yearly, "
                               "@every TIME",
                               quoted);
        }
        TRY(take_fields(wanted, &c, msg));
    } else {
        TRY(take_fields(text, &c, msg));
    }
    if (cron_next(&c, 0) == 0) {
        return status_fail(msg, STATUS_INVALID, "\"%s\" never matches a date", quoted);
    }
    *out = c;
    return status_ok();
}

/* ---- What people write ---- */

static const char *const month_texts[] = {"january",   "february", "march",    "april",
                                          "may",       "june",     "july",     "august",
                                          "september", "october",  "november", "december"};
static const char *const weekday_texts[] = {"sunday",   "monday", "tuesday", "wednesday",
                                            "thursday", "friday", "saturday"};

static uint32_t field_span(size_t field)
{
    return field == WEEKDAY ? 7 : fields[field].max - fields[field].min + 1;
}

/* A number, or a name of which three letters or more are there. */
static bool loose_value(size_t field, const char **at, uint32_t *out)
{
    const struct cron_field *f = &fields[field];
    const char *const *texts = field == MONTH ? month_texts : weekday_texts;
    size_t size = 0;
    while (lower((*at)[size]) >= 'a' && lower((*at)[size]) <= 'z') {
        size++;
    }
    if (size == 0) {
        return take_value(f, at, out) && *out >= f->min && *out <= f->max;
    }
    for (uint32_t i = 0; i < f->names_count && size >= NAME_BYTES; i++) {
        if (strncasecmp(texts[i], *at, size) == 0) {
            *at += size;
            *out = f->min + i;
            return true;
        }
    }
    return false;
}

/* N or N-M with /STEP, also over the field's end: sat-sun, 22-2. */
static bool loose_entry(size_t field, const char **at, uint64_t *bits)
{
    const uint32_t min = fields[field].min, span = field_span(field);
    uint32_t from, to, step = 1;
    if (!loose_value(field, at, &from)) {
        return false;
    }
    to = from;
    if (**at == '-') {
        (*at)++;
        if (!loose_value(field, at, &to)) {
            return false;
        }
    }
    if (**at == '/') {
        (*at)++;
        if (!take_value(&fields[MINUTE], at, &step) || step == 0) {
            return false;
        }
    }
    from = (from - min) % span;
    to = (to - min) % span;
    for (uint32_t i = 0; i <= (to + span - from) % span; i += step) {
        *bits |= UINT64_C(1) << (min + (from + i) % span);
    }
    return true;
}

static bool loose_field(size_t field, const char *at, uint64_t *bits)
{
    *bits = 0;
    for (;; at++) {
        if (!loose_entry(field, &at, bits)) {
            return false;
        }
        if (*at != ',') {
            return *at == '\0';
        }
    }
}

/* Appends what cron_parse reads as these bits. */
static size_t bits_write(uint64_t bits, char *out, size_t out_size)
{
    size_t used = 0;
    for (uint32_t from = 0; from < 64 && used < out_size; from++) {
        uint32_t to = from;
        if ((bits >> from & 1) == 0) {
            continue;
        }
        while (to < 63 && (bits >> (to + 1) & 1) != 0) {
            to++;
        }
        used += (size_t)snprintf(out + used, out_size - used, to > from ? "%s%u-%u" : "%s%u",
                                 used > 0 ? "," : "", from, to);
        from = to;
    }
    return used;
}

/* crontab(5) takes a step beyond the field as once an hour, a day and so on. */
static struct status step_check(size_t field, const char *token, struct errmsg *msg)
{
    for (const char *at = strchr(token, '/'); at != nullptr; at = strchr(at + 1, '/')) {
        unsigned long step = strtoul(at + 1, nullptr, 10);
        if (step > field_span(field) && step < 100000) {
            char hint[64] = "";
            if (field == MINUTE || field == HOUR) {
                (void)snprintf(hint, sizeof hint, "; for every %lu write @every %lu%c", step, step,
                               field == MINUTE ? 'm' : 'h');
            }
            return status_fail(msg, STATUS_INVALID, "\"%.40s\": a %s has no step of %lu%s", token,
                               fields[field].title, step, hint);
        }
    }
    return status_ok();
}

static struct status token_write(size_t field, const char *token, char *out, size_t out_size,
                                 struct errmsg *msg)
{
    uint64_t bits;
    bool star;
    const char *at = token;
    TRY(step_check(field, token, msg));
    if (take_field(&fields[field], &at, &bits, &star) || !loose_field(field, token, &bits)) {
        bool any = (field == DAY || field == WEEKDAY) && strcmp(token, "?") == 0;
        (void)snprintf(out, out_size, "%s", any ? "*" : token);
    } else {
        (void)bits_write(bits, out, out_size);
    }
    return status_ok();
}

/* "@every 1h30m" with one unit, as every version reads it. */
static struct status every_write(const char *text, char out[CRON_TEXT_BYTES_MAX + 1],
                                 struct errmsg *msg)
{
    struct cron c;
    char ms[UNIT_STRING_BYTES];
    TRY(take_every(text, &c, msg));
    unit_format(UNIT_DURATION, c.every_ms, ms);
    (void)snprintf(out, CRON_TEXT_BYTES_MAX + 1, "@every %s", ms);
    return status_ok();
}

static struct status fields_write(char *text, char out[CRON_TEXT_BYTES_MAX + 1], struct errmsg *msg)
{
    static const char blanks[] = " \t\r\n";
    size_t count = 0, used = 0;
    char *rest = nullptr;
    for (char *token = strtok_r(text, blanks, &rest); token != nullptr && token[0] != '#';
         token = strtok_r(nullptr, blanks, &rest)) {
        char part[CRON_TEXT_BYTES_MAX + 1];
        if (count == FIELDS) {
            return status_fail(msg, STATUS_INVALID,
                               "there are more than five fields: minute, hour, day of month, month "
                               "and weekday; seconds and years are not supported");
        }
        TRY(token_write(count, token, part, sizeof part, msg));
        int wrote = snprintf(out + used, CRON_TEXT_BYTES_MAX + 1 - used, "%s%s",
                             count > 0 ? " " : "", part);
        if (wrote < 0 || (size_t)wrote > CRON_TEXT_BYTES_MAX - used) {
            return status_fail(msg, STATUS_INVALID, "more than %d bytes", CRON_TEXT_BYTES_MAX);
        }
        used += (size_t)wrote;
        count++;
    }
    return status_ok();
}

/* The text as it stands, where every version reads it as it is meant. */
static bool is_written(const char *text)
{
    struct cron c;
    size_t digits = strspn(text + strcspn(text, "0123456789"), "0123456789");
    const char *unit = text + strcspn(text, "0123456789") + digits;
    bool every = strncmp(text, "@every", 6) == 0;
    return status_is_ok(cron_parse(text, &c, nullptr)) &&
           (!every || strcmp(unit, "ms") == 0 || strcmp(unit, "s") == 0 || strcmp(unit, "m") == 0 ||
            strcmp(unit, "h") == 0);
}

struct status cron_write(const char *text, char out[CRON_TEXT_BYTES_MAX + 1], struct errmsg *msg)
{
    char copy[CRON_TEXT_BYTES_MAX + 1], made[CRON_TEXT_BYTES_MAX + 1] = "";
    struct cron c;
    size_t size = strnlen(text, sizeof copy);
    if (size == sizeof copy) {
        return status_fail(msg, STATUS_INVALID, "more than %d bytes", CRON_TEXT_BYTES_MAX);
    }
    memcpy(copy, text, size + 1);
    char *at = copy + strspn(copy, " \t\r\n");
    if (*at == '@') {
        for (char *end = copy + size; end > at && strchr(" \t\r\n", end[-1]) != nullptr;) {
            *--end = '\0';
        }
        for (char *c_at = at; *c_at != '\0' && !blank(*c_at); c_at++) {
            *c_at = lower(*c_at);
        }
        bool every = strncmp(at, "@every", 6) == 0 && blank(at[6]);
        if (every && !is_written(at)) {
            TRY(every_write(at + 6, made, msg));
        } else {
            (void)snprintf(made, sizeof made, "%s", at);
        }
    } else {
        TRY(fields_write(at, made, msg));
    }
    TRY(cron_parse(made, &c, msg));
    (void)snprintf(out, CRON_TEXT_BYTES_MAX + 1, "%s", is_written(text) ? text : made);
    return status_ok();
}

/* ---- The next time ---- */

static uint32_t bit_from(uint64_t bits, uint32_t from)
{
    uint64_t rest = from < 64 ? bits >> from << from : 0;
    return rest == 0 ? 64 : (uint32_t)__builtin_ctzll(rest);
}

static bool day_fits(const struct cron *c, uint32_t day, uint64_t since_1970)
{
    bool by_day = (c->days >> day & 1) != 0;
    bool by_weekday = (c->weekdays >> (since_1970 + 4) % 7 & 1) != 0;
    return c->either ? by_day || by_weekday : by_day && by_weekday;
}

/* The first minute of a day at or after `minute` of it; false when there is none. */
static bool minute_in_day(const struct cron *c, uint32_t minute, uint32_t *out)
{
    uint32_t hour = bit_from(c->hours, minute / 60);
    if (hour > 23) {
        return false;
    }
    uint32_t of_hour = bit_from(c->minutes, hour == minute / 60 ? minute % 60 : 0);
    if (of_hour > 59) {
        hour = bit_from(c->hours, hour + 1);
        of_hour = bit_from(c->minutes, 0);
    }
    if (hour > 23 || of_hour > 59) {
        return false;
    }
    *out = hour * 60 + of_hour;
    return true;
}

uint64_t cron_next(const struct cron *c, uint64_t after_ms)
{
    const uint64_t end_ms = (date_days(DATE_YEAR_MAX, 12, 31) + 1) * 86400000;
    if (after_ms >= end_ms) {
        return 0;
    }
    if (c->every_ms != 0) {
        uint64_t next = (after_ms / c->every_ms + 1) * c->every_ms;
        return next < end_ms ? next : 0;
    }
    uint64_t first_minute = after_ms / 60000 + 1; /* the first that may be it */
    if (first_minute * 60000 >= end_ms) {
        return 0;
    }
    struct date d;
    date_of_unix(first_minute * 60, &d);
    uint32_t day = d.day, minute = d.hour * 60 + d.minute;
    for (int i = 0; i < MONTHS_SEARCHED_MAX && d.year <= DATE_YEAR_MAX; i++) {
        uint32_t last = (c->months >> d.month & 1) != 0 ? date_days_of_month(d.year, d.month) : 0;
        uint64_t before = date_days(d.year, d.month, 1) - 1;
        for (; day <= last; day++, minute = 0) {
            uint32_t of_day;
            if (day_fits(c, day, before + day) && minute_in_day(c, minute, &of_day)) {
                return ((before + day) * 1440 + of_day) * 60000;
            }
        }
        d.year += d.month == 12;
        d.month = d.month == 12 ? 1 : d.month + 1;
        day = 1;
        minute = 0;
    }
    return 0;
}
