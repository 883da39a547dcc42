#include "common/net/link_internal.h"

#include "common/check.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/net/lane_internal.h"

#include <stdio.h>
#include <string.h>

/* --- on nng's threads --- */

static void on_received(void *arg)
{
    struct link *l = arg;
    mailbox_put(&l->hub->mailbox, &l->recv_letter.base);
}

static void on_sent(void *arg)
{
    struct link *l = arg;
    mailbox_put(&l->hub->mailbox, &l->send_letter.base);
}

/* --- on the loop --- */

bool link_half_open(const struct link *l)
{
    return l->state == LINK_HALF_OPEN || l->state == LINK_LINGERING;
}

static void link_move(struct link *l, enum link_state to)
{
    static const uint8_t legal[] = {
        [LINK_HALF_OPEN] = 1 << LINK_LINGERING | 1 << LINK_OPEN | 1 << LINK_LEAVING |
                           1 << LINK_LANE | 1 << LINK_CLOSING,
        [LINK_LINGERING] = 1 << LINK_CLOSING,
        [LINK_OPEN] = 1 << LINK_LEAVING | 1 << LINK_CLOSING,
        [LINK_LEAVING] = 1 << LINK_CLOSING,
        [LINK_LANE] = 1 << LINK_CLOSING,
        [LINK_CLOSING] = 0,
    };
    CHECK((legal[l->state] & 1 << to) != 0);
    bool was_half_open = link_half_open(l);
    l->state = to;
    if (was_half_open && !link_half_open(l) && !l->dialled) {
        lobby_leave(l);
    }
}

static void link_free(struct link *l)
{
    struct link_hub *hub = l->hub;
    CHECK(!l->in_work);
    CHECK(l->dialer == nullptr);
    nng_aio_free(l->recv_aio);
    nng_aio_free(l->send_aio);
    nng_aio_free(l->quick_aio);
    nng_aio_free(l->ready_aio);
    nng_stream_free(l->stream);
    frame_reader_close(&l->reader);
    tls_conn_close(&l->tls);
    mem_free(l->recv_data);
    buffer_close(&l->pending);
    buffer_close(&l->flight);
    if (l->prev != nullptr) {
        l->prev->next = l->next;
    } else {
        hub->links = l->next;
    }
    if (l->next != nullptr) {
        l->next->prev = l->prev;
    }
    lobby_forget(l);
    hold_free(l);
    deadline_drop(&hub->deadlines, &l->look);
    hub->stats.closed++;
    mem_free(l);
}

struct status link_frame_append(struct link *l, enum frame_kind kind, const struct bytes *parts,
                                size_t count, size_t payload_bytes)
{
    uint8_t header[FRAME_HEADER_BYTES];
    frame_header_encode(header, kind, (uint32_t)payload_bytes, l->send_sequence + 1);
    size_t before = l->pending.size;
    struct status s = buffer_reserve(&l->pending, sizeof header + payload_bytes);
    if (status_is_ok(s)) {
        s = buffer_append(&l->pending, header, sizeof header);
    }
    for (size_t i = 0; i < count && status_is_ok(s); i++) {
        s = buffer_append(&l->pending, parts[i].data, parts[i].size);
    }
    if (!status_is_ok(s)) {
        l->pending.size = before;
    } else {
        l->queued_bytes += l->pending.size - before;
        l->send_sequence++;
        l->sent_ms = hub_now(l->hub);
        l->hub->stats.frames_sent++;
        l->hub->stats.bytes_sent += sizeof header + payload_bytes;
        hub_work(l->hub, l);
    }
    return s;
}

static struct status append_frame(struct link *l, enum frame_kind kind, const struct bytes *parts,
                                  size_t count, size_t payload_bytes)
{
    return hold_applies(l) ? hold_outgoing(l, kind, parts, count, payload_bytes)
                           : link_frame_append(l, kind, parts, count, payload_bytes);
}

static void link_received(struct link *l, struct bytes wire);

static void on_ready(uv_poll_t *poll, int status, int events);

static void recv_post(struct link *l, nng_aio *aio)
{
    nng_iov iov = {.iov_buf = l->recv_data + l->recv_filled,
                   .iov_len = l->recv_capacity - l->recv_filled};
    CHECK(nng_aio_set_iov(aio, 1, &iov) == 0);
    nng_stream_recv(l->stream, aio);
}

