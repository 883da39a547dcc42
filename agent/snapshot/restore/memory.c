/* The address space: everything but the window goes, the process's maps come, and the kernel's own
 * pages move to where the process knows them. */
#include "agent/cell/filter/restored_memory.h"
#include "agent/snapshot/restore/restore.h"
#include "agent/snapshot/restore/sys.h"

#include <asm/mman.h>
#include <linux/mman.h>
#include <linux/prctl.h>

enum { DATA = 3, HOLE = 4 };  /* lseek(2): SEEK_DATA, SEEK_HOLE */
enum { GUARD_INSTALL = 102 }; /* madvise(2), Linux 6.13 */

/* Past the sentry, which has nothing to see to here. */
static long move(uint64_t from, uint64_t bytes, uint64_t to)
{
    return sys6(__NR_mremap, from, bytes, bytes, MREMAP_MAYMOVE | MREMAP_FIXED, to,
                RESTORED_REMAP_MARK);
}

/* The kernel refuses to unmap only a part of these, and to move one onto another: so they leave
 * their place first. */
static void park_specials(const struct restore *r)
{
    const struct snapshot_special *s = restore_rows(r, SNAPSHOT_SPECIALS);
    uint64_t park = RESTORE_PARK_AT;
    for (uint32_t i = 0; i < restore_count(r, SNAPSHOT_SPECIALS); i++) {
        uint64_t now = r->vdso + (s[i].start - s[0].start);
        (void)restore_must(move(now, s[i].bytes, park), RESTORE_EXIT_MEMORY, "move the vdso away");
        park += s[i].bytes;
    }
}

static void place_specials(const struct restore *r)
{
    const struct snapshot_special *s = restore_rows(r, SNAPSHOT_SPECIALS);
    uint64_t park = RESTORE_PARK_AT;
    for (uint32_t i = 0; i < restore_count(r, SNAPSHOT_SPECIALS); i++) {
        (void)restore_must(move(park, s[i].bytes, s[i].start), RESTORE_EXIT_MEMORY,
                           "move the vdso");
        park += s[i].bytes;
    }
}

static void drop_all(const struct restore *r)
{
    (void)restore_must(sys2(__NR_munmap, 0, SNAPSHOT_WINDOW_START), RESTORE_EXIT_MEMORY,
                       "unmap below the window");
    (void)restore_must(sys2(__NR_munmap, SNAPSHOT_WINDOW_END, r->user_end - SNAPSHOT_WINDOW_END),
                       RESTORE_EXIT_MEMORY, "unmap above the window");
}

/* Reads what is not a hole: the rest are zeros already. */
static void fill(const struct restore *r, const struct snapshot_map *m)
{
    uint64_t end = m->offset + (m->end - m->start);
    uint64_t at = m->offset;
    while (at < end) {
        long data = sys3(__NR_lseek, (uint64_t)r->memory_fd, at, DATA);
        if (data < 0 || (uint64_t)data >= end) {
            return; /* ENXIO: holes up to the end */
        }
        long hole = restore_must(sys3(__NR_lseek, (uint64_t)r->memory_fd, (uint64_t)data, HOLE),
                                 RESTORE_EXIT_MEMORY, "look for a hole");
        uint64_t stop = (uint64_t)hole < end ? (uint64_t)hole : end;
        for (at = (uint64_t)data; at < stop;) {
            long got = sys4(__NR_pread64, (uint64_t)r->memory_fd, m->start + (at - m->offset),
                            stop - at, at);
            if (got <= 0) {
                restore_fail(RESTORE_EXIT_MEMORY, "read the memory", got);
            }
            at += (uint64_t)got;
        }
    }
}

/* Memory that had no file and may not be a map of one. */
static bool is_plain(const struct restore *r, const struct snapshot_map *m)
{
    bool is_new = restored_memory_is_new(m->end) || restored_memory_is_new(m->start);
    return (m->flags & SNAPSHOT_MAP_ANONYMOUS) != 0 &&
           (is_new || (r->header->flags & SNAPSHOT_EAGER) != 0);
}

