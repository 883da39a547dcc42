#include "common/store/disk_space.h"

#include "common/disk_fault.h"

#include <inttypes.h>
#include <sys/statvfs.h>

enum { LEAST_FRACTION = 20, MARGIN_FRACTION = 32 };

bool disk_is_short(int fd, uint64_t bytes_min, struct disk_room *out)
{
    struct statvfs st;
    if (bytes_min == 0 || fstatvfs(fd, &st) != 0) {
        return false;
    }
    uint64_t free_bytes = disk_fault_free((uint64_t)st.f_bavail * st.f_frsize);
    uint64_t part = (uint64_t)st.f_blocks * st.f_frsize / LEAST_FRACTION;
    uint64_t least = part < bytes_min ? part : bytes_min;
    if (free_bytes >= least) {
        return false;
    }
    disk_fault_count_full();
    *out = (struct disk_room){.free_bytes = free_bytes, .least_bytes = least};
    return true;
}

static uint64_t margin_bytes(uint64_t total_bytes, uint64_t bytes_max)
{
    const uint64_t part = total_bytes / MARGIN_FRACTION;
    return part < bytes_max ? part : bytes_max;
}

uint64_t disk_floor_bytes(uint64_t total_bytes, uint64_t raft_free_min)
{
    return raft_free_min + margin_bytes(total_bytes, UINT64_C(320) << 20);
}

struct status disk_floor_check(const char *directory, uint64_t raft_free_min, uint64_t bytes,
                               struct errmsg *msg)
{
    struct statvfs st;
    if (statvfs(directory, &st) != 0 || st.f_blocks == 0) {
        return status_ok();
    }
    const uint64_t free_bytes = disk_fault_free((uint64_t)st.f_bavail * st.f_frsize);
    const uint64_t floor = disk_floor_bytes((uint64_t)st.f_blocks * st.f_frsize, raft_free_min);
    if (free_bytes >= floor + bytes) {
        return status_ok();
    }
    disk_fault_count_full();
    return status_fail(msg, STATUS_LIMIT,
                       "the disk has only %" PRIu64 " MiB free at %s, and %" PRIu64
                       " MiB must stay free",
                       free_bytes >> 20, directory, floor >> 20);
}

uint64_t disk_alert_bytes(uint64_t total_bytes, uint64_t floor_bytes)
{
    return floor_bytes + margin_bytes(total_bytes, UINT64_C(4) << 30);
}
