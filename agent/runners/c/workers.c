#include "agent/runners/c/workers.h"

#include "common/check.h"
#include "common/mem.h"

#include <inttypes.h>
#include <string.h>

void workers_send(struct workers *p, const struct runner_frame *frame)
{
    (void)pthread_mutex_lock(&p->send_lock);
    struct status s = channel_send(p->channel, frame);
    (void)pthread_mutex_unlock(&p->send_lock);
    if (!status_is_ok(s)) {
        (void)pthread_mutex_lock(&p->lock);
        p->send_failed = true;
        (void)pthread_mutex_unlock(&p->lock);
        channel_interrupt(p->channel->fd);
    }
}

/* Under the lock: the next job of the queue, NULL when the workers stop. */
static struct worker_job *queue_take(struct workers *p)
{
    while (p->head == nullptr && !p->stopping) {
        p->idle_count++;
        (void)pthread_cond_wait(&p->queued, &p->lock);
        p->idle_count--;
    }
    struct worker_job *j = p->head;
    if (j == nullptr) {
        return nullptr;
    }
    CHECK(j->now == JOB_QUEUED);
    p->head = j->next;
    if (p->head == nullptr) {
        p->tail = &p->head;
    }
    p->queued_count--;
    j->now = JOB_RUNNING;
    return j;
}

static void job_release(struct workers *p, struct worker_job *j)
{
    if (j->input.capacity > CALL_KEPT_BYTES_MAX) {
        buffer_close(&j->input);
    }
    j->now = JOB_FREE;
    j->next = p->free;
    p->free = j;
    p->busy_count--;
    (void)pthread_cond_signal(&p->done);
}

static void *worker_main(void *arg)
{
    struct workers *p = arg;
    (void)pthread_mutex_lock(&p->lock);
    for (;;) {
        struct worker_job *j = queue_take(p);
        if (j == nullptr) {
            break;
        }
        (void)pthread_mutex_unlock(&p->lock);
        struct runner_frame result = call_run(&j->call, p->handler);
        (void)pthread_mutex_lock(&p->lock);
        j->now = JOB_ANSWERING;
        (void)pthread_mutex_unlock(&p->lock);
        workers_send(p, &result);
        (void)pthread_mutex_lock(&p->lock);
        job_release(p, j);
    }
    (void)pthread_mutex_unlock(&p->lock);
    return nullptr;
}

struct status workers_open(struct workers *p, struct channel *channel, skep_handler *handler,
                           void *context, unsigned threads_max)
{
    CHECK(threads_max > 0);
    CHECK(threads_max <= SKEP_CONCURRENCY_MAX);
    unsigned jobs_count = 2 * threads_max;
    *p = (struct workers){.channel = channel, .handler = handler, .threads_max = threads_max};
    p->tail = &p->head;
    p->jobs = mem_zalloc(jobs_count, sizeof *p->jobs);
    p->threads = mem_zalloc(threads_max, sizeof *p->threads);
    (void)pthread_mutex_init(&p->send_lock, nullptr);
    (void)pthread_mutex_init(&p->lock, nullptr);
    (void)pthread_cond_init(&p->queued, nullptr);
    (void)pthread_cond_init(&p->done, nullptr);
    bool enough = p->jobs != nullptr && p->threads != nullptr;
    while (enough && p->jobs_count < jobs_count) {
        struct worker_job *j = &p->jobs[p->jobs_count];
        enough = call_state_open(&j->state, channel, &p->send_lock);
        if (enough) {
            j->call = (struct skep_call){.context = context, .state = &j->state};
            j->next = p->free;
            p->free = j;
            p->jobs_count++;
        }
    }
    if (!enough) {
        workers_close(p);
        return status_of(STATUS_NOMEM);
    }
    return status_ok();
}

void workers_close(struct workers *p)
{
    for (unsigned i = 0; i < p->jobs_count; i++) {
        call_notify(&p->jobs[i].state, (struct channel_news){.ended = true});
    }
    (void)pthread_mutex_lock(&p->lock);
    while (p->busy_count > 0) {
        (void)pthread_cond_wait(&p->done, &p->lock);
    }
    p->stopping = true;
    (void)pthread_cond_broadcast(&p->queued);
    (void)pthread_mutex_unlock(&p->lock);
    for (unsigned i = 0; i < p->threads_count; i++) {
        (void)pthread_join(p->threads[i], nullptr);
    }
    for (unsigned i = 0; i < p->jobs_count; i++) {
        call_state_close(&p->jobs[i].state);
        buffer_close(&p->jobs[i].input);
    }
    mem_free(p->jobs);
    mem_free(p->threads);
    (void)pthread_cond_destroy(&p->done);
    (void)pthread_cond_destroy(&p->queued);
    (void)pthread_mutex_destroy(&p->lock);
    (void)pthread_mutex_destroy(&p->send_lock);
    p->jobs = nullptr;
    p->threads = nullptr;
}

/* Under the lock: the job that has not answered yet. */
static struct worker_job *job_find(struct workers *p, uint64_t id)
{
    for (unsigned i = 0; i < p->jobs_count; i++) {
        struct worker_job *j = &p->jobs[i];
        if ((j->now == JOB_QUEUED || j->now == JOB_RUNNING) && j->call.id == id) {
            return j;
        }
    }
    return nullptr;
}

/* Under the lock: makes sure that a thread will take one more job. False when no thread exists and
 * none can be made. */
static bool thread_ensure(struct workers *p)
{
    if (p->queued_count < p->idle_count || p->threads_count == p->threads_max) {
        return true;
    }
    if (pthread_create(&p->threads[p->threads_count], nullptr, worker_main, p) == 0) {
        p->threads_count++;
    }
    return p->threads_count > 0;
}

/* Under the lock. NULL when it was queued, the reason when not. */
static const char *invoke_locked(struct workers *p, const struct runner_frame *frame)
{
    struct worker_job *j = p->free;
    if (j == nullptr) {
        return "more concurrent invocations than the runner offered";
    }
    j->input.size = 0;
    if (!status_is_ok(buffer_append(&j->input, frame->data.data, frame->data.size))) {
        return "no memory for the input";
    }
    if (!thread_ensure(p)) {
        return "no thread can be created";
    }
    p->free = j->next;
    j->next = nullptr;
    call_begin(&j->call, frame, j->input.data);
    j->now = JOB_QUEUED;
    p->busy_count++;
    p->queued_count++;
    *p->tail = j;
    p->tail = &j->next;
    (void)pthread_cond_signal(&p->queued);
    return nullptr;
}

void workers_invoke(struct workers *p, const struct runner_frame *frame)
{
    (void)pthread_mutex_lock(&p->lock);
    bool known = job_find(p, frame->id) != nullptr;
    const char *refused = known ? nullptr : invoke_locked(p, frame);
    (void)pthread_mutex_unlock(&p->lock);
    if (known) {
        channel_log("skep-runner: invocation %" PRIu64 " is already running", frame->id);
    }
    if (refused != nullptr) {
        struct runner_frame result = call_refuse(frame->id, STATUS_LIMIT, refused);
        workers_send(p, &result);
    }
}

void workers_notify(struct workers *p, uint64_t id, struct channel_news news)
{
    (void)pthread_mutex_lock(&p->lock);
    struct worker_job *j = job_find(p, id);
    if (j != nullptr) {
        call_notify(&j->state, news);
    }
    (void)pthread_mutex_unlock(&p->lock);
}

void workers_answer(struct workers *p, const struct runner_frame *answer)
{
    for (unsigned i = 0; i < p->jobs_count && !call_answer(&p->jobs[i].state, answer); i++) {
    }
}
