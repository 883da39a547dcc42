/* The forms in which the call route streams a function's items, and how Accept chooses among them.
 * docs/reference/http-api.md describes each form.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_HTTP_ITEM_FORMAT_H
#define COMMON_HTTP_ITEM_FORMAT_H

#include "common/http/http.h"
#include "common/runner/item_kind.h"

enum item_format {
    ITEM_FORMAT_NONE, /* the whole output at once */
    ITEM_FORMAT_CHUNKS,
    ITEM_FORMAT_EVENTS,
    ITEM_FORMAT_FRAMES,
    ITEM_FORMATS
};

/* The media type that asks for it. */
const char *item_format_type(enum item_format format);
/* A format that Accept names, unless it prefers another type. Wildcards ask for none. */
enum item_format item_format_choose(const struct http_request *r);

struct item_writer {
    enum item_format format;
    bool mid_value; /* the last item is continued by the next */
    bool after_cr;
};

/* Appends one item. more: the next item continues it. NOMEM. */
struct status item_writer_put(struct item_writer *w, enum item_kind kind, struct bytes data,
                              bool more, struct buffer *out);
/* Appends the stream's end, where the format has one. json: one line that describes it. NOMEM. */
struct status item_writer_end(const struct item_writer *w, bool ok, struct bytes json,
                              struct buffer *out);

#endif
