/* How much of a disk may be used: what fills up leaves room for the log beside it.
 *
 * Thread: any. */
#ifndef COMMON_STORE_DISK_SPACE_H
#define COMMON_STORE_DISK_SPACE_H

#include "common/status.h"

#include <stdint.h>

/* The part of an agent's floor that takes the place of raft.free_min. No store writes below it. */
enum { DISK_RESERVE_BYTES = 64 << 20 };

struct disk_room {
    uint64_t free_bytes;
    uint64_t least_bytes; /* that should stay free */
};

/* Is less free on the descriptor's file system than bytes_min, or than a twentieth of it when that
 * is less? out is filled in when so. A file system that does not tell has room. */
bool disk_is_short(int fd, uint64_t bytes_min, struct disk_room *out);

/* The free space that chunks, payloads and backups leave on a scheduler's disk. It is above
 * raft.free_min, so that they are refused before the Raft log is. */
uint64_t disk_floor_bytes(uint64_t total_bytes, uint64_t raft_free_min);
/* LIMIT if writing so many bytes would leave less than the floor on the directory's filesystem. A
 * filesystem that reports no size passes. */
struct status disk_floor_check(const char *directory, uint64_t raft_free_min, uint64_t bytes,
                               struct errmsg *msg);
/* The free space below which the alert disk_low fires, for a disk whose refusals begin at the
 * floor. */
uint64_t disk_alert_bytes(uint64_t total_bytes, uint64_t floor_bytes);

#endif
