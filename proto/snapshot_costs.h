/* What the leader and the agents assume about a memory snapshot when they weigh memory against
 * waiting. Only the ratios matter, so these are constants rather than measurements.
 *
 * Thread: any; no state. */
#ifndef PROTO_SNAPSHOT_COSTS_H
#define PROTO_SNAPSHOT_COSTS_H

#include <stdint.h>

enum {
    SNAPSHOT_RESTORE_US = 5000, /* a start from an open snapshot */
    STANDBY_START_US = 1000,
    STANDBY_BYTES = 1100 << 10, /* that a standby cell has for itself */
};

/* The time to read a snapshot from the disk and decrypt it. */
static inline uint64_t snapshot_open_us(uint64_t bytes)
{
    return 20000 + bytes / 600;
}

#endif
