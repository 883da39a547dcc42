#include "agent/instance/log_select.h"

#include "agent/cell/common/logmask.h"
#include "proto/log_cursor.h"
#include "proto/log_search.h"

#include <string.h>

void log_select_close(struct log_select *s)
{
    buffer_close(&s->text);
}

/* The bytes of [from, until) that are still there; they end at `until`. */
static struct bytes text_read(struct log_select *s, const struct logring *ring, uint64_t from,
                              uint64_t until)
{
    uint64_t at = from, missed = 0;
    s->text.size = 0;
    if (!status_is_ok(logring_read(ring, &at, (size_t)(until - from), &s->text, &missed)) ||
        at < until || at - until >= s->text.size) {
        return bytes_of(nullptr, 0);
    }
    return bytes_of(s->text.data, s->text.size - (size_t)(at - until));
}

/* Adds the last lines of the range to *count, up to max in all; returns where they begin. */
static uint64_t lines_back(struct log_select *s, const struct logring *ring,
                           const struct log_span *range, uint32_t max, uint32_t *count)
{
    if (*count >= max || range->start >= range->end) {
        return range->end;
    }
    ++*count;
    for (uint64_t until = range->end - 1; until > range->start;) {
        uint64_t size = until - range->start;
        size = size < LOG_CHUNK_BYTES_MAX ? size : LOG_CHUNK_BYTES_MAX;
        const struct bytes text = text_read(s, ring, until - size, until);
        for (size_t i = text.size; i > 0; i--) {
            if (text.data[i - 1] == '\n' && *count == max) {
                return until - text.size + i;
            }
            *count += text.data[i - 1] == '\n';
        }
        if (text.size < size) { /* The rest was overwritten, with the start of this line. */
            *count -= *count > 1;
            break;
        }
        until -= size;
    }
    return range->start;
}

static bool begins_line(struct log_select *s, const struct logring *ring, uint64_t offset)
{
    const struct bytes before =
        offset == 0 ? bytes_of(nullptr, 0) : text_read(s, ring, offset - 1, offset);
    return before.size == 0 || before.data[0] == '\n';
}

/* The first line that begins at `from` or later; `end` when there is none. */
static uint64_t line_next(struct log_select *s, const struct logring *ring, uint64_t from,
                          uint64_t end)
{
    for (uint64_t at = begins_line(s, ring, from) ? end : from; at < end;) {
        uint64_t until = end - at < LOG_CHUNK_BYTES_MAX ? end : at + LOG_CHUNK_BYTES_MAX;
        const struct bytes text = text_read(s, ring, at, until);
        const uint8_t *newline = text.size == 0 ? nullptr : memchr(text.data, '\n', text.size);
        if (newline != nullptr) {
            return until - text.size + (uint64_t)(newline + 1 - text.data);
        }
        from = at = until;
    }
    return from;
}

/* Behind the last bytes that are known to be older. Bytes of unknown age stay selected. */
static uint64_t since_offset(struct log_select *s, const struct logring *ring, uint64_t since_ms,
                             uint64_t end)
{
    size_t count = logring_marks(ring, 0, end, s->marks, LOGRING_MARKS_MAX + 1), young = 0;
    while (young < count && s->marks[young].unix_ms < since_ms) {
        young++;
    }
    return young == 0 ? 0 : young == count ? end : line_next(s, ring, s->marks[young].offset, end);
}

/* Whether a secret may have been masked in what waited in the pipe when that edge was taken. */
static bool edge_shifted(struct log_select *s, const struct logring *ring, const struct log_span *p,
                         uint64_t edge)
{
    uint64_t from = edge > LOG_CHUNK_BYTES_MAX ? edge - LOG_CHUNK_BYTES_MAX : 0;
    const struct bytes text =
        (p->flags & LOG_SPAN_MASKED) != 0 ? text_read(s, ring, from, edge) : bytes_of(nullptr, 0);
    return text.size > 0 &&
           memmem(text.data, text.size, LOGMASK_TEXT, strlen(LOGMASK_TEXT)) != nullptr;
}

/* The spans, cut to the log and made disjoint. Without an invocation, the whole log is one. */
static size_t spans_read(struct log_select *s, const struct logring *ring, const char *path,
                         struct id128 invocation, uint64_t end)
{
    s->spans[0] = (struct log_span){.end = UINT64_MAX};
    size_t count = id_is_zero(invocation)
                       ? 1
                       : log_spans_find(path, invocation, s->spans, LOG_SELECT_SPANS_MAX);
    uint64_t floor = 0;
    for (struct log_span *p = s->spans; p < s->spans + count; p++) {
        if (p->end > end && !edge_shifted(s, ring, p, end)) {
            p->flags &= ~(uint32_t)LOG_SPAN_CLOSED; /* Its last bytes are still in the pipe. */
        }
        p->start = p->start < floor ? floor : p->start > end ? end : p->start;
        p->end = p->end < p->start ? p->start : p->end > end ? end : p->end;
        floor = p->end;
    }
    return count;
}

