#include "simulations/replay/workload_lines.h"

#include "common/text_file.h"

#include <stdlib.h>
#include <string.h>

#define NOT_TEXT "not a text file: unpack it, or save it as UTF-8 text"

enum { ASCII_MAX = 0x7f };

static bool skip(struct workload_lines *l, const char *prefix)
{
    size_t size = strlen(prefix);
    if (l->rest.size < size || memcmp(l->rest.data, prefix, size) != 0) {
        return false;
    }
    l->rest = bytes_of(l->rest.data + size, l->rest.size - size);
    return true;
}

struct status workload_lines_init(struct workload_lines *l, const char *file, struct bytes content,
                                  struct errmsg *msg)
{
    *l = (struct workload_lines){.place = {.file = file},
                                 .rest = text_file_skip_utf8_mark(content),
                                 .storage = mem_must(mem_alloc(WORKLOAD_LINE_BYTES_MAX + 1))};
    if (text_file_mark(content) != TEXT_MARK_UTF16) {
        return status_ok(); /* A trace can be large, so it is read in place. */
    }
    content.size -= content.size % 2; /* A shell may have added a line end of one byte. */
    const struct status s = text_file_decode(content, &l->decoded);
    l->rest = bytes_of(l->decoded.data, l->decoded.size);
    return status_is_ok(s) ? s
                           : status_fail(msg, s.code, "%s",
                                         s.code == STATUS_NOMEM ? "out of memory" : NOT_TEXT);
}

void workload_lines_close(struct workload_lines *l)
{
    mem_free(l->storage);
    buffer_close(&l->decoded);
    *l = (struct workload_lines){};
}

/* Returns the next byte; -1 at the end. */
static int peek(const struct workload_lines *l)
{
    return l->rest.size > 0 ? l->rest.data[0] : -1;
}

/* A no-break space becomes a space. */
static int take(struct workload_lines *l)
{
    const int byte = peek(l);
    if (byte > ASCII_MAX && skip(l, "\xc2\xa0")) {
        return ' ';
    }
    if (byte >= 0) {
        l->rest = bytes_of(l->rest.data + 1, l->rest.size - 1);
    }
    return byte;
}

static struct status line_read(struct workload_lines *l, struct errmsg *msg)
{
    size_t size = 0;
    int byte;
    l->place.line++;
    while ((byte = take(l)) >= 0 && byte != '\n' && byte != '\r') {
        if (byte == '\0') {
            return status_fail(msg, STATUS_INVALID, NOT_TEXT);
        }
        if (size == WORKLOAD_LINE_BYTES_MAX) {
            return status_fail(msg, STATUS_LIMIT, "the line is longer than %d bytes",
                               WORKLOAD_LINE_BYTES_MAX);
        }
        l->storage[size++] = (char)byte;
    }
    if (byte == '\r' && peek(l) == '\n') {
        (void)take(l);
    }
    l->storage[size] = '\0';
    return status_ok();
}

struct status workload_lines_next(struct workload_lines *l, struct errmsg *msg)
{
    l->text = nullptr;
    while (l->text == nullptr && peek(l) >= 0) {
        TRY(line_read(l, msg));
        /* A spreadsheet saves an empty row as its separators. */
        char first = l->storage[strspn(l->storage, " \t,;")];
        l->text = first == '\0' || first == '#' ? nullptr : l->storage;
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
