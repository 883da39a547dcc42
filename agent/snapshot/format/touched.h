/* Finds the pages of its snapshot that a restored process has written to. Later instances get
 * copies of them from the start (snapshot_state_set_ranges).
 *
 * Thread: any. */
#ifndef AGENT_SNAPSHOT_FORMAT_TOUCHED_H
#define AGENT_SNAPSHOT_FORMAT_TOUCHED_H

#include "agent/snapshot/format/layout.h"
#include "common/buffer.h"

/* The limit of pages copied ahead: a standby instance holds them, too. */
constexpr uint64_t SNAPSHOT_TOUCHED_BYTES_MAX = UINT64_C(32) << 20;

/* pagemap: /proc/PID/pagemap of process 1 of an instance made from this checked state. Appends rows
 * of struct snapshot_range to out: those of SNAPSHOT_TOUCHED_BYTES_MAX and SNAPSHOT_RANGES_MAX that
 * come first. Takes a millisecond a hundred MB. NOMEM; NOT_FOUND when the process has ended. */
struct status snapshot_touched_read(int pagemap, struct bytes state, struct buffer *out);

#endif
