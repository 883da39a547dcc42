#include "common/net/revocations.h"

#include "common/hex.h"
#include "common/mem.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct revocation_entry {
    char *what;       /* a serial, or role/name */
    const char *kept; /* the family that may still connect, within `what`; NULL: none */
};

struct range {
    uint64_t first, last;
};

struct revocations {
    struct revocation_entry *items; /* sorted */
    size_t count;
    struct range *ranges; /* sorted, and without overlaps */
    size_t ranges_count;
};

struct revocations *revocations_new(void)
{
    return mem_zalloc(1, sizeof(struct revocations));
}

static void list_free(struct revocation_entry *items, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        mem_free(items[i].what);
    }
    mem_free(items);
}

void revocations_free(struct revocations *r)
{
    if (r == nullptr) {
        return;
    }
    list_free(r->items, r->count);
    mem_free(r->ranges);
    mem_free(r);
}

static int compare(const void *a, const void *b)
{
    return strcmp(((const struct revocation_entry *)a)->what,
                  ((const struct revocation_entry *)b)->what);
}

static bool entry_make(const char *text, struct revocation_entry *out)
{
    out->what = mem_strdup(text);
    char *mark = out->what == nullptr ? nullptr : strchr(out->what, '#');
    if (mark != nullptr) {
        *mark = '\0';
        out->kept = mark + 1;
    }
    return out->what != nullptr;
}

/* Reads the first SERIAL_FAMILY_DIGITS digits. */
static bool family_parse(const char *text, uint64_t *out)
{
    uint8_t bytes[SERIAL_FAMILY_DIGITS / 2];
    if (!hex_parse(text, bytes, sizeof bytes, nullptr)) {
        return false;
    }
    *out = 0;
    for (size_t i = 0; i < sizeof bytes; i++) {
        *out = *out << 8 | bytes[i];
    }
    return true;
}

static bool range_parse(const char *text, struct range *out)
{
    return strlen(text) == 2 * SERIAL_FAMILY_DIGITS + 1 && text[SERIAL_FAMILY_DIGITS] == '-' &&
           family_parse(text, &out->first) &&
           family_parse(text + SERIAL_FAMILY_DIGITS + 1, &out->last) && out->first <= out->last;
}

static int compare_first(const void *a, const void *b)
{
    const struct range *x = a, *y = b;
    return x->first < y->first ? -1 : x->first > y->first;
}

static void ranges_merge(struct revocations *r)
{
    qsort(r->ranges, r->ranges_count, sizeof *r->ranges, compare_first);
    size_t count = 0;
    for (size_t i = 0; i < r->ranges_count; i++) {
        const struct range next = r->ranges[i];
        if (count == 0 || next.first > r->ranges[count - 1].last) {
            r->ranges[count++] = next;
        } else if (next.last > r->ranges[count - 1].last) {
            r->ranges[count - 1].last = next.last;
        }
    }
    r->ranges_count = count;
}

struct status revocations_set(struct revocations *r, const char *const *what, size_t count)
{
    struct revocations fresh = {.items = mem_zalloc(count, sizeof *fresh.items),
                                .ranges = mem_zalloc(count, sizeof *fresh.ranges)};
    bool made = fresh.items != nullptr && fresh.ranges != nullptr;
    for (size_t i = 0; i < count && made; i++) {
        if (range_parse(what[i], &fresh.ranges[fresh.ranges_count])) {
            fresh.ranges_count++;
        } else {
            made = entry_make(what[i], &fresh.items[fresh.count++]);
        }
    }
    const struct revocations unused = made ? *r : fresh;
    if (made) {
        qsort(fresh.items, fresh.count, sizeof *fresh.items, compare);
        ranges_merge(&fresh);
        *r = fresh;
    }
    list_free(unused.items, unused.count);
    mem_free(unused.ranges);
    return made ? status_ok() : status_of(STATUS_NOMEM);
}

static struct status range_add(struct revocations *r, struct range range)
{
    struct range *ranges = mem_realloc(r->ranges, (r->ranges_count + 1) * sizeof *ranges);
    if (ranges == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    r->ranges = ranges;
    r->ranges[r->ranges_count++] = range;
    ranges_merge(r);
    return status_ok();
}

struct status revocations_add(struct revocations *r, const char *what)
{
    struct range range;
    if (range_parse(what, &range)) {
        return range_add(r, range);
    }
    struct revocation_entry e = {};
    struct revocation_entry *items =
        entry_make(what, &e) ? mem_realloc(r->items, (r->count + 1) * sizeof *items) : nullptr;
    if (items == nullptr) {
        mem_free(e.what);
        return status_of(STATUS_NOMEM);
    }
    r->items = items;
    size_t at = 0;
    while (at < r->count && compare(&items[at], &e) < 0) {
        at++;
    }
    if (at < r->count && compare(&items[at], &e) == 0) {
        mem_free(items[at].what);
    } else {
        memmove(items + at + 1, items + at, (r->count++ - at) * sizeof *items);
    }
    items[at] = e;
    return status_ok();
}

static int compare_within(const void *family, const void *range)
{
    const uint64_t f = *(const uint64_t *)family;
    const struct range *r = range;
    return f < r->first ? -1 : f > r->last;
}

static bool in_ranges(const struct revocations *r, const char *serial)
{
    uint64_t family;
    return r->ranges_count > 0 && serial_has_family(serial) && family_parse(serial, &family) &&
           bsearch(&family, r->ranges, r->ranges_count, sizeof *r->ranges, compare_within) !=
               nullptr;
}

static int compare_family(const void *a, const void *b)
{
    return strncmp(((const struct revocation_entry *)a)->what,
                   ((const struct revocation_entry *)b)->what, SERIAL_FAMILY_DIGITS);
}

static const struct revocation_entry *find(const struct revocations *r, const char *what,
                                           int (*by)(const void *, const void *))
{
    const struct revocation_entry wanted = {.what = (char *)(uintptr_t)what};
    return r->count == 0 ? nullptr : bsearch(&wanted, r->items, r->count, sizeof *r->items, by);
}

bool revocations_hit(const struct revocations *r, const struct identity *peer)
{
    char who[IDENTITY_URI_BYTES];
    (void)snprintf(who, sizeof who, "%s/%s", role_name(peer->role), peer->name.text);
    const struct revocation_entry *name = find(r, who, compare);
    return in_ranges(r, peer->serial) ||
           (name != nullptr &&
            (name->kept == nullptr || !serial_is_of(peer->serial, name->kept))) ||
           find(r, peer->serial, compare) != nullptr ||
           (serial_has_family(peer->serial) && find(r, peer->serial, compare_family) != nullptr);
}
