#include "common/net/link_internal.h"

#include "common/check.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/net/lane_internal.h"
#include "common/silence.h"

#include <netinet/in.h>
#include <openssl/rand.h>
#include <stdcountof.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>

enum {
    SETTLE_ROUNDS_MAX = 8,
    OWN_PAUSE_MS = 250, /* a timer this late tells of a pause of our own */
    CONNECTIONS_DEFAULT = 4096,
    HALF_OPEN_DEFAULT = 4096,
    FILES_PART = 4,
    HANDSHAKE_MS_DEFAULT = 5000,
    HEARTBEAT_MS_DEFAULT = 1000,
    RETRANSMIT_MS_MAX = 2000,
    REDIAL_MS_MIN_DEFAULT = 50,
    REDIAL_MS_MAX_DEFAULT = 2000,
};

int64_t hub_now(const struct link_hub *hub)
{
    return (int64_t)uv_now(hub->loop);
}

/* Any other peer has a substitute: another scheduler, or another source of an image. */
uint32_t hub_dead_ms(const struct link *l)
{
    const enum role own = l->hub->own.role, peer = l->peer.role;
    const bool is_patient = own == ROLE_AGENT
                                ? peer == ROLE_WEB || l->followed
                                : peer == ROLE_AGENT && (own == ROLE_WEB || own == ROLE_SCHEDULER);
    return is_patient ? l->hub->limits.patient_ms : l->hub->limits.dead_ms;
}

/* TCP doubles its pause at each retransmission, so a link could stay silent for as long again after
 * a gap. Linux 6.15 can bound the pause. A lower bound would make TCP give up before patient_ms. */
void hub_retransmit_soon(int fd)
{
    enum { OPTION_RTO_MAX_MS = 44 }; /* TCP_RTO_MAX_MS, which older headers lack */
    const int ms = RETRANSMIT_MS_MAX;
    (void)setsockopt(fd, IPPROTO_TCP, OPTION_RTO_MAX_MS, &ms, sizeof ms);
}

/* xorshift64*: https://en.wikipedia.org/wiki/Xorshift. Only for jitter. */
uint64_t hub_random(struct link_hub *hub)
{
    hub->random ^= hub->random >> 12;
    hub->random ^= hub->random << 25;
    hub->random ^= hub->random >> 27;
    return hub->random * UINT64_C(0x2545F4914F6CDD1D);
}

static void on_hurry(uv_idle_t *)
{
}

void hub_hurry(struct link_hub *hub)
{
    CHECK(uv_idle_start(&hub->hurry, on_hurry) == 0);
}

void hub_work(struct link_hub *hub, struct link *l)
{
    if (!l->in_work) {
        if (hub->work == nullptr && !hub->settling) {
            hub_hurry(hub);
        }
        l->in_work = true;
        l->work_next = hub->work;
        hub->work = l;
    }
}

/* hub_settle takes them up: all that is needed is that it runs. */
static void on_stall_timer(uv_timer_t *)
{
}

void hub_stall(struct link_hub *hub, struct link *l)
{
    if (l->in_stalled) {
        return;
    }
    l->in_stalled = true;
    l->stalled_next = hub->stalled;
    hub->stalled = l;
    CHECK(uv_timer_start(&hub->stall_timer, on_stall_timer, STALL_MS, 0) == 0);
}

static void stalled_take(struct link_hub *hub)
{
    while (hub->stalled != nullptr) {
        struct link *l = hub->stalled;
        hub->stalled = l->stalled_next;
        l->in_stalled = false;
        hub_work(hub, l);
    }
}

void hub_refuse(struct link_hub *hub, enum refusal kind, const char *address, const char *reason)
{
    refusal_count(&hub->stats, kind);
    uint64_t left_out = 0;
    if (refusal_log_admit(&hub->refusals, (uint64_t)hub_now(hub), kind, address, &left_out)) {
        LOG_WARN("connection refused", LOG_STR("kind", refusal_name(kind)),
                 LOG_STR("address", address), LOG_STR("reason", reason),
                 LOG_UINT("left_out", left_out));
    }
}

struct nng_row {
    int rv;
    enum status_code code;
    const char *text;
};

