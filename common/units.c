#include "common/units.h"

#include "common/check.h"
#include "common/utf8.h"

#include <inttypes.h>
#include <stdckdint.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

struct suffix {
    const char *text;
    uint64_t factor;
};

enum { SUFFIXES_MAX = 5, NAMES_MAX = 24, NANO = 1000000000 };

/* One row a unit. suffixes are what is printed, and rise; names are read, too. Names of one letter
 * count as they are written (512m is no amount of bytes that all tools agree on), others in any
 * case. */
static const struct {
    const char *noun;
    const char *example;
    unsigned decimals_max;
    struct suffix suffixes[SUFFIXES_MAX];
    struct suffix names[NAMES_MAX];
} units[] = {
    [UNIT_COUNT] = {"a whole number", "10", 0, {{"", 1}}, {{nullptr, 0}}},
    [UNIT_CPU] = {"a number of CPUs", "500m or 1.5", 3, {{"m", 1}, {"", 1000}}, {{nullptr, 0}}},
    [UNIT_BYTES] = {"an amount of bytes",
                    "64Ki, 256Mi or 1Gi",
                    6,
                    {{"B", 1},
                     {"Ki", UINT64_C(1) << 10},
                     {"Mi", UINT64_C(1) << 20},
                     {"Gi", UINT64_C(1) << 30},
                     {"Ti", UINT64_C(1) << 40}},
                    {{"", 1},
                     {"KiB", UINT64_C(1) << 10},
                     {"MiB", UINT64_C(1) << 20},
                     {"GiB", UINT64_C(1) << 30},
                     {"TiB", UINT64_C(1) << 40},
                     {"k", 1000},
                     {"K", 1000},
                     {"M", 1000000},
                     {"G", 1000000000},
                     {"T", UINT64_C(1000000000000)},
                     {"kB", 1000},
                     {"MB", 1000000},
                     {"GB", 1000000000},
                     {"TB", UINT64_C(1000000000000)}}},
    [UNIT_DURATION] = {"a duration",
                       "300ms, 5s, 2m or 1h30m",
                       6,
                       {{"ms", 1}, {"s", 1000}, {"m", 60 * 1000}, {"h", 60 * 60 * 1000}},
                       {{"msec", 1},
                        {"S", 1000},
                        {"sec", 1000},
                        {"secs", 1000},
                        {"second", 1000},
                        {"seconds", 1000},
                        {"min", 60 * 1000},
                        {"mins", 60 * 1000},
                        {"minute", 60 * 1000},
                        {"minutes", 60 * 1000},
                        {"H", 60 * 60 * 1000},
                        {"hr", 60 * 60 * 1000},
                        {"hrs", 60 * 60 * 1000},
                        {"hour", 60 * 60 * 1000},
                        {"hours", 60 * 60 * 1000},
                        {"d", 24 * 60 * 60 * 1000},
                        {"day", 24 * 60 * 60 * 1000},
                        {"days", 24 * 60 * 60 * 1000},
                        {"w", 7 * 24 * 60 * 60 * 1000},
                        {"week", 7 * 24 * 60 * 60 * 1000},
                        {"weeks", 7 * 24 * 60 * 60 * 1000}}},
    [UNIT_FACTOR] = {"a factor", "2 or 1.5", 3, {{"", 1000}}, {{nullptr, 0}}},
    /* The part before the slash; behind it is a duration. */
    [UNIT_RATE] = {"a rate", "10/s, 600/m or 7/h", 9, {{"", NANO}}, {{nullptr, 0}}},
};

/* The character's number; it is well-formed and has `size` bytes, 2 to 4. */
static uint32_t code_of(const unsigned char *text, size_t size)
{
    uint32_t code = text[0] & (0xFFU >> (size + 1));
    for (size_t i = 1; i < size; i++) {
        code = code << 6 | (text[i] & 0x3F);
    }
    return code;
}

/* How many bytes at the start print as what they are; 0: escape them. Control characters do not,
 * nor do blanks that look like others, marks without a width and turns of the direction. */
