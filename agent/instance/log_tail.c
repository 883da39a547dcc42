#include "agent/instance/log_tail.h"

#include "agent/cell/common/logring.h"
#include "agent/instance/log_class.h"
#include "agent/instance/log_spans.h"
#include "proto/log_tail.h"

#include <limits.h>
#include <string.h>

enum { SPANS_MAX = 1024, WAITS_MAX = 4, WAIT_COST_MS = 25, WAIT_BURST_MS = 1000 };

static bool span_find(const char *path, const struct result *r, struct log_span *out)
{
    static struct log_span spans[SPANS_MAX];
    for (size_t i = log_spans_find(path, r->invocation, spans, SPANS_MAX); i-- > 0;) {
        if (spans[i].attempt == r->attempt) {
            *out = spans[i];
            return true;
        }
    }
    return false;
}

static bool may_wait(struct log_tail *t, struct id128 invocation, uint64_t now_ms)
{
    t->waits = id_compare(t->awaited, invocation) == 0 ? t->waits + 1 : 1;
    t->awaited = invocation;
    if (t->waits > WAITS_MAX || t->paid_ms > now_ms + WAIT_BURST_MS) {
        return false;
    }
    t->paid_ms = (t->paid_ms > now_ms ? t->paid_ms : now_ms) + WAIT_COST_MS;
    return true;
}

/* A tail that is cut begins at a line, unless it is a single line. */
static struct bytes tail_read(struct log_tail *t, const struct logring *ring, uint64_t start,
                              uint64_t end)
{
    uint64_t at = end - start > LOG_TAIL_BYTES_MAX ? end - LOG_TAIL_BYTES_MAX : start, missed = 0;
    const bool is_cut = at > start;
    t->text.size = 0;
    if (!status_is_ok(logring_read(ring, &at, (size_t)(end - at), &t->text, &missed)) ||
        missed > 0 || t->text.size == 0) {
        return bytes_of(nullptr, 0);
    }
    const uint8_t *newline = is_cut ? memchr(t->text.data, '\n', t->text.size - 1) : nullptr;
    const size_t skipped = newline == nullptr ? 0 : (size_t)(newline + 1 - t->text.data);
    return bytes_of(t->text.data + skipped, t->text.size - skipped);
}

bool log_tail_attach(struct log_tail *t, const struct instance_table *instances, uint64_t now_ms,
                     struct result *r)
{
    char path[PATH_MAX];
    bool alive = false;
    struct log_span span;
    struct logring ring = {};
    if (!status_is_ok(instance_table_log(instances, r->instance, path, sizeof path, &alive)) ||
        !span_find(path, r, &span) || !status_is_ok(logring_open(&ring, path, nullptr))) {
        return true;
    }
    const uint64_t written = logring_end(&ring), end = span.end < written ? span.end : written;
    const bool waits = alive && end < span.end && may_wait(t, r->invocation, now_ms);
    if (!waits && span.start < end && !log_class_is_phi(&ring, path) &&
        status_is_ok(instance_table_unlock(instances, &ring, nullptr))) {
        r->log = tail_read(t, &ring, span.start, end);
    }
    logring_close(&ring);
    return !waits;
}

void log_tail_close(struct log_tail *t)
{
    buffer_close(&t->text);
}
