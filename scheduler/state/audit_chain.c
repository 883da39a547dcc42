#include "scheduler/state/audit_chain.h"

#include "common/mem.h"
#include "proto/stored_versions.h"
#include "scheduler/state/audit_rows.h"
#include "scheduler/state/catalog.h"
#include "scheduler/state/values/state_hash.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static void drop_oldest(struct audit_chain *a)
{
    struct audit_segment *s = a->segments;
    DL_DELETE(a->segments, s);
    a->bytes -= s->lines.size;
    buffer_close(&s->lines);
    mem_free(s);
}

void audit_chain_close(struct audit_chain *a)
{
    while (a->segments != nullptr) {
        drop_oldest(a);
    }
    *a = (struct audit_chain){.number = 0};
}

static struct audit_segment *segment_append(struct audit_chain *a)
{
    struct audit_segment *s = mem_must(mem_zalloc(1, sizeof *s));
    DL_APPEND(a->segments, s);
    return s;
}

void audit_chain_add(struct catalog *c, const struct audit_entry *e)
{
    struct audit_chain *a = &c->audit;
    if (catalog_cluster_version(c) < VERSION_5) {
        return;
    }
    const struct audit_line line = {.number = a->number + 1,
                                    .before = a->head,
                                    .time_ms = c->time_ms,
                                    .index = c->index,
                                    .who = e->who,
                                    .serial = e->serial,
                                    .address = e->address,
                                    .action = e->action,
                                    .object = e->object,
                                    .detail = e->detail,
                                    .code = status_from_wire(e->code),
                                    .count = e->count};
    struct audit_segment *s = a->segments == nullptr ? nullptr : a->segments->prev;
    if (s == nullptr || s->closed) {
        s = segment_append(a);
        s->span =
            (struct audit_span){.first = line.number, .first_ms = line.time_ms, .before = a->head};
    }
    size_t size = s->lines.size;
    (void)mem_must(status_is_ok(audit_line_put(&line, &s->lines, &a->head)) ? s : nullptr);
    a->number = line.number;
    a->first = a->first == 0 ? 1 : a->first;
    a->bytes += s->lines.size - size;
    s->span.last = line.number;
    s->span.last_ms = line.time_ms;
    s->span.head = a->head;
    s->closed = s->lines.size >= AUDIT_SEGMENT_BYTES;
    while (a->bytes > AUDIT_HELD_BYTES_MAX) {
        drop_oldest(a);
    }
}

/* Whether the field is the value, or begins with its words. A value that a line would escape never
 * matches. */
static bool line_has(struct bytes line, const char *key, const char *value)
{
    char field[2 * AUDIT_TEXT_BYTES_MAX];
    (void)snprintf(field, sizeof field, ",\"%s\":\"%s", key, value);
    const char *at = memmem(line.data, line.size - 1, field, strlen(field));
    return at != nullptr && (at[strlen(field)] == '"' || at[strlen(field)] == ' ');
}

bool audit_chain_ends_with(const struct audit_chain *a, const struct audit_entry *e, size_t count)
{
    const struct buffer *lines = a->segments == nullptr ? nullptr : &a->segments->prev->lines;
    for (size_t end = lines == nullptr ? 0 : lines->size; count > 0 && end > 0;) {
        const uint8_t *newline = memrchr(lines->data, '\n', end - 1);
        size_t start = newline == nullptr ? 0 : (size_t)(newline - lines->data) + 1;
        const struct bytes line = bytes_of(lines->data + start, end - start);
        end = start;
        if (line_has(line, "action", AUDIT_SANDBOX_USES) ||
            line_has(line, "action", AUDIT_VOLUME_MOUNT)) {
            continue;
        }
        if (!line_has(line, "who", e->who) || !line_has(line, "action", e->action) ||
            !line_has(line, "detail", e->detail)) {
            return false;
        }
        count--;
    }
    return count == 0;
}

static void trim(struct catalog *c, const char *by, uint64_t first)
{
    char detail[64];
    (void)snprintf(detail, sizeof detail, "first=%" PRIu64, first);
    c->audit.first = first;
    audit_chain_add(
        c, &(struct audit_entry){.who = by, .action = "audit.trim", .detail = detail, .count = 1});
}