static size_t printed_size(const char *text, size_t size)
{
    static const struct {
        uint32_t first, last;
    } hidden[] = {{0x80, 0xA0},     {0xAD, 0xAD},     {0x2000, 0x200F}, {0x2028, 0x202F},
                  {0x205F, 0x206F}, {0x3000, 0x3000}, {0xFEFF, 0xFEFF}};
    char one[5] = "";
    memcpy(one, text, size < 4 ? size : 4);
    size_t bytes = utf8_size(one);
    if (bytes < 2) {
        return one[0] >= ' ' && one[0] < 0x7F && one[0] != '"' && one[0] != '\\' ? bytes : 0;
    }
    uint32_t code = code_of((const unsigned char *)one, bytes);
    for (size_t i = 0; i < countof(hidden); i++) {
        if (code >= hidden[i].first && code <= hidden[i].last) {
            return 0;
        }
    }
    return bytes;
}

void text_quote(const char *text, size_t size, char out[QUOTE_STRING_BYTES])
{
    enum { ESCAPE_BYTES = 4, TAIL_BYTES = 4 }; /* "\xNN"; "..." and its NUL */
    size_t used = 0;
    for (size_t i = 0; i < size;) {
        if (used + ESCAPE_BYTES + TAIL_BYTES > QUOTE_STRING_BYTES) {
            memcpy(out + used, "...", TAIL_BYTES);
            return;
        }
        size_t whole = printed_size(text + i, size - i);
        if (whole > 0) {
            memcpy(out + used, text + i, whole);
            used += whole;
            i += whole;
        } else {
            used += (size_t)snprintf(out + used, QUOTE_STRING_BYTES - used, "\\x%02x",
                                     (unsigned char)text[i++]);
        }
    }
    out[used] = '\0';
}

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

/* ---- Reading ---- */

/* What is left of the text; numbers and names are taken from its start. */
struct units_reader {
    enum unit unit;
    const char *at, *end;
};

/* The blanks that people type, and the no-break space of what is copied from a page. */
static size_t blank_size(const char *at, const char *end)
{
    if (at < end && strchr(" \t\r\n", *at) != nullptr && *at != '\0') {
        return 1;
    }
    return end - at >= 2 && memcmp(at, "\xc2\xa0", 2) == 0 ? 2 : 0;
}

static void skip_blanks(struct units_reader *r)
{
    for (size_t size; (size = blank_size(r->at, r->end)) > 0;) {
        r->at += size;
    }
}

/* number * 10 + the digit; false when that does not fit. */
static bool digit_put(uint64_t *number, char digit)
{
    return !ckd_mul(number, *number, 10) && !ckd_add(number, *number, (uint64_t)(digit - '0'));
}

/* Digits in groups, as 1_000, and a fraction of number / *scale. LIMIT: too large; INVALID. */
static enum status_code take_number(struct units_reader *r, uint64_t *whole, uint64_t *fraction,
                                    uint64_t *scale)
{
    const char *from = r->at;
    *whole = *fraction = 0;
    *scale = 1;
    for (; r->at < r->end && (is_digit(*r->at) || *r->at == '_'); r->at++) {
        if (*r->at == '_' &&
            (r->at == from || r->end - r->at < 2 || !is_digit(r->at[-1]) || !is_digit(r->at[1]))) {
            return STATUS_INVALID;
        }
        if (*r->at != '_' && !digit_put(whole, *r->at)) {
            return STATUS_LIMIT;
        }
    }
    if (r->at == r->end || *r->at != '.') {
        return r->at == from ? STATUS_INVALID : STATUS_OK;
    }
    const char *first = ++r->at;
    for (; r->at < r->end && is_digit(*r->at); r->at++) {
        if (r->at - first == units[r->unit].decimals_max) {
            return STATUS_INVALID;
        }
        (void)digit_put(fraction, *r->at); /* decimals_max is 9 at most */
        *scale *= 10;
    }
    return r->at == first ? STATUS_INVALID : STATUS_OK;
}

static const struct suffix *suffix_in(const struct suffix *all, size_t max, const char *text,
                                      size_t size)
{
    for (size_t i = 0; i < max && all[i].text != nullptr; i++) {
        if (strlen(all[i].text) == size && (size < 2 ? memcmp(all[i].text, text, size) == 0
                                                     : strncasecmp(all[i].text, text, size) == 0)) {
            return &all[i];
        }
    }
    return nullptr;
}

