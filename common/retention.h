/* How long inputs and outputs stay (docs/concepts/retention.md): the times that follow from the
 * limit, and the text of markers.
 *
 *     spawn ........................ | end | sweep |
 *                                          ^ kept  ^ limit
 *
 * The state forgets an invocation once it is `kept`. The sweep is for its copies to follow: log
 * entries, state snapshots, payload files, backups.
 *
 * A marker is a text that stands for an input: NEEDLE, then the time of its spawn as 16 hex digits.
 * It tells its own age, so whoever searches need not remember which there were. Pure.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_RETENTION_H
#define COMMON_RETENTION_H

#include "common/buffer.h"

#include <stdint.h>

#define RETENTION_SETTING "retention.payloads"
#define MARKER_PREFIX "skep-marker-"

enum {
    RETENTION_MS_MIN = 10 * 1000,
    RETENTION_MS_MAX = 7 * 24 * 3600 * 1000,
    RETENTION_STEPS = 6, /* of a sweep */
    MARKER_KEY_BYTES = 8,
    MARKER_TIME_DIGITS = 16,
    MARKER_NEEDLE_BYTES = sizeof MARKER_PREFIX + 2 * MARKER_KEY_BYTES + 1, /* with '-' and NUL */
    MARKER_TEXT_BYTES = MARKER_NEEDLE_BYTES + MARKER_TIME_DIGITS,
};

struct retention {
    uint64_t limit_ms;
    uint64_t sweep_ms; /* a third of the limit, 6 hours at most */
    uint64_t kept_ms;  /* the rest */
    uint64_t step_ms;  /* how often whatever holds copies is renewed, or looked at */
    uint64_t end_ms;   /* for how long an invocation's end can be read, at the least */
    uint64_t day_ms;   /* between two markers: a seventh of the limit */
};

/* limit_ms 0: the default. Others are taken as the nearest that is allowed. */
struct retention retention_of(uint64_t limit_ms);

/* In a message that quotes a function, the function's text is everything after the first ": ".
 * Overwrites that text in a buffer of that size. False: the message has none. */
bool quote_erase(char *message, size_t size);

void marker_needle(const uint8_t key[MARKER_KEY_BYTES], char out[MARKER_NEEDLE_BYTES]);
/* needle: of marker_needle. */
void marker_text(const char *needle, uint64_t time_ms, char out[MARKER_TEXT_BYTES]);
/* Returns the time of the oldest marker in the bytes; UINT64_MAX: there is none, or no needle. */
uint64_t marker_oldest(const char *needle, struct bytes data);

#endif
