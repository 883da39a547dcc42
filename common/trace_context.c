#include "common/trace_context.h"

#include <string.h>

/* Where the fields of a traceparent begin. A dash precedes each. */
enum { TRACE_ID_AT = 3, PARENT_ID_AT = 36, FLAGS_AT = 53 };
enum {
    ENTRIES_MAX = 32,
    KEY_BYTES_MAX = 256,
    VALUE_BYTES_MAX = 256,
    LONG_ENTRY_BYTES = 128, /* longer entries are the first to be dropped */
};

static bool is_blank(uint8_t c)
{
    return c == ' ' || c == '\t';
}

static struct bytes trimmed(struct bytes text)
{
    while (text.size > 0 && is_blank(text.data[0])) {
        text = bytes_of(text.data + 1, text.size - 1);
    }
    while (text.size > 0 && is_blank(text.data[text.size - 1])) {
        text.size--;
    }
    return text;
}

static bool is_digit(uint8_t c)
{
    return c >= '0' && c <= '9';
}

/* ---- traceparent ---- */

static bool is_zero(const uint8_t *digits, size_t count)
{
    while (count > 0 && digits[count - 1] == '0') {
        count--;
    }
    return count == 0;
}

/* Whether the first TRACE_PARENT_BYTES are the fields of version 00. */
static bool has_fields(struct bytes text)
{
    if (text.size < TRACE_PARENT_BYTES) {
        return false;
    }
    for (size_t i = 0; i < TRACE_PARENT_BYTES; i++) {
        const uint8_t c = text.data[i];
        const bool dash = i + 1 == TRACE_ID_AT || i + 1 == PARENT_ID_AT || i + 1 == FLAGS_AT;
        if (dash ? c != '-' : !is_digit(c) && (c < 'a' || c > 'f')) {
            return false;
        }
    }
    return !is_zero(text.data + TRACE_ID_AT, PARENT_ID_AT - 1 - TRACE_ID_AT) &&
           !is_zero(text.data + PARENT_ID_AT, FLAGS_AT - 1 - PARENT_ID_AT);
}

static bool parent_parse(struct bytes text, uint8_t out[TRACE_PARENT_BYTES])
{
    if (!has_fields(text) || memcmp(text.data, "ff", 2) == 0) {
        return false;
    }
    const bool later = !is_zero(text.data, 2);
    if (text.size > TRACE_PARENT_BYTES && (!later || text.data[TRACE_PARENT_BYTES] != '-')) {
        return false;
    }
    memcpy(out, text.data, TRACE_PARENT_BYTES);
    if (later) { /* Of its flags, only the lowest bit, "sampled", is known to keep its meaning. */
        const uint8_t low = out[FLAGS_AT + 1];
        out[0] = out[1] = out[FLAGS_AT] = '0';
        out[FLAGS_AT + 1] = (is_digit(low) ? low - '0' : low - 'a') % 2 == 0 ? '0' : '1';
    }
    return true;
}

/* ---- tracestate ---- */

struct tracestate_entry {
    struct bytes text; /* KEY=VALUE; empty once it is dropped */
    size_t key_size;
};

struct tracestate_entries {
    struct tracestate_entry all[ENTRIES_MAX];
    size_t count;
    size_t bytes; /* of the entries that are not dropped, each with a comma */
};

static bool key_is_valid(struct bytes key)
{
    for (size_t i = 0; i < key.size; i++) {
        const uint8_t c = key.data[i];
        const bool sign = c == '_' || c == '-' || c == '*' || c == '/' || c == '@';
        if (!is_digit(c) && (c < 'a' || c > 'z') && (i == 0 || !sign)) {
            return false;
        }
    }
    return key.size > 0 && key.size <= KEY_BYTES_MAX;
}

static bool value_is_valid(struct bytes value)
{
    for (size_t i = 0; i < value.size; i++) {
        if (value.data[i] < ' ' || value.data[i] > '~' || value.data[i] == '=') {
            return false;
        }
    }
    return value.size > 0 && value.size <= VALUE_BYTES_MAX;
}

