#include "common/terminal_filter.h"

#include "common/file.h"

#include <string.h>
#include <unistd.h>

/* In UTF-8, C1 is C2 80 to C2 9F. The first byte is held back, so that another stream to the same
 * terminal cannot supply the second. */
enum { C1_LEAD = 0xC2 };

/* Writes at most 2 bytes, and returns their end. */
static char *byte_put(struct terminal_filter *f, uint8_t c, char *out)
{
    const bool follows = c >= 0x80 && c < 0xC0, space = c == '\n' || c == '\t';
    const bool c1 = follows && c < 0xA0 && (f->missing == 0 || f->held == C1_LEAD);
    if (f->held == C1_LEAD && follows) {
        *out++ = (char)C1_LEAD;
    } else if (f->held != 0 && (f->held != '\r' || c != '\n' || f->one_line)) {
        *out++ = '?';
    }
    if (follows) {
        f->missing = (uint8_t)(f->missing - (f->missing > 0));
    } else {
        f->missing = c < 0xC2 || c > 0xF4 ? 0 : c < 0xE0 ? 1 : c < 0xF0 ? 2 : 3;
    }
    f->held = c == '\r' || c == C1_LEAD ? c : 0;
    if (f->held == 0) {
        const bool control = (c < ' ' && !space) || c == 0x7F || c1;
        *out++ = (char)(control ? '?' : space && f->one_line ? ' ' : c);
    }
    return out;
}

size_t terminal_filter_take(struct terminal_filter *f, struct bytes *rest,
                            char out[TERMINAL_FILTER_BYTES])
{
    char *end = out;
    while (rest->size > 0 && end - out <= TERMINAL_FILTER_BYTES - 2) {
        end = byte_put(f, rest->data[0], end);
        *rest = bytes_of(rest->data + 1, rest->size - 1);
    }
    return (size_t)(end - out);
}

const char *terminal_filter_end(struct terminal_filter *f)
{
    const bool holds = f->held != 0;
    f->held = f->missing = 0;
    return holds ? "?" : "";
}

void terminal_filter_bypass(FILE *to, const char *sequence)
{
    if (sequence[0] != '\0') {
        (void)fflush(to);
        (void)!file_write(to == stdout ? STDOUT_FILENO : STDERR_FILENO,
                          bytes_of(sequence, strlen(sequence)));
    }
}
