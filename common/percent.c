#include "common/percent.h"

#include <ctype.h>
#include <stdlib.h>

int percent_escape_read(const char *text)
{
    return text[0] == '%' && isxdigit((unsigned char)text[1]) && isxdigit((unsigned char)text[2])
               ? (int)strtoul((const char[]){text[1], text[2], '\0'}, nullptr, 16)
               : -1;
}

bool percent_decode(char *text, size_t *size)
{
    char *to = text;
    for (const char *at = text; *at != '\0'; to++) {
        if (*at != '%') {
            *to = (char)(*at == '+' ? ' ' : *at);
            at++;
            continue;
        }
        const int byte = percent_escape_read(at);
        if (byte < 0) {
            return false;
        }
        *to = (char)byte;
        at += PERCENT_ESCAPE_BYTES;
    }
    *to = '\0';
    *size = (size_t)(to - text);
    return true;
}
