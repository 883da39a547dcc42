/* Percent-encoding in URLs (RFC 3986, 2.1).
 *
 * Thread: any; no state. */
#ifndef COMMON_PERCENT_H
#define COMMON_PERCENT_H

#include <stddef.h>

enum { PERCENT_ESCAPE_BYTES = 3 };

/* The byte for which the escape at the start of the text stands; -1 if no escape is there. */
int percent_escape_read(const char *text);
/* Decodes a name or a value of a query in place, '+' as a space. The result may hold a NUL, so
 * *size receives its size. False for a '%' without two digits. */
bool percent_decode(char *text, size_t *size);

#endif
