#include "agent/snapshot/format/touched.h"

#include "agent/snapshot/format/state.h"

#include <unistd.h>

enum { ENTRIES = 4096 };

/* Documentation/admin-guide/mm/pagemap.rst */
constexpr uint64_t ENTRY_PRESENT = UINT64_C(1) << 63;
constexpr uint64_t ENTRY_SWAPPED = UINT64_C(1) << 62;
constexpr uint64_t ENTRY_OF_FILE = UINT64_C(1) << 61;

/* A page of a private map that is not the file's any more is a copy. */
static bool is_written(uint64_t entry)
{
    return (entry & ENTRY_SWAPPED) != 0 ||
           (entry & (ENTRY_PRESENT | ENTRY_OF_FILE)) == ENTRY_PRESENT;
}

struct touched {
    struct buffer *out;
    struct snapshot_range last; /* count 0: none yet */
    uint64_t page_bytes;
    uint64_t pages;
    uint32_t ranges;
};

static struct status last_add(struct touched *t)
{
    if (t->last.count == 0) {
        return status_ok();
    }
    t->ranges++;
    return buffer_append(t->out, &t->last, sizeof t->last);
}

static bool is_full(const struct touched *t)
{
    return t->pages * t->page_bytes >= SNAPSHOT_TOUCHED_BYTES_MAX ||
           t->ranges + 1 >= SNAPSHOT_RANGES_MAX;
}

static struct status page_add(struct touched *t, uint32_t page)
{
    t->pages++;
    if (t->last.count > 0 && t->last.first + t->last.count == page) {
        t->last.count++;
        return status_ok();
    }
    TRY(last_add(t));
    t->last = (struct snapshot_range){.first = page, .count = 1};
    return status_ok();
}

static struct status map_read(struct touched *t, int pagemap, const struct snapshot_map *m)
{
    uint64_t entries[ENTRIES];
    uint64_t pages = (m->end - m->start) / t->page_bytes;
    uint64_t first = m->start / t->page_bytes;
    for (uint64_t at = 0; at < pages;) {
        size_t most = pages - at < ENTRIES ? pages - at : ENTRIES;
        ssize_t got = pread(pagemap, entries, most * sizeof *entries,
                            (off_t)((first + at) * sizeof *entries));
        if (got < (ssize_t)sizeof *entries) {
            return status_of(STATUS_NOT_FOUND);
        }
        for (size_t i = 0; i < (size_t)got / sizeof *entries && !is_full(t); i++) {
            if (is_written(entries[i])) {
                TRY(page_add(t, (uint32_t)(m->offset / t->page_bytes + at + i)));
            }
        }
        at += (size_t)got / sizeof *entries;
    }
    return status_ok();
}

struct status snapshot_touched_read(int pagemap, struct bytes state, struct buffer *out)
{
    const struct snapshot_header *h = (const void *)state.data;
    const struct snapshot_map *maps =
        (const void *)(state.data + h->sections[SNAPSHOT_MAPS].offset);
    struct touched t = {.out = out, .page_bytes = snapshot_page_bytes()};
    for (uint32_t i = 0; i < h->sections[SNAPSHOT_MAPS].count && !is_full(&t); i++) {
        if (maps[i].kind == SNAPSHOT_MAP_PRIVATE) {
            TRY(map_read(&t, pagemap, &maps[i]));
        }
    }
    return last_add(&t);
}
