/* What the memory of a restored process was before its snapshot. All of it is private maps of the
 * snapshot's memory file, but some was anonymous and some a file's. skep-restore leaves the state
 * mapped that says so (SNAPSHOT_STATE_AT). The process can change it, to nobody's harm but its own.
 *
 * Thread: the sentry's only one. */
#ifndef AGENT_CELL_SENTRY_ORIGIN_H
#define AGENT_CELL_SENTRY_ORIGIN_H

#include "agent/cell/sentry/memory.h"

/* Takes out of these maps of memory files what was a file's: how many are left, in order. -ENOENT:
 * the process has started another program, and nothing of it is the snapshot's. */
int origin_leave_files(const struct guest *g, struct memory_map maps[MEMORY_MAPS_MAX], int count);

/* How long the process, or the asking thread alone, had computed before its snapshot. */
struct origin_times {
    uint64_t user_us, system_us;
    pid_t process; /* of the machine: who asked */
};
/* False: it began later. */
bool origin_times(const struct guest *g, bool thread, struct origin_times *out);

#endif