/* The unit's name at the start, up to the next digit, blank or slash; NULL: it is none. */
static const struct suffix *take_suffix(struct units_reader *r)
{
    const char *from = r->at;
    while (r->at < r->end && !is_digit(*r->at) && *r->at != '/' && blank_size(r->at, r->end) == 0) {
        r->at++;
    }
    size_t size = (size_t)(r->at - from);
    const struct suffix *s = suffix_in(units[r->unit].suffixes, SUFFIXES_MAX, from, size);
    return s != nullptr ? s : suffix_in(units[r->unit].names, NAMES_MAX, from, size);
}

/* A number and its unit. What is finer than the unit counts is refused, but for bytes: 1.1Gi is
 * none of them. *last: the unit before it, of which this must be a part; 0: the first. */
static enum status_code take_part(struct units_reader *r, uint64_t *last, uint64_t *value)
{
    uint64_t whole, fraction, scale;
    enum status_code code = take_number(r, &whole, &fraction, &scale);
    if (code != STATUS_OK) {
        return code;
    }
    skip_blanks(r);
    const struct suffix *s = take_suffix(r);
    if (s == nullptr || (*last != 0 && s->factor >= *last)) {
        return STATUS_INVALID;
    }
    uint64_t below = fraction * s->factor; /* decimals_max leaves room for every factor */
    bool exact = below % scale == 0;
    if (ckd_mul(value, whole, s->factor) || ckd_add(value, *value, below / scale)) {
        return STATUS_LIMIT;
    }
    *last = s->factor;
    skip_blanks(r);
    return exact || (r->unit == UNIT_BYTES && *value > 0 && s->factor > 1) ? STATUS_OK
                                                                           : STATUS_INVALID;
}

/* One part; of a duration several, as 1h30m. */
static enum status_code take_amount(struct units_reader *r, uint64_t *value)
{
    uint64_t last = 0;
    enum status_code code = take_part(r, &last, value);
    while (code == STATUS_OK && r->at < r->end && r->unit == UNIT_DURATION) {
        uint64_t more;
        code = take_part(r, &last, &more);
        if (code == STATUS_OK && ckd_add(value, *value, more)) {
            code = STATUS_LIMIT;
        }
    }
    return code;
}

/* "/s", "/min", "/15m": the rate a second, to the nearest billionth. */
static enum status_code take_period(struct units_reader *r, uint64_t *value)
{
    if (r->at == r->end || *r->at != '/') {
        return STATUS_INVALID;
    }
    r->at++;
    skip_blanks(r);
    r->unit = UNIT_DURATION;
    uint64_t period_ms = 0;
    const struct suffix *one = nullptr;
    enum status_code code = STATUS_OK;
    if (r->at < r->end && !is_digit(*r->at)) {
        one = take_suffix(r);
        code = one == nullptr ? STATUS_INVALID : STATUS_OK;
        period_ms = one == nullptr ? 0 : one->factor;
        skip_blanks(r);
    } else {
        code = take_amount(r, &period_ms);
    }
    if (code != STATUS_OK || period_ms == 0) {
        return code == STATUS_OK ? STATUS_INVALID : code;
    }
    uint64_t scaled;
    if (period_ms % 1000 == 0) {
        period_ms /= 1000;
        scaled = *value;
    } else if (ckd_mul(&scaled, *value, 1000)) {
        return STATUS_LIMIT;
    }
    *value = scaled / period_ms + (scaled % period_ms >= period_ms - scaled % period_ms);
    return STATUS_OK;
}

static struct status not_a_unit(enum unit unit, const char *text, size_t size, struct errmsg *msg)
{
    char quoted[QUOTE_STRING_BYTES];
    text_quote(text, size, quoted);
    bool bare = size > 0;
    for (size_t i = 0; i < size; i++) {
        bare = bare && is_digit(text[i]);
    }
    if (bare && unit == UNIT_DURATION) {
        return status_fail(msg, STATUS_INVALID, "\"%s\" has no unit; write %ss, %sm or %sh", quoted,
                           quoted, quoted, quoted);
    }
    if (memchr(text, ',', size) != nullptr && unit != UNIT_COUNT) {
        return status_fail(msg, STATUS_INVALID,
                           "\"%s\" has a comma; use a decimal point, for example %s", quoted,
                           units[unit].example);
    }
    return status_fail(msg, STATUS_INVALID, "\"%s\" is not %s; write for example %s", quoted,
                       units[unit].noun, units[unit].example);
}

