#include "scheduler/replica/tasks.h"

#include "common/check.h"
#include "common/mem.h"

enum { FREE_HERE_BYTES_MAX = 1 << 20 };

void tasks_init(struct tasks *w, struct raft_io *io, struct guard *guard)
{
    CHECK(io->async_work != nullptr);
    *w = (struct tasks){.io = io, .guard = guard, .begin = io->async_work};
}

void tasks_end(struct tasks *w)
{
    w->ended = true;
}

struct task {
    struct raft_io_async_work req;
    struct tasks *tasks;
    struct raft_io_async_work *user;
    raft_io_async_work_cb cb;
    void (*done)(void *data, int status);
    void *data;
};

static int work_run(struct raft_io_async_work *req)
{
    struct task *k = req->data;
    return k->user->work(k->user);
}

static void work_done(struct raft_io_async_work *req, int status)
{
    struct task *k = req->data;
    CHECK(k->tasks->running > 0);
    k->tasks->running--;
    k->done(k->data, status);
    guard_enter(k->tasks->guard);
    k->cb(k->user, status);
    guard_leave(k->tasks->guard);
    mem_free(k);
}

int tasks_run(struct tasks *w, struct raft_io_async_work *req, raft_io_async_work_cb cb,
              void (*done)(void *data, int status), void *data)
{
    struct task *k = w->ended ? nullptr : mem_zalloc(1, sizeof *k);
    if (k == nullptr) {
        return w->ended ? RAFT_CANCELED : RAFT_NOMEM;
    }
    *k = (struct task){.tasks = w, .user = req, .cb = cb, .done = done, .data = data};
    k->req.data = k;
    k->req.work = work_run;
    int rv = w->begin(w->io, &k->req, work_done);
    if (rv != 0) {
        mem_free(k);
        return rv;
    }
    w->running++;
    return 0;
}

static void garbage_free(struct tasks_garbage garbage)
{
    for (size_t i = 0; i < garbage.count; i++) {
        mem_free(garbage.bufs[i].base);
    }
    mem_free(garbage.bufs);
}

struct freeing {
    struct raft_io_async_work req;
    struct tasks *tasks;
    struct tasks_garbage garbage;
};

static int freeing_run(struct raft_io_async_work *req)
{
    struct freeing *f = req->data;
    garbage_free(f->garbage);
    f->garbage = (struct tasks_garbage){};
    return 0;
}

static void freeing_done(struct raft_io_async_work *req, int status)
{
    struct freeing *f = req->data;
    (void)status; /* canceled: nothing has been freed yet */
    CHECK(f->tasks->running > 0);
    f->tasks->running--;
    garbage_free(f->garbage);
    mem_free(f);
}

void tasks_free(struct tasks *w, struct tasks_garbage garbage)
{
    size_t bytes = 0;
    for (size_t i = 0; i < garbage.count; i++) {
        bytes += garbage.bufs[i].len;
    }
    bool here = w->ended || bytes <= FREE_HERE_BYTES_MAX;
    struct freeing *f = here ? nullptr : mem_zalloc(1, sizeof *f);
    if (f != nullptr) {
        f->req.data = f;
        f->req.work = freeing_run;
        f->tasks = w;
        f->garbage = garbage;
        if (w->begin(w->io, &f->req, freeing_done) == 0) {
            w->running++;
            return;
        }
    }
    mem_free(f);
    garbage_free(garbage);
}
