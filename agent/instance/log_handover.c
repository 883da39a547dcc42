#include "agent/instance/log_handover.h"

#include "agent/cell/common/logring.h"
#include "agent/instance/log_class.h"
#include "agent/instance/log_spans.h"
#include "proto/log_cursor.h"
#include "proto/stored_log.h"

#include <limits.h>
#include <string.h>

/* The lowest IDs above `after`, in order. */
struct next_logs {
    struct id128 after;
    struct id128 instances[STORED_LOGS_BATCH_MAX];
    size_t count;
};

static void next_note(void *data, struct id128 instance, const char *function, bool)
{
    struct next_logs *next = data;
    size_t at = next->count;
    while (at > 0 && id_compare(next->instances[at - 1], instance) > 0) {
        at--;
    }
    if (function[0] == '\0' || id_compare(instance, next->after) <= 0 ||
        at == STORED_LOGS_BATCH_MAX) {
        return;
    }
    next->count += next->count < STORED_LOGS_BATCH_MAX;
    memmove(next->instances + at + 1, next->instances + at,
            (next->count - 1 - at) * sizeof instance);
    next->instances[at] = instance;
}

/* A text that is cut begins at a line, unless it is a single line. */
static bool text_read(const struct logring *ring, struct arena *a, struct stored_log *out)
{
    const uint64_t end = logring_end(ring);
    uint64_t at = end > STORED_LOG_BYTES_MAX ? end - STORED_LOG_BYTES_MAX : 0, missed = 0;
    struct buffer text = {};
    if (status_is_ok(logring_read(ring, &at, STORED_LOG_BYTES_MAX, &text, &missed)) &&
        text.size > 0) {
        const bool is_cut = at > text.size;
        const uint8_t *newline = is_cut ? memchr(text.data, '\n', text.size - 1) : nullptr;
        const size_t skipped = newline == nullptr ? 0 : (size_t)(newline + 1 - text.data);
        const size_t size = text.size - skipped;
        out->data = bytes_of(arena_text(a, (const char *)text.data + skipped, size), size);
        out->offset = at - size;
    }
    buffer_close(&text);
    return out->data.data != nullptr;
}

/* Of too many marks, every second or third is taken, so some lines seem a little older. */
static bool marks_read(const struct logring *ring, struct arena *a, struct stored_log *out)
{
    static struct logring_mark marks[LOGRING_MARKS_MAX + 1];
    const size_t count = logring_marks(ring, out->offset, out->offset + out->data.size, marks,
                                       LOGRING_MARKS_MAX + 1);
    const size_t step = count / STORED_LOG_MARKS_MAX + 1;
    out->marks = arena_zalloc(a, count / step + 1, sizeof *out->marks);
    for (size_t i = 0; i < count && out->marks != nullptr; i += step) {
        out->marks[out->marks_count++] = (struct log_mark){marks[i].offset, marks[i].unix_ms};
    }
    return out->marks != nullptr;
}

static uint32_t doubts_of(const struct log_span *span)
{
    return ((span->flags & LOG_SPAN_SHARED) != 0 ? LOG_DOUBT_SHARED : 0) |
           ((span->flags & LOG_SPAN_UNCERTAIN) != 0 ? LOG_DOUBT_EDGES : 0);
}

/* Takes the last attempts that printed a part of the text. */
static bool attempts_read(const char *path, struct arena *a, struct stored_log *out)
{
    static struct log_span spans[LOG_SPANS_MAX];
    const uint64_t end = out->offset + out->data.size;
    const size_t all = log_spans_read(path, spans);
    size_t count = 0;
    for (size_t i = 0; i < all; i++) {
        spans[i].end = spans[i].end < end ? spans[i].end : end;
        if (spans[i].start < spans[i].end && spans[i].end > out->offset) {
            spans[count++] = spans[i];
        }
    }
    const size_t first = count > STORED_LOG_ATTEMPTS_MAX ? count - STORED_LOG_ATTEMPTS_MAX : 0;
    out->attempts = arena_zalloc(a, count - first + 1, sizeof *out->attempts);
    for (size_t i = first; i < count && out->attempts != nullptr; i++) {
        out->attempts[out->attempts_count++] =
            (struct stored_attempt){.invocation = spans[i].invocation,
                                    .attempt = spans[i].attempt,
                                    .start = spans[i].start,
                                    .end = spans[i].end,
                                    .doubts = doubts_of(&spans[i])};
    }
    return out->attempts != nullptr;
}

static bool log_read(const struct instance_table *instances, struct id128 instance, struct arena *a,
                     struct stored_log *out)
{
    char path[PATH_MAX];
    bool alive;
    struct logring ring = {};
    const struct name function = instance_table_log_function(instances, instance);
    *out = (struct stored_log){.instance = instance,
                               .function = arena_text(a, function.text, strlen(function.text)),
                               .node = ""};
    if (out->function == nullptr ||
        !status_is_ok(instance_table_log(instances, instance, path, sizeof path, &alive)) ||
        !status_is_ok(logring_open(&ring, path, nullptr))) {
        return false;
    }
    const bool is_read = !log_class_is_phi(&ring, path) &&
                         status_is_ok(instance_table_unlock(instances, &ring, nullptr)) &&
                         text_read(&ring, a, out) && marks_read(&ring, a, out) &&
                         attempts_read(path, a, out);
    logring_close(&ring);
    return is_read;
}

void log_handover_read(const struct instance_table *instances, struct id128 after, struct arena *a,
                       struct stored_logs *out)
{
    struct next_logs next = {.after = after};
    uint64_t ends = 0;
    instance_table_logs(instances, true, &ends, next_note, &next);
    *out = (struct stored_logs){.logs = arena_zalloc(a, next.count + 1, sizeof *out->logs)};
    size_t bytes = 0;
    for (size_t i = 0; i < next.count && bytes < STORED_LOGS_BATCH_BYTES && out->logs != nullptr;
         i++) {
        struct stored_log *log = &out->logs[out->logs_count];
        if (log_read(instances, next.instances[i], a, log)) {
            bytes += stored_log_bytes(log);
            out->logs_count++;
        }
        out->after = next.instances[i];
    }
}
