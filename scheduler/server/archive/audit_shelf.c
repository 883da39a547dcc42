#include "scheduler/server/archive/audit_shelf.h"

#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/seal/keyring.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

static const char mark[] = "skep-audit-v1\n";
enum {
    MARK_BYTES = sizeof mark - 1,
    RECORD_BYTES = 320, /* of a typical change */
    FILE_BYTES_MAX = MARK_BYTES + 1 + AUDIT_SEGMENT_BYTES_MAX + SEAL_EXTRA_BYTES,
};

/* ---- Names ---- */

uint64_t audit_head_short(const struct digest *head)
{
    uint64_t value = 0;
    for (size_t i = 0; i < sizeof value; i++) {
        value = value << CHAR_BIT | head->v[i];
    }
    return value;
}

struct audit_file audit_file_of(const struct audit_span *span)
{
    return (struct audit_file){.first = span->first,
                               .last = span->last,
                               .last_ms = span->last_ms,
                               .before = audit_head_short(&span->before),
                               .head = audit_head_short(&span->head)};
}

void audit_file_name(const struct audit_file *f, char out[AUDIT_NAME_BYTES])
{
    (void)snprintf(out, AUDIT_NAME_BYTES,
                   "%012" PRIu64 "-%012" PRIu64 "-%" PRIu64 "-%016" PRIx64 "-%016" PRIx64, f->first,
                   f->last, f->last_ms, f->before, f->head);
}

/* Returns what follows the name of a file; NULL: the text does not begin with one. */
static const char *name_read(const char *text, struct audit_file *out)
{
    uint64_t *parts[] = {&out->first, &out->last, &out->last_ms, &out->before, &out->head};
    const char *at = text;
    for (size_t i = 0; i < countof(parts); i++) {
        char *end;
        *parts[i] = strtoull(at, &end, i < 3 ? 10 : 16);
        at = *end == '-' ? end + 1 : end;
    }
    char name[AUDIT_NAME_BYTES];
    audit_file_name(out, name);
    bool good = out->first > 0 && out->first <= out->last && strncmp(text, name, strlen(name)) == 0;
    return good ? text + strlen(name) : nullptr;
}

/* ---- The shelf ---- */

static bool same(const struct audit_file *a, const struct audit_file *b)
{
    return a->first == b->first && a->last == b->last && a->last_ms == b->last_ms &&
           a->before == b->before && a->head == b->head;
}

/* From the end, where new ones are. s->count: it is not there. */
static size_t place_of(const struct audit_shelf *s, const struct audit_file *f)
{
    for (size_t i = s->count; i > 0 && s->files[i - 1].last >= f->last; i--) {
        if (same(&s->files[i - 1], f)) {
            return i - 1;
        }
    }
    return s->count;
}

void audit_shelf_close(struct audit_shelf *s)
{
    mem_free(s->files);
    *s = (struct audit_shelf){.count = 0};
}

bool audit_shelf_has(const struct audit_shelf *s, const struct audit_file *f)
{
    return place_of(s, f) < s->count;
}

