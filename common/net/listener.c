#include "common/net/link_internal.h"

#include "common/check.h"
#include "common/log.h"
#include "common/mem.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { NNG_BACKLOG = 128 };

/* Stands before libc's for the whole program. nng 1.5 lets NNG_BACKLOG connections wait for us, and
 * the kernel drops what is more: a crowd that comes back all at once needs as many as the system
 * allows. */
int listen(int fd, int backlog)
{
    return (int)syscall(SYS_listen, fd, backlog == NNG_BACKLOG ? INT_MAX : backlog);
}

/* On nng's threads. */
static void on_accepted(void *arg)
{
    struct slot *slot = arg;
    slot->letter.kind = LETTER_ACCEPTED;
    mailbox_put(&slot->listener->hub->mailbox, &slot->letter);
}

static void slot_arm(struct slot *slot)
{
    CHECK(!slot->busy);
    slot->busy = true;
    slot->rearm_ms = NEVER_MS;
    nng_stream_listener_accept(slot->listener->nng, slot->aio);
}

static bool slots_busy(const struct listener *li)
{
    for (size_t i = 0; i < LISTENER_SLOTS; i++) {
        if (li->slots[i].busy) {
            return true;
        }
    }
    return false;
}

static void slots_free(struct listener *li)
{
    for (size_t i = 0; i < LISTENER_SLOTS; i++) {
        nng_aio_free(li->slots[i].aio);
    }
}

static struct status listener_listen(struct listener *li, uint16_t *port, struct errmsg *msg)
{
    char url[LINK_ADDRESS_BYTES + 16];
    (void)snprintf(url, sizeof url, "tcp://%s", li->address);
    nng_stream_listener *nng = nullptr;
    int bound = 0;
    int rv = nng_stream_listener_alloc(&nng, url);
    if (rv == 0) {
        rv = nng_stream_listener_set_bool(nng, NNG_OPT_TCP_NODELAY, true);
    }
    if (rv == 0) {
        rv = nng_stream_listener_listen(nng);
    }
    if (rv == 0) {
        rv = nng_stream_listener_get_int(nng, NNG_OPT_TCP_BOUND_PORT, &bound);
    }
    if (rv != 0) {
        if (nng != nullptr) {
            nng_stream_listener_free(nng);
        }
        return status_fail(msg, hub_nng_status(rv).code, "listen on %s: %s", li->address,
                           hub_nng_text(rv));
    }
    li->nng = nng;
    *port = (uint16_t)bound;
    return status_ok();
}

static void listener_begin(struct listener *li)
{
    li->state = LISTENER_LISTENING;
    for (size_t i = 0; i < LISTENER_SLOTS; i++) {
        slot_arm(&li->slots[i]);
    }
}

static void stream_take(struct link_hub *hub, nng_stream *stream)
{
    struct status why;
    char address[LINK_ADDRESS_BYTES], reason[LINK_REASON_BYTES];
    if (hub->closing) {
        nng_stream_close(stream);
        nng_stream_free(stream);
        return;
    }
    link_address_read(stream, address);
    if (link_new(hub, stream, nullptr, &why, reason) == nullptr) {
        hub_refuse(hub, REFUSAL_LIMIT, address, reason);
    }
}

static void slot_free(struct slot *slot)
{
    slot->busy = false;
    if (slot->listener->state == LISTENER_LISTENING) {
        slot_arm(slot);
    } else {
        hub_timer_by(slot->listener->hub, hub_now(slot->listener->hub));
    }
}

void listener_slot_serve(struct slot *slot)
{
    nng_stream *stream = slot->stream;
    slot->stream = nullptr;
    stream_take(slot->listener->hub, stream);
    slot_free(slot);
}

void listener_letter_take(struct slot *slot)
{
    struct listener *li = slot->listener;
    int64_t now_ms = hub_now(li->hub);
    int rv = nng_aio_result(slot->aio);
    if (rv == 0) {
        slot->stream = nng_aio_get_output(slot->aio, 0);
        lobby_crowd(slot);
        return;
    }
    slot->busy = false;
    if (li->state != LISTENER_LISTENING) {
        hub_timer_by(li->hub, now_ms);
    } else if (rv == NNG_ECLOSED || rv == NNG_ESTATE) {
        /* nng's listener is broken: a new one takes its place once all accepts came back. */
        nng_stream_listener_close(li->nng);
        li->state = LISTENER_ENDING;
        hub_timer_by(li->hub, now_ms);
    } else {
        slot->rearm_ms = now_ms + SLOT_REARM_MS;
        hub_timer_by(li->hub, slot->rearm_ms);
    }
}

