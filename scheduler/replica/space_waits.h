/* Makes raft_uv wait for disk space. libraft cannot continue after a failed write (guard.h), but it
 * tolerates a slow write. So the four operations with which raft_uv takes space are replaced
 * (libraft/02-disk-hooks.patch), and on a worker thread they are repeated until they succeed.
 *
 * Entries go to segments that were allocated earlier, and terms and votes are overwritten in place.
 * So a member whose next segment waits still votes, and stores up to two segments of entries.
 *
 * Thread: the loop's. The state is that of the process, since a scheduler has one replica. */
#ifndef SCHEDULER_REPLICA_SPACE_WAITS_H
#define SCHEDULER_REPLICA_SPACE_WAITS_H

#include <uv.h>

/* From now on, the writes of other threads wait for space. */
void space_waits_start(void);
/* Undoes space_waits_start. Writes that wait then fail with ENOSPC. */
void space_waits_stop(void);
/* Whether a write waits for space. */
bool space_waits_any(void);

/* For struct raft_uv_os; any thread. */
int space_waits_fallocate(int fd, off_t offset, off_t bytes);
ssize_t space_waits_write(int fd, const uv_buf_t *bufs, unsigned count, int64_t offset);
int space_waits_open(const char *path, int flags, int mode, int *fd);
int space_waits_rename(const char *from, const char *to);

#endif
