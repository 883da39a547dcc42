/* Work on another thread, through the host: libraft's (encoding a snapshot) and ours (freeing what
 * would take long). Counted, so that closing can wait for libraft's: its completion may begin a
 * write, which a closed disk would not take.
 *
 * Thread: the loop's; the work itself runs on another. */
#ifndef SCHEDULER_REPLICA_TASKS_H
#define SCHEDULER_REPLICA_TASKS_H

#include "scheduler/replica/guard.h"

struct tasks {
    struct raft_io *io;
    struct guard *guard;
    int (*begin)(struct raft_io *io, struct raft_io_async_work *req, raft_io_async_work_cb cb);
    unsigned running;
    bool ended; /* no thread is used any more: all work is done at once, on the calling thread */
};

/* Buffers to free together with their array. */
struct tasks_garbage {
    struct raft_buffer *bufs;
    size_t count;
};

/* Takes over the host's async_work, before it is replaced. */
void tasks_init(struct tasks *w, struct raft_io *io, struct guard *guard);
/* Ends the use of other threads. Called from the loop, when libraft is about to be closed. */
void tasks_end(struct tasks *w);

/* Runs libraft's request; `done` is called on the loop after it and before its callback. */
[[nodiscard]] int tasks_run(struct tasks *w, struct raft_io_async_work *req,
                            raft_io_async_work_cb cb, void (*done)(void *data, int status),
                            void *data);
/* Frees the buffers on another thread; on this one when they are few bytes or no thread can be
 * used. */
void tasks_free(struct tasks *w, struct tasks_garbage garbage);

#endif