static void entry_drop(struct tracestate_entries *list, struct tracestate_entry *e)
{
    list->bytes -= e->text.size > 0 ? e->text.size + 1 : 0;
    e->text.size = 0;
}

static bool entry_add(struct tracestate_entries *list, struct bytes text)
{
    const uint8_t *equals = memchr(text.data, '=', text.size);
    if (equals == nullptr || list->count == ENTRIES_MAX) {
        return false;
    }
    const struct bytes key = bytes_of(text.data, (size_t)(equals - text.data));
    if (!key_is_valid(key) || !value_is_valid(bytes_of(equals + 1, text.size - key.size - 1))) {
        return false;
    }
    struct tracestate_entry *added = &list->all[list->count++];
    *added = (struct tracestate_entry){text, key.size};
    list->bytes += text.size + 1;
    for (const struct tracestate_entry *e = list->all; e < added; e++) {
        if (bytes_equal(bytes_of(e->text.data, e->key_size), key)) {
            entry_drop(list, added);
        }
    }
    return true;
}

static bool entries_read(struct tracestate_entries *list, struct bytes header)
{
    for (size_t at = 0; at < header.size;) {
        const uint8_t *comma = memchr(header.data + at, ',', header.size - at);
        const size_t end = comma != nullptr ? (size_t)(comma - header.data) : header.size;
        const struct bytes text = trimmed(bytes_of(header.data + at, end - at));
        if (text.size > 0 && !entry_add(list, text)) {
            return false;
        }
        at = end + 1;
    }
    return true;
}

/* Drops entries over that size, from the end, until the rest fits. */
static void entries_shorten(struct tracestate_entries *list, size_t size)
{
    for (size_t i = list->count; i > 0 && list->bytes > TRACE_STATE_BYTES_MAX + 1; i--) {
        if (list->all[i - 1].text.size > size) {
            entry_drop(list, &list->all[i - 1]);
        }
    }
}

static size_t state_parse(const struct bytes *headers, size_t count,
                          uint8_t out[TRACE_STATE_BYTES_MAX])
{
    struct tracestate_entries list;
    list.count = list.bytes = 0;
    for (size_t i = 0; i < count; i++) {
        if (!entries_read(&list, headers[i])) {
            return 0;
        }
    }
    entries_shorten(&list, LONG_ENTRY_BYTES);
    entries_shorten(&list, 0);
    size_t size = 0;
    for (const struct tracestate_entry *e = list.all; e < list.all + list.count; e++) {
        if (e->text.size > 0 && size > 0) {
            out[size++] = ',';
        }
        memcpy(out + size, e->text.data, e->text.size);
        size += e->text.size;
    }
    return size;
}

/* ---- Both ---- */

struct bytes trace_context_parse(struct bytes parent, const struct bytes *states,
                                 size_t states_count, struct trace_context *room)
{
    if (!parent_parse(trimmed(parent), room->data)) {
        return bytes_of(nullptr, 0);
    }
    const size_t state_size = state_parse(states, states_count, room->data + TRACE_PARENT_BYTES);
    return bytes_of(room->data, TRACE_PARENT_BYTES + state_size);
}

struct bytes trace_context_checked(struct bytes context)
{
    if (context.size < TRACE_PARENT_BYTES || context.size > TRACE_CONTEXT_BYTES_MAX) {
        return bytes_of(nullptr, 0);
    }
    struct trace_context room;
    const struct bytes state = trace_context_state(context);
    const struct bytes made = trace_context_parse(trace_context_parent(context), &state, 1, &room);
    return bytes_equal(made, context) ? context : bytes_of(nullptr, 0);
}

void trace_context_id(struct bytes context, char out[TRACE_ID_STRING_BYTES])
{
    out[0] = '\0';
    if (has_fields(context)) {
        memcpy(out, context.data + TRACE_ID_AT, TRACE_ID_STRING_BYTES - 1);
        out[TRACE_ID_STRING_BYTES - 1] = '\0';
    }
}