static const struct nng_row nng_rows[] = {
    {NNG_ENOMEM, STATUS_NOMEM, "out of memory"},
    {NNG_ETIMEDOUT, STATUS_TIMEOUT, "no answer in time"},
    {NNG_ECONNREFUSED, STATUS_UNAVAILABLE, "connection refused"},
    {NNG_ECLOSED, STATUS_UNAVAILABLE, "connection closed"},
    {NNG_EADDRINUSE, STATUS_EXISTS, "address already in use"},
    {NNG_EUNREACHABLE, STATUS_UNAVAILABLE, "host not reachable"},
    {NNG_EADDRINVAL, STATUS_INVALID, "no such host or address"},
    {NNG_EINVAL, STATUS_INVALID, "no such host or address"},
    {NNG_EPERM, STATUS_DENIED, "permission denied"},
    {NNG_ECONNABORTED, STATUS_UNAVAILABLE, "connection aborted"},
    {NNG_ECONNRESET, STATUS_UNAVAILABLE, "connection reset by the peer"},
    {NNG_ECONNSHUT, STATUS_UNAVAILABLE, "connection closed by the peer"},
    {NNG_ENOFILES, STATUS_LIMIT, "too many open files"},
    {NNG_ECRYPTO, STATUS_UNAVAILABLE, "connection failed in TLS"},
    {NNG_EPEERAUTH, STATUS_DENIED, "peer refused"},
};

static const struct nng_row *nng_row_find(int rv)
{
    for (size_t i = 0; i < countof(nng_rows); i++) {
        if (nng_rows[i].rv == rv) {
            return &nng_rows[i];
        }
    }
    return nullptr;
}

struct status hub_nng_status(int rv)
{
    const struct nng_row *row = nng_row_find(rv);
    return status_of(row != nullptr ? row->code : STATUS_IO);
}

const char *hub_nng_text(int rv)
{
    const struct nng_row *row = nng_row_find(rv);
    return row != nullptr ? row->text : nng_strerror(rv);
}

/* --- the turn of the loop --- */

static void hub_mail(struct link_hub *hub)
{
    struct letter *letter = mailbox_take(&hub->mailbox);
    while (letter != nullptr) {
        struct letter *next = letter->next;
        switch ((enum letter_kind)letter->kind) {
        case LETTER_ACCEPTED:
            listener_letter_take((struct slot *)(void *)letter);
            break;
        case LETTER_FOUND:
            dialer_found_take(
                (struct dialer *)(void *)((char *)letter - offsetof(struct dialer, found_letter)));
            break;
        case LETTER_DIALLED:
            dialer_letter_take(
                (struct dialer *)(void *)((char *)letter - offsetof(struct dialer, letter)));
            break;
        case LETTER_RECEIVED:
        case LETTER_SENT:
        case LETTER_SERVED:
            link_letter_take((struct link_letter *)(void *)letter);
            break;
        }
        letter = next;
    }
}
static_assert(offsetof(struct slot, letter) == 0, "a slot is found by its letter");
static_assert(offsetof(struct link_letter, base) == 0, "a link is found by its letter");

static void hub_free(struct link_hub *hub)
{
    lanes_release(hub->lanes);
    SSL_CTX_free(hub->tls);
    mem_free(hub->plain);
    mem_free(hub);
}

static void on_handle_closed(uv_handle_t *handle)
{
    struct link_hub *hub = handle->data;
    if (--hub->handles_open > 0) {
        return;
    }
    void (*cb)(void *) = hub->close_cb;
    void *data = hub->close_data;
    hub_free(hub);
    if (cb != nullptr) {
        cb(data); /* Last touch. */
    }
}

static void hub_handles_close(struct link_hub *hub)
{
    uv_handle_t *handles[] = {(uv_handle_t *)&hub->wake,        (uv_handle_t *)&hub->before_poll,
                              (uv_handle_t *)&hub->after_poll,  (uv_handle_t *)&hub->timer,
                              (uv_handle_t *)&hub->stall_timer, (uv_handle_t *)&hub->hurry};
    for (size_t i = 0; i < countof(handles); i++) {
        uv_close(handles[i], on_handle_closed);
    }
}

