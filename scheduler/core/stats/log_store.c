#include "scheduler/core/stats/log_store.h"

#include "common/check.h"
#include "common/mem.h"

#include <string.h>
#include <utlist.h>

static uint64_t end_of(const struct stored_log *l)
{
    return l->offset + l->data.size;
}

static uint64_t cost_of(const struct log_entry *e)
{
    const uint64_t bytes = sizeof *e + stored_log_bytes(&e->log);
    return bytes > LOG_STORE_LOG_BYTES_MIN ? bytes : LOG_STORE_LOG_BYTES_MIN;
}

/* ---- A log's parts, in one block that begins with the marks ---- */

static void parts_free(struct stored_log *l)
{
    mem_wipe(l->marks, stored_log_bytes(l));
    mem_free(l->marks);
}

/* Bytes of unknown age are as old as their instance. */
static size_t marks_copy(const struct stored_log *from, uint64_t start, uint64_t now_ms,
                         struct log_mark *out)
{
    const uint64_t born_ms = from->instance.high >> 16;
    size_t count = 1;
    out[0] = (struct log_mark){start, born_ms < now_ms ? born_ms : now_ms};
    for (size_t i = 0; i < from->marks_count; i++) {
        const struct log_mark *m = &from->marks[i];
        struct log_mark *last = &out[count - 1];
        const uint64_t time_ms = m->time_ms < now_ms ? m->time_ms : now_ms;
        if (m->offset <= start && count == 1) {
            last->time_ms = time_ms;
        } else if (m->offset > last->offset && m->offset < end_of(from) &&
                   time_ms > last->time_ms && count < STORED_LOG_MARKS_MAX) {
            out[count++] = (struct log_mark){m->offset, time_ms};
        }
    }
    return count;
}

static size_t attempts_copy(const struct stored_log *from, uint64_t start,
                            struct stored_attempt *out)
{
    size_t count = 0;
    for (size_t i = 0; i < from->attempts_count; i++) {
        const struct stored_attempt *a = &from->attempts[i];
        if (a->start < a->end && a->end > start && a->end <= end_of(from)) {
            out[count++] = *a;
        }
    }
    return count;
}

/* Gives *to a copy of the parts from the offset `start` on, which is before the end. */
static void parts_copy(const struct stored_log *from, uint64_t start, uint64_t now_ms,
                       struct stored_log *to)
{
    const size_t size = (size_t)(end_of(from) - start);
    struct log_mark *marks = mem_must(mem_alloc(stored_log_bytes(from) + sizeof *marks));
    const size_t marks_count = marks_copy(from, start, now_ms, marks);
    struct stored_attempt *attempts = (struct stored_attempt *)(void *)(marks + marks_count);
    const size_t attempts_count = attempts_copy(from, start, attempts);
    const uint8_t *text = from->data.data + (start - from->offset);
    to->data = bytes_of(memcpy(attempts + attempts_count, text, size), size);
    to->offset = start;
    to->marks = marks;
    to->marks_count = marks_count;
    to->attempts = attempts;
    to->attempts_count = attempts_count;
}

/* ---- Tables ---- */

struct log_entry *log_store_find(const struct log_store *s, struct id128 instance)
{
    struct log_entry *e;
    HASH_FIND(hh, s->entries, &instance, sizeof instance, e);
    return e;
}

static struct log_namespace *namespace_find(const struct log_store *s, const char *function)
{
    struct name name;
    struct log_namespace *n;
    qname_namespace(function, &name);
    HASH_FIND_STR(s->spaces, name.text, n);
    return n;
}

const struct log_function *log_store_find_function(const struct log_store *s, const char *name)
{
    const struct log_namespace *n = namespace_find(s, name);
    struct log_function *f = nullptr;
    if (n != nullptr) {
        HASH_FIND_STR(n->functions, name, f);
    }
    return f;
}

const struct log_entry *log_store_find_after(const struct log_store *s, uint64_t serial)
{
    const struct log_entry *e = serial < s->serial ? s->entries : nullptr;
    while (e != nullptr && e->serial <= serial) {
        e = e->hh.next;
    }
    return e;
}

static struct log_function *function_get(struct log_store *s, const struct name *name)
{
    struct log_namespace *n = namespace_find(s, name->text);
    if (n == nullptr) {
        n = mem_must(mem_zalloc(1, sizeof *n));
        qname_namespace(name->text, &n->name);
        HASH_ADD_STR(s->spaces, name.text, n);
    }
    struct log_function *f;
    HASH_FIND_STR(n->functions, name->text, f);
    if (f == nullptr) {
        f = mem_must(mem_zalloc(1, sizeof *f));
        *f = (struct log_function){.name = *name, .space = n};
        HASH_ADD_STR(n->functions, name.text, f);
    }
    return f;
}

static void bytes_add(struct log_store *s, struct log_function *f, int64_t change)
{
    f->bytes += (uint64_t)change;
    f->space->bytes += (uint64_t)change;
    s->bytes += (uint64_t)change;
}

static void entry_free(struct log_store *s, struct log_entry *e)
{
    struct log_function *f = e->function;
    struct log_namespace *n = f->space;
    bytes_add(s, f, -(int64_t)cost_of(e));
    DL_DELETE(f->entries, e);
    HASH_DEL(s->entries, e);
    parts_free(&e->log);
    mem_free(e);
    if (--f->count == 0) {
        HASH_DEL(n->functions, f);
        mem_free(f);
    }
    if (n->functions == nullptr) {
        HASH_DEL(s->spaces, n);
        mem_free(n);
    }
}

