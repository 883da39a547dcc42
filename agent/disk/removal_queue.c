#include "agent/disk/removal_queue.h"

#include "common/check.h"
#include "common/mem.h"

#include <utlist.h>

struct queued_removal {
    uv_work_t work;
    uv_loop_t *loop;
    uv_work_t *request;
    const void *subject;
    uv_work_cb run;
    uv_after_work_cb done;
    bool begun;
    struct queued_removal *prev, *next;
};

/* All stores share the queue, as they share the process's thread pool. */
static thread_local struct queued_removal *queue;

static void on_work(uv_work_t *work)
{
    const struct queued_removal *r = work->data;
    r->run(r->request);
}

static void on_work_done(uv_work_t *work, int status);

static void next_begin(uv_loop_t *loop)
{
    struct queued_removal *first = nullptr;
    for (struct queued_removal *r = queue; r != nullptr; r = r->next) {
        if (r->loop == loop && r->begun) {
            return;
        }
        first = first == nullptr && r->loop == loop ? r : first;
    }
    if (first != nullptr) {
        first->begun = true;
        CHECK(uv_queue_work(loop, &first->work, on_work, on_work_done) == 0);
    }
}

static void on_work_done(uv_work_t *work, int status)
{
    struct queued_removal *r = work->data;
    DL_DELETE(queue, r);
    next_begin(r->loop);
    r->done(r->request, status);
    mem_free(r);
}

void removal_queue_add(uv_loop_t *loop, uv_work_t *request, const void *subject, uv_work_cb run,
                       uv_after_work_cb done)
{
    struct queued_removal *r = mem_alloc(sizeof *r);
    if (r == nullptr) { /* A removal out of turn is better than none. */
        CHECK(uv_queue_work(loop, request, run, done) == 0);
        return;
    }
    *r = (struct queued_removal){.work = {.data = r},
                                 .loop = loop,
                                 .request = request,
                                 .subject = subject,
                                 .run = run,
                                 .done = done};
    DL_APPEND(queue, r);
    next_begin(loop);
}

void removal_queue_hurry(const void *subject)
{
    struct queued_removal *r;
    DL_SEARCH_SCALAR(queue, r, subject, subject);
    if (r != nullptr) {
        DL_DELETE(queue, r);
        DL_PREPEND(queue, r);
    }
}
