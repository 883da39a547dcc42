#include "scheduler/state/values/pool_ledger.h"

#include "common/mem.h"

#include <string.h>

void pool_ledger_close(struct pool_ledger *l)
{
    mem_free(l->records);
    *l = (struct pool_ledger){.count = 0};
}

static bool is_before(const struct pool_record *a, const struct pool_record *b)
{
    return a->month != b->month ? a->month < b->month : strcmp(a->name.text, b->name.text) < 0;
}

/* Where the record is, or belongs. */
static size_t place_of(const struct pool_ledger *l, const struct pool_record *key)
{
    size_t at = 0;
    while (at < l->count && is_before(&l->records[at], key)) {
        at++;
    }
    return at;
}

static bool has(const struct pool_ledger *l, const struct pool_record *key)
{
    const size_t at = place_of(l, key);
    return at < l->count && !is_before(key, &l->records[at]);
}

static size_t named_count(const struct pool_ledger *l, uint32_t month)
{
    size_t count = 0;
    for (size_t i = 0; i < l->count; i++) {
        count += l->records[i].month == month && l->records[i].name.text[0] != '\0';
    }
    return count;
}

struct pool_record *pool_ledger_get(struct pool_ledger *l, uint32_t month, const char *pool)
{
    struct pool_record key = {.month = month};
    const bool is_named =
        status_is_ok(name_parse("pool", pool, strlen(pool), &key.name, nullptr)) &&
        (has(l, &key) || named_count(l, month) < POOL_LEDGER_NAMED_MAX);
    if (!is_named) {
        key.name = (struct name){.text = ""};
    }
    const size_t at = place_of(l, &key);
    if (!has(l, &key)) {
        l->records = mem_must(mem_realloc(l->records, (l->count + 1) * sizeof key));
        memmove(l->records + at + 1, l->records + at, (l->count - at) * sizeof key);
        l->records[at] = key;
        l->count++;
    }
    return &l->records[at];
}

void pool_ledger_expire(struct pool_ledger *l, uint32_t first_month)
{
    const size_t old = place_of(l, &(struct pool_record){.month = first_month});
    if (old > 0) {
        l->count -= old;
        memmove(l->records, l->records + old, l->count * sizeof *l->records);
    }
}
