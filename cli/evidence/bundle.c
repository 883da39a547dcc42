#include "cli/evidence/bundle.h"

#include "cli/common/cli.h"
#include "common/dates.h"
#include "common/json_buffer.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <string.h>
#include <unistd.h>

/* ---- Files ---- */

static struct status file_fail(const struct bundle *b, const char *name, int error,
                               struct errmsg *msg)
{
    return status_fail(msg, STATUS_IO, "write %.200s/%s: %s", b->directory, name, strerror(error));
}

struct status bundle_file_open(const struct bundle *b, const char *name, FILE **out,
                               struct errmsg *msg)
{
    char path[PATH_MAX];
    if (snprintf(path, sizeof path, "%s/%s", b->directory, name) >= PATH_MAX) {
        return file_fail(b, name, ENAMETOOLONG, msg);
    }
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) {
        return file_fail(b, name, errno, msg);
    }
    *out = mem_must(fdopen(fd, "w"));
    return status_ok();
}

struct status bundle_file_close(const struct bundle *b, const char *name, FILE *file,
                                struct errmsg *msg)
{
    int error = fflush(file) != 0 || fsync(fileno(file)) != 0 ? errno : ferror(file) != 0 ? EIO : 0;
    error = fclose(file) != 0 && error == 0 ? errno : error;
    return error == 0 ? status_ok() : file_fail(b, name, error, msg);
}

size_t bundle_add(struct bundle *b, const struct evidence_source *s)
{
    size_t capacity = b->capacity;
    b->sources = mem_must(mem_grow(b->sources, b->count, &capacity, sizeof *b->sources));
    b->files = mem_must(mem_grow(b->files, b->count, &b->capacity, sizeof *b->files));
    b->sources[b->count] = *s;
    b->sources[b->count].file = mem_must(arena_text(&b->names, s->file, strlen(s->file)));
    b->files[b->count] = (struct bundle_file){.gaps = mem_must(json_array())};
    return b->count++;
}

struct status bundle_open(struct bundle *b, struct errmsg *msg)
{
    for (size_t i = 0; i < evidence_sources_count; i++) {
        (void)bundle_add(b, &evidence_sources[i]);
        if (b->sources[i].actions[0] != nullptr) {
            TRY(bundle_file_open(b, b->sources[i].file, &b->files[i].stream, msg));
        }
    }
    return status_ok();
}

void bundle_close(struct bundle *b)
{
    for (size_t i = 0; i < b->count; i++) {
        json_decref(b->files[i].gaps);
        if (b->files[i].stream != nullptr) {
            (void)fclose(b->files[i].stream);
        }
    }
    mem_free(b->files);
    mem_free(b->sources);
    arena_close(&b->names);
    *b = (struct bundle){.directory = nullptr};
}

/* ---- Gaps ---- */

__attribute__((format(printf, 2, 3))) static void gap_add(struct bundle_file *f, const char *format,
                                                          ...)
{
    char text[ERRMSG_BYTES_MAX + 64];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    (void)json_array_append_new(f->gaps, mem_must(json_text(text)));
}

size_t bundle_gaps(const struct bundle *b)
{
    size_t count = 0;
    for (size_t i = 0; i < b->count; i++) {
        count += json_array_size(b->files[i].gaps);
    }
    return count;
}

/* ---- Answers ---- */

static void field_omit(struct record *row, const char *key)
{
    size_t kept = 0;
    for (size_t i = 0; i < row->fields_count; i++) {
        if (strcmp(row->fields[i].key, key) != 0) {
            row->fields[kept++] = row->fields[i];
        }
    }
    row->fields_count = kept;
}

/* An end of 0 means that the row is still open. */
static void rows_limit(const struct bundle *b, const struct evidence_source *s,
                       struct records *answer)
{
    size_t kept = 0;
    for (size_t i = 0; i < answer->rows_count; i++) {
        uint64_t begin_ms = strtoull(record_value(&answer->rows[i], s->begin), nullptr, 10);
        uint64_t end_ms = strtoull(record_value(&answer->rows[i], s->end), nullptr, 10);
        if (begin_ms <= b->until_ms && (end_ms == 0 || end_ms >= b->since_ms)) {
            answer->rows[kept++] = answer->rows[i];
        }
    }
    answer->rows_count = kept;
}