struct status unit_parse(enum unit unit, const char *text, size_t size, uint64_t *out,
                         struct errmsg *msg)
{
    CHECK((size_t)unit < countof(units));
    struct units_reader r = {unit, text, text + size};
    enum status_code code = size > UNIT_TEXT_BYTES_MAX ? STATUS_INVALID : STATUS_OK;
    uint64_t value = 0;
    skip_blanks(&r);
    if (code == STATUS_OK && r.at < r.end && *r.at == '0') { /* None needs no unit. */
        struct units_reader zero = {unit, r.at + 1, r.end};
        skip_blanks(&zero);
        if (zero.at == zero.end) {
            *out = 0;
            return status_ok();
        }
    }
    code = code == STATUS_OK ? take_amount(&r, &value) : code;
    if (code == STATUS_OK && unit == UNIT_RATE) {
        code = take_period(&r, &value);
    }
    if (code == STATUS_LIMIT) {
        char quoted[QUOTE_STRING_BYTES];
        text_quote(text, size, quoted);
        return status_fail(msg, STATUS_LIMIT, "\"%s\" is too large", quoted);
    }
    if (code != STATUS_OK || r.at != r.end) {
        return not_a_unit(unit, text, size, msg);
    }
    *out = value;
    return status_ok();
}

/* ---- Writing ---- */

/* value / one, with as many decimals as it has. */
static void decimals_format(uint64_t value, uint64_t one, const char *suffix,
                            char out[UNIT_STRING_BYTES])
{
    int used = snprintf(out, UNIT_STRING_BYTES, "%" PRIu64, value / one);
    uint64_t rest = value % one;
    for (const char *point = "."; rest != 0; point = "") {
        one /= 10;
        used +=
            snprintf(out + used, UNIT_STRING_BYTES - (size_t)used, "%s%" PRIu64, point, rest / one);
        rest %= one;
    }
    (void)snprintf(out + used, UNIT_STRING_BYTES - (size_t)used, "%s", suffix);
}

/* As so many a second, a minute, an hour or a day, where that is a whole number. */
static void rate_format(uint64_t value, char out[UNIT_STRING_BYTES])
{
    static const struct suffix periods[] = {{"/s", 1}, {"/m", 60}, {"/h", 3600}, {"/d", 86400}};
    for (size_t i = 0; i < countof(periods); i++) {
        uint64_t scaled, back;
        if (ckd_mul(&scaled, value, periods[i].factor) || scaled > UINT64_MAX - NANO) {
            break;
        }
        uint64_t count = (scaled + NANO / 2) / NANO;
        char text[UNIT_STRING_BYTES];
        (void)snprintf(text, sizeof text, "%" PRIu64 "%s", count, periods[i].text);
        if (status_is_ok(unit_parse(UNIT_RATE, text, strlen(text), &back, nullptr)) &&
            back == value) {
            memcpy(out, text, sizeof text);
            return;
        }
    }
    decimals_format(value, NANO, "/s", out);
}

void unit_format(enum unit unit, uint64_t value, char out[UNIT_STRING_BYTES])
{
    CHECK((size_t)unit < countof(units));
    if (unit == UNIT_RATE) {
        rate_format(value, out);
        return;
    }
    if (unit == UNIT_FACTOR) {
        decimals_format(value, 1000, "", out);
        return;
    }
    const struct suffix *best = &units[unit].suffixes[0];
    for (size_t i = 1; i < SUFFIXES_MAX && units[unit].suffixes[i].text != nullptr; i++) {
        const struct suffix *s = &units[unit].suffixes[i];
        if (value != 0 && value % s->factor == 0) {
            best = s;
        }
    }
    (void)snprintf(out, UNIT_STRING_BYTES, "%" PRIu64 "%s", value / best->factor, best->text);
}
