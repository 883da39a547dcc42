/* Amounts as people write them: processors (500m, 1.5), bytes (256Mi), durations (300ms, 5s),
 * factors (1.5), rates (10/s, 600/m) and counts. And text that is safe to print.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_UNITS_H
#define COMMON_UNITS_H

#include "common/status.h"

#include <stdint.h>

/* Processors are thousandths: "500m", "2", "1.5". Bytes are 7B, 7, 64Ki, 1.5Gi or 512MiB, by 1024;
 * 512k, 512M or 512MB, by 1000. Durations are milliseconds: a number and ms, s, m, h, d or w, or a
 * longer name such as "min", alone or as 1h30m, the largest first; a number without a unit is none.
 * Counts are whole numbers. Factors are thousandths: "2" or "1.5". Rates are billionths a second,
 * to the nearest one: "10/s", "0.5/s", "600/min", "7/h", "1/15m".
 *
 * Amounts may have decimals as far as the unit counts, and blanks around number and unit; digits
 * may be grouped, as 1_000. 0 needs no unit. Nothing is signed; no exponents, no other base than
 * ten. */
enum unit { UNIT_COUNT, UNIT_CPU, UNIT_BYTES, UNIT_DURATION, UNIT_FACTOR, UNIT_RATE };
enum { UNITS_COUNT = UNIT_RATE + 1 };

enum { UNIT_TEXT_BYTES_MAX = 32, UNIT_STRING_BYTES = 32, QUOTE_STRING_BYTES = 80 };

/* Reads the whole of text, which may hold any bytes. INVALID for what is not such an amount, LIMIT
 * for what does not fit 64 bits; the message quotes the text and says what is expected. *out is
 * written only on success. */
struct status unit_parse(enum unit unit, const char *text, size_t size, uint64_t *out,
                         struct errmsg *msg);

/* Writes the shortest exact form, which unit_parse reads back as the same value. */
void unit_format(enum unit unit, uint64_t value, char out[UNIT_STRING_BYTES]);

/* A copy that is safe to print: control characters, quotes, backslashes, what is no UTF-8 and what
 * cannot be seen become \xNN; long texts end in "...". */
void text_quote(const char *text, size_t size, char out[QUOTE_STRING_BYTES]);

#endif
