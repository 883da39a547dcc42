/* Base64 (RFC 4648).
 *
 * Thread: any; no state. */
#ifndef COMMON_BASE64_H
#define COMMON_BASE64_H

#include "common/buffer.h"

/* The room for the text of so many bytes, with its NUL. */
#define BASE64_TEXT_BYTES(size) (((size) + 2) / 3 * 4 + 1)

enum base64_form {
    BASE64_STANDARD, /* '+' and '/', with padding */
    BASE64_URL,      /* '-' and '_', without padding */
};

/* Writes the text and a NUL. Returns the size of the text. */
size_t base64_format(struct bytes data, enum base64_form form, char *out);
/* Appends the standard form without a NUL. NOMEM; unchanged then. */
struct status base64_encode(struct bytes data, struct buffer *out);

/* Takes either alphabet, with or without padding and line breaks. Writes at most three bytes for
 * four characters, rounded down. False: the text is not base64. */
bool base64_decode(struct bytes text, uint8_t *out, size_t *size);
/* Also refuses a text that may have been cut: padding of the wrong length, or, without padding,
 * unused bits that are not zero. INVALID. */
struct status base64_decode_strict(struct bytes text, uint8_t *out, size_t *size,
                                   struct errmsg *msg);

#endif
