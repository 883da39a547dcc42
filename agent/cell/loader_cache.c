/* The file has a header, entries in descending order of their names, and strings. An entry names
 * its strings by their offsets from the header. Before glibc 2.32, a table in an older format comes
 * first, which no loader needs any more. */
#include "agent/cell/loader_cache.h"

#include "agent/cell/filter/arch.h"
#include "common/mem.h"

#include <ctype.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define MAGIC "glibc-ld.so.cache1.1"
#define OLD_MAGIC "ld.so-1.7.0"

enum { OLD_HEADER_BYTES = 16, OLD_ENTRY_BYTES = 12, FLAG_LITTLE_ENDIAN = 2 };

/* Such an entry is a variant for newer processors. It refers to a table that is not copied. */
constexpr uint64_t CAPABILITY_IN_EXTENSION = UINT64_C(1) << 62;

struct loader_cache_header {
    char magic[sizeof MAGIC - 1];
    uint32_t count, strings_bytes;
    uint32_t flags, extension, unused[3];
};

struct loader_cache_entry {
    uint32_t flags, name, path, kernel;
    uint64_t capabilities;
};

static_assert(sizeof(struct loader_cache_header) == 48 && sizeof(struct loader_cache_entry) == 24,
              "as glibc has them");

/* ---- Reading ---- */

/* Returns the file from its header on. */
static struct bytes old_table_skip(struct bytes file)
{
    if (file.size < OLD_HEADER_BYTES || memcmp(file.data, OLD_MAGIC, strlen(OLD_MAGIC)) != 0) {
        return file;
    }
    struct reader r = reader_of(file);
    (void)reader_bytes(&r, OLD_HEADER_BYTES - sizeof(uint32_t));
    const size_t table_bytes = (size_t)reader_u32(&r) * OLD_ENTRY_BYTES;
    (void)reader_bytes(&r, (table_bytes + 7) / 8 * 8);
    return r.failed ? bytes_of(nullptr, 0) : r.rest;
}

static size_t entries_count(struct bytes cache)
{
    struct loader_cache_header h;
    if (cache.size < sizeof h || memcmp(cache.data, MAGIC, sizeof h.magic) != 0) {
        return 0;
    }
    memcpy(&h, cache.data, sizeof h);
    return h.count <= (cache.size - sizeof h) / sizeof(struct loader_cache_entry) ? h.count : 0;
}

/* NULL: the offset names no string that a path could be. */
static const char *string_at(struct bytes cache, uint32_t offset)
{
    if (offset >= cache.size) {
        return nullptr;
    }
    const char *text = (const char *)cache.data + offset;
    const size_t bytes_max = cache.size - offset < PATH_MAX ? cache.size - offset : PATH_MAX;
    return strnlen(text, bytes_max) < bytes_max ? text : nullptr;
}

/* ---- The order of names ---- */

/* Compares the numbers at the start of both texts, and moves the texts behind them. */
static int numbers_compare(const char **a, const char **b)
{
    char *end;
    const unsigned long first = strtoul(*a, &end, 10);
    *a = end;
    const unsigned long second = strtoul(*b, &end, 10);
    *b = end;
    return (first > second) - (first < second);
}

/* The loader searches by bisection in this order: numbers count by their value, and a digit comes
 * after any other character. */
static int names_compare(const char *a, const char *b)
{
    while (*a != '\0' && *b != '\0') {
        const int a_is_digit = isdigit((unsigned char)*a) != 0;
        const int b_is_digit = isdigit((unsigned char)*b) != 0;
        int order = a_is_digit - b_is_digit;
        if (order == 0) {
            order = a_is_digit ? numbers_compare(&a, &b) : *a++ - *b++;
        }
        if (order != 0) {
            return order;
        }
    }
    return (*a != '\0') - (*b != '\0');
}

static int descending(const void *a, const void *b)
{
    return names_compare(*(const char *const *)b, *(const char *const *)a);
}