/* Frees listeners and dialers that were stopped and came back. */
static void hub_sweep(struct link_hub *hub)
{
    for (struct listener **at = &hub->listeners; *at != nullptr;) {
        struct listener *li = *at;
        if (listener_idle(li)) {
            *at = li->next;
            hub->listeners_count--;
            listener_free(li);
        } else {
            at = &li->next;
        }
    }
    for (struct dialer **at = &hub->dialers; *at != nullptr;) {
        struct dialer *d = *at;
        if (dialer_idle(d)) {
            *at = d->next;
            hub->dialers_count--;
            dialer_free(d);
        } else {
            at = &d->next;
        }
    }
}

/* Never inside a call of the owner: from the mailbox's wake-up, the timer, or around the poll. */
static void hub_settle(struct link_hub *hub)
{
    CHECK(!hub->settling);
    hub->settling = true;
    stalled_take(hub);
    lobby_admit(hub);
    for (unsigned round = 0; hub->work != nullptr; round++) {
        if (round == SETTLE_ROUNDS_MAX) {
            /* Callbacks keep making work: other handles of the loop get their turn first. */
            hub_hurry(hub);
            break;
        }
        struct link *l = hub->work;
        hub->work = nullptr;
        while (l != nullptr) {
            struct link *next = l->work_next;
            l->in_work = false;
            link_settle(l);
            l = next;
        }
    }
    hub->settling = false;
    if (hub->work == nullptr && !lobby_busy(hub)) {
        CHECK(uv_idle_stop(&hub->hurry) == 0);
    }
    if (hub->closing && !hub->ending) {
        hub_sweep(hub);
        if (hub->links == nullptr && hub->listeners == nullptr && hub->dialers == nullptr) {
            hub->ending = true;
            hub_handles_close(hub);
        }
    }
}

void hub_lanes_review(struct link_hub *hub)
{
    hub->lanes_review_ms = lanes_review(hub) ? hub_now(hub) + LANE_REVIEW_MS : NEVER_MS;
    hub_timer_by(hub, hub->lanes_review_ms);
}

static void on_wake(uv_async_t *handle)
{
    struct link_hub *hub = handle->data;
    hub_mail(hub);
    if (hub->lanes->has_new) {
        hub_lanes_review(hub);
    }
    if (hub->closing) {
        lobby_handshakes(hub);
        hub_settle(hub);
    }
}

static void on_before_poll(uv_prepare_t *handle)
{
    lobby_handshakes(handle->data);
    hub_settle(handle->data);
}

static void on_after_poll(uv_check_t *handle)
{
    hub_settle(handle->data);
}

