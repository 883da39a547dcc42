#include "scheduler/core/stats/log_store_reads.h"

#include "proto/log_cursor.h"

#include <string.h>

static uint64_t later(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static uint64_t earlier(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* ---- What a request selects of one log: its parts ---- */

/* Without an invocation, the whole log is the only part. */
static size_t parts_count(const struct stored_log *l, const struct logs *request)
{
    return id_is_zero(request->invocation) ? 1 : l->attempts_count;
}

/* False: the attempt is another invocation's. A part may begin before the stored text. */
static bool part_get(const struct stored_log *l, const struct logs *request, size_t index,
                     struct stored_attempt *out)
{
    if (id_is_zero(request->invocation)) {
        *out = (struct stored_attempt){.end = l->offset + l->data.size};
        return true;
    }
    *out = l->attempts[index];
    return id_compare(out->invocation, request->invocation) == 0;
}

/* ---- Lists ---- */

/* Moves the start forward to the last lines of the part, until *lines reaches max. */
static uint64_t lines_back(const struct stored_log *l, const struct stored_attempt *part,
                           uint32_t max, uint32_t *lines)
{
    if (*lines >= max) {
        return part->end;
    }
    for (uint64_t at = part->end - 1; at > later(part->start, l->offset); at--) {
        if (l->data.data[at - 1 - l->offset] == '\n' && ++*lines == max) {
            return at;
        }
    }
    ++*lines;
    return *lines == max ? later(part->start, l->offset) : part->start;
}

/* A tail begins at a line. One that is shorter than the last line is that line. */
static uint64_t tail_start(const struct stored_log *l, const struct stored_attempt *part,
                           uint64_t bytes)
{
    const uint64_t from = part->end - bytes;
    if (from <= l->offset) {
        return bytes <= STORED_LOG_BYTES_MAX ? l->offset : from;
    }
    const uint8_t *newline = memchr(l->data.data + (from - 1 - l->offset), '\n', (size_t)bytes);
    uint32_t lines = 0;
    return newline != nullptr ? l->offset + (uint64_t)(newline + 1 - l->data.data)
                              : lines_back(l, part, 1, &lines);
}

static uint64_t since_offset(const struct stored_log *l, uint64_t since_ms)
{
    size_t young = 0;
    while (young < l->marks_count && l->marks[young].time_ms < since_ms) {
        young++;
    }
    if (young == l->marks_count) {
        return l->offset + l->data.size;
    }
    return young == 0 ? 0 : l->marks[young].offset;
}

/* False: the log has nothing of the invocation. */
static bool extent_find(const struct stored_log *l, const struct logs *request,
                        struct log_extent *out)
{
    const uint64_t since = since_offset(l, request->since_ms);
    uint64_t bytes_left = request->tail_bytes == 0 ? UINT64_MAX : request->tail_bytes;
    *out = (struct log_extent){.instance = l->instance, .ended = true};
    for (size_t k = parts_count(l, request); k-- > 0;) {
        struct stored_attempt part;
        if (!part_get(l, request, k, &part)) {
            continue;
        }
        if (out->end == 0) {
            out->start = out->end = part.end;
        }
        out->doubts |= part.doubts;
        part.start = later(part.start, since);
        if (part.start >= part.end || bytes_left == 0) {
            continue;
        }
        const bool is_cut = part.end - part.start > bytes_left;
        part.start = is_cut ? tail_start(l, &part, bytes_left) : part.start;
        bytes_left = is_cut ? 0 : bytes_left - (part.end - part.start);
        if (request->tail_lines != 0) {
            part.start = lines_back(l, &part, request->tail_lines, &out->lines);
        }
        out->start = part.start < part.end ? earlier(part.start, out->start) : out->start;
    }
    return out->end != 0;
}

struct log_store_listing {
    const struct logs *request;
    const struct log_filter *filter;
    struct buffer *extents;
    struct log_data *answer;
    uint32_t function_at;
};

static void entry_list(const struct log_store_listing *to, const struct log_entry *e)
{
    struct log_extent extent;
    if (e == nullptr || !extent_find(&e->log, to->request, &extent) ||
        to->filter->skips(to->filter->data, e)) {
        return;
    }
    to->answer->function = e->log.function;
    extent.function_at = to->function_at;
    if (!status_is_ok(buffer_append(to->extents, &extent, sizeof extent))) {
        to->answer->code = STATUS_NOMEM;
        to->answer->message = "the leader is out of memory";
    }
}

static void function_list(const struct log_store *s, const struct log_store_listing *to,
                          const char *name)
{
    const struct log_function *f = log_store_find_function(s, name);
    for (const struct log_entry *e = f != nullptr ? f->entries : nullptr; e != nullptr;
         e = e->next) {
        entry_list(to, e);
    }
    if (f != nullptr && id_is_zero(to->request->invocation)) {
        to->answer->offset = later(to->answer->offset, f->evicted_ms);
    }
}

void log_store_list(const struct log_store *s, const struct logs *request,
                    const struct log_filter *filter, struct buffer *extents, struct log_data *out)
{
    struct log_store_listing to = {request, filter, extents, out, 0};
    *out = (struct log_data){.listed = true, .message = "", .function = ""};
    if (!id_is_zero(request->instance)) {
        entry_list(&to, log_store_find(s, request->instance));
    } else if (request->functions_count > 0) {
        for (; to.function_at < request->functions_count; to.function_at++) {
            function_list(s, &to, request->functions[to.function_at].text);
        }
    } else if (request->selector[0] != '\0') {
        function_list(s, &to, request->selector);
    } else if (!id_is_zero(request->invocation)) {
        /* Without a function, the stream only wants to learn its name. */
        for (const struct log_entry *e = s->entries; e != nullptr && extents->size == 0;
             e = e->hh.next) {
            entry_list(&to, e);
        }
    }
    out->extents = (struct log_extent *)(void *)extents->data;
    out->extents_count = extents->size / sizeof *out->extents;
}

/* ---- Reads ---- */

static void text_take(const struct stored_log *l, uint64_t until, uint32_t max_bytes,
                      struct log_data *out)
{
    size_t first = 0, count = 1;
    while (first + 1 < l->marks_count && l->marks[first + 1].offset <= out->offset) {
        first++;
    }
    while (first + count < l->marks_count && l->marks[first + count].offset < until) {
        if (count == log_marks_max(max_bytes)) {
            until = l->marks[first + count].offset;
            break;
        }
        count++;
    }
    out->data = bytes_of(l->data.data + (out->offset - l->offset), (size_t)(until - out->offset));
    out->marks = l->marks + first;
    out->marks_count = count;
}

void log_store_read(const struct log_store *s, const struct logs *request, struct log_data *out)
{
    const struct log_entry *e = log_store_find(s, request->instance);
    *out =
        (struct log_data){.message = "", .instance = request->instance, .offset = request->offset};
    if (e == nullptr) {
        out->code = STATUS_NOT_FOUND;
        out->message = "a log was deleted while it was being read";
        return;
    }
    for (size_t k = 0; k < parts_count(&e->log, request); k++) {
        struct stored_attempt part;
        if (part_get(&e->log, request, k, &part) && part.end > request->offset) {
            const uint64_t from = later(part.start, request->offset);
            out->offset = later(from, e->log.offset);
            out->missed = out->offset - from;
            out->attempt = part.attempt;
            text_take(&e->log, earlier(part.end, out->offset + request->max_bytes),
                      request->max_bytes, out);
            return;
        }
    }
}
