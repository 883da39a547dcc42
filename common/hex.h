/* Bytes as lower-case hexadecimal digits, and back.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_HEX_H
#define COMMON_HEX_H

#include "common/buffer.h"

/* Writes 2 * from.size digits and a NUL. */
void hex_format(struct bytes from, char *out);
/* Reads size bytes out of 2 * size digits; what follows them is not looked at. False, with the
 * place of the wrong character in *at (may be NULL): a text that is too short, or no digit. out is
 * half written then. */
bool hex_parse(const char *text, uint8_t *out, size_t size, size_t *at);

#endif
