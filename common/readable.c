#include "common/readable.h"

#include "common/units.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

constexpr uint64_t DATES_FROM_MS = 1000000000000; /* in 2001; no duration is as long */

/* One digit behind the point, unless it is 0 or the amount is 100 or more. */
static void put_amount(double amount, const char *unit, char out[READABLE_BYTES])
{
    bool whole = amount >= 99.95 || (uint64_t)(amount * 10 + 0.5) % 10 == 0;
    (void)snprintf(out, READABLE_BYTES, "%.*f%s", whole ? 0 : 1, amount, unit);
}

void readable_bytes(uint64_t bytes, char out[READABLE_BYTES])
{
    static const char *const units[] = {"B", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"};
    double amount = (double)bytes;
    size_t i = 0;
    for (; amount >= 1023.5; i++) { /* 2^64 bytes are 16Ei. */
        amount /= 1024;
    }
    put_amount(amount, units[i], out);
}

void readable_duration(uint64_t us, char out[READABLE_BYTES])
{
    static const struct {
        uint64_t seconds;
        const char *name;
    } units[] = {{86400, "d"}, {3600, "h"}, {60, "m"}, {1, "s"}};
    if (us < 1000) {
        put_amount((double)us, "us", out);
        return;
    }
    if (us < 999500) {
        put_amount((double)us / 1000, "ms", out);
        return;
    }
    if (us < 59950000) {
        put_amount((double)us / 1000000, "s", out);
        return;
    }
    uint64_t seconds = us / 1000000 + (us % 1000000 >= 500000);
    size_t i = 0;
    while (seconds < units[i].seconds) {
        i++;
    }
    uint64_t rest = seconds % units[i].seconds / units[i + 1].seconds;
    int used =
        snprintf(out, READABLE_BYTES, "%" PRIu64 "%s", seconds / units[i].seconds, units[i].name);
    if (rest > 0) {
        (void)snprintf(out + used, READABLE_BYTES - (size_t)used, "%" PRIu64 "%s", rest,
                       units[i + 1].name);
    }
}

void readable_date(uint64_t unix_ms, uint64_t now_ms, char out[READABLE_BYTES])
{
    time_t then = (time_t)(unix_ms / 1000), now = (time_t)(now_ms / 1000);
    struct tm day, today;
    if (localtime_r(&then, &day) == nullptr || localtime_r(&now, &today) == nullptr) {
        (void)snprintf(out, READABLE_BYTES, "%" PRIu64, unix_ms);
        return;
    }
    bool same = day.tm_year == today.tm_year && day.tm_yday == today.tm_yday;
    (void)strftime(out, READABLE_BYTES, same ? "%H:%M:%S" : "%Y-%m-%d %H:%M", &day);
}

static void put_ms(uint64_t ms, uint64_t now_ms, char out[READABLE_BYTES])
{
    if (ms == 0) {
        (void)snprintf(out, READABLE_BYTES, "-");
    } else if (ms >= DATES_FROM_MS) {
        readable_date(ms, now_ms, out);
    } else {
        readable_duration(ms * 1000, out);
    }
}

static const char *unit_of(const char *key)
{
    static const char *const units[] = {"_bytes", "_ms", "_us", "_millis", "_milli"};
    if (strcmp(key, "rate_milli") == 0) {
        return nullptr; /* "rate" stands beside it, and says more. */
    }
    const char *end = strrchr(key, '_');
    for (size_t i = 0; end != nullptr && end != key && i < countof(units); i++) {
        if (strcmp(end, units[i]) == 0) {
            return end;
        }
    }
    return nullptr;
}

size_t readable_key(const char *key)
{
    const char *unit = unit_of(key);
    return unit == nullptr ? strlen(key) : (size_t)(unit - key);
}

bool readable_field(const char *key, uint64_t value, uint64_t now_ms, char out[READABLE_BYTES])
{
    const char *unit = unit_of(key);
    if (strcmp(key, "bytes") == 0 || (unit != nullptr && strcmp(unit, "_bytes") == 0)) {
        readable_bytes(value, out);
    } else if (unit == nullptr) {
        return false;
    } else if (strcmp(unit, "_ms") == 0) {
        put_ms(value, now_ms, out);
    } else if (strcmp(unit, "_us") == 0) {
        readable_duration(value, out);
    } else {
        unit_format(UNIT_FACTOR, value, out);
    }
    return true;
}
