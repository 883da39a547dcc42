/* What several processes have together: open files, and memory. Process 1 makes them from
 * header.common_fd on; its children inherit them there, put them under their own numbers, and all
 * close the rest. */
#include "agent/snapshot/restore/restore.h"
#include "agent/snapshot/restore/sys.h"

#include <asm/fcntl.h>
#include <asm/mman.h>
#include <linux/fcntl.h>
#include <linux/mman.h>

enum { MEMFD_MODE = 0777 /* memfd_create(2) */ };
enum { FROM_START = 0, DATA = 3, HOLE = 4 }; /* lseek(2): SEEK_SET, SEEK_DATA, SEEK_HOLE */

static uint64_t must(long result, const char *what)
{
    return (uint64_t)restore_must(result, RESTORE_EXIT_FILES, what);
}

static void close_between(uint32_t from, uint32_t end)
{
    if (from < end) {
        (void)must(sys3(__NR_close_range, from, end - 1, 0), "close_range");
    }
}

void restore_inherited(const struct restore *r)
{
    const struct snapshot_descriptor *d = restore_rows(r, SNAPSHOT_DESCRIPTORS);
    uint32_t next = 0; /* numbers below are as they should be */
    for (uint32_t i = 0; i < restore_count(r, SNAPSHOT_DESCRIPTORS); i++) {
        close_between(next, d[i].fd);
        (void)must(sys3(__NR_dup3, d[i].other, d[i].fd, d[i].close_on_exec != 0 ? O_CLOEXEC : 0),
                   "dup3");
        next = d[i].fd + 1;
    }
    close_between(next, r->header->common_fd);
    restore_watches(r);
    restore_place(r);
}

void restore_shares(const struct restore *r)
{
    const struct snapshot_share *s = restore_rows(r, SNAPSHOT_SHARES);
    for (uint32_t i = 0; i < restore_count(r, SNAPSHOT_SHARES); i++) {
        uint64_t bytes = s[i].end - s[i].start;
        uint64_t kind = (s[i].flags & SNAPSHOT_SHARE_PRIVATE) != 0 ? MAP_PRIVATE : MAP_SHARED;
        (void)restore_must(sys6(__NR_mmap, s[i].start, bytes, s[i].protection,
                                kind | MAP_FIXED | MAP_NORESERVE, s[i].fd, s[i].offset),
                           RESTORE_EXIT_MEMORY, "map shared memory");
        if ((s[i].flags & SNAPSHOT_MAP_DONT_FORK) != 0) {
            (void)restore_must(sys3(__NR_madvise, s[i].start, bytes, MADV_DONTFORK),
                               RESTORE_EXIT_MEMORY, "MADV_DONTFORK");
        }
        if ((s[i].flags & SNAPSHOT_MAP_LOCKED) != 0) {
            (void)sys3(__NR_mlock2, s[i].start, bytes, MLOCK_ONFAULT);
        }
    }
}

void restore_seals(const struct restore *r)
{
    const struct snapshot_descriptor *d = restore_rows(r, SNAPSHOT_DESCRIPTORS);
    for (uint32_t i = 0; i < restore_count(r, SNAPSHOT_DESCRIPTORS); i++) {
        if (d[i].kind == SNAPSHOT_FD_MEMFD && d[i].mode != MEMFD_MODE) {
            (void)must(sys2(__NR_fchmod, d[i].fd, d[i].mode), "fchmod");
        }
        if (d[i].kind == SNAPSHOT_FD_MEMFD && d[i].seals != 0) {
            (void)must(sys3(__NR_fcntl, d[i].fd, F_ADD_SEALS, d[i].seals), "F_ADD_SEALS");
        }
    }
}

void restore_common_close(struct restore *r)
{
    (void)must(sys3(__NR_close_range, r->header->common_fd, UINT32_MAX, 0), "close_range");
    r->memory_fd = -1;
}

void restore_fill_file(const struct restore *r, uint64_t fd, uint64_t offset, uint64_t bytes)
{
    uint64_t end = offset + bytes;
    uint64_t at = offset;
    (void)must(sys2(__NR_ftruncate, fd, bytes), "ftruncate");
    while (at < end) {
        long data = sys3(__NR_lseek, (uint64_t)r->memory_fd, at, DATA);
        if (data < 0 || (uint64_t)data >= end) {
            return; /* ENXIO: holes up to the end */
        }
        uint64_t stop =
            must(sys3(__NR_lseek, (uint64_t)r->memory_fd, (uint64_t)data, HOLE), "look for a hole");
        stop = stop < end ? stop : end;
        at = (uint64_t)data;
        (void)must(sys3(__NR_lseek, fd, at - offset, FROM_START), "lseek");
        while (at < stop) {
            if (must(sys4(__NR_sendfile, fd, (uint64_t)r->memory_fd, address_of(&at), stop - at),
                     "copy content") == 0) {
                restore_fail(RESTORE_EXIT_FILES, "the memory is too short", (long)at);
            }
        }
    }
}