static struct status append(struct audit_shelf *s, const struct audit_file *f)
{
    if (s->count == AUDIT_FILES_MAX) {
        return status_of(STATUS_LIMIT);
    }
    struct audit_file *files = mem_grow(s->files, s->count, &s->capacity, sizeof *files);
    if (files == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    s->files = files;
    s->files[s->count++] = *f;
    return status_ok();
}

struct status audit_shelf_put(struct audit_shelf *s, const struct audit_file *f)
{
    if (audit_shelf_has(s, f)) {
        return status_ok();
    }
    TRY(append(s, f));
    size_t at = s->count - 1;
    for (; at > 0 && s->files[at - 1].last > f->last; at--) {
        s->files[at] = s->files[at - 1];
    }
    s->files[at] = *f;
    return status_ok();
}

void audit_shelf_remove(struct audit_shelf *s, const struct audit_file *f)
{
    size_t at = place_of(s, f);
    if (at < s->count) {
        s->count--;
        memmove(&s->files[at], &s->files[at + 1], (s->count - at) * sizeof *s->files);
    }
}

static void gap_add(struct audit_shelf *s, struct audit_gap gap)
{
    if (gap.first <= gap.last) {
        s->missing += gap.last - gap.first + 1;
        if (s->gaps_count < AUDIT_GAPS_MAX) {
            s->gaps[s->gaps_count++] = gap;
        }
    }
}

/* Below a gap no head is known, and the nearest file is taken until the gap is filled. */
void audit_shelf_link(struct audit_shelf *s, const struct audit_gap *wanted)
{
    struct audit_gap rest = *wanted;
    s->gaps_count = 0;
    s->missing = 0;
    for (size_t i = s->count; i > 0; i--) {
        struct audit_file *f = &s->files[i - 1];
        f->used = f->last >= rest.first &&
                  (f->last < rest.last || (f->last == rest.last && f->head == rest.head));
        if (f->used) {
            gap_add(s,
                    (struct audit_gap){.first = f->last + 1, .last = rest.last, .head = rest.head});
            rest.last = f->first - 1;
            rest.head = f->before;
        }
    }
    gap_add(s, rest);
}

uint64_t audit_shelf_trim(const struct audit_shelf *s, uint64_t before_ms)
{
    uint64_t first = 0, oldest_ms = 0;
    for (size_t i = 0; i < s->count; i++) {
        const struct audit_file *f = &s->files[i];
        if (!f->used) {
            continue;
        }
        oldest_ms = first == 0 ? f->last_ms : oldest_ms;
        if (f->last_ms >= before_ms || f->last_ms - oldest_ms > AUDIT_TRIM_MS_MAX) {
            break;
        }
        first = f->last + 1;
    }
    return first;
}

uint64_t audit_shelf_bytes_since(const struct audit_shelf *s, uint64_t since_ms)
{
    uint64_t bytes = 0;
    for (size_t i = s->count; i > 0 && s->files[i - 1].last_ms >= since_ms; i--) {
        bytes += (s->files[i - 1].last - s->files[i - 1].first + 1) * RECORD_BYTES;
    }
    return bytes;
}

/* ---- The disk ---- */

static struct status fail_errno(const char *path, struct errmsg *msg)
{
    int error = errno;
    return status_fail(msg, status_from_errno(error), "%s: %s", path, strerror(error));
}

static void path_of(const char *folder, const struct audit_file *f, char out[PATH_MAX])
{
    char name[AUDIT_NAME_BYTES];
    audit_file_name(f, name);
    (void)snprintf(out, PATH_MAX, "%s/%s", folder, name);
}

static int by_last(const void *x, const void *y)
{
    const struct audit_file *a = x, *b = y;
    return (a->last > b->last) - (a->last < b->last);
}

struct status audit_shelf_scan(const char *folder, struct audit_shelf *out, struct errmsg *msg)
{
    if (mkdir(folder, 0700) == 0) {
        TRY(file_sync_name(AT_FDCWD, folder) ? status_ok() : file_error(msg, "write", folder));
    } else if (errno != EEXIST) {
        return fail_errno(folder, msg);
    }
    DIR *dir = opendir(folder);
    if (dir == nullptr) {
        return fail_errno(folder, msg);
    }
    struct status s = status_ok();
    for (struct dirent *d = readdir(dir); d != nullptr && status_is_ok(s); d = readdir(dir)) {
        struct audit_file f = {.used = false};
        const char *rest = name_read(d->d_name, &f);
        if (rest != nullptr && rest[0] == '\0') {
            s = append(out, &f);
        } else if (rest != nullptr && rest[0] == '.' && strlen(rest) == strlen(".XXXXXX")) {
            (void)unlinkat(dirfd(dir), d->d_name, 0);
        }
    }
    (void)closedir(dir);
    if (out->count > 0) {
        qsort(out->files, out->count, sizeof *out->files, by_last);
    }
    return status_is_ok(s) ? s : status_fail(msg, s.code, "%s: too many files", folder);
}

/* Seals or opens. The name is authenticated, so that no file stands for another. */
static struct status cipher(struct keyring *ring, const struct audit_file *f, bool seals,
                            struct bytes from, struct buffer *out)
{
    AUTO_SEAL_KEY struct seal_key data_key = {};
    AUTO_SEAL_KEY struct seal_key key = {};
    if (ring == nullptr || !status_is_ok(keyring_find(ring, KEYRING_FIRST, &data_key))) {
        return status_of(STATUS_DENIED);
    }
    TRY(seal_derive(&data_key, "audit", bytes_of(nullptr, 0), &key));
    char name[AUDIT_NAME_BYTES];
    audit_file_name(f, name);
    const struct bytes aad = bytes_of(name, strlen(name));
    struct sealer *sealer = sealer_new();
    struct status s = sealer == nullptr ? status_of(STATUS_NOMEM)
                      : seals           ? sealer_seal(sealer, KEYRING_FIRST, &key, aad, from, out)
                                        : sealer_open(sealer, &key, aad, from, out);
    sealer_free(sealer);
    return s;
}

static struct status content_make(struct keyring *ring, const struct audit_file *f,
                                  struct bytes lines, struct buffer *out)
{
    TRY(buffer_append(out, mark, MARK_BYTES));
    TRY(buffer_put_u8(out, ring != nullptr));
    return ring == nullptr ? buffer_append(out, lines.data, lines.size)
                           : cipher(ring, f, true, lines, out);
}

struct status audit_file_write(const char *folder, struct keyring *ring, const struct audit_file *f,
                               struct bytes lines, struct errmsg *msg)
{
    char path[PATH_MAX];
    struct buffer content = {};
    path_of(folder, f, path);
    struct status s = content_make(ring, f, lines, &content);
    s = status_is_ok(s) ? file_replace(path, 0600, bytes_of(content.data, content.size), msg)
                        : status_fail(msg, s.code, "encrypt %s: %s", path, status_text(s.code));
    buffer_close(&content);
    return s;
}

struct status audit_file_open(struct keyring *ring, const struct audit_file *f,
                              struct bytes content, struct buffer *lines, struct errmsg *msg)
{
    struct reader r = reader_of(content);
    bool marked = bytes_equal(reader_bytes(&r, MARK_BYTES), bytes_of(mark, MARK_BYTES));
    uint8_t sealed = reader_u8(&r);
    if (r.failed || !marked || sealed > 1 || content.size > FILE_BYTES_MAX) {
        return status_fail(msg, STATUS_CORRUPT, "it is not an audit log file");
    }
    struct status s = sealed == 1 ? cipher(ring, f, false, r.rest, lines)
                                  : buffer_append(lines, r.rest.data, r.rest.size);
    if (!status_is_ok(s)) {
        return status_fail(msg, s.code, "it cannot be decrypted: %s",
                           s.code == STATUS_DENIED ? "its data key is missing"
                                                   : status_text(s.code));
    }
    struct audit_span span;
    TRY(audit_span_read(bytes_of(lines->data, lines->size), &span, msg));
    const struct audit_file found = audit_file_of(&span);
    return same(&found, f) ? status_ok()
                           : status_fail(msg, STATUS_CORRUPT, "its records do not match its name");
}

/* A file that is too long is read up to a byte beyond the limit. */
static struct status content_read(const char *path, struct buffer *out, struct errmsg *msg)
{
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
    if (fd < 0) {
        return fail_errno(path, msg);
    }
    if (!file_read_all(fd, FILE_BYTES_MAX + 1, out)) {
        const struct status s = fail_errno(path, msg);
        return s.code == STATUS_NOMEM ? s : status_of(STATUS_CORRUPT);
    }
    return status_ok();
}

struct status audit_file_read(const char *folder, struct keyring *ring, const struct audit_file *f,
                              struct buffer *lines, struct errmsg *msg)
{
    char path[PATH_MAX], damaged[PATH_MAX + sizeof ".damaged"];
    struct buffer content = {};
    path_of(folder, f, path);
    struct status s = content_read(path, &content, msg);
    if (status_is_ok(s)) {
        s = audit_file_open(ring, f, bytes_of(content.data, content.size), lines, msg);
        s = status_is_ok(s) ? s : status_prefix(msg, s, "%s", path);
    }
    buffer_close(&content);
    if (s.code == STATUS_CORRUPT) {
        (void)snprintf(damaged, sizeof damaged, "%s.damaged", path);
        (void)rename(path, damaged);
    }
    return s;
}

struct status audit_file_remove(const char *folder, const struct audit_file *f, struct errmsg *msg)
{
    char path[PATH_MAX];
    path_of(folder, f, path);
    return unlink(path) == 0 || errno == ENOENT ? status_ok() : fail_errno(path, msg);
}