static int64_t listening_tick(struct listener *li, int64_t now_ms)
{
    int64_t due = NEVER_MS;
    for (size_t i = 0; i < LISTENER_SLOTS; i++) {
        struct slot *slot = &li->slots[i];
        if (!slot->busy && now_ms >= slot->rearm_ms) {
            slot_arm(slot);
        }
        if (slot->rearm_ms < due) {
            due = slot->rearm_ms;
        }
    }
    return due;
}

int64_t listener_tick(struct listener *li, int64_t now_ms)
{
    if (li->state == LISTENER_LISTENING) {
        return listening_tick(li, now_ms);
    }
    if (li->state == LISTENER_ENDING && !slots_busy(li)) {
        nng_stream_listener_free(li->nng);
        li->nng = nullptr;
        li->state = LISTENER_WAITING;
        li->retry_ms = now_ms;
    }
    if (li->state != LISTENER_WAITING || now_ms < li->retry_ms) {
        return li->state == LISTENER_WAITING ? li->retry_ms : NEVER_MS;
    }
    struct errmsg msg = {};
    uint16_t port;
    if (status_is_ok(listener_listen(li, &port, &msg))) {
        LOG_WARN("listener reopened", LOG_STR("address", li->address));
        listener_begin(li);
        return NEVER_MS;
    }
    LOG_ERROR("cannot reopen the listener", LOG_STR("reason", msg.text));
    li->retry_ms = now_ms + LISTEN_RETRY_MS;
    return li->retry_ms;
}

static void listener_stop(struct listener *li)
{
    if (li->state != LISTENER_STOPPED) {
        li->state = LISTENER_STOPPED;
        if (li->nng != nullptr) {
            nng_stream_listener_close(li->nng);
        }
    }
}

void link_hub_unlisten(struct link_hub *hub)
{
    for (struct listener *li = hub->listeners; li != nullptr; li = li->next) {
        listener_stop(li);
    }
}

bool listener_idle(const struct listener *li)
{
    return li->state == LISTENER_STOPPED && !slots_busy(li);
}

void listener_free(struct listener *li)
{
    slots_free(li);
    if (li->nng != nullptr) {
        nng_stream_listener_free(li->nng);
    }
    mem_free(li);
}

struct status link_hub_listen(struct link_hub *hub, const char *address, uint16_t *port_out,
                              struct errmsg *msg)
{
    CHECK(!hub->closing);
    if (hub->listeners_count >= LISTENERS_MAX || strlen(address) + 8 > LINK_ADDRESS_BYTES) {
        return status_fail(msg, STATUS_LIMIT, "listen on %.300s: %s", address,
                           hub->listeners_count >= LISTENERS_MAX ? "too many listeners"
                                                                 : "address too long");
    }
    const char *colon = strrchr(address, ':');
    struct listener *li = mem_zalloc(1, sizeof *li);
    if (li == nullptr || colon == nullptr) {
        mem_free(li);
        return colon == nullptr ? status_fail(msg, STATUS_INVALID,
                                              "listen on %s: the address has no port", address)
                                : status_fail(msg, STATUS_NOMEM, "listen on %s", address);
    }
    li->hub = hub;
    (void)snprintf(li->address, sizeof li->address, "%s", address);
    int rv = 0;
    for (size_t i = 0; i < LISTENER_SLOTS && rv == 0; i++) {
        li->slots[i] = (struct slot){.listener = li, .rearm_ms = NEVER_MS};
        rv = nng_aio_alloc(&li->slots[i].aio, on_accepted, &li->slots[i]);
        if (rv == 0) {
            nng_aio_set_timeout(li->slots[i].aio, NNG_DURATION_INFINITE);
        }
    }
    uint16_t port = 0;
    struct status s = rv == 0 ? listener_listen(li, &port, msg)
                              : status_fail(msg, STATUS_NOMEM, "listen on %s", address);
    if (!status_is_ok(s)) {
        slots_free(li);
        mem_free(li);
        return s;
    }
    (void)snprintf(li->address, sizeof li->address, "%.*s:%u", (int)(colon - address), address,
                   port);
    li->next = hub->listeners;
    hub->listeners = li;
    hub->listeners_count++;
    listener_begin(li);
    if (port_out != nullptr) {
        *port_out = port;
    }
    return status_ok();
}
