/* Long work on a thread of its own, so that libuv's few threads stay free for the log's disk. */
#ifndef SCHEDULER_SERVER_BASE_OFFLOAD_H
#define SCHEDULER_SERVER_BASE_OFFLOAD_H

#include "common/status.h"

#include <stdatomic.h>
#include <uv.h>

/* The caller's memory until `done` was called; zeros but for the functions and data. */
struct offload {
    void (*work)(void *data);  /* on the thread */
    void (*awake)(void *data); /* on the loop, after offload_wake; may be NULL */
    void (*done)(void *data);  /* on the loop, exactly once, the last */
    void *data;
    uv_thread_t thread;
    uv_async_t async;
    atomic_bool ended;
    bool joined;
};

/* Starts `work` on a thread of its own. After UNAVAILABLE, `done` is not called. If only the thread
 * cannot be created, `done` is called without `work`: preset the work's result to a failure. */
struct status offload_start(struct offload *o, uv_loop_t *loop, struct errmsg *msg);
/* Makes the loop call `awake` soon; called from the thread. */
void offload_wake(struct offload *o);

#endif
