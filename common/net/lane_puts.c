#include "common/net/lane_puts.h"

#include "common/check.h"
#include "common/mem.h"
#include "common/net/mailbox.h"

#include <string.h>
#include <utlist.h>

enum {
    WORKERS = 8,
    WINDOW = 16, /* unanswered chunks on one lane */
    ADDRESS_BYTES = 272,
    SILENCE_MS = 20 * 1000,
};
constexpr uint64_t IDLE_NS = 2000000000;   /* until an unused lane is closed */
constexpr uint64_t PAUSE_NS = 60000000000; /* after a dial without an answer */

struct lane_put_item {
    struct letter letter; /* first, so that a letter is its item */
    struct lane_put_item *prev, *next;
    char address[ADDRESS_BYTES];
    struct lane_request request;
    struct lane_put_tag tag;
    bool stored;
    uint8_t chunk[];
};

/* Belongs to its thread, except that `peer` and changes of `canceled` need the lock. */
struct lane_put_worker {
    struct lane_puts *puts;
    uv_thread_t thread;
    uint64_t peer;        /* of the window */
    atomic_bool canceled; /* The window is given up. */
    struct lane *lane;
    char address[ADDRESS_BYTES];
    bool proven;                  /* The lane has stored a chunk. */
    struct lane_put_item *window; /* the oldest first */
    size_t count, written;
};

struct lane_puts {
    struct lanes *lanes;
    lane_put_done done;
    void *data;
    uv_async_t wake;
    struct mailbox finished;
    size_t count; /* of all items */
    struct lane_put_worker workers[WORKERS];
    size_t workers_count;
    atomic_bool closing;
    uv_mutex_t lock; /* for the rest */
    uv_cond_t added;
    struct lane_put_item *queue;
    struct digest failed_ticket;
    uint64_t pause_until_ns;
};

/* ---- On a worker's thread ---- */

static void lane_drop(struct lane_put_worker *w)
{
    lane_close(w->lane);
    w->lane = nullptr;
    w->proven = false;
    w->written = 0;
}

/* The caller holds the lock. */
static bool has_failed(const struct lane_puts *p, const struct digest *ticket)
{
    return digest_compare(ticket, &p->failed_ticket) == 0 || uv_hrtime() < p->pause_until_ns;
}

static bool is_same_upload(const struct lane_put_item *a, const struct lane_put_item *b)
{
    return a->tag.peer == b->tag.peer && digest_compare(&a->request.owner, &b->request.owner) == 0;
}

/* A refusal ends the lane, so a window has the chunks of one upload. The caller holds the lock. */
static void window_fill(struct lane_put_worker *w)
{
    struct lane_puts *p = w->puts;
    while (p->queue != nullptr && w->count < WINDOW) {
        struct lane_put_item *i = p->queue;
        if (w->window != nullptr && !is_same_upload(i, w->window)) {
            return;
        }
        DL_DELETE(p->queue, i);
        if (has_failed(p, &i->request.owner)) {
            mailbox_put(&p->finished, &i->letter);
        } else {
            if (w->window == nullptr) {
                w->peer = i->tag.peer;
                w->canceled = p->closing;
            }
            DL_APPEND(w->window, i);
            w->count++;
        }
    }
}

/* Returns with an empty window when the lane has been idle for long, or at the end. */
static void window_await(struct lane_put_worker *w)
{
    struct lane_puts *p = w->puts;
    bool idle = false;
    uv_mutex_lock(&p->lock);
    window_fill(w);
    while (w->count == 0 && !p->closing && !idle) {
        if (w->lane != nullptr) {
            idle = uv_cond_timedwait(&p->added, &p->lock, IDLE_NS) != 0;
        } else {
            uv_cond_wait(&p->added, &p->lock);
        }
        window_fill(w);
    }
    uv_mutex_unlock(&p->lock);
}

static void oldest_finish(struct lane_put_worker *w, bool stored)
{
    struct lane_puts *p = w->puts;
    struct lane_put_item *i = w->window;
    DL_DELETE(w->window, i);
    w->count--;
    i->stored = stored;
    if (!stored) {
        uv_mutex_lock(&p->lock);
        p->failed_ticket = i->request.owner;
        uv_mutex_unlock(&p->lock);
    }
    mailbox_put(&p->finished, &i->letter);
}

static struct status dial(struct lane_put_worker *w)
{
    struct lane_puts *p = w->puts;
    memcpy(w->address, w->window->address, sizeof w->address);
    const struct lane_target target = {.address = w->address,
                                       .expect = {.role = ROLE_SCHEDULER},
                                       .silence_ms = SILENCE_MS,
                                       .canceled = &w->canceled};
    const struct status s = lane_dial(&w->lane, p->lanes, &target, nullptr);
    if (s.code == STATUS_TIMEOUT) {
        uv_mutex_lock(&p->lock);
        p->pause_until_ns = uv_hrtime() + PAUSE_NS;
        uv_mutex_unlock(&p->lock);
    }
    return s;
}

/* Sends the window's new chunks, and takes one answer. */
static struct status exchange(struct lane_put_worker *w)
{
    if (w->canceled) {
        return status_of(STATUS_CANCELED);
    }
    if (strcmp(w->address, w->window->address) != 0) {
        lane_drop(w);
    }
    if (w->lane == nullptr) {
        TRY(dial(w));
    }
    size_t place = 0;
    for (const struct lane_put_item *i = w->window; i != nullptr; i = i->next, place++) {
        if (place >= w->written) {
            TRY(lane_request_write(w->lane, &i->request, bytes_of(i->chunk, i->request.size),
                                   nullptr));
        }
    }
    struct lane_answer answer;
    struct buffer ignored = {};
    const struct status read = lane_answer_read(w->lane, &answer, &ignored, nullptr);
    buffer_close(&ignored);
    TRY(read);
    w->proven = answer.code == STATUS_OK;
    if (answer.code != STATUS_OK) {
        return status_of(answer.code);
    }
    oldest_finish(w, true);
    w->written = w->count;
    return status_ok();
}