static void recv_start(struct link *l)
{
    l->recv_busy = true;
    recv_post(l, l->recv_aio);
}

static void on_watch_closed(uv_handle_t *handle)
{
    struct link *l = handle->data;
    l->watch.open = false;
    hub_work(l->hub, l);
}

/* What is needed before the link exists for anyone. */
static struct status link_prepare(struct link *l)
{
    if (nng_aio_alloc(&l->recv_aio, on_received, l) != 0 ||
        nng_aio_alloc(&l->send_aio, on_sent, l) != 0 ||
        nng_aio_alloc(&l->quick_aio, nullptr, nullptr) != 0) {
        return status_of(STATUS_NOMEM);
    }
    nng_aio_set_timeout(l->recv_aio, NNG_DURATION_INFINITE);
    nng_aio_set_timeout(l->send_aio, NNG_DURATION_INFINITE);
    nng_aio_set_timeout(l->quick_aio, NNG_DURATION_INFINITE);
    l->recv_letter = (struct link_letter){.base.kind = LETTER_RECEIVED, .link = l};
    l->send_letter = (struct link_letter){.base.kind = LETTER_SENT, .link = l};
    l->lane_letter = (struct link_letter){.base.kind = LETTER_SERVED, .link = l};
    l->recv_capacity = RECV_BYTES_MIN;
    l->recv_data = mem_alloc(l->recv_capacity);
    return status_of(l->recv_data == nullptr ? STATUS_NOMEM : STATUS_OK);
}

static bool is_outsider(enum role role)
{
    return role == ROLE_JOIN || role == ROLE_NONE;
}

/* An accepted link has no TLS before its first bytes: silence costs us little. */
static bool tls_begin(struct link *l)
{
    const struct link_hub *hub = l->hub;
    struct tls_check check = {
        .cluster = hub->own.cluster, .allow = hub->events.allow, .data = hub->events.data};
    if (l->dialer != nullptr) {
        check.expect = l->dialer->expect;
    }
    if (!status_is_ok(tls_conn_open(&l->tls, hub->tls, !l->dialled, &check))) {
        link_end(l, status_of(STATUS_NOMEM), "out of memory");
        return false;
    }
    if (!l->dialled && hub->events.allow_guests != nullptr &&
        hub->events.allow_guests(hub->events.data)) {
        /* A certificate must still be valid. */
        SSL_set_verify(l->tls.ssl, SSL_VERIFY_PEER, nullptr);
    }
    if (l->dialled && (hub->own.role == ROLE_USER || hub->own.role == ROLE_WEB ||
                       hub->own.role == ROLE_SCHEDULER)) {
        /* Without the name it takes its turn like others. */
        (void)SSL_set_tlsext_host_name(l->tls.ssl, TLS_NAME_URGENT);
    }
    return true;
}

bool link_urgent(const struct link *l)
{
    return l->tls.ssl != nullptr || memmem(l->recv_data, l->recv_filled, TLS_NAME_URGENT,
                                           sizeof TLS_NAME_URGENT - 1) != nullptr;
}

static void link_start(struct link *l)
{
    struct link_hub *hub = l->hub;
    l->next = hub->links;
    if (l->next != nullptr) {
        l->next->prev = l;
    }
    hub->links = l;
    l->born_ms = hub_now(hub);
    l->heard_ms = l->born_ms;
    hub_look_by(l, l->born_ms + hub->limits.handshake_ms);
    frame_reader_init(&l->reader, LINK_FRAME_BYTES_MAX_JOIN);
    (void)nng_stream_set_bool(l->stream, NNG_OPT_TCP_NODELAY, true);
    recv_start(l);
    if (!l->dialled) {
        lobby_enter(l);
    } else if (tls_begin(l)) {
        link_received(l, bytes_of(nullptr, 0)); /* A client begins the handshake. */
    }
}

