/* Base64 (RFC 4648), for programs that do not link OpenSSL.
 *
 * Thread: any; no state. */
#ifndef COMMON_BASE64_H
#define COMMON_BASE64_H

#include "common/buffer.h"

/* Appends the text, with padding and without a NUL. NOMEM; unchanged then. */
NODISCARD struct status base64_encode(struct bytes data, struct buffer *out);
/* Takes either alphabet, with or without padding and line breaks. `out` has room for text.size
 * bytes. False: the text is not base64. */
bool base64_decode(struct bytes text, uint8_t *out, size_t *size);

#endif
