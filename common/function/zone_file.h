/* The machine's tables of time zones (tzdata).
 *
 * Thread: any, blocking; no shared state. */
#ifndef COMMON_FUNCTION_ZONE_FILE_H
#define COMMON_FUNCTION_ZONE_FILE_H

#include "common/buffer.h"
#include "common/function/zone.h"

/* Exceptions that ended before 2025-01-01 are omitted. The date is fixed, so that a function's
 * revision does not depend on the day of its deploy. */
enum { ZONE_FILE_SINCE_S = 1735689600 };

/* A zone as a schedule stores it. */
struct zone_texts {
    char rule[ZONE_TEXT_BYTES_MAX + 1];
    char exceptions[ZONE_EXCEPTIONS_BYTES_MAX + 1];
};

/* Reads a TZif file (RFC 9636) of version 2 or later. INVALID, LIMIT; *out is written only on
 * success. */
struct status zone_decode(struct bytes file, struct zone_texts *out, struct errmsg *msg);
/* The same for a name such as Europe/Berlin. NOT_FOUND and IO, too. */
struct status zone_find(const char *name, struct zone_texts *out, struct errmsg *msg);

#endif