static void map_one(const struct restore *r, const struct snapshot_map *m)
{
    bool copied =
        m->kind == SNAPSHOT_MAP_COPY || (m->kind == SNAPSHOT_MAP_PRIVATE && is_plain(r, m));
    uint64_t bytes = m->end - m->start;
    uint64_t protection = copied ? PROT_READ | PROT_WRITE : m->protection;
    uint64_t flags = MAP_FIXED | MAP_NORESERVE;
    flags |= (m->flags & SNAPSHOT_MAP_SHARED) != 0 ? MAP_SHARED : MAP_PRIVATE;
    flags |= (m->flags & SNAPSHOT_MAP_GROWS_DOWN) != 0 ? MAP_GROWSDOWN : 0;
    bool from_file = !copied && m->kind == SNAPSHOT_MAP_PRIVATE;
    flags |= from_file ? 0 : MAP_ANONYMOUS;
    (void)restore_must(sys6(__NR_mmap, m->start, bytes, protection, flags,
                            from_file ? (uint64_t)r->memory_fd : UINT64_MAX, m->offset),
                       RESTORE_EXIT_MEMORY, "map the memory");
    if (copied) {
        fill(r, m);
        if (m->protection != protection) {
            (void)restore_must(sys3(__NR_mprotect, m->start, bytes, m->protection),
                               RESTORE_EXIT_MEMORY, "protect the memory");
        }
    }
    if ((m->flags & SNAPSHOT_MAP_WIPE) != 0) {
        (void)restore_must(sys3(__NR_madvise, m->start, bytes, MADV_WIPEONFORK),
                           RESTORE_EXIT_MEMORY, "MADV_WIPEONFORK");
    }
    if ((m->flags & SNAPSHOT_MAP_DONT_FORK) != 0) {
        (void)restore_must(sys3(__NR_madvise, m->start, bytes, MADV_DONTFORK), RESTORE_EXIT_MEMORY,
                           "MADV_DONTFORK");
    }
}

/* Each page when it is there; a cell that may lock less goes on without. Behind the guards, which
 * locked memory takes none of. */
static void lock_maps(const struct restore *r)
{
    const struct snapshot_map *maps = restore_rows(r, SNAPSHOT_MAPS);
    for (uint32_t i = 0; i < restore_count(r, SNAPSHOT_MAPS); i++) {
        if ((maps[i].flags & SNAPSHOT_MAP_LOCKED) != 0) {
            (void)sys3(__NR_mlock2, maps[i].start, maps[i].end - maps[i].start, MLOCK_ONFAULT);
        }
    }
}

/* Nobody may touch these: what is behind them stays the file's. */
static void place_guards(const struct restore *r)
{
    const struct snapshot_guard *g = restore_rows(r, SNAPSHOT_GUARDS);
    for (uint32_t i = 0; i < restore_count(r, SNAPSHOT_GUARDS); i++) {
        (void)restore_must(sys6(__NR_madvise, g[i].start, g[i].end - g[i].start, GUARD_INSTALL, 0,
                                0, RESTORED_REMAP_MARK),
                           RESTORE_EXIT_MEMORY, "MADV_GUARD_INSTALL");
    }
}

/* Copies the pages that earlier instances wrote to first, with a call a range instead of a fault a
 * page. What cannot be had now comes when it is written to. */
static void copy_ahead(const struct restore *r)
{
    const struct snapshot_map *m = restore_rows(r, SNAPSHOT_MAPS);
    const struct snapshot_map *last = m + restore_count(r, SNAPSHOT_MAPS);
    const struct snapshot_range *ranges = restore_rows(r, SNAPSHOT_RANGES);
    for (uint32_t i = 0; i < restore_count(r, SNAPSHOT_RANGES); i++) {
        uint64_t at = (uint64_t)ranges[i].first * r->page_bytes;
        uint64_t end = at + (uint64_t)ranges[i].count * r->page_bytes;
        while (m < last && at < end) {
            uint64_t behind = m->offset + (m->end - m->start);
            if (m->kind != SNAPSHOT_MAP_PRIVATE || behind <= at) {
                m++;
                continue;
            }
            uint64_t from = at > m->offset ? at : m->offset;
            uint64_t to = end < behind ? end : behind;
            if (from < to) {
                (void)sys3(__NR_madvise, m->start + (from - m->offset), to - from,
                           MADV_POPULATE_WRITE);
            }
            at = to > at ? to : end;
        }
    }
}

long restore_fields(const struct restore *r, uint32_t program_fd)
{
    const struct snapshot_header *h = r->header;
    struct prctl_mm_map fields = {
        .start_code = h->start_code,
        .end_code = h->end_code,
        .start_data = h->start_data,
        .end_data = h->end_data,
        .start_brk = h->start_brk,
        .brk = h->brk,
        .start_stack = h->start_stack,
        .arg_start = h->arg_start,
        .arg_end = h->arg_end,
        .env_start = h->env_start,
        .env_end = h->env_end,
        .auxv = (void *)(uintptr_t)restore_rows(r, SNAPSHOT_AUXV),
        .auxv_size = restore_count(r, SNAPSHOT_AUXV) * (uint32_t)sizeof(struct snapshot_aux),
        .exe_fd = program_fd,
    };
    return sys6(__NR_prctl, PR_SET_MM, PR_SET_MM_MAP, address_of(&fields), sizeof fields, 0, 0);
}

void restore_memory(const struct restore *r)
{
    const struct snapshot_map *maps = restore_rows(r, SNAPSHOT_MAPS);
    park_specials(r);
    drop_all(r);
    for (uint32_t i = 0; i < restore_count(r, SNAPSHOT_MAPS); i++) {
        map_one(r, &maps[i]);
    }
    copy_ahead(r);
    place_guards(r);
    lock_maps(r);
    place_specials(r);
}
