#include "common/net/link_fault.h"

#include "common/check.h"
#include "common/mem.h"
#include "common/net/link_internal.h"

#include <endian.h>
#include <string.h>
#include <utlist.h>

enum { POLL_MS = 500 };

/* In a queue, before the frame's payload. */
struct held_frame {
    int64_t since_ms;
    uint32_t size;
    enum frame_kind kind;
};

struct held_queue {
    struct buffer bytes;
    size_t taken;
};

/* Exists from a link's first held frame until the fault has ended and everything was released. */
struct link_hold {
    struct link *link;
    struct link_hold *prev, *next;
    struct held_queue in, out;
    int end_error; /* nng's, when the peer's end of the connection is held; else 0 */
    int64_t end_since_ms;
    bool stalled;            /* the link has stopped reading */
    int64_t parked_until_ms; /* the link has ended, but its socket is open; 0: not so */
    int64_t poll_ms;
};

thread_local struct link_fault *link_fault_active;
static thread_local struct link_hold *holds;

static bool is_affected(const struct link *l)
{
    const struct link_fault *f = link_fault_active;
    return f != nullptr && l->secured && f->affects(f->data, &l->peer);
}

static bool is_cut(const struct link *l)
{
    return is_affected(l) && link_fault_active->delay_ms == 0;
}

/* When to release what has been held since then. */
static int64_t release_ms(const struct link *l, int64_t since_ms)
{
    if (!is_affected(l)) {
        return since_ms;
    }
    return link_fault_active->delay_ms == 0 ? NEVER_MS : since_ms + link_fault_active->delay_ms;
}

/* ---- Queues ---- */

static size_t queue_bytes(const struct held_queue *q)
{
    return q->bytes.size - q->taken;
}

static struct status queue_put(struct link *l, struct held_queue *q, enum frame_kind kind,
                               const struct bytes *parts, size_t count)
{
    struct held_frame f = {.since_ms = hub_now(l->hub), .kind = kind};
    for (size_t i = 0; i < count; i++) {
        f.size += (uint32_t)parts[i].size;
    }
    TRY(buffer_reserve(&q->bytes, sizeof f + f.size));
    CHECK(status_is_ok(buffer_append(&q->bytes, &f, sizeof f)));
    for (size_t i = 0; i < count; i++) {
        CHECK(status_is_ok(buffer_append(&q->bytes, parts[i].data, parts[i].size)));
    }
    if (is_affected(l)) {
        link_fault_active->frames++;
    }
    if (!is_cut(l)) {
        hub_look_by(l, release_ms(l, f.since_ms));
    }
    return status_ok();
}

static int64_t queue_due_ms(const struct link *l, const struct held_queue *q)
{
    struct held_frame f;
    if (queue_bytes(q) == 0) {
        return NEVER_MS;
    }
    memcpy(&f, q->bytes.data + q->taken, sizeof f);
    return release_ms(l, f.since_ms);
}

/* The payload is valid until the queue changes again. */
static struct frame queue_take(struct held_queue *q)
{
    struct held_frame f;
    memcpy(&f, q->bytes.data + q->taken, sizeof f);
    const struct bytes payload = bytes_of(q->bytes.data + q->taken + sizeof f, f.size);
    q->taken += sizeof f + f.size;
    return (struct frame){.kind = f.kind, .payload = payload};
}

static void queue_compact(struct held_queue *q)
{
    if (q->taken > q->bytes.size / 2) {
        buffer_consume(&q->bytes, q->taken);
        q->taken = 0;
    }
}

/* ---- Holding ---- */

bool hold_attach(struct link *l)
{
    l->hold = is_affected(l) ? mem_zalloc(1, sizeof *l->hold) : nullptr;
    if (l->hold == nullptr) {
        return false;
    }
    l->hold->link = l;
    DL_APPEND(holds, l->hold);
    hub_look_by(l, hub_now(l->hub));
    return true;
}

