/* The free space below which the agent's stores stop writing. The budget's floor is higher, so a
 * store reaches the reserve only if the disk fills during a write. */
#ifndef AGENT_DISK_DISK_RESERVE_H
#define AGENT_DISK_DISK_RESERVE_H

enum { DISK_RESERVE_BYTES = 64 << 20 };

#endif
