/* Replaces operations of raft_uv that would delay commits (libraft/02-disk-hooks.patch):
 *   - On the loop, raft_uv destroys a segment's kernel AIO context when the segment is full or a
 *     snapshot is taken. The kernel then waits 25 to 40 ms for an RCU grace period. So the context
 *     is only noted, and the host has another thread destroy it.
 *   - On a worker, it syncs a whole snapshot, and the log's writes wait behind that. So the file is
 *     first written back in pieces.
 *   - On a worker, it allocates a segment without writing it. The first write of each block then
 *     waits for the file system's journal. So the segment is filled with zeros.
 *
 * Thread: contexts are noted per thread, and the thread that runs raft_uv takes them. */
#ifndef SCHEDULER_REPLICA_UV_WORKAROUNDS_H
#define SCHEDULER_REPLICA_UV_WORKAROUNDS_H

#include <stddef.h>
#include <sys/types.h>

/* what is allocated at once and is a log segment */
enum { UV_WORKAROUNDS_SEGMENT_BYTES = 1 << 20 };
/* Contexts noted per thread; further contexts are destroyed at once. */
enum { UV_WORKAROUNDS_MAX = 32 };

struct uv_workarounds {
    unsigned long contexts[UV_WORKAROUNDS_MAX]; /* of kernel AIO */
    size_t contexts_count;
};

/* Counts a host on this thread. Ends are noted while at least one host is counted. */
void uv_workarounds_enter(void);
void uv_workarounds_leave(void);
/* Moves the noted ends of this thread to `out`; false when there are none. */
bool uv_workarounds_take(struct uv_workarounds *out);
/* Destroys the contexts; waits for the kernel. *ends is empty then. Any thread. */
void uv_workarounds_finish(struct uv_workarounds *ends);

/* For struct raft_uv_os: 0 or a negated errno. */
int uv_workarounds_io_destroy(unsigned long context);
int uv_workarounds_fsync(int fd);
int uv_workarounds_fallocate(int fd, off_t offset, off_t bytes);

#endif