struct link *link_new(struct link_hub *hub, nng_stream *stream, struct dialer *dialer,
                      struct status *why, char reason[LINK_REASON_BYTES])
{
    struct link *l = mem_zalloc(1, sizeof *l);
    struct status s = status_of(STATUS_NOMEM);
    if (l != nullptr) {
        l->hub = hub;
        l->stream = stream;
        s = link_prepare(l);
    }
    if (!status_is_ok(s)) {
        nng_stream_close(stream);
        nng_stream_free(stream);
        if (l != nullptr) {
            nng_aio_free(l->recv_aio);
            nng_aio_free(l->send_aio);
            nng_aio_free(l->quick_aio);
            mem_free(l->recv_data);
            mem_free(l);
        }
        *why = s;
        (void)snprintf(reason, LINK_REASON_BYTES, "%s", status_text(s.code));
        return nullptr;
    }
    if (dialer != nullptr) {
        /* nng does not always know the peer of a connection that it has just dialled. */
        (void)snprintf(l->address, sizeof l->address, "%s:%s",
                       dialer->hosts.text[dialer->host % dialer->hosts.count], dialer->port);
        l->dialled = true;
        l->dialer = dialer;
        l->tag = dialer->tag;
        hub->stats.dialled++;
    } else {
        link_address_read(stream, l->address);
        hub->stats.accepted++;
    }
    link_start(l);
    return l;
}

/* Makes flight what waits in tls.out. */
static void flight_take(struct link *l)
{
    struct buffer empty = l->flight;
    l->flight = l->tls.out;
    l->tls.out = empty;
    l->tls.out.size = 0;
    l->flight_sent = 0;
    if (l->tls.out.capacity > BUFFER_KEEP_BYTES) {
        buffer_close(&l->tls.out);
    }
}

static void send_start(struct link *l, nng_aio *aio)
{
    nng_iov iov = {.iov_buf = l->flight.data + l->flight_sent,
                   .iov_len = l->flight.size - l->flight_sent};
    CHECK(nng_aio_set_iov(aio, 1, &iov) == 0);
    nng_stream_send(l->stream, aio);
}

/* TLS's own farewell, if it can leave at once. */
static void link_part(struct link *l)
{
    bool idle = !l->send_busy && !l->quick_busy && l->flight_sent == l->flight.size;
    if (!l->secured || !idle || l->send_over) {
        return;
    }
    tls_conn_shutdown(&l->tls);
    flight_take(l);
    if (l->flight.size > 0) {
        l->quick_busy = true;
        send_start(l, l->quick_aio);
    }
}

void link_end(struct link *l, struct status why, const char *reason)
{
    if (l->state == LINK_CLOSING) {
        return;
    }
    if (l->why.code == STATUS_OK) { /* LINGERING knows better why */
        l->why = why;
        (void)snprintf(l->reason, sizeof l->reason, "%s", reason);
    }
    link_move(l, LINK_CLOSING);
    watch_close(&l->watch, on_watch_closed);
    if (!hold_parks(l)) {
        link_part(l);
        nng_stream_close(l->stream);
    }
    hub_work(l->hub, l);
}

/* The peer has been sent a farewell, and ends the connection. */
static void link_leave(struct link *l, struct status why, const char *reason)
{
    (void)snprintf(l->reason, sizeof l->reason, "%s", reason);
    l->why = why;
    link_move(l, LINK_LEAVING);
    l->deadline_ms = hub_now(l->hub) + l->hub->limits.dead_ms;
    hub_look_by(l, l->deadline_ms);
}

static void link_refused(struct link *l, enum refusal kind, const char *reason)
{
    hub_refuse(l->hub, kind, l->address, reason);
    if (l->secured) {
        link_end(l, refusal_status(kind), reason);
        return;
    }
    l->why = refusal_status(kind);
    (void)snprintf(l->reason, sizeof l->reason, "%s", reason);
    link_move(l, LINK_LINGERING);
    l->deadline_ms = hub_now(l->hub) + LINGER_MS;
    hub_look_by(l, l->deadline_ms);
    hub_work(l->hub, l);
}

/* Tells a secured peer why it is refused. */
static void link_turn_away(struct link *l, enum refusal kind, const char *reason)
{
    const struct bytes text = bytes_of(reason, strnlen(reason, FRAME_BYE_BYTES_MAX));
    if (!status_is_ok(append_frame(l, FRAME_BYE, &text, 1, text.size))) {
        link_end(l, status_of(STATUS_NOMEM), "out of memory");
        return;
    }
    hub_refuse(l->hub, kind, l->address, reason);
    link_leave(l, refusal_status(kind), reason);
}