static uint32_t doubts_of(struct log_select *s, const struct logring *ring,
                          const struct log_span *p)
{
    bool shifted = edge_shifted(s, ring, p, p->start) || edge_shifted(s, ring, p, p->end);
    bool empty = p->start == p->end;
    return ((p->flags & LOG_SPAN_SHARED) != 0 && !empty ? LOG_DOUBT_SHARED : 0) |
           ((p->flags & LOG_SPAN_UNCERTAIN) != 0 || shifted ? LOG_DOUBT_EDGES : 0);
}

/* A tail that is shorter than the last line is that line. */
static uint64_t tail_offset(struct log_select *s, const struct logring *ring,
                            const struct log_span *range, uint64_t bytes)
{
    uint32_t lines = 0;
    uint64_t start = line_next(s, ring, range->end - bytes, range->end);
    return start < range->end ? start : lines_back(s, ring, range, 1, &lines);
}

bool log_select_extent(struct log_select *s, const struct logring *ring, const char *path,
                       const struct logs *request, struct log_extent *out)
{
    uint64_t end = logring_end(ring);
    size_t count = spans_read(s, ring, path, request->invocation, end);
    if (count == 0) {
        return false;
    }
    uint64_t since = request->since_ms == 0 ? 0 : since_offset(s, ring, request->since_ms, end);
    uint64_t bytes_left = request->tail_bytes == 0 ? UINT64_MAX : request->tail_bytes;
    end = s->spans[count - 1].end;
    *out = (struct log_extent){.instance = out->instance, .start = end, .end = end, .ended = true};
    for (size_t k = count; k-- > 0;) {
        struct log_span p = s->spans[k];
        out->ended = out->ended && (p.flags & LOG_SPAN_CLOSED) != 0;
        out->doubts |= doubts_of(s, ring, &p);
        p.start = p.start > since ? p.start : since;
        if (p.start >= p.end || bytes_left == 0) {
            continue;
        }
        bool cut = p.end - p.start > bytes_left;
        p.start = cut ? tail_offset(s, ring, &p, bytes_left) : p.start;
        bytes_left = cut ? 0 : bytes_left - (p.end - p.start);
        if (request->tail_lines != 0) {
            p.start = lines_back(s, ring, &p, request->tail_lines, &out->lines);
        }
        out->start = p.start < p.end ? p.start : out->start;
    }
    return true;
}

/* The size of the lines from `from` on that a search need not send; at most one chunk is read. */
static size_t search_skip(struct log_select *s, const struct logring *ring,
                          const struct log_search *search, uint64_t from, uint64_t end)
{
    if (search->size == 0 || !begins_line(s, ring, from)) {
        return 0;
    }
    const uint64_t size = end - from < LOG_CHUNK_BYTES_MAX ? end - from : LOG_CHUNK_BYTES_MAX;
    const struct bytes text = text_read(s, ring, from, from + size);
    return text.size == size ? log_search_skip(search, text) : 0;
}

struct status log_select_read(struct log_select *s, const struct logring *ring, const char *path,
                              const struct logs *request, struct log_data *out)
{
    size_t count = spans_read(s, ring, path, request->invocation, logring_end(ring));
    const struct log_span *p = s->spans;
    while (p < s->spans + count && (p->end <= request->offset || p->start == p->end)) {
        p++;
    }
    *out = (struct log_data){.offset = request->offset};
    if (p == s->spans + count) {
        return status_ok();
    }
    uint64_t from = p->start > request->offset ? p->start : request->offset, at = from, missed = 0;
    size_t max =
        request->max_bytes < LOG_CHUNK_BYTES_MAX ? request->max_bytes : LOG_CHUNK_BYTES_MAX;
    struct log_search search = {.size = 0};
    TRY(log_search_parse(request->grep, &search, nullptr));
    const size_t skipped = search_skip(s, ring, &search, from, p->end);
    if (skipped > 0) {
        out->offset = from + skipped;
        return status_ok();
    }
    s->text.size = 0;
    TRY(logring_read(ring, &at, max, &s->text, &missed));
    uint64_t first = at - s->text.size, start = first, until = at < p->end ? at : p->end;
    const uint8_t *newline =
        missed > 0 && s->text.size > 0 ? memchr(s->text.data, '\n', s->text.size) : nullptr;
    start += newline == nullptr ? 0 : (uint64_t)(newline + 1 - s->text.data);
    out->offset = start < until ? start : until;
    out->missed = out->offset > from ? out->offset - from : 0;
    out->attempt = p->attempt;
    if (start >= until) {
        return status_ok();
    }
    const uint8_t *text = s->text.data + (start - first);
    newline = search.size == 0 ? nullptr : memrchr(text, '\n', (size_t)(until - start));
    if (newline != nullptr && until < p->end) { /* The next read can skip only whole lines. */
        until = start + (uint64_t)(newline + 1 - text);
    }
    size_t marks = logring_marks(ring, start, until, s->marks, LOGRING_MARKS_MAX + 1);
    if (marks > log_marks_max(max)) {
        marks = log_marks_max(max);
        until = s->marks[marks].offset;
    }
    for (size_t i = 0; i < marks; i++) {
        s->sent[i] = (struct log_mark){s->marks[i].offset, s->marks[i].unix_ms};
    }
    out->data = bytes_of(text, (size_t)(until - start));
    out->marks = s->sent;
    out->marks_count = marks;
    return status_ok();
}
