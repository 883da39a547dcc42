#include "scheduler/server/deploy/proof_queue.h"
#include "proto/upload_refusal.h"

#include <string.h>
#include <utlist.h>

/* The first entry of the namespace that follows the last one in the order of names. */
static struct proof_entry *entry_choose(const struct proof_queue *q)
{
    struct proof_entry *first = nullptr, *following = nullptr;
    for (struct proof_entry *e = q->entries; e != nullptr; e = e->next) {
        const char *space = e->space->text;
        if (first == nullptr || strcmp(space, first->space->text) < 0) {
            first = e;
        }
        if (strcmp(space, q->last.text) > 0 &&
            (following == nullptr || strcmp(space, following->space->text) < 0)) {
            following = e;
        }
    }
    return following != nullptr ? following : first;
}

static void entry_end(struct proof_queue *q, struct proof_entry *e, struct status s,
                      const char *message)
{
    DL_DELETE(q->entries, e);
    image_proof_free(e->proof);
    e->proof = nullptr;
    e->done(e->data, s, message);
}

/* chunk_store_get removes a damaged chunk, so the client uploads it again. */
static void damaged_remove(const struct proof_queue *q, const struct proof_entry *e)
{
    struct buffer chunk = {};
    (void)!status_is_ok(chunk_store_get(q->chunks, image_proof_chunk(e->proof), &chunk, nullptr));
    buffer_close(&chunk);
}

static void on_thread(void *data)
{
    struct proof_queue *q = data;
    q->status = image_proof_step(q->running->proof, q->chunks, &q->msg);
    if (q->status.code == STATUS_CORRUPT) {
        damaged_remove(q, q->running);
    }
}

static void step_next(struct proof_queue *q);

static void on_done(void *data)
{
    struct proof_queue *q = data;
    struct proof_entry *e = q->running;
    const enum status_code code = q->status.code;
    if (code == STATUS_CORRUPT || code == STATUS_NOT_FOUND) {
        entry_end(q, e, status_of(STATUS_CONFLICT), UPLOAD_INCOMPLETE("image"));
    } else if (code != STATUS_OK || image_proof_is_complete(e->proof)) {
        entry_end(q, e, q->status, code == STATUS_NOMEM ? "out of memory" : q->msg.text);
    } else {
        const struct digests digests = image_proof_take_digests(e->proof);
        if (digests.count > 0) {
            e->take_digests(e->data, digests);
        }
        DL_DELETE(q->entries, e);
        DL_APPEND(q->entries, e);
    }
    q->running = nullptr;
    step_next(q);
}

static void step_next(struct proof_queue *q)
{
    while (q->running == nullptr && q->entries != nullptr) {
        struct proof_entry *e = entry_choose(q);
        q->last = *e->space;
        q->status = status_fail(&q->msg, STATUS_UNAVAILABLE, "%s",
                                q->stopped != nullptr ? "the scheduler is stopping"
                                                      : "cannot start a thread");
        q->offload = (struct offload){.work = on_thread, .done = on_done, .data = q};
        q->running = e;
        if (q->stopped != nullptr || !status_is_ok(offload_start(&q->offload, q->loop, nullptr))) {
            entry_end(q, e, q->status, q->msg.text);
            q->running = nullptr;
        }
    }
    if (q->running == nullptr && q->stopped != nullptr) {
        q->stopped(q->stopped_data);
    }
}

void proof_queue_add(struct proof_queue *q, uv_loop_t *loop, struct chunk_store *chunks,
                     struct proof_entry *e)
{
    if (q->running == nullptr) {
        q->loop = loop;
        q->chunks = chunks;
    }
    DL_APPEND(q->entries, e);
    step_next(q);
}

void proof_queue_stop(struct proof_queue *q, void (*stopped)(void *data), void *data)
{
    q->stopped = stopped;
    q->stopped_data = data;
    step_next(q);
}