static void lane_begin(struct link *l)
{
    struct errmsg msg = {.text = ""};
    const struct status s = lane_accept(l, &msg);
    if (!status_is_ok(s)) {
        link_turn_away(l, s.code == STATUS_DENIED ? REFUSAL_IDENTITY : REFUSAL_LIMIT, msg.text);
        return;
    }
    l->lane_busy = true;
    link_move(l, LINK_LANE);
}

/* Both sides begin with a frame: a heartbeat, or why there is no room. */
static void link_secured(struct link *l)
{
    char text[LINK_REASON_BYTES] = "";
    l->secured = true;
    l->peer = l->tls.check.peer;
    if (lane_is_asked(l)) {
        lane_begin(l);
    } else if (!l->dialled && !lobby_member(l, text)) {
        link_turn_away(l, REFUSAL_LIMIT, text);
    } else if (!status_is_ok(append_frame(l, FRAME_HEARTBEAT, nullptr, 0, 0))) {
        link_end(l, status_of(STATUS_NOMEM), "out of memory");
    }
}

/* A link that cannot have a watch goes on with letters. */
static void watch_try(struct link *l)
{
    if (nng_aio_alloc(&l->ready_aio, nullptr, nullptr) == 0) {
        nng_aio_set_timeout(l->ready_aio, NNG_DURATION_INFINITE);
        if (watch_open(&l->watch, l->hub->loop, l->stream, l)) {
            hub_retransmit_soon(l->watch.fd);
        }
    }
}

/* The first whole frame: the peer is in, unless it was revoked since the handshake. No list of open
 * links had it then. */
static void link_opens(struct link *l)
{
    struct link_hub *hub = l->hub;
    if (hub->events.allow != nullptr && !hub->events.allow(hub->events.data, &l->peer)) {
        link_refused(l, REFUSAL_REVOKED, "the certificate was revoked");
        return;
    }
    link_move(l, LINK_OPEN);
    l->opened = true;
    watch_try(l);
    if (!is_outsider(l->peer.role)) {
        l->reader.payload_max = LINK_FRAME_BYTES_MAX;
    }
    hub_look_by(l, hub_now(hub) + hub->limits.heartbeat_ms);
    hub->events.on_open(hub->events.data, l);
}

/* The peer's parting words, made safe to print. */
static void link_bye(struct link *l, struct bytes text)
{
    static const char prefix[] = "closed by the peer: ";
    char reason[sizeof prefix + FRAME_BYE_BYTES_MAX];
    static_assert(sizeof reason > LINK_REASON_BYTES, "link_end cuts it");
    size_t used = (size_t)snprintf(reason, sizeof reason, "%s",
                                   text.size > 0 ? prefix : "closed by the peer");
    for (size_t i = 0; i < text.size; i++) {
        bool plain = text.data[i] >= ' ' && text.data[i] < 0x7F;
        reason[used++] = plain ? (char)text.data[i] : '?';
    }
    reason[used] = '\0';
    if (l->state == LINK_HALF_OPEN) { /* The peer has no room for us. */
        hub_refuse(l->hub, REFUSAL_BY_PEER, l->address, reason);
        if (l->dialer != nullptr) {
            dialer_unwelcome(l->dialer);
        }
    }
    link_end(l, status_of(STATUS_UNAVAILABLE), reason);
}

void link_frame(struct link *l, const struct frame *f)
{
    struct link_hub *hub = l->hub;
    hub->stats.frames_received++;
    if (l->state == LINK_HALF_OPEN && f->kind != FRAME_BYE) {
        link_opens(l);
    }
    if (f->kind == FRAME_DATA && l->state == LINK_OPEN) {
        hub->events.on_message(hub->events.data, l, f->payload);
    }
    if (f->kind == FRAME_BYE && l->state != LINK_CLOSING) {
        link_bye(l, f->payload);
    }
}

