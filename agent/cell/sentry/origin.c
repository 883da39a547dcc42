#include "agent/cell/sentry/origin.h"

#include "agent/snapshot/format/layout.h"

#include <errno.h>
#include <string.h>

enum { ROWS = 256 };

/* Takes the bytes from..end of the memory file out of the map at `i`, which has some of them. */
static int cut(struct memory_map *maps, int count, int i, uint64_t from, uint64_t end)
{
    struct memory_map *m = &maps[i];
    struct memory_map parts[2] = {*m, *m};
    int left = 0;
    if (from > m->offset) {
        parts[left++].end = m->start + (from - m->offset);
    }
    if (end - m->offset < m->end - m->start) {
        parts[left] = *m;
        parts[left].start = m->start + (end - m->offset);
        parts[left++].offset = end;
    }
    /* What has no room is found when the call is asked again. */
    int behind = count - i - 1;
    left = i + left > MEMORY_MAPS_MAX ? MEMORY_MAPS_MAX - i : left;
    behind = i + left + behind > MEMORY_MAPS_MAX ? MEMORY_MAPS_MAX - i - left : behind;
    memmove(m + left, m + 1, (size_t)behind * sizeof *m);
    memcpy(m, parts, (size_t)left * sizeof *m);
    return i + left + behind;
}

static int row_leave(const struct snapshot_map *row, struct memory_map *maps, int count)
{
    uint64_t end = row->offset + (row->end - row->start);
    if (row->kind != SNAPSHOT_MAP_PRIVATE || (row->flags & SNAPSHOT_MAP_ANONYMOUS) != 0) {
        return count;
    }
    for (int i = count - 1; i >= 0; i--) {
        const struct memory_map *m = &maps[i];
        if (row->offset < m->offset + (m->end - m->start) && m->offset < end) {
            count = cut(maps, count, i, row->offset, end);
        }
    }
    return count;
}

int origin_leave_files(const struct guest *g, struct memory_map maps[MEMORY_MAPS_MAX], int count)
{
    static struct snapshot_map rows[ROWS];
    struct snapshot_header h;
    uint64_t part = SNAPSHOT_STATE_AT;
    for (int i = 0; i < SNAPSHOT_PROCESSES_MAX && guest_read(g, part, &h, sizeof h) == 0 &&
                    memcmp(h.magic, SNAPSHOT_MAGIC, sizeof h.magic) == 0;
         i++) {
        uint64_t at = part + h.sections[SNAPSHOT_MAPS].offset;
        uint32_t left = h.sections[SNAPSHOT_MAPS].count;
        while (left > 0 && left <= SNAPSHOT_MAPS_MAX) {
            uint32_t some = left < ROWS ? left : ROWS;
            if (guest_read(g, at, rows, some * sizeof *rows) != 0) {
                break;
            }
            for (uint32_t j = 0; j < some; j++) {
                count = row_leave(&rows[j], maps, count);
            }
            at += some * sizeof *rows;
            left -= some;
        }
        part += h.part_bytes;
    }
    return part == SNAPSHOT_STATE_AT ? -ENOENT : count;
}

static bool thread_times(const struct guest *g, uint64_t part, const struct snapshot_header *h,
                         uint32_t tid, struct origin_times *out)
{
    uint64_t at = part + h->sections[SNAPSHOT_THREADS].offset;
    uint32_t count = h->sections[SNAPSHOT_THREADS].count;
    for (uint32_t i = 0; i < count && i < SNAPSHOT_THREADS_MAX; i++) {
        struct snapshot_thread t;
        if (guest_read(g, at + i * sizeof t, &t, sizeof t) != 0) {
            return false;
        }
        if (t.tid == tid) {
            out->user_us = t.user_us;
            out->system_us = t.system_us;
            return true;
        }
    }
    return false;
}

bool origin_times(const struct guest *g, bool thread, struct origin_times *out)
{
    struct snapshot_header h;
    struct guest_facts facts;
    uint64_t part = SNAPSHOT_STATE_AT;
    for (int i = 0; i < SNAPSHOT_PROCESSES_MAX && guest_read(g, part, &h, sizeof h) == 0 &&
                    memcmp(h.magic, SNAPSHOT_MAGIC, sizeof h.magic) == 0;
         i++) {
        if (i == 0 && guest_facts_read(g, &facts) < 0) {
            return false;
        }
        if (h.pid == (uint32_t)facts.inner_process) {
            *out = (struct origin_times){h.user_us, h.system_us, facts.process};
            return !thread || thread_times(g, part, &h, (uint32_t)facts.inner_thread, out);
        }
        part += h.part_bytes;
    }
    return false;
}
