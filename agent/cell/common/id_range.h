/* Gives a cell CELL_IDS host IDs that no other cell of the host has.
 *
 * A range is in use while its bytes of ID_RANGE_LOCKS are locked. The cell's supervisor holds that
 * lock, so it covers every agent of the host, and outlives an agent's restart.
 *
 * Thread: any; no shared state. */
#ifndef AGENT_CELL_COMMON_ID_RANGE_H
#define AGENT_CELL_COMMON_ID_RANGE_H

#include "agent/cell/common/cell.h"

#define ID_RANGE_LOCKS "/run/skep-id-ranges"
#define ID_RANGES_FULL "all ranges of the node's cells.id_ranges are in use"
/* The range that volumes store for an instance's further users. No process runs with these IDs:
 * systemd reserves them for the files of containers. */
constexpr uint32_t ID_RANGE_STORED = 0x7ffe0000;
/* The users of namespaces (agent/cell/namespace_user.h) follow that range. */
constexpr uint32_t ID_NAMESPACES_FIRST = 0x7fff0000;
enum { ID_NAMESPACES_COUNT = 65535, ID_NOBODY = 65534 };

/* Whether `count` ranges from `first` on are valid IDs, without root and the two ranges above. */
static inline bool id_ranges_are_valid(uint32_t first, uint32_t count)
{
    const uint64_t end = first + (uint64_t)count * CELL_IDS;
    return first >= CELL_IDS && end < UINT32_MAX &&
           (end <= ID_RANGE_STORED || first >= ID_NAMESPACES_FIRST + ID_NAMESPACES_COUNT);
}

/* Opens ID_RANGE_LOCKS. Returns -1 and errno on failure. */
int id_range_locks_open(void);
/* Removes ID_RANGE_LOCKS, unless a range is in use. */
void id_range_locks_remove(void);
/* Takes a random free range, until locks_fd is closed. LIMIT if all are in use. */
struct status id_range_take(int locks_fd, uint32_t first, uint32_t count, uint32_t *first_id,
                            struct errmsg *msg);

#endif