static void link_piece(struct link *l, struct bytes bytes)
{
    CHECK(l->secured);
    l->hub->stats.bytes_received += bytes.size;
    int64_t heard_ms = l->heard_ms; /* without the frames of faults */
    if (!hold_applies(l)) {
        l->heard_ms = hub_now(l->hub);
    }
    frame_reader_feed(&l->reader, bytes);
    for (;;) {
        struct errmsg msg = {};
        struct frame f;
        bool got;
        struct status s = frame_reader_next(&l->reader, &f, &got, &msg);
        if (!status_is_ok(s)) {
            const char *reason = msg.text[0] != '\0' ? msg.text : status_text(s.code);
            hub_refuse(l->hub, REFUSAL_FRAME, l->address, reason);
            link_end(l, s, reason);
            return;
        }
        if (!got) {
            return;
        }
        if (f.kind > FRAME_BYE) {
            l->heard_ms = heard_ms;
            hold_signal_take(l, &f);
        } else if (l->hold != nullptr) {
            hold_incoming(l, &f);
        } else {
            l->heard_ms = heard_ms = hub_now(l->hub);
            link_frame(l, &f);
        }
        if (l->state == LINK_CLOSING) {
            return;
        }
    }
}

/* The stream failed: by its end, an error, or because link_end closed it. */
void link_stream_ended(struct link *l, int rv)
{
    if (l->state == LINK_CLOSING) {
        return;
    }
    if (l->state == LINK_LEAVING) {
        link_end(l, status_ok(), l->reason);
        return;
    }
    char reason[LINK_REASON_BYTES];
    if (l->state == LINK_HALF_OPEN) {
        (void)snprintf(reason, sizeof reason, "%s during the handshake%s", hub_nng_text(rv),
                       l->secured && l->dialled ? ": the peer may have refused us" : "");
        hub_refuse(l->hub, l->secured ? REFUSAL_BY_PEER : REFUSAL_PROTOCOL, l->address, reason);
    } else {
        (void)snprintf(reason, sizeof reason, "%s", hub_nng_text(rv));
    }
    link_end(l, hub_nng_status(rv), reason);
}

static void link_failed(struct link *l, int rv)
{
    if (l->state != LINK_CLOSING && hold_applies(l)) {
        hold_end(l, rv);
    } else {
        link_stream_ended(l, rv);
    }
}

/* Bytes of the wire. */
static void link_received(struct link *l, struct bytes wire)
{
    struct link_hub *hub = l->hub;
    tls_conn_feed(&l->tls, wire);
    hub_work(hub, l); /* TLS may have something to say. */
    for (;;) {
        size_t got;
        switch (tls_conn_step(&l->tls, hub->plain, PLAIN_BYTES, &got)) {
        case TLS_WANTS:
            return;
        case TLS_SECURED:
            link_secured(l);
            break;
        case TLS_DATA:
            link_piece(l, bytes_of(hub->plain, got));
            break;
        case TLS_REFUSED:
            link_refused(l, l->tls.check.refusal, l->tls.check.reason);
            break;
        case TLS_ENDED:
            link_failed(l, NNG_ECONNSHUT);
            return;
        }
        if (l->state == LINK_CLOSING) {
            return;
        }
    }
}

/* A peer that fills what it is given gets more, once it is known. */
static void recv_grow(struct link *l, size_t count)
{
    if (count < l->recv_capacity || l->recv_capacity == RECV_BYTES_MAX || !l->opened ||
        is_outsider(l->peer.role)) {
        return;
    }
    uint8_t *larger = mem_alloc(2 * l->recv_capacity);
    if (larger != nullptr) {
        mem_free(l->recv_data);
        l->recv_data = larger;
        l->recv_capacity *= 2;
    }
}

void link_read_on(struct link *l)
{
    if (l->watch.open) {
        watch_start(&l->watch, on_ready);
    } else {
        recv_start(l);
    }
}

/* Handles what waits, and makes room for more. */
static void recv_take(struct link *l)
{
    const struct bytes wire =
        bytes_of(l->recv_data + l->recv_taken, l->recv_filled - l->recv_taken);
    l->recv_taken = l->recv_filled;
    link_received(l, wire);
    if (l->state == LINK_LANE) {
        return;
    }
    if (l->recv_error != 0) {
        link_failed(l, l->recv_error);
    } else if (l->state != LINK_CLOSING && !l->recv_busy) {
        recv_grow(l, l->recv_filled);
        l->recv_taken = 0;
        l->recv_filled = 0;
        if (!hold_stalls(l)) {
            link_read_on(l);
        }
    }
}

