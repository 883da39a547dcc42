/* HMAC-SHA-256, by OpenSSL.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_STORE_HMAC_H
#define COMMON_STORE_HMAC_H

#include "common/ids.h"

/* Running out of memory is fatal. */
struct digest hmac_of(const char *key, const char *text);
/* Compares in constant time. */
bool hmac_equal(const uint8_t *a, const uint8_t *b, size_t size);

#endif
