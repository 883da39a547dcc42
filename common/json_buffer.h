#ifndef SKEP_JSON_BUFFER_H
#define SKEP_JSON_BUFFER_H

#include "common/buffer.h"
#include "common/utf8.h"

#include <jansson.h>
#include <stdlib.h>
#include <string.h>

/* Appends `value` as text; `flags` are jansson's (JSON_COMPACT, JSON_INDENT ...). `value` is only
 * read; NULL counts as one that could not be made. On an error `out` is as it was.
 * Errors: NOMEM. */
static inline struct status buffer_append_json(struct buffer *out, const json_t *value,
                                               size_t flags)
{
    char *text = value == nullptr ? nullptr : json_dumps(value, flags);
    struct status s =
        text == nullptr ? status_of(STATUS_NOMEM) : buffer_append(out, text, strlen(text));
    free(text);
    return s;
}

/* A JSON string of a text of strangers: bytes that are not UTF-8 become '?', one for all that
 * follow each other. NULL when out of memory. */
static inline json_t *json_text(const char *text)
{
    json_t *whole = json_string(text);
    if (whole != nullptr) {
        return whole;
    }
    struct buffer clean = {};
    struct status s = status_ok();
    bool odd = false;
    while (*text != '\0' && status_is_ok(s)) {
        size_t size = utf8_size(text);
        if (size > 0 || !odd) {
            s = buffer_append(&clean, size > 0 ? text : "?", size > 0 ? size : 1);
        }
        odd = size == 0;
        text += size > 0 ? size : 1;
    }
    whole = status_is_ok(s) ? json_stringn((const char *)clean.data, clean.size) : nullptr;
    buffer_close(&clean);
    return whole;
}

#endif