/* An error of the socket is the receive's to tell, after the bytes that came before it. */
static void on_ready(uv_poll_t *poll, int, int)
{
    struct link *l = poll->data;
    recv_post(l, l->ready_aio);
    if (nng_aio_result(l->ready_aio) == 0 && nng_aio_count(l->ready_aio) == 0) {
        nng_aio_cancel(l->ready_aio); /* Nothing was there after all: the loop must not wait. */
    }
    nng_aio_wait(l->ready_aio);
    int rv = nng_aio_result(l->ready_aio);
    size_t count = nng_aio_count(l->ready_aio);
    if (count > 0) {
        l->recv_filled += count;
        recv_take(l);
    } else if (rv == NNG_ECANCELED) {
        watch_stop(&l->watch);
        recv_start(l);
    } else {
        link_failed(l, rv);
    }
}

static void recv_ended(struct link *l)
{
    int rv = nng_aio_result(l->recv_aio);
    l->recv_busy = false;
    if (l->state == LINK_LANE) {
        return;
    }
    if (rv != 0 && l->place.later != nullptr && l->tls.ssl != nullptr) {
        l->recv_error = rv; /* What waits may say why. */
    } else if (rv != 0) {
        link_failed(l, rv);
    } else if (l->state != LINK_CLOSING) {
        l->recv_filled += nng_aio_count(l->recv_aio);
        if (l->secured || l->dialled) {
            recv_take(l);
            return;
        }
        lobby_wait(l);
        if (l->recv_filled < l->recv_capacity) {
            recv_start(l); /* One that leaves meanwhile costs no handshake. */
        }
    }
}

void link_greet(struct link *l)
{
    if (l->tls.ssl != nullptr || tls_begin(l)) {
        size_t said = l->tls.out.size;
        recv_take(l);
        if (link_half_open(l) && (l->secured || l->tls.out.size > said)) {
            lobby_step(l);
        }
    }
    hub_work(l->hub, l);
}

static void flight_left(struct link *l, size_t count)
{
    l->flight_sent += count;
    l->congested = l->flight_sent < l->flight.size;
}

static void send_ended(struct link *l)
{
    int rv = nng_aio_result(l->send_aio);
    l->send_busy = false;
    if (rv != 0) {
        l->send_over = true;
    } else {
        flight_left(l, nng_aio_count(l->send_aio));
    }
}

void link_letter_take(struct link_letter *letter)
{
    struct link *l = letter->link;
    if (letter->base.kind == LETTER_RECEIVED) {
        recv_ended(l);
    } else if (letter->base.kind == LETTER_SERVED) {
        CHECK(pthread_join(l->lane_thread, nullptr) == 0);
        l->lane_busy = false;
        link_end(l, status_ok(), "the lane has ended");
    } else {
        CHECK(letter->base.kind == LETTER_SENT);
        send_ended(l);
    }
    hub_work(l->hub, l);
}

/* Tells the owner, once. */
static void link_report(struct link *l)
{
    struct link_hub *hub = l->hub;
    if (l->reported || (l->state != LINK_CLOSING && l->state != LINK_LINGERING)) {
        return;
    }
    l->reported = true;
    struct dialer *d = l->dialer;
    l->dialer = nullptr;
    if (l->opened) {
        hub->events.on_close(hub->events.data, l, l->why, l->reason);
    }
    if (d != nullptr) {
        if (!l->opened && !hub->closing && hub->events.on_dial_failed != nullptr) {
            hub->events.on_dial_failed(hub->events.data, d->address, l->why, l->reason);
        }
        if (d->link == l) {
            dialer_unlinked(d, l->opened ? hub_now(hub) - l->born_ms : 0);
        }
    }
}

/* Is the quick operation done, with an error or some of flight? Never waits for one that is not:
 * a peer that does not read would stop the loop. */
static bool quick_done(struct link *l)
{
    int result = nng_aio_result(l->quick_aio);
    size_t count = nng_aio_count(l->quick_aio);
    if (result == 0 && count == 0) {
        hub_stall(l->hub, l);
        return false;
    }
    nng_aio_wait(l->quick_aio); /* Returns at once, and orders memory. */
    l->quick_busy = false;
    if (result != 0) {
        l->send_over = true;
        return false;
    }
    flight_left(l, count);
    return true;
}

