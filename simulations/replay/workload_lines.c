#include "simulations/replay/workload_lines.h"

#include <stdlib.h>
#include <string.h>

enum { NO_BREAK_SPACE = 0xa0, ASCII_MAX = 0x7f };

static bool skip(struct workload_lines *l, const char *prefix)
{
    size_t size = strlen(prefix);
    if (l->rest.size < size || memcmp(l->rest.data, prefix, size) != 0) {
        return false;
    }
    l->rest = bytes_of(l->rest.data + size, l->rest.size - size);
    return true;
}

void workload_lines_init(struct workload_lines *l, const char *file, struct bytes content)
{
    *l = (struct workload_lines){.place = {.file = file},
                                 .rest = content,
                                 .unit_bytes = 1,
                                 .storage = mem_must(mem_alloc(WORKLOAD_LINE_BYTES_MAX + 1))};
    if (!skip(l, "\xef\xbb\xbf")) {
        l->big_endian = skip(l, "\xfe\xff");
        l->unit_bytes = l->big_endian || skip(l, "\xff\xfe") ? 2 : 1;
    }
}

void workload_lines_close(struct workload_lines *l)
{
    mem_free(l->storage);
    *l = (struct workload_lines){0};
}

/* Returns the next code unit; -1 at the end. */
static int peek(const struct workload_lines *l)
{
    if (l->rest.size < l->unit_bytes) {
        return -1;
    }
    const uint8_t *at = l->rest.data;
    if (l->unit_bytes == 1) {
        return at[0];
    }
    return l->big_endian ? at[0] << 8 | at[1] : at[1] << 8 | at[0];
}

/* Only comments may hold more than ASCII, so other characters of UTF-16 become '?'. */
static int take(struct workload_lines *l)
{
    if (l->unit_bytes == 1 && peek(l) > ASCII_MAX && skip(l, "\xc2\xa0")) {
        return ' ';
    }
    int unit = peek(l);
    if (unit >= 0) {
        l->rest = bytes_of(l->rest.data + l->unit_bytes, l->rest.size - l->unit_bytes);
    }
    if (l->unit_bytes == 2 && unit > ASCII_MAX) {
        return unit == NO_BREAK_SPACE ? ' ' : '?';
    }
    return unit;
}

static struct status line_read(struct workload_lines *l, struct errmsg *msg)
{
    size_t size = 0;
    int unit;
    l->place.line++;
    while ((unit = take(l)) >= 0 && unit != '\n' && unit != '\r') {
        if (unit == '\0') {
            return status_fail(msg, STATUS_INVALID,
                               "not a text file: unpack it, or save it as UTF-8 text");
        }
        if (size == WORKLOAD_LINE_BYTES_MAX) {
            return status_fail(msg, STATUS_LIMIT, "the line is longer than %d bytes",
                               WORKLOAD_LINE_BYTES_MAX);
        }
        l->storage[size++] = (char)unit;
    }
    if (unit == '\r' && peek(l) == '\n') {
        (void)take(l);
    }
    l->storage[size] = '\0';
    return status_ok();
}

struct status workload_lines_next(struct workload_lines *l, struct errmsg *msg)
{
    l->text = NULL;
    while (l->text == NULL && peek(l) >= 0) {
        TRY(line_read(l, msg));
        /* A spreadsheet saves an empty row as its separators. */
        char first = l->storage[strspn(l->storage, " \t,;")];
        l->text = first == '\0' || first == '#' ? NULL : l->storage;
    }
    return status_ok();
}

struct status workload_number(const char *what, const char *text, double min, double max,
                              double *out, struct errmsg *msg)
{
    char *end;
    double value = strtod(text, &end);
    if (end != text && *end == '\0' && text[strspn(text, "0123456789.eE+-")] == '\0' &&
        value >= min && value <= max) {
        *out = value;
        return status_ok();
    }
    char quoted[QUOTE_STRING_BYTES];
    text_quote(text, strlen(text), quoted);
    return status_fail(msg, STATUS_INVALID, "%s: '%s' is not a plain number from %.15g to %.15g",
                       what, quoted, min, max);
}