/* Rows that all lack the field prove nothing. */
static bool is_met(const struct source_expectation *e, const struct records *answer)
{
    bool shown = answer->rows_count == 0;
    for (size_t i = 0; i < answer->rows_count; i++) {
        const char *value = record_value(&answer->rows[i], e->key);
        if (value[0] != '\0' && strcmp(value, e->value) != 0) {
            return false;
        }
        shown = shown || strcmp(value, e->value) == 0;
    }
    return shown;
}

static bool fires(const struct records *alerts, const char *kind)
{
    size_t i = 0;
    while (i < alerts->rows_count && strcmp(record_value(&alerts->rows[i], "kind"), kind) != 0) {
        i++;
    }
    return i < alerts->rows_count;
}

/* The leader knows best when a control is failing or overdue. */
static void alert_gaps_add(struct bundle *b, const struct records *alerts)
{
    for (size_t i = 0; i < b->count; i++) {
        const char *const *kinds = b->sources[i].alerts;
        for (size_t k = 0; k < SOURCE_ALERTS_MAX && kinds[k] != nullptr; k++) {
            if (fires(alerts, kinds[k])) {
                gap_add(&b->files[i], "the alert %s is firing", kinds[k]);
            }
        }
    }
}

struct status bundle_put_answer(struct bundle *b, size_t source, struct records *answer,
                                struct errmsg *msg)
{
    const struct evidence_source *s = &b->sources[source];
    FILE *file;
    if (s->begin != nullptr) {
        rows_limit(b, s, answer);
    }
    b->files[source].rows = answer->rows_count;
    for (size_t i = 0; s->omit != nullptr && i < answer->rows_count; i++) {
        field_omit(&answer->rows[i], s->omit);
    }
    for (size_t i = 0; i < SOURCE_EXPECTATIONS_MAX && s->expect[i].key != nullptr; i++) {
        if (!is_met(&s->expect[i], answer)) {
            gap_add(&b->files[source], "%s", s->expect[i].gap);
        }
    }
    if (s->query != nullptr && strcmp(s->query, "alerts") == 0) {
        alert_gaps_add(b, answer);
    }
    TRY(bundle_file_open(b, s->file, &file, msg));
    bool printed = output_records(file, true, answer, nullptr) == CLI_DONE;
    TRY(bundle_file_close(b, s->file, file, msg));
    return printed ? status_ok() : file_fail(b, s->file, EIO, msg);
}

struct status bundle_put_text(struct bundle *b, size_t source, struct bytes text,
                              struct errmsg *msg)
{
    FILE *file;
    TRY(bundle_file_open(b, b->sources[source].file, &file, msg));
    for (size_t at = 0; at < text.size; at++) {
        b->files[source].rows += text.data[at] == '\n';
    }
    if (text.size > 0) {
        (void)fwrite(text.data, 1, text.size, file); /* bundle_file_close checks. */
    }
    return bundle_file_close(b, b->sources[source].file, file, msg);
}

void bundle_put_failure(struct bundle *b, size_t source, struct status s, const char *why)
{
    struct bundle_file *f = &b->files[source];
    f->state = s.code == STATUS_NOT_FOUND ? BUNDLE_MISSING : BUNDLE_UNREADABLE;
    gap_add(f, "%s%s", f->state == BUNDLE_MISSING ? "" : "could not be read: ", why);
    const char *query = b->sources[source].query;
    for (size_t i = 0; query != nullptr && strcmp(query, "alerts") == 0 && i < b->count; i++) {
        if (b->sources[i].alerts[0] != nullptr) {
            gap_add(&b->files[i], "its alerts could not be read");
        }
    }
}

/* ---- Audit records ---- */

static bool wants(const struct evidence_source *s, const char *action)
{
    for (size_t i = 0; i < SOURCE_ACTIONS_MAX && s->actions[i] != nullptr; i++) {
        size_t size = strlen(s->actions[i]);
        if (strncmp(action, s->actions[i], size) == 0 &&
            (action[size] == '\0' || action[size] == '.')) {
            return true;
        }
    }
    return false;
}