/* ---- Writing ---- */

/* The entries' offsets count from the first string until the file is joined. */
struct loader_cache_writer {
    struct buffer entries, strings;
    struct loader_libraries added; /* those that are still to be written, in order */
};

static struct status entry_put(struct loader_cache_writer *w, struct loader_cache_entry e,
                               const char *name, const char *path)
{
    e.name = (uint32_t)w->strings.size;
    TRY(buffer_append(&w->strings, name, strlen(name) + 1));
    e.path = (uint32_t)w->strings.size;
    TRY(buffer_append(&w->strings, path, strlen(path) + 1));
    TRY(buffer_append(&w->entries, &e, sizeof e));
    const size_t bytes = sizeof(struct loader_cache_header) + w->entries.size + w->strings.size;
    return status_of(bytes <= LOADER_CACHE_BYTES_MAX ? STATUS_OK : STATUS_LIMIT);
}

/* Writes the added libraries that come before that name, or with NULL all that are left. */
static struct status added_put(struct loader_cache_writer *w, const char *before)
{
    for (; w->added.count > 0; w->added.names++, w->added.count--) {
        const char *name = w->added.names[0];
        char path[PATH_MAX];
        if (before != nullptr && names_compare(name, before) <= 0) {
            break;
        }
        (void)snprintf(path, sizeof path, "%s/%s", w->added.directory, name);
        TRY(entry_put(w, (struct loader_cache_entry){.flags = ARCH_LOADER_CACHE_FLAGS}, name,
                      path));
    }
    return status_ok();
}

static struct status entries_merge(struct loader_cache_writer *w, struct bytes old)
{
    const size_t count = entries_count(old);
    for (size_t i = 0; i < count; i++) {
        struct loader_cache_entry e;
        memcpy(&e, old.data + sizeof(struct loader_cache_header) + i * sizeof e, sizeof e);
        const char *name = string_at(old, e.name);
        const char *path = string_at(old, e.path);
        if (name == nullptr || path == nullptr || (e.capabilities & CAPABILITY_IN_EXTENSION) != 0) {
            continue;
        }
        TRY(added_put(w, name));
        const bool is_replaced = w->added.count > 0 && e.flags == ARCH_LOADER_CACHE_FLAGS &&
                                 strcmp(name, w->added.names[0]) == 0;
        if (!is_replaced) {
            TRY(entry_put(w, e, name, path));
        }
    }
    return added_put(w, nullptr);
}

static struct status file_join(const struct loader_cache_writer *w, struct buffer *out)
{
    struct loader_cache_header h = {
        .count = (uint32_t)(w->entries.size / sizeof(struct loader_cache_entry)),
        .strings_bytes = (uint32_t)w->strings.size,
        .flags = FLAG_LITTLE_ENDIAN};
    const uint32_t strings_offset = (uint32_t)(sizeof h + w->entries.size);
    memcpy(h.magic, MAGIC, sizeof h.magic);
    TRY(buffer_append(out, &h, sizeof h));
    for (size_t i = 0; i < h.count; i++) {
        struct loader_cache_entry e;
        memcpy(&e, w->entries.data + i * sizeof e, sizeof e);
        e.name += strings_offset;
        e.path += strings_offset;
        TRY(buffer_append(out, &e, sizeof e));
    }
    return buffer_append(out, w->strings.data, w->strings.size);
}

struct status loader_cache_add(struct bytes old, struct loader_libraries added, struct buffer *out)
{
    const char **sorted = mem_dup(added.names, added.count * sizeof *sorted);
    if (sorted == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    qsort(sorted, added.count, sizeof *sorted, descending);
    struct loader_cache_writer w = {.added = {added.directory, sorted, added.count}};
    struct status s = entries_merge(&w, old_table_skip(old));
    if (status_is_ok(s)) {
        s = file_join(&w, out);
    }
    buffer_close(&w.entries);
    buffer_close(&w.strings);
    mem_free(sorted);
    return s;
}