static int64_t earlier(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

/* The loop, or all of this process, stood still for that long: not the peers' fault. */
static void hub_forgive(struct link_hub *hub, int64_t paused_ms)
{
    int64_t now_ms = hub_now(hub);
    for (struct link *l = hub->links; l != nullptr; l = l->next) {
        l->heard_ms = earlier(l->heard_ms + paused_ms, now_ms);
        l->born_ms = earlier(l->born_ms + paused_ms, now_ms);
        l->place.step_ms = earlier(l->place.step_ms + paused_ms, now_ms);
        l->deadline_ms += paused_ms;
    }
    for (struct dialer *d = hub->dialers; d != nullptr; d = d->next) {
        d->deadline_ms += paused_ms;
        d->host_deadline_ms += paused_ms;
    }
}

static void on_timer(uv_timer_t *handle)
{
    struct link_hub *hub = handle->data;
    /* What waits in the mailbox counts as heard, however late this turn is. */
    hub_mail(hub);
    int64_t now_ms = hub_now(hub);
    if (now_ms - hub->timer_due_ms > OWN_PAUSE_MS) {
        hub_forgive(hub, now_ms - hub->timer_due_ms);
    }
    hub->timer_due_ms = NEVER_MS;
    struct deadline *look;
    while ((look = deadlines_take(&hub->deadlines, now_ms)) != nullptr) {
        struct link *l = (struct link *)(void *)((char *)look - offsetof(struct link, look));
        int64_t next = link_tick(l, now_ms);
        if (next != NEVER_MS) {
            deadline_put(&hub->deadlines, look, next, now_ms);
        }
    }
    if (now_ms >= hub->lanes_review_ms) {
        hub_lanes_review(hub);
    }
    int64_t due = earlier(deadlines_next(&hub->deadlines), hub->lanes_review_ms);
    for (struct dialer *d = hub->dialers; d != nullptr && !hub->closing; d = d->next) {
        int64_t next = dialer_tick(d, now_ms);
        due = next < due ? next : due;
    }
    for (struct listener *li = hub->listeners; li != nullptr && !hub->closing; li = li->next) {
        int64_t next = listener_tick(li, now_ms);
        due = next < due ? next : due;
    }
    hub_sweep(hub);
    if (due != NEVER_MS) {
        hub_timer_by(hub, due < now_ms + TICK_MS_MIN ? now_ms + TICK_MS_MIN : due);
    }
    hub_settle(hub);
}

void hub_timer_by(struct link_hub *hub, int64_t when_ms)
{
    if (hub->ending || when_ms >= hub->timer_due_ms) {
        return;
    }
    int64_t now_ms = hub_now(hub);
    hub->timer_due_ms = when_ms;
    CHECK(uv_timer_start(&hub->timer, on_timer, when_ms > now_ms ? (uint64_t)(when_ms - now_ms) : 0,
                         0) == 0);
}

void hub_look_by(struct link *l, int64_t when_ms)
{
    if (l->look.next == nullptr || when_ms < l->look.at_ms) {
        deadline_put(&l->hub->deadlines, &l->look, when_ms, hub_now(l->hub));
    }
    hub_timer_by(l->hub, l->look.at_ms);
}

/* --- the interface --- */

/* Strangers take a part of the descriptors at most. */
static uint32_t half_open_default(void)
{
    struct rlimit files;
    if (getrlimit(RLIMIT_NOFILE, &files) != 0 ||
        files.rlim_cur >= (rlim_t)HALF_OPEN_DEFAULT * FILES_PART) {
        return HALF_OPEN_DEFAULT;
    }
    return (uint32_t)files.rlim_cur / FILES_PART + 1;
}

static struct link_limits limits_filled(const struct link_limits *given)
{
    struct link_limits l = given == nullptr ? (struct link_limits){} : *given;
    l.connections_max = l.connections_max != 0 ? l.connections_max : CONNECTIONS_DEFAULT;
    l.half_open_max = l.half_open_max != 0 ? l.half_open_max : half_open_default();
    l.handshake_ms = l.handshake_ms != 0 ? l.handshake_ms : HANDSHAKE_MS_DEFAULT;
    l.heartbeat_ms = l.heartbeat_ms != 0 ? l.heartbeat_ms : HEARTBEAT_MS_DEFAULT;
    l.patient_ms = l.patient_ms != 0 ? l.patient_ms : l.dead_ms != 0 ? l.dead_ms : SILENCE_LONG_MS;
    l.dead_ms = l.dead_ms != 0 ? l.dead_ms : SILENCE_SHORT_MS;
    l.send_queue_bytes = l.send_queue_bytes != 0 ? l.send_queue_bytes : LINK_SEND_QUEUE_BYTES_MAX;
    l.redial_ms_min = l.redial_ms_min != 0 ? l.redial_ms_min : REDIAL_MS_MIN_DEFAULT;
    l.redial_ms_max = l.redial_ms_max != 0 ? l.redial_ms_max : REDIAL_MS_MAX_DEFAULT;
    return l;
}

static void hub_handles_open(struct link_hub *hub)
{
    CHECK(uv_prepare_init(hub->loop, &hub->before_poll) == 0);
    CHECK(uv_check_init(hub->loop, &hub->after_poll) == 0);
    CHECK(uv_timer_init(hub->loop, &hub->timer) == 0);
    CHECK(uv_timer_init(hub->loop, &hub->stall_timer) == 0);
    CHECK(uv_idle_init(hub->loop, &hub->hurry) == 0);
    hub->wake.data = hub;
    hub->before_poll.data = hub;
    hub->after_poll.data = hub;
    hub->timer.data = hub;
    hub->stall_timer.data = hub;
    hub->hurry.data = hub;
    hub->handles_open = 6;
    CHECK(uv_prepare_start(&hub->before_poll, on_before_poll) == 0);
    CHECK(uv_check_start(&hub->after_poll, on_after_poll) == 0);
    mailbox_init(&hub->mailbox, &hub->wake);
    hub->timer_due_ms = NEVER_MS;
    hub->lanes_review_ms = NEVER_MS;
    deadlines_init(&hub->deadlines);
}

struct status link_hub_open(struct link_hub **out, uv_loop_t *loop, const struct tls_identity *own,
                            const struct link_limits *limits, const struct link_events *events,
                            struct errmsg *msg)
{
    CHECK(events->on_open != nullptr && events->on_message != nullptr &&
          events->on_close != nullptr);
    struct link_hub *hub = mem_zalloc(1, sizeof *hub);
    if (hub == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "link");
    }
    lobby_init(&hub->lobby);
    hub->hosts = getaddrinfo;
    hub->plain = mem_alloc(PLAIN_BYTES);
    hub->loop = loop;
    hub->limits = limits_filled(limits);
    hub->events = *events;
    hub->lanes = lanes_new();
    const bool has_memory = hub->plain != nullptr && hub->lanes != nullptr;
    struct status s =
        has_memory ? link_hub_renew(hub, own, msg) : status_fail(msg, STATUS_NOMEM, "link");
    if (status_is_ok(s) && RAND_bytes((unsigned char *)&hub->random, sizeof hub->random) != 1) {
        s = status_fail(msg, STATUS_IO, "cannot get random numbers");
    }
    hub->random |= 1;
    if (status_is_ok(s)) {
        int rv = uv_async_init(loop, &hub->wake, on_wake);
        if (rv != 0) {
            s = status_fail(msg, status_from_errno(-rv), "event loop: %s", uv_strerror(rv));
        }
    }
    if (!status_is_ok(s)) {
        hub_free(hub);
        return s;
    }
    hub_handles_open(hub);
    *out = hub;
    return status_ok();
}

