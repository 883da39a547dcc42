/* The part of a process besides its memory and its descriptors: threads, signals, timers, and the
 * kernel's notes about its address space.
 *
 * Thread: the one that froze the process. */
#ifndef AGENT_SNAPSHOT_CHECKPOINT_PROCESS_H
#define AGENT_SNAPSHOT_CHECKPOINT_PROCESS_H

#include "agent/snapshot/checkpoint/frozen.h"
#include "agent/snapshot/format/state.h"

/* Refuses a process with state that cannot be carried: pending signals, POSIX timers. UNSUPPORTED
 * names it. */
struct status process_refuse(const struct frozen *f, struct errmsg *msg);

/* Adds rows for threads, signals and the auxiliary vector, and fills the header's fields. The
 * header's pid is there already. Call it between frozen_borrow and frozen_return. */
struct status process_write(struct frozen *f, struct snapshot_draft *d, struct errmsg *msg);

#endif
