#include "scheduler/core/base/answer_table.h"

#include "common/hash.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* As it is encoded: tags and sizes of the pair, its texts and its kind. */
enum { FIELD_EXTRA_BYTES = 12 };
/* Of a page on average: some are larger, and the answer may grow meanwhile. */
enum { PAGE_BYTES = 2 << 20 };

static bool rows_grow(struct table *t)
{
    size_t capacity = t->capacity == 0 ? 16 : 2 * t->capacity;
    struct record *rows = arena_zalloc(&t->arena, capacity, sizeof *rows);
    if (rows == nullptr) {
        return false;
    }
    if (t->count > 0) {
        memcpy(rows, t->rows, t->count * sizeof *rows);
    }
    t->rows = rows;
    t->capacity = capacity;
    return true;
}

uint32_t table_pages(const struct table *t)
{
    return t->pages == 0 && t->bytes > TABLE_BYTES_MAX ? (uint32_t)(t->bytes / PAGE_BYTES) + 1 : 0;
}

static void row_add(struct table *t)
{
    t->full = t->full || (t->count == t->capacity && !rows_grow(t));
    if (!t->full) {
        t->rows[t->count++] = (struct record){};
        t->fields_capacity = 0;
    }
}

/* Rows of a table are mostly alike, so a new row starts with the size of the row before. */
static bool fields_grow(struct table *t, struct record *r)
{
    size_t before = t->count > 1 ? t->rows[t->count - 2].fields_count : 0;
    size_t capacity = r->fields_count < before ? before : r->fields_count * 2 + 8;
    struct pair *fields = arena_zalloc(&t->arena, capacity, sizeof *fields);
    if (fields == nullptr) {
        return false;
    }
    if (r->fields_count > 0) {
        memcpy(fields, r->fields, r->fields_count * sizeof *fields);
    }
    r->fields = fields;
    t->fields_capacity = capacity;
    return true;
}

void row_begin(struct table *t)
{
    t->row_begun = true;
    t->row_elsewhere = false;
}

static bool on_page(const struct table *t, const char *value)
{
    if (t->pages == 0) {
        return true;
    }
    uint64_t hash = hash_fnv1a(HASH_FNV1A, value, strlen(value));
    return (hash ^ hash >> 32) % t->pages == t->page;
}

void row_begin_by(struct table *t, const char *key)
{
    t->row_begun = false;
    t->row_elsewhere = !on_page(t, key);
    if (!t->row_elsewhere) {
        row_add(t);
    }
}

void put(struct table *t, const char *key, uint32_t kind, const char *value)
{
    if (t->row_begun) {
        row_begin_by(t, value);
    }
    if (t->row_elsewhere) {
        return;
    }
    size_t size = strlen(value);
    t->bytes += strlen(key) + size + FIELD_EXTRA_BYTES;
    const char *copy =
        t->full || t->bytes > TABLE_BYTES_MAX ? nullptr : arena_text(&t->arena, value, size);
    t->full = copy == nullptr;
    if (t->full) {
        return;
    }
    struct record *r = &t->rows[t->count - 1];
    if (r->fields_count == t->fields_capacity && !fields_grow(t, r)) {
        t->full = true;
        return;
    }
    r->fields[r->fields_count++] = (struct pair){.key = key, .value = copy, .value_kind = kind};
}

void put_number(struct table *t, const char *key, uint64_t value)
{
    if (t->row_elsewhere) {
        return;
    }
    char text[24];
    (void)snprintf(text, sizeof text, "%" PRIu64, value);
    put(t, key, VALUE_NUMBER, text);
}

void put_bool(struct table *t, const char *key, bool value)
{
    put(t, key, VALUE_BOOL, value ? "true" : "false");
}

void put_digest(struct table *t, const char *key, const struct digest *d)
{
    if (t->row_elsewhere) {
        return;
    }
    char text[DIGEST_STRING_BYTES];
    digest_format(d, text);
    put(t, key, VALUE_TEXT, text);
}

void put_id(struct table *t, const char *key, struct id128 id, char prefix)
{
    char text[ID_STRING_BYTES];
    id_format(id, prefix, text);
    put(t, key, VALUE_TEXT, text);
}