void link_hub_close(struct link_hub *hub, void (*cb)(void *data), void *data)
{
    CHECK(!hub->closing);
    hub->closing = true;
    hub->close_cb = cb;
    hub->close_data = data;
    link_hub_unlisten(hub);
    lanes_shut(hub);
    for (struct dialer *d = hub->dialers; d != nullptr; d = d->next) {
        dialer_stop(d);
    }
    for (struct link *l = hub->links; l != nullptr; l = l->next) {
        link_end(l, status_of(STATUS_CANCELED), "shutting down");
    }
    CHECK(uv_async_send(&hub->wake) == 0);
}

void link_hub_each(struct link_hub *hub, void (*fn)(void *arg, struct link *l), void *arg)
{
    for (struct link *l = hub->links; l != nullptr; l = l->next) {
        if (l->state == LINK_OPEN) {
            fn(arg, l);
        }
    }
}

void link_follow(struct link *l)
{
    for (struct link *k = l->hub->links; k != nullptr; k = k->next) {
        k->followed = k == l;
    }
}

struct link_stats link_hub_stats(const struct link_hub *hub)
{
    struct link_stats stats = hub->stats;
    for (const struct link *l = hub->links; l != nullptr; l = l->next) {
        stats.connections++;
        stats.half_open += l->state == LINK_HALF_OPEN || l->state == LINK_LINGERING;
        stats.send_queue_bytes += link_queued_bytes(l);
    }
    return stats;
}

const struct identity *link_hub_own(const struct link_hub *hub)
{
    return &hub->own;
}

struct status link_hub_renew(struct link_hub *hub, const struct tls_identity *own,
                             struct errmsg *msg)
{
    SSL_CTX *tls = nullptr;
    struct identity id = {};
    TRY(tls_context_new(own, &tls, &id, msg));
    SSL_CTX_free(hub->tls); /* Connections keep what they use. */
    hub->tls = tls;
    hub->own = id;
    lanes_follow(hub);
    return status_ok();
}