/* The time before the audit log begins is a gap of the audit log alone. */
static void silence_end(const struct bundle *b, struct bundle_file *f, uint64_t time_ms)
{
    uint64_t from_ms = f->daily_ms != 0                 ? f->daily_ms
                       : b->seen_first_ms > b->since_ms ? b->seen_first_ms
                                                        : b->since_ms;
    if (time_ms > from_ms && time_ms - from_ms > f->silence_until_ms - f->silence_from_ms) {
        f->silence_from_ms = from_ms;
        f->silence_until_ms = time_ms;
    }
}

static void record_put(struct bundle *b, const json_t *record, struct bytes line)
{
    const char *action = json_string_value(json_object_get(record, "action"));
    uint64_t number = (uint64_t)json_integer_value(json_object_get(record, "number"));
    uint64_t time_ms = (uint64_t)json_integer_value(json_object_get(record, "time_ms"));
    if (b->seen_first == 0) {
        b->seen_first = number;
        b->seen_first_ms = time_ms;
    }
    if (action == nullptr || time_ms < b->since_ms || time_ms > b->until_ms) {
        return;
    }
    b->first = b->first == 0 ? number : b->first;
    b->last = number;
    for (size_t i = 0; i < b->count; i++) {
        const struct evidence_source *s = &b->sources[i];
        struct bundle_file *f = &b->files[i];
        if (wants(s, action)) {
            (void)fwrite(line.data, 1, line.size, f->stream); /* bundle_file_close checks. */
            f->rows++;
        }
        if (s->daily != nullptr && strcmp(s->daily, action) == 0) {
            silence_end(b, f, time_ms);
            f->daily_ms = time_ms;
        }
    }
}

struct status bundle_put_records(struct bundle *b, struct bytes lines, struct errmsg *msg)
{
    for (size_t at = 0; at < lines.size;) {
        const uint8_t *line = lines.data + at, *end = memchr(line, '\n', lines.size - at);
        json_t *record = end == nullptr
                             ? nullptr
                             : json_loadb((const char *)line, (size_t)(end - line), 0, nullptr);
        if (record == nullptr) {
            return status_fail(msg, STATUS_CORRUPT, "the leader sent a record that is not JSON");
        }
        record_put(b, record, bytes_of(line, (size_t)(end - line) + 1));
        json_decref(record);
        at += (size_t)(end - line) + 1;
    }
    return status_ok();
}

/* ---- The end ---- */

static void daily_check(const struct bundle *b, struct bundle_file *f)
{
    char from[DATE_STRING_BYTES], until[DATE_STRING_BYTES];
    silence_end(b, f, b->until_ms);
    date_format(f->silence_from_ms, from);
    date_format(f->silence_until_ms, until);
    if (f->daily_ms == 0) {
        gap_add(f, "no daily summary is recorded in the period");
    } else if (f->silence_until_ms - f->silence_from_ms > BUNDLE_DAILY_MS_MAX) {
        gap_add(f, "daily summaries are missing, at the longest from %s to %s", from, until);
    }
}

static void log_check(const struct bundle *b, struct bundle_file *f, uint64_t oldest)
{
    char date[DATE_STRING_BYTES];
    date_format(b->seen_first_ms, date);
    f->rows = b->first == 0 ? 0 : b->last - b->first + 1;
    if (b->seen_first == oldest && b->seen_first_ms > b->since_ms) {
        gap_add(f, "the audit log begins at %s, after the start of the period: %s", date,
                oldest == 1 ? "the cluster is younger, or was restored then"
                            : "older records have expired");
    }
}

struct status bundle_finish(struct bundle *b, uint64_t oldest, struct errmsg *msg)
{
    for (size_t i = 0; i < b->count; i++) {
        const struct evidence_source *s = &b->sources[i];
        struct bundle_file *f = &b->files[i];
        FILE *stream = f->stream;
        f->stream = nullptr;
        if (stream != nullptr) {
            TRY(bundle_file_close(b, s->file, stream, msg));
        } else if (s->query == nullptr) {
            log_check(b, f, oldest);
        }
        if (s->daily != nullptr) {
            daily_check(b, f);
        }
        if (f->state == BUNDLE_WRITTEN && f->rows == 0 && s->empty != nullptr) {
            gap_add(f, "%s", s->empty);
        }
    }
    return status_ok();
}