struct status audit_chain_apply(struct catalog *c, const struct command *cmd, struct errmsg *msg)
{
    const struct command_audit *from = &cmd->command_audit;
    struct audit_chain *a = &c->audit;
    if (from->first > a->number + 1) {
        return status_fail(msg, STATUS_INVALID, "the audit log has no record %" PRIu64,
                           from->first);
    }
    for (size_t i = 0; i < from->entries_count; i++) {
        audit_chain_add(c, &from->entries[i]);
    }
    if (from->first > a->first && a->number > 0) {
        trim(c, cmd->by, from->first);
    }
    if (from->cut && a->segments != nullptr) {
        a->segments->prev->closed = true;
    }
    while (a->segments != nullptr && a->segments->closed &&
           a->segments->span.last <= from->stored) {
        drop_oldest(a);
    }
    return status_ok();
}

struct status audit_chain_export(const struct audit_chain *a, struct arena *arena, struct state *s)
{
    if (a->number == 0) {
        return status_ok();
    }
    size_t count = 0;
    const struct audit_segment *segment;
    DL_COUNT(a->segments, segment, count);
    struct state_audit *out = arena_zalloc(arena, 1, sizeof *out);
    struct state_audit_segment *segments = arena_zalloc(arena, count, sizeof *segments);
    if (out == nullptr || segments == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    *out = (struct state_audit){
        .number = a->number, .head = a->head, .first = a->first, .segments = segments};
    DL_FOREACH(a->segments, segment) {
        segments[out->segments_count++] = (struct state_audit_segment){
            .lines = bytes_of(segment->lines.data, segment->lines.size), .closed = segment->closed};
    }
    s->audit = out;
    s->audit_count = 1;
    return status_ok();
}

static struct status import_segment(struct audit_chain *a, const struct state_audit_segment *from,
                                    struct audit_span *all, struct errmsg *msg)
{
    struct audit_span span;
    TRY(audit_span_read(from->lines, &span, msg));
    TRY(audit_span_add(all, &span, msg));
    if ((a->segments != nullptr && !a->segments->prev->closed) ||
        (!from->closed && from->lines.size >= AUDIT_SEGMENT_BYTES)) {
        return status_fail(msg, STATUS_CORRUPT, "a segment is open that cannot be");
    }
    struct audit_segment *s = segment_append(a);
    s->span = span;
    s->closed = from->closed;
    TRY(buffer_append(&s->lines, from->lines.data, from->lines.size));
    a->bytes += s->lines.size;
    return status_ok();
}

struct status audit_chain_import(struct audit_chain *a, const struct state *s, struct errmsg *msg)
{
    if (s->audit_count == 0) {
        return status_ok();
    }
    const struct state_audit *from = s->audit;
    struct audit_span all = {.last = 0};
    for (size_t i = 0; i < from->segments_count; i++) {
        TRY(status_prefix(msg, import_segment(a, &from->segments[i], &all, msg), "the audit log"));
    }
    bool ends =
        all.last == 0 || (all.last == from->number && digest_compare(&all.head, &from->head) == 0);
    if (s->audit_count > 1 || !ends || from->first == 0 || from->first > from->number ||
        from->number >= INT64_MAX) {
        return status_fail(msg, STATUS_CORRUPT, "the audit log does not end with its head");
    }
    a->number = from->number;
    a->head = from->head;
    a->first = from->first;
    return status_ok();
}

uint64_t audit_chain_digest(const struct audit_chain *a, uint64_t hash)
{
    const uint64_t numbers[] = {a->number, a->first, a->bytes};
    hash = state_hash(state_hash(hash, numbers, sizeof numbers), &a->head, sizeof a->head);
    for (const struct audit_segment *s = a->segments; s != nullptr; s = s->next) {
        const uint64_t ends[] = {s->span.last, s->closed};
        hash = state_hash(hash, ends, sizeof ends);
    }
    return hash;
}
