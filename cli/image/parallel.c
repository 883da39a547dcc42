#include "cli/image/parallel.h"

#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>

struct parallel {
    size_t count;
    parallel_task task;
    void *data;
    atomic_size_t next;
    atomic_bool failed;
    struct status status;
    struct errmsg *msg;
};

size_t parallel_cpus(void)
{
    cpu_set_t set;
    const size_t cpus = sched_getaffinity(0, sizeof set, &set) == 0 ? (size_t)CPU_COUNT(&set) : 1;
    return cpus < PARALLEL_THREADS_MAX ? cpus : PARALLEL_THREADS_MAX;
}

static void *tasks_run(void *data)
{
    struct parallel *p = data;
    for (size_t i; !p->failed && (i = atomic_fetch_add(&p->next, 1)) < p->count;) {
        struct errmsg msg = {.text = ""};
        const struct status s = p->task(p->data, i, &msg);
        if (!status_is_ok(s) && !atomic_exchange(&p->failed, true)) {
            p->status = status_fail(p->msg, s.code, "%s", msg.text);
        }
    }
    return nullptr;
}

struct status parallel_run(size_t count, size_t threads, parallel_task task, void *data,
                           struct errmsg *msg)
{
    struct parallel p = {.count = count, .task = task, .data = data, .msg = msg};
    pthread_t others[PARALLEL_THREADS_MAX];
    size_t started = 0;
    while (started + 1 < threads && started + 1 < count && started < PARALLEL_THREADS_MAX &&
           pthread_create(&others[started], nullptr, tasks_run, &p) == 0) {
        started++;
    }
    (void)tasks_run(&p);
    while (started > 0) {
        (void)pthread_join(others[--started], nullptr);
    }
    return p.status;
}