/* Tells the owner once all of flight has left. False: the link has ended. */
static bool flight_finish(struct link *l)
{
    if (l->flight_plain > 0 && l->flight_sent == l->flight.size) {
        l->queued_bytes -= l->flight_plain;
        l->flight_plain = 0;
        if (l->on_sent != nullptr && l->state == LINK_OPEN) {
            l->on_sent(l->sent_data);
        }
    }
    return l->state != LINK_CLOSING;
}

/* Encrypts of what collected, once all before it has left; what is left of flight. */
static size_t flight_load(struct link *l)
{
    if (l->flight_sent < l->flight.size) {
        return l->flight.size - l->flight_sent;
    }
    size_t waits = l->pending.size - l->pending_taken;
    if (l->tls.state == TLS_STATE_SECURED && waits > 0) {
        size_t size = waits < FLIGHT_BYTES_MAX ? waits : FLIGHT_BYTES_MAX;
        struct status s =
            tls_conn_write(&l->tls, bytes_of(l->pending.data + l->pending_taken, size));
        if (!status_is_ok(s)) {
            link_end(l, s, "out of memory");
            return 0;
        }
        l->flight_plain = size;
        l->pending_taken += size;
    }
    if (l->pending_taken == l->pending.size) {
        l->pending.size = 0;
        l->pending_taken = 0;
        if (l->pending.capacity > BUFFER_KEEP_BYTES) {
            buffer_close(&l->pending);
        }
    } else if (l->pending_taken > l->pending.size / 2) {
        buffer_consume(&l->pending, l->pending_taken);
        l->pending_taken = 0;
    }
    flight_take(l);
    return l->flight.size;
}

static void link_flush(struct link *l)
{
    if (l->quick_busy && !quick_done(l)) {
        return;
    }
    for (unsigned i = 0;
         !l->quick_busy && !l->send_busy && !l->send_over && flight_finish(l) && flight_load(l) > 0;
         i++) {
        if (i == FLIGHTS_TURN_MAX) {
            hub_work(l->hub, l); /* Others first. */
            return;
        }
        if (l->congested) {
            l->send_busy = true;
            send_start(l, l->send_aio);
            return;
        }
        l->quick_busy = true;
        send_start(l, l->quick_aio);
        if (!quick_done(l)) {
            return;
        }
    }
}

void link_settle(struct link *l)
{
    link_report(l);
    link_flush(l);
    if (l->state == LINK_CLOSING && !l->send_busy && !l->quick_busy && !l->recv_busy &&
        !l->lane_busy && !l->watch.open && !l->in_work && !l->in_stalled && !hold_is_parked(l)) {
        link_free(l);
    }
}

static int64_t half_open_tick(struct link *l, int64_t now_ms)
{
    int64_t due = l->born_ms + l->hub->limits.handshake_ms;
    if (l->state == LINK_LINGERING) {
        due = l->deadline_ms;
    }
    if (l->place.later != nullptr) { /* It waits for us. */
        due = now_ms + QUIET_MS;
    }
    if (now_ms < due) {
        return due;
    }
    if (l->state == LINK_HALF_OPEN) {
        hub_refuse(l->hub, REFUSAL_TIMEOUT, l->address, "the handshake timed out");
    }
    link_end(l, status_of(STATUS_TIMEOUT), "the handshake timed out");
    return NEVER_MS;
}

static int64_t state_tick(struct link *l, int64_t now_ms)
{
    const struct link_limits *limits = &l->hub->limits;
    if (l->state == LINK_CLOSING || l->state == LINK_LANE) {
        return NEVER_MS;
    }
    if (link_half_open(l)) {
        return half_open_tick(l, now_ms);
    }
    if (l->state == LINK_LEAVING && now_ms >= l->deadline_ms) {
        link_end(l, status_of(STATUS_TIMEOUT), l->reason);
        return NEVER_MS;
    }
    if (now_ms >= l->heard_ms + hub_dead_ms(l) && l->hold == nullptr &&
        watch_has_bytes(&l->watch)) {
        l->heard_ms = now_ms; /* Timers run before the poll: it is we who are late. */
    }
    if (now_ms >= l->heard_ms + hub_dead_ms(l)) {
        link_end(l, status_of(STATUS_TIMEOUT), "nothing heard from the peer");
        return NEVER_MS;
    }
    if (now_ms >= l->sent_ms + limits->heartbeat_ms && l->state == LINK_OPEN &&
        !status_is_ok(append_frame(l, FRAME_HEARTBEAT, nullptr, 0, 0))) {
        link_end(l, status_of(STATUS_NOMEM), "out of memory");
        return NEVER_MS;
    }
    int64_t due = l->heard_ms + hub_dead_ms(l);
    if (l->state == LINK_LEAVING) {
        return l->deadline_ms < due ? l->deadline_ms : due;
    }
    int64_t beat = l->sent_ms + limits->heartbeat_ms;
    return beat < due ? beat : due;
}

