#include "scheduler/server/deploy/chunk_tasks.h"

#include "common/check.h"

#include <utlist.h>

static void on_thread(void *data)
{
    struct chunk_tasks *q = data;
    for (size_t i = 0; i < q->batch_count; i++) {
        q->batch[i]->work(q->batch[i]->data);
    }
}

static void on_thread_stopping(void *)
{
}

static void batch_start(struct chunk_tasks *q);

static void on_done(void *data)
{
    struct chunk_tasks *q = data;
    for (size_t i = 0; i < q->batch_count; i++) {
        q->batch[i]->done(q->batch[i]->data);
    }
    q->batch_count = 0;
    batch_start(q);
}

static void batch_start(struct chunk_tasks *q)
{
    if (q->batch_count > 0) {
        return;
    }
    while (q->waiting != nullptr && q->batch_count < CHUNK_TASKS_BATCH_MAX) {
        struct chunk_task *task = q->waiting;
        DL_DELETE(q->waiting, task);
        q->batch[q->batch_count++] = task;
    }
    if (q->batch_count > 0) {
        q->offload =
            (struct offload){.work = q->stopped == nullptr ? on_thread : on_thread_stopping,
                             .done = on_done,
                             .data = q};
        /* Only the first async handle of a loop needs a descriptor, and uv_loop_init makes it. */
        CHECK(status_is_ok(offload_start(&q->offload, q->loop, nullptr)));
    } else if (q->stopped != nullptr) {
        q->stopped(q->stopped_data);
    }
}

void chunk_tasks_add(struct chunk_tasks *q, struct chunk_task *task)
{
    DL_APPEND(q->waiting, task);
    batch_start(q);
}

void chunk_tasks_stop(struct chunk_tasks *q, void (*stopped)(void *data), void *data)
{
    q->stopped = stopped;
    q->stopped_data = data;
    batch_start(q);
}