void log_store_remove(struct log_store *s, struct log_entry *e)
{
    CHECK(status_is_ok(buffer_append(&s->removed, &e->log.instance, sizeof e->log.instance)));
    entry_free(s, e);
}

void log_store_close(struct log_store *s)
{
    while (s->entries != nullptr) {
        entry_free(s, s->entries);
    }
    buffer_close(&s->removed);
}

/* ---- Bounds ---- */

static void oldest_evict(struct log_store *s, struct log_function *f)
{
    const uint64_t last_ms = log_entry_last_ms(f->entries);
    f->evicted_ms = last_ms > f->evicted_ms ? last_ms : f->evicted_ms;
    log_store_remove(s, f->entries);
}

/* The newest log of each function goes last, and among those the oldest goes first. */
static bool loses_before(const struct log_function *a, const struct log_function *b)
{
    if ((a->count > 1) != (b->count > 1)) {
        return a->count > 1;
    }
    if (a->count > 1 && a->bytes != b->bytes) {
        return a->bytes > b->bytes;
    }
    return log_entry_last_ms(a->entries) < log_entry_last_ms(b->entries);
}

static void namespace_evict(struct log_store *s, const struct log_namespace *n)
{
    struct log_function *loser = n->functions;
    for (struct log_function *f = n->functions; f != nullptr; f = f->hh.next) {
        loser = loses_before(f, loser) ? f : loser;
    }
    oldest_evict(s, loser);
}

static const struct log_namespace *largest_namespace(const struct log_store *s)
{
    const struct log_namespace *largest = s->spaces;
    for (const struct log_namespace *n = s->spaces; n != nullptr; n = n->hh.next) {
        largest = n->bytes > largest->bytes ? n : largest;
    }
    return largest;
}

/* An eviction may free the function and its namespace. */
static void bounds_enforce(struct log_store *s, struct log_function *f)
{
    const struct name name = f->name;
    if (f->count > LOG_STORE_FUNCTION_LOGS_MAX) {
        oldest_evict(s, f);
    }
    const struct log_namespace *n;
    while ((n = namespace_find(s, name.text)) != nullptr && n->bytes > s->bytes_max / 2) {
        namespace_evict(s, n);
    }
    while (s->bytes > s->bytes_max) {
        namespace_evict(s, largest_namespace(s));
    }
}

/* ---- Changes ---- */

static int by_last_line(const struct log_entry *a, const struct log_entry *b)
{
    if (log_entry_last_ms(a) != log_entry_last_ms(b)) {
        return log_entry_last_ms(a) < log_entry_last_ms(b) ? -1 : 1;
    }
    return id_compare(a->log.instance, b->log.instance);
}

static bool is_within_limits(const struct stored_log *l)
{
    return !id_is_zero(l->instance) && l->data.size > 0 && l->data.size <= STORED_LOG_BYTES_MAX &&
           l->offset <= UINT64_MAX / 4 && l->marks_count <= STORED_LOG_MARKS_MAX &&
           l->attempts_count <= STORED_LOG_ATTEMPTS_MAX;
}

static bool continues(const struct stored_log *l, const struct stored_log *earlier)
{
    return strcmp(l->node, earlier->node) == 0 && strcmp(l->function, earlier->function) == 0 &&
           end_of(l) > end_of(earlier);
}

struct status log_store_put(struct log_store *s, const struct stored_log *log, uint64_t now_ms)
{
    struct name function, node;
    if (!is_within_limits(log) ||
        !status_is_ok(
            qname_parse("function", log->function, strlen(log->function), &function, nullptr)) ||
        !status_is_ok(name_parse("node", log->node, strlen(log->node), &node, nullptr))) {
        return status_of(STATUS_INVALID);
    }
    struct log_entry *earlier = log_store_find(s, log->instance);
    if (earlier != nullptr && !continues(log, &earlier->log)) {
        return status_of(STATUS_CONFLICT);
    }
    if (earlier != nullptr) {
        entry_free(s, earlier);
    }
    struct log_function *f = function_get(s, &function);
    struct log_entry *e = mem_must(mem_zalloc(1, sizeof *e));
    *e = (struct log_entry){
        .log = {.instance = log->instance, .function = f->name.text, .node = e->node.text},
        .node = node,
        .serial = ++s->serial,
        .function = f};
    parts_copy(log, log->offset, now_ms, &e->log);
    HASH_ADD(hh, s->entries, log.instance, sizeof e->log.instance, e);
    DL_INSERT_INORDER(f->entries, e, by_last_line);
    f->count++;
    bytes_add(s, f, (int64_t)cost_of(e));
    bounds_enforce(s, f);
    return status_ok();
}

void log_store_trim(struct log_store *s, struct log_entry *e, uint64_t before_ms)
{
    if (log_entry_last_ms(e) < before_ms) {
        log_store_remove(s, e);
        return;
    }
    const struct log_mark *young = e->log.marks;
    while (young->time_ms < before_ms) {
        young++;
    }
    if (young == e->log.marks) {
        return;
    }
    struct stored_log whole = e->log;
    const uint64_t cost = cost_of(e);
    parts_copy(&whole, young->offset, UINT64_MAX, &e->log);
    parts_free(&whole);
    bytes_add(s, e->function, (int64_t)cost_of(e) - (int64_t)cost);
    e->saved_as = 0;
}
