#include "common/http/item_format.h"

#include "common/base64.h"
#include "common/utf8.h"

#include <endian.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum { FRAME_MORE = 0x80 };

const char *item_format_type(enum item_format format)
{
    static const char *const types[ITEM_FORMATS] = {
        [ITEM_FORMAT_NONE] = "application/octet-stream",
        [ITEM_FORMAT_CHUNKS] = "application/skep-chunks",
        [ITEM_FORMAT_EVENTS] = "text/event-stream",
        [ITEM_FORMAT_FRAMES] = "application/skep-items",
    };
    return types[format];
}

/* ---- Accept ---- */

static enum item_format range_format(const char *range)
{
    size_t size = strcspn(range, ",; \t");
    for (enum item_format f = ITEM_FORMAT_NONE + 1; f < ITEM_FORMATS; f++) {
        if (strlen(item_format_type(f)) == size &&
            strncasecmp(range, item_format_type(f), size) == 0) {
            return f;
        }
    }
    return ITEM_FORMAT_NONE;
}

static double range_quality(const char *range)
{
    while (*(range += strcspn(range, ",;")) == ';') {
        range += strspn(range, "; \t");
        if (strncasecmp(range, "q=", 2) == 0) {
            return strtod(range + 2, nullptr);
        }
    }
    return 1;
}

enum item_format item_format_choose(const struct http_request *r)
{
    enum item_format best = ITEM_FORMAT_NONE;
    double best_quality = 0, other_quality = 0;
    for (const struct http_header *h = r->headers; h < r->headers + r->headers_count; h++) {
        const char *range = strcmp(h->name, "accept") == 0 ? h->value : "";
        for (; *(range += strspn(range, ", \t")) != '\0'; range += strcspn(range, ",")) {
            enum item_format format = range_format(range);
            double quality = range_quality(range);
            if (format == ITEM_FORMAT_NONE && quality > other_quality) {
                other_quality = quality;
            } else if (format != ITEM_FORMAT_NONE && quality > best_quality) {
                best = format;
                best_quality = quality;
            }
        }
    }
    return best_quality >= other_quality ? best : ITEM_FORMAT_NONE;
}

/* ---- Server-sent events ---- */

static struct status text_append(struct buffer *out, const char *text)
{
    return buffer_append(out, text, strlen(text));
}

/* A reader ends a line at CR, LF or both, and none of them may let the data forge a field. */
static struct status lines_append(struct item_writer *w, struct bytes data, struct buffer *out)
{
    size_t from = 0;
    for (size_t i = 0; i < data.size; i++) {
        if (data.data[i] == '\r' || data.data[i] == '\n') {
            TRY(buffer_append(out, data.data + from, i - from));
            TRY(text_append(out, data.data[i] == '\n' && w->after_cr ? "" : "\ndata: "));
            from = i + 1;
        }
        w->after_cr = data.data[i] == '\r';
    }
    return from < data.size ? buffer_append(out, data.data + from, data.size - from) : status_ok();
}

static bool survives_as_text(struct bytes data)
{
    return data.size == 0 ||
           (memchr(data.data, '\r', data.size) == nullptr && utf8_is_valid(data.data, data.size));
}

static struct status event_append(struct item_writer *w, enum item_kind kind, struct bytes data,
                                  bool more, struct buffer *out)
{
    bool text = kind == ITEM_KIND_JSON || kind == ITEM_KIND_TEXT ||
                (!more && !w->mid_value && survives_as_text(data));
    if (kind == ITEM_KIND_JSON && !more && data.size > 0 && data.data[data.size - 1] == '\n') {
        data.size--;
    }
    if (text) {
        w->after_cr &= w->mid_value;
        TRY(text_append(out, w->mid_value ? "" : "data: "));
        TRY(lines_append(w, data, out));
    } else {
        TRY(text_append(out, w->mid_value ? "\ndata: " : "event: base64\ndata: "));
        TRY(base64_encode(data, out));
    }
    return text_append(out, more ? "" : "\n\n");
}

/* ---- Items ---- */

static struct status frame_append(unsigned kind, struct bytes data, struct buffer *out)
{
    uint32_t size = htobe32((uint32_t)data.size);
    TRY(buffer_put_u8(out, (uint8_t)kind));
    TRY(buffer_append(out, &size, sizeof size));
    return buffer_append(out, data.data, data.size);
}

struct status item_writer_put(struct item_writer *w, enum item_kind kind, struct bytes data,
                              bool more, struct buffer *out)
{
    /* A function cannot forge the end. */
    kind = (unsigned)kind < ITEM_KIND_END ? kind : ITEM_KIND_BYTES;
    if (w->format == ITEM_FORMAT_EVENTS) {
        TRY(event_append(w, kind, data, more, out));
    } else if (w->format == ITEM_FORMAT_FRAMES) {
        TRY(frame_append((unsigned)kind | (more ? FRAME_MORE : 0U), data, out));
    } else {
        TRY(buffer_append(out, data.data, data.size));
    }
    w->mid_value = more;
    return status_ok();
}

struct status item_writer_end(const struct item_writer *w, bool ok, struct bytes json,
                              struct buffer *out)
{
    if (w->format == ITEM_FORMAT_FRAMES) {
        return frame_append(ITEM_KIND_END, json, out);
    }
    /* Any further event would deliver the part of a value as if it were whole. */
    return w->format == ITEM_FORMAT_EVENTS && !w->mid_value
               ? http_event_format(out, nullptr, ok ? "end" : "error", json)
               : status_ok();
}