void hold_free(struct link *l)
{
    if (l->hold != nullptr) {
        DL_DELETE(holds, l->hold);
        buffer_close(&l->hold->in.bytes);
        buffer_close(&l->hold->out.bytes);
        mem_free(l->hold);
        l->hold = nullptr;
    }
}

struct status hold_outgoing(struct link *l, enum frame_kind kind, const struct bytes *parts,
                            size_t count, size_t payload_bytes)
{
    TRY(queue_put(l, &l->hold->out, kind, parts, count));
    l->queued_bytes += FRAME_HEADER_BYTES + payload_bytes;
    l->sent_ms = hub_now(l->hub);
    return status_ok();
}

void hold_incoming(struct link *l, const struct frame *f)
{
    if (!status_is_ok(queue_put(l, &l->hold->in, f->kind, &f->payload, 1))) {
        link_end(l, status_of(STATUS_NOMEM), "out of memory");
    }
}

static void stall(struct link *l)
{
    l->hold->stalled = true;
    if (l->watch.open) {
        watch_stop(&l->watch);
    }
}

void hold_end(struct link *l, int error)
{
    if (l->hold->end_error == 0) {
        l->hold->end_error = error;
        l->hold->end_since_ms = hub_now(l->hub);
    }
    stall(l);
    hub_look_by(l, hub_now(l->hub));
}

static bool may_read(const struct link_hold *h)
{
    return h->end_error == 0 && queue_bytes(&h->in) < LINK_HOLD_BYTES_MAX;
}

bool hold_stalls(struct link *l)
{
    if (l->hold == nullptr || may_read(l->hold)) {
        return false;
    }
    stall(l);
    return true;
}

bool hold_parks(struct link *l)
{
    if (!hold_applies(l) || !is_cut(l) || l->hold->end_error != 0) {
        return false;
    }
    const struct link_limits *limits = &l->hub->limits;
    l->hold->parked_until_ms = hub_now(l->hub) + limits->dead_ms + limits->heartbeat_ms;
    hub_look_by(l, l->hold->parked_until_ms);
    return true;
}

bool hold_is_parked(const struct link *l)
{
    return l->hold != nullptr && l->hold->parked_until_ms != 0;
}

/* ---- Stopping a fault from the other end ---- */

/* Skips the frame if it does not fit: the next poll repeats the exchange. */
static void signal_send(struct link *l, enum frame_kind kind, const struct bytes *parts,
                        size_t count, size_t payload_bytes)
{
    int64_t sent_ms = l->sent_ms;
    if (l->queued_bytes < l->hub->limits.send_queue_bytes) {
        (void)!status_is_ok(link_frame_append(l, kind, parts, count, payload_bytes));
    }
    l->sent_ms = sent_ms;
}

static bool polls(const struct link *l)
{
    return l->peer.role == ROLE_SCHEDULER && is_affected(l);
}

static void poll_send(struct link *l, int64_t now_ms)
{
    const struct link_fault *f = link_fault_active;
    const uint64_t age_ms = htole64((uint64_t)(now_ms - f->started_ms));
    const struct bytes parts[] = {bytes_of(&f->run, sizeof f->run),
                                  bytes_of(&age_ms, sizeof age_ms)};
    static_assert(sizeof f->run + sizeof age_ms == FRAME_FAULT_BYTES, "a run and an age");
    signal_send(l, FRAME_FAULT_POLL, parts, 2, FRAME_FAULT_BYTES);
    l->hold->poll_ms = now_ms + POLL_MS;
}

static bool is_recalled(const struct link_hub *hub, struct id128 run, uint64_t age_ms)
{
    if (hub->recall_ms == 0) {
        return false;
    }
    return (id_is_zero(hub->recall_run) || id_compare(hub->recall_run, run) == 0) &&
           age_ms >= (uint64_t)(hub_now(hub) - hub->recall_ms);
}