int64_t link_tick(struct link *l, int64_t now_ms)
{
    if (l->hold != nullptr) {
        hold_tick(l, now_ms);
    }
    int64_t due = state_tick(l, now_ms);
    int64_t held = l->hold != nullptr ? hold_due_ms(l) : NEVER_MS;
    return held < due ? held : due;
}

/* --- the interface --- */

static struct status frame_send(struct link *l, enum frame_kind kind, const struct bytes *parts,
                                size_t count)
{
    if (l->state != LINK_OPEN) {
        return status_of(STATUS_UNAVAILABLE);
    }
    size_t max = is_outsider(l->hub->own.role) ? LINK_FRAME_BYTES_MAX_JOIN : LINK_FRAME_BYTES_MAX;
    size_t total = 0;
    for (size_t i = 0; i < count; i++) {
        if (parts[i].size > max - total) {
            return status_of(STATUS_LIMIT);
        }
        total += parts[i].size;
    }
    if (l->queued_bytes + FRAME_HEADER_BYTES + total > l->hub->limits.send_queue_bytes) {
        return status_of(STATUS_LIMIT);
    }
    return append_frame(l, kind, parts, count, total);
}

struct status link_send(struct link *l, const struct bytes *parts, size_t count)
{
    return frame_send(l, FRAME_DATA, parts, count);
}

struct status link_send_piece(struct link *l, struct bytes piece, bool is_last)
{
    return frame_send(l, is_last ? FRAME_LAST_PIECE : FRAME_PIECE, &piece, 1);
}

void link_on_sent(struct link *l, void (*fn)(void *data), void *data)
{
    l->on_sent = fn;
    l->sent_data = data;
}

size_t link_backlog_bytes(struct link *l)
{
    const int64_t now_ms = hub_now(l->hub);
    if (l->backlog_bytes != 0 && now_ms - l->backlog_ms < BACKLOG_REVIEW_MS) {
        return l->backlog_bytes;
    }
    const bool has_socket = l->watch.open && l->state != LINK_CLOSING;
    const uint64_t bytes = has_socket ? watch_send_rate(&l->watch) / 1000 * BACKLOG_MS : 0;
    l->backlog_ms = now_ms;
    l->backlog_bytes = bytes < LINK_BACKLOG_BYTES_MIN   ? LINK_BACKLOG_BYTES_MIN
                       : bytes > LINK_BACKLOG_BYTES_MAX ? LINK_BACKLOG_BYTES_MAX
                                                        : (size_t)bytes;
    if (has_socket) {
        watch_limit_unsent(&l->watch, (int)l->backlog_bytes);
    }
    return l->backlog_bytes;
}

bool link_is_open(const struct link *l)
{
    return l->state == LINK_OPEN;
}

void link_close(struct link *l, bool flush, const char *reason)
{
    if (l->state == LINK_CLOSING || l->state == LINK_LEAVING) {
        return;
    }
    size_t size = strnlen(reason, FRAME_BYE_BYTES_MAX);
    const struct bytes text = bytes_of(reason, size);
    if (!flush || l->state != LINK_OPEN ||
        !status_is_ok(append_frame(l, FRAME_BYE, &text, 1, size))) {
        link_end(l, status_of(STATUS_CANCELED), reason);
        return;
    }
    link_leave(l, status_of(STATUS_CANCELED), reason);
}

const struct identity *link_peer(const struct link *l)
{
    return &l->peer;
}

const char *link_address(const struct link *l)
{
    return l->address;
}

bool link_dialled(const struct link *l)
{
    return l->dialled;
}

uint64_t link_tag(const struct link *l)
{
    return l->tag;
}

uint64_t link_queued_bytes(const struct link *l)
{
    return l->queued_bytes;
}

void link_set_data(struct link *l, void *data)
{
    l->owner = data;
}

void *link_data(const struct link *l)
{
    return l->owner;
}
