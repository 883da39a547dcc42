#include "common/audit/audit_line.h"

#include "common/check.h"
#include "common/hex.h"
#include "common/store/digest.h"

#include <inttypes.h>
#include <stdckdint.h>
#include <stdio.h>
#include <string.h>

enum { TEXTS = 6, FRAME_BYTES_MAX = 512 };
static_assert(TEXTS * 2 * AUDIT_TEXT_BYTES_MAX + FRAME_BYTES_MAX <= AUDIT_LINE_BYTES_MAX,
              "a line fits texts of which each byte is escaped");

/* Returns where the line goes on. */
static size_t text_put(char line[AUDIT_LINE_BYTES_MAX], size_t at, const char *key,
                       const char *text)
{
    at += (size_t)snprintf(line + at, AUDIT_LINE_BYTES_MAX - at, ",\"%s\":\"", key);
    for (size_t i = 0; text != nullptr && text[i] != '\0' && i < AUDIT_TEXT_BYTES_MAX; i++) {
        unsigned char byte = (unsigned char)text[i];
        if (byte == '"' || byte == '\\') {
            line[at++] = '\\';
        }
        line[at++] = (char)(byte >= ' ' && byte <= '~' ? byte : '?');
    }
    line[at++] = '"';
    return at;
}

struct status audit_line_put(const struct audit_line *l, struct buffer *out, struct digest *head)
{
    char line[AUDIT_LINE_BYTES_MAX], before[2 * DIGEST_BYTES + 1];
    hex_format(bytes_of(l->before.v, DIGEST_BYTES), before);
    size_t at = (size_t)snprintf(line, sizeof line,
                                 "{\"number\":%" PRIu64 ",\"before\":\"%s\",\"time_ms\":%" PRIu64
                                 ",\"index\":%" PRIu64,
                                 l->number, before, l->time_ms, l->index);
    at = text_put(line, at, "who", l->who);
    at = text_put(line, at, "serial", l->serial);
    at = text_put(line, at, "address", l->address);
    at = text_put(line, at, "action", l->action);
    at = text_put(line, at, "object", l->object);
    at = text_put(line, at, "detail", l->detail);
    at = text_put(line, at, "code", status_name(l->code));
    at += (size_t)snprintf(line + at, sizeof line - at, ",\"count\":%" PRIu64 "}\n", l->count);
    CHECK(at < sizeof line);
    const struct bytes hashed = bytes_of(line, at - 1);
    struct digest digest;
    TRY(digest_of(&hashed, 1, &digest));
    TRY(buffer_append(out, line, at));
    *head = digest;
    return status_ok();
}

static void expect(struct reader *r, const char *text)
{
    const struct bytes wanted = bytes_of(text, strlen(text));
    if (!bytes_equal(reader_bytes(r, wanted.size), wanted)) {
        r->failed = true;
    }
}

static uint64_t number_read(struct reader *r)
{
    uint64_t value = 0;
    size_t digits = 0;
    while (!r->failed && r->rest.size > 0 && r->rest.data[0] >= '0' && r->rest.data[0] <= '9') {
        uint64_t digit = (uint64_t)reader_u8(r) - '0';
        r->failed = ckd_mul(&value, value, 10) || ckd_add(&value, value, digit);
        digits++;
    }
    r->failed = r->failed || digits == 0;
    return r->failed ? 0 : value;
}

struct status audit_line_read(struct bytes line, struct audit_span *out, struct errmsg *msg)
{
    struct audit_span s;
    struct reader r = reader_of(line);
    expect(&r, "{\"number\":");
    s.first = s.last = number_read(&r);
    expect(&r, ",\"before\":\"");
    struct bytes before = reader_bytes(&r, (size_t)2 * DIGEST_BYTES);
    expect(&r, "\",\"time_ms\":");
    s.first_ms = s.last_ms = number_read(&r);
    if (r.failed || line.size >= AUDIT_LINE_BYTES_MAX || s.first == 0 || s.first > INT64_MAX ||
        !hex_parse((const char *)before.data, s.before.v, DIGEST_BYTES, nullptr)) {
        return status_fail(msg, STATUS_CORRUPT, "the line is not an audit record");
    }
    TRY(digest_of(&line, 1, &s.head));
    *out = s;
    return status_ok();
}

struct status audit_span_add(struct audit_span *s, const struct audit_span *next,
                             struct errmsg *msg)
{
    if (s->last == 0) {
        *s = *next;
        return status_ok();
    }
    if (next->first == s->last) {
        return status_fail(msg, STATUS_CORRUPT, "record %" PRIu64 " appears twice", s->last);
    }
    if (next->first != s->last + 1) {
        return status_fail(msg, STATUS_CORRUPT,
                           "record %" PRIu64 " follows record %" PRIu64 ": record %" PRIu64
                           " is missing, or records are out of order",
                           next->first, s->last, s->last + 1);
    }
    if (digest_compare(&next->before, &s->head) != 0) {
        return status_fail(msg, STATUS_CORRUPT,
                           "record %" PRIu64
                           " was changed: it does not match the hash in record %" PRIu64,
                           s->last, next->first);
    }
    s->last = next->last;
    s->last_ms = next->last_ms;
    s->head = next->head;
    return status_ok();
}

struct status audit_span_read(struct bytes lines, struct audit_span *out, struct errmsg *msg)
{
    if (lines.size == 0 || lines.size > AUDIT_SEGMENT_BYTES_MAX ||
        lines.data[lines.size - 1] != '\n') {
        return status_fail(msg, STATUS_CORRUPT, "%zu bytes are not a segment of an audit log",
                           lines.size);
    }
    struct audit_span all = {.last = 0}, one = {.last = 0};
    for (size_t at = 0; at < lines.size;) {
        const uint8_t *end = memchr(lines.data + at, '\n', lines.size - at);
        size_t size = (size_t)(end - (lines.data + at));
        TRY(audit_line_read(bytes_of(lines.data + at, size), &one, msg));
        TRY(audit_span_add(&all, &one, msg));
        at += size + 1;
    }
    *out = all;
    return status_ok();
}
