#include "common/retention.h"

#include "common/hex.h"

#include <endian.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { SWEEP_MS_MAX = 6 * 3600 * 1000, DAYS = 7 };

struct retention retention_of(uint64_t limit_ms)
{
    limit_ms = limit_ms == 0 || limit_ms > RETENTION_MS_MAX ? RETENTION_MS_MAX : limit_ms;
    limit_ms = limit_ms < RETENTION_MS_MIN ? RETENTION_MS_MIN : limit_ms;
    uint64_t sweep_ms = limit_ms / 3 < SWEEP_MS_MAX ? limit_ms / 3 : SWEEP_MS_MAX;
    return (struct retention){.limit_ms = limit_ms,
                              .sweep_ms = sweep_ms,
                              .kept_ms = limit_ms - sweep_ms,
                              .step_ms = sweep_ms / RETENTION_STEPS,
                              .end_ms = sweep_ms / RETENTION_STEPS,
                              .day_ms = limit_ms / DAYS};
}

bool quote_erase(char *message, size_t size)
{
    char *quote = strstr(message, ": ");
    if (quote != nullptr) {
        explicit_bzero(quote, size - (size_t)(quote - message));
    }
    return quote != nullptr;
}

void marker_needle(const uint8_t key[MARKER_KEY_BYTES], char out[MARKER_NEEDLE_BYTES])
{
    char hex[2 * MARKER_KEY_BYTES + 1];
    hex_format(bytes_of(key, MARKER_KEY_BYTES), hex);
    (void)snprintf(out, MARKER_NEEDLE_BYTES, MARKER_PREFIX "%s-", hex);
}

void marker_text(const char *needle, uint64_t time_ms, char out[MARKER_TEXT_BYTES])
{
    (void)snprintf(out, MARKER_TEXT_BYTES, "%.*s%016" PRIx64, MARKER_NEEDLE_BYTES - 1, needle,
                   time_ms);
}

uint64_t marker_oldest(const char *needle, struct bytes data)
{
    uint64_t oldest = UINT64_MAX;
    size_t size = strlen(needle);
    while (size > 0 && data.size >= size + MARKER_TIME_DIGITS) {
        const uint8_t *at = memmem(data.data, data.size - MARKER_TIME_DIGITS, needle, size);
        if (at == nullptr) {
            break;
        }
        char digits[MARKER_TIME_DIGITS + 1] = "";
        uint64_t big;
        memcpy(digits, at + size, MARKER_TIME_DIGITS);
        if (hex_parse(digits, (uint8_t *)&big, sizeof big, nullptr) && be64toh(big) < oldest) {
            oldest = be64toh(big);
        }
        data = bytes_of(at + 1, data.size - (size_t)(at + 1 - data.data));
    }
    return oldest;
}