void hold_signal_take(struct link *l, const struct frame *f)
{
    struct id128 run;
    uint64_t age_ms;
    if (f->payload.size != FRAME_FAULT_BYTES) {
        return;
    }
    memcpy(&run, f->payload.data, sizeof run);
    memcpy(&age_ms, f->payload.data + sizeof run, sizeof age_ms);
    const struct link_fault *fault = link_fault_active;
    bool scheduler = l->peer.role == ROLE_SCHEDULER;
    if (f->kind == FRAME_FAULT_POLL) {
        if ((scheduler || l->peer.role == ROLE_AGENT || l->peer.role == ROLE_WEB) &&
            is_recalled(l->hub, run, le64toh(age_ms))) {
            signal_send(l, FRAME_FAULT_STOP, &f->payload, 1, f->payload.size);
        }
    } else if (scheduler && fault != nullptr && id_compare(fault->run, run) == 0) {
        fault->on_recall(fault->data);
    }
}

void link_fault_recall(struct link_hub *hub, struct id128 run)
{
    hub->recall_run = run;
    hub->recall_ms = hub_now(hub);
}

/* ---- Releasing ---- */

static void release_outgoing(struct link *l, int64_t now_ms)
{
    struct held_queue *q = &l->hold->out;
    while (l->state != LINK_CLOSING && queue_due_ms(l, q) <= now_ms) {
        const struct frame f = queue_take(q);
        int64_t sent_ms = l->sent_ms;
        l->queued_bytes -= FRAME_HEADER_BYTES + f.payload.size;
        if (!status_is_ok(link_frame_append(l, f.kind, &f.payload, 1, f.payload.size))) {
            link_end(l, status_of(STATUS_NOMEM), "out of memory");
        }
        l->sent_ms = sent_ms; /* A delay does not change how often heartbeats are sent. */
    }
    queue_compact(q);
}

static int64_t end_due_ms(const struct link *l)
{
    const struct link_hold *h = l->hold;
    return h->end_error != 0 && queue_bytes(&h->in) == 0 ? release_ms(l, h->end_since_ms)
                                                         : NEVER_MS;
}

static void release_incoming(struct link *l, int64_t now_ms)
{
    struct link_hold *h = l->hold;
    while (l->state != LINK_CLOSING && queue_due_ms(l, &h->in) <= now_ms) {
        const struct frame f = queue_take(&h->in);
        l->heard_ms = now_ms;
        link_frame(l, &f);
    }
    queue_compact(&h->in);
    if (end_due_ms(l) <= now_ms) {
        link_stream_ended(l, h->end_error);
    }
    if (l->state != LINK_CLOSING && h->stalled && may_read(h)) {
        h->stalled = false;
        link_read_on(l);
    }
}

void hold_tick(struct link *l, int64_t now_ms)
{
    struct link_hold *h = l->hold;
    if (hold_is_parked(l) && (now_ms >= h->parked_until_ms || !is_cut(l))) {
        h->parked_until_ms = 0;
        nng_stream_close(l->stream);
        hub_work(l->hub, l);
    }
    release_incoming(l, now_ms);
    release_outgoing(l, now_ms);
    if (l->state == LINK_CLOSING) {
        return;
    }
    if (polls(l) && now_ms >= h->poll_ms) {
        poll_send(l, now_ms);
    }
    if (!is_affected(l) && queue_bytes(&h->in) == 0 && queue_bytes(&h->out) == 0 &&
        h->end_error == 0) {
        hold_free(l);
    }
}

static int64_t earlier(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

int64_t hold_due_ms(const struct link *l)
{
    const struct link_hold *h = l->hold;
    if (l->state == LINK_CLOSING) {
        return hold_is_parked(l) ? h->parked_until_ms : NEVER_MS;
    }
    int64_t due = earlier(queue_due_ms(l, &h->in), queue_due_ms(l, &h->out));
    return earlier(earlier(due, end_due_ms(l)), polls(l) ? h->poll_ms : NEVER_MS);
}

void link_fault_start(struct link_fault *fault)
{
    CHECK(link_fault_active == nullptr);
    link_fault_active = fault;
}

void link_fault_end(void)
{
    link_fault_active = nullptr;
    for (struct link_hold *h = holds; h != nullptr; h = h->next) {
        hub_look_by(h->link, hub_now(h->link->hub));
    }
}