/* A scheduler ends a lane with its ticket, so a lane of an earlier ticket gets a second dial. */
static void failure_take(struct lane_put_worker *w, struct status why)
{
    const bool redials = w->proven && why.code == STATUS_UNAVAILABLE;
    lane_drop(w);
    while (!redials && w->window != nullptr) {
        oldest_finish(w, false);
    }
}

static void on_thread(void *data)
{
    struct lane_put_worker *w = data;
    while (!w->puts->closing) {
        window_await(w);
        if (w->window == nullptr) {
            lane_drop(w);
            continue;
        }
        const struct status s = exchange(w);
        if (!status_is_ok(s)) {
            failure_take(w, s);
        }
    }
    lane_drop(w);
    while (w->window != nullptr) {
        oldest_finish(w, false);
    }
}

/* ---- On the loop ---- */

static void on_wake(uv_async_t *wake)
{
    struct lane_puts *p = wake->data;
    struct letter *next;
    for (struct letter *l = mailbox_take(&p->finished); l != nullptr; l = next) {
        struct lane_put_item *i = (struct lane_put_item *)l;
        next = l->next;
        p->count--;
        if (!p->closing) {
            p->done(p->data, &i->tag, i->stored);
        }
        mem_free(i);
    }
}

/* A new thread starts when those that run have half their windows full. */
static bool workers_ensure(struct lane_puts *p)
{
    if (p->workers_count < WORKERS && p->count >= p->workers_count * WINDOW / 2) {
        struct lane_put_worker *w = &p->workers[p->workers_count];
        w->puts = p;
        p->workers_count += uv_thread_create(&w->thread, on_thread, w) == 0;
    }
    return p->workers_count > 0;
}

bool lane_puts_add(struct lane_puts *p, const struct lane_put *put)
{
    const bool fits = p->count < LANE_PUTS_MAX && strlen(put->address) < ADDRESS_BYTES &&
                      put->chunk.size > 0 && put->chunk.size <= LANE_CHUNK_BYTES_MAX;
    uv_mutex_lock(&p->lock);
    const bool failed = has_failed(p, &put->ticket);
    uv_mutex_unlock(&p->lock);
    if (!fits || failed || !workers_ensure(p)) {
        return false;
    }
    struct lane_put_item *i = mem_alloc(sizeof *i + put->chunk.size);
    if (i == nullptr) {
        return false;
    }
    *i = (struct lane_put_item){.request = {.kind = LANE_PUT,
                                            .size = (uint32_t)put->chunk.size,
                                            .owner = put->ticket,
                                            .chunk = put->digest},
                                .tag = put->tag};
    memcpy(i->address, put->address, strlen(put->address) + 1);
    memcpy(i->chunk, put->chunk.data, put->chunk.size);
    p->count++;
    uv_mutex_lock(&p->lock);
    DL_APPEND(p->queue, i);
    uv_cond_signal(&p->added);
    uv_mutex_unlock(&p->lock);
    return true;
}

void lane_puts_abandon(struct lane_puts *p, uint64_t peer)
{
    if (p == nullptr) {
        return;
    }
    struct lane_put_item *i, *next;
    uv_mutex_lock(&p->lock);
    DL_FOREACH_SAFE(p->queue, i, next) {
        if (i->tag.peer == peer) {
            DL_DELETE(p->queue, i);
            mailbox_put(&p->finished, &i->letter);
        }
    }
    for (struct lane_put_worker *w = p->workers; w < p->workers + p->workers_count; w++) {
        if (w->peer == peer) {
            w->canceled = true;
        }
    }
    uv_mutex_unlock(&p->lock);
}

struct lane_puts *lane_puts_open(uv_loop_t *loop, struct link_hub *hub, lane_put_done done,
                                 void *data)
{
    struct lane_puts *p = mem_zalloc(1, sizeof *p);
    if (p == nullptr) {
        return nullptr;
    }
    p->lanes = link_hub_lanes(hub);
    p->done = done;
    p->data = data;
    CHECK(uv_mutex_init(&p->lock) == 0);
    CHECK(uv_cond_init(&p->added) == 0);
    CHECK(uv_async_init(loop, &p->wake, on_wake) == 0);
    p->wake.data = p;
    mailbox_init(&p->finished, &p->wake);
    return p;
}

static void on_closed(uv_handle_t *wake)
{
    struct lane_puts *p = wake->data;
    on_wake(&p->wake);
    while (p->queue != nullptr) {
        struct lane_put_item *i = p->queue;
        DL_DELETE(p->queue, i);
        mem_free(i);
    }
    uv_cond_destroy(&p->added);
    uv_mutex_destroy(&p->lock);
    mem_free(p);
}

void lane_puts_close(struct lane_puts *p)
{
    if (p == nullptr) {
        return;
    }
    uv_mutex_lock(&p->lock);
    p->closing = true;
    for (size_t i = 0; i < p->workers_count; i++) {
        p->workers[i].canceled = true;
    }
    uv_cond_broadcast(&p->added);
    uv_mutex_unlock(&p->lock);
    for (size_t i = 0; i < p->workers_count; i++) {
        CHECK(uv_thread_join(&p->workers[i].thread) == 0);
    }
    lanes_release(p->lanes);
    uv_close((uv_handle_t *)&p->wake, on_closed);
}
