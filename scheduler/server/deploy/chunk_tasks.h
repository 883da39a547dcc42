/* Runs short pieces of work on the chunk store on a thread, in order and in batches.
 *
 *     chunk_tasks_add -> work, on the thread -> done, on the loop
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_CHUNK_TASKS_H
#define SCHEDULER_SERVER_DEPLOY_CHUNK_TASKS_H

#include "scheduler/server/base/offload.h"

enum { CHUNK_TASKS_BATCH_MAX = 16 };

/* The owner's memory, from chunk_tasks_add until `done`. */
struct chunk_task {
    void (*work)(void *data); /* skipped during a stop, and when no thread can be started */
    void (*done)(void *data); /* exactly once, later; it may add tasks */
    void *data;
    struct chunk_task *prev, *next;
};

/* Empty when all but the loop is zero. */
struct chunk_tasks {
    uv_loop_t *loop;
    struct chunk_task *waiting;
    struct chunk_task *batch[CHUNK_TASKS_BATCH_MAX];
    size_t batch_count; /* 0: no thread runs */
    struct offload offload;
    void (*stopped)(void *data);
    void *stopped_data;
};

void chunk_tasks_add(struct chunk_tasks *q, struct chunk_task *task);
/* Ends all tasks, and calls `stopped` once no thread runs. */
void chunk_tasks_stop(struct chunk_tasks *q, void (*stopped)(void *data), void *data);

#endif
