/* Amounts and times as people read them at a glance: short, and not exact. What is read back comes
 * from unit_format (common/units.h).
 *
 * Thread: any; no shared state but the time zone. */
#ifndef COMMON_READABLE_H
#define COMMON_READABLE_H

#include <stddef.h>
#include <stdint.h>

enum { READABLE_BYTES = 32 };

/* "512B", "1.5Gi", "115Mi" */
void readable_bytes(uint64_t bytes, char out[READABLE_BYTES]);
/* "850us", "12.5ms", "3.2s", "5m30s", "3h20m", "7d": two units at most. */
void readable_duration(uint64_t us, char out[READABLE_BYTES]);
/* Local time: "21:07:55" of the day that now_ms belongs to, "2027-01-31 08:30" of another one. */
void readable_date(uint64_t unix_ms, uint64_t now_ms, char out[READABLE_BYTES]);

/* Fields of records name their unit at the end of the key: _bytes, _ms, _us, _millis, _milli (or
 * are called bytes). Milliseconds since 2001 and later are dates; "-" stands for none. False for a
 * key without a unit; out is unchanged then. */
bool readable_field(const char *key, uint64_t value, uint64_t now_ms, char out[READABLE_BYTES]);
/* How long the key is without its unit. */
size_t readable_key(const char *key);

#endif
