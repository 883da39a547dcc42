#include "scheduler/server/deploy/chunk_counter.h"

#include "common/log.h"
#include "common/mem.h"
#include "scheduler/server/base/offload.h"

enum { RETRY_US = 10 * 1000000 };

struct chunk_counter {
    struct offload offload;
    bool running;
    atomic_bool canceled;
    struct status status;
    struct errmsg msg;
    uint64_t next_us; /* no thread starts before */
    void (*stopped)(struct server *s);
};

static void on_thread(void *data)
{
    struct server *s = data;
    struct chunk_counter *c = s->chunk_counter;
    c->status = chunk_store_count(s->chunks, &c->canceled, &c->msg);
}

static void on_done(void *data)
{
    struct server *s = data;
    struct chunk_counter *c = s->chunk_counter;
    c->running = false;
    if (c->stopped != nullptr) {
        chunk_counter_stop(s, c->stopped);
    } else if (status_is_ok(c->status)) {
        LOG_INFO("stored chunks counted", LOG_UINT("bytes", chunk_store_bytes(s->chunks)));
    } else {
        LOG_ERROR("cannot count the stored chunks", LOG_STR("why", c->msg.text));
        c->next_us = server_now(s).mono_us + RETRY_US;
    }
}

void chunk_counter_tick(struct server *s)
{
    if (chunk_store_is_counted(s->chunks)) {
        return;
    }
    if (s->chunk_counter == nullptr) {
        s->chunk_counter = mem_zalloc(1, sizeof *s->chunk_counter);
    }
    struct chunk_counter *c = s->chunk_counter;
    if (c == nullptr || c->running || server_now(s).mono_us < c->next_us) {
        return;
    }
    c->status = status_fail(&c->msg, STATUS_UNAVAILABLE, "cannot start a thread");
    c->offload = (struct offload){.work = on_thread, .done = on_done, .data = s};
    c->running = status_is_ok(offload_start(&c->offload, s->loop, nullptr));
}

void chunk_counter_stop(struct server *s, void (*next)(struct server *s))
{
    struct chunk_counter *c = s->chunk_counter;
    if (c != nullptr && c->running) {
        c->canceled = true;
        c->stopped = next;
        return;
    }
    mem_free(c);
    s->chunk_counter = nullptr;
    next(s);
}
