#include "common/net/lane_internal.h"

#include "common/check.h"
#include "common/clock.h"
#include "common/mem.h"
#include "common/net/link_internal.h"

#include <errno.h>
#include <linux/pkt_sched.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    RECEIVE_BYTES = 256 << 10,
    QUEUED_BYTES_MAX = 128 << 10, /* Queued requests leave once they are this long. */
    WAIT_SLICE_MS = 50,           /* between two looks at `canceled` and the loop's verdict */
};

struct lane *lane_new(struct lanes *lanes, int fd, uint32_t silence_ms)
{
    struct lane *l = mem_zalloc(1, sizeof *l);
    uint8_t *received = mem_alloc(RECEIVE_BYTES);
    if (l == nullptr || received == nullptr) {
        mem_free(l);
        mem_free(received);
        (void)close(fd);
        return nullptr;
    }
    lanes_hold(lanes);
    l->lanes = lanes;
    l->fd = fd;
    l->silence_ms = silence_ms;
    l->received = received;
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    /* A queueing discipline with priorities then sends Raft's messages and calls first. */
    (void)setsockopt(fd, SOL_SOCKET, SO_PRIORITY, &(int){TC_PRIO_BULK}, sizeof(int));
    hub_retransmit_soon(fd);
    return l;
}

void lane_close(struct lane *l)
{
    if (l == nullptr) {
        return;
    }
    lanes_remove(l);
    tls_conn_close(&l->tls);
    (void)close(l->fd);
    lanes_release(l->lanes);
    mem_free(l->received);
    mem_free(l);
}

const struct identity *lane_peer(const struct lane *l)
{
    return &l->peer;
}

/* ---- Waiting ---- */

struct status lane_interruption(const struct lane *l, struct errmsg *msg)
{
    if (l->verdict == LANE_REFUSED) {
        return status_fail(msg, STATUS_DENIED, "the certificate of %s %s was revoked",
                           role_name(l->peer.role), l->peer.name.text);
    }
    if (l->verdict == LANE_SHUT || (l->canceled != nullptr && *l->canceled)) {
        return status_fail(msg, STATUS_CANCELED, "canceled");
    }
    return status_ok();
}

/* During an exercise's cut the socket never becomes ready, as behind a firewall that drops. The
 * slices are counted, so that a pause of this process is not held against the peer. */
struct status lane_wait(struct lane *l, short events, struct errmsg *msg)
{
    for (uint32_t waited_ms = 0; waited_ms < l->silence_ms; waited_ms += WAIT_SLICE_MS) {
        TRY(lane_interruption(l, msg));
        struct pollfd socket = {.fd = l->is_cut ? -1 : l->fd, .events = events};
        if (poll(&socket, 1, WAIT_SLICE_MS) > 0 && !l->is_cut) {
            return lane_interruption(l, msg);
        }
    }
    return status_fail(msg, STATUS_TIMEOUT, "no answer for %.1f s", l->silence_ms / 1000.0);
}

/* An exercise's delay applies in both directions, so each round trip pays it twice. */
static struct status round_trip_delay(struct lane *l, struct errmsg *msg)
{
    for (uint32_t waited_ms = 0; waited_ms < 2 * l->delay_ms;) {
        TRY(lane_interruption(l, msg));
        const uint32_t step_ms = waited_ms + WAIT_SLICE_MS <= 2 * l->delay_ms ? WAIT_SLICE_MS : 1;
        (void)poll(nullptr, 0, (int)step_ms);
        waited_ms += step_ms;
    }
    return status_ok();
}

static struct status socket_fail(int error, struct errmsg *msg)
{
    return status_fail(msg, STATUS_UNAVAILABLE, "connection lost: %s", strerror(error));
}

/* ---- Writing ---- */

static struct status flush(struct lane *l, struct errmsg *msg)
{
    struct buffer *out = &l->tls.out;
    for (size_t sent = 0; sent < out->size;) {
        TRY(lane_interruption(l, msg));
        if (l->is_cut) {
            TRY(lane_wait(l, POLLOUT, msg));
        }
        const ssize_t count = send(l->fd, out->data + sent, out->size - sent, MSG_NOSIGNAL);
        if (count >= 0) {
            sent += (size_t)count;
            l->has_written = true;
        } else if (errno == EAGAIN || errno == EINTR) {
            TRY(lane_wait(l, POLLOUT, msg));
        } else {
            return socket_fail(errno, msg);
        }
    }
    out->size = 0;
    return status_ok();
}

static struct status queue(struct lane *l, struct bytes plain, struct errmsg *msg)
{
    const struct status s = tls_conn_write(&l->tls, plain);
    if (!status_is_ok(s)) {
        return status_fail(msg, s.code, "cannot encrypt: %s", status_text(s.code));
    }
    return status_ok();
}

struct status lane_send(struct lane *l, struct bytes plain, struct errmsg *msg)
{
    TRY(queue(l, plain, msg));
    return flush(l, msg);
}

/* ---- Reading ---- */

/* Feeds TLS with what the peer sends next. */
static struct status receive(struct lane *l, struct errmsg *msg)
{
    TRY(flush(l, msg));
    if (l->has_written) {
        l->has_written = false;
        TRY(round_trip_delay(l, msg));
    }
    if (l->is_cut) {
        TRY(lane_wait(l, POLLIN, msg));
    }
    ssize_t count = recv(l->fd, l->received, RECEIVE_BYTES, 0);
    while (count < 0 && (errno == EAGAIN || errno == EINTR)) {
        TRY(lane_wait(l, POLLIN, msg));
        count = recv(l->fd, l->received, RECEIVE_BYTES, 0);
    }
    if (count < 0) {
        return socket_fail(errno, msg);
    }
    TRY(lane_interruption(l, msg));
    if (count == 0) {
        return status_fail(msg, STATUS_UNAVAILABLE, "connection closed by the peer");
    }
    tls_conn_feed(&l->tls, bytes_of(l->received, (size_t)count));
    return status_ok();
}

/* Does what a step of TLS asks for. */
static struct status step_follow(struct lane *l, enum tls_step step, struct errmsg *msg)
{
    if (step == TLS_REFUSED) {
        (void)!status_is_ok(flush(l, nullptr)); /* the alert */
        return status_fail(msg, refusal_status(l->tls.check.refusal).code, "%s",
                           l->tls.check.reason);
    }
    if (step == TLS_ENDED || (step == TLS_WANTS && l->tls.state == TLS_STATE_OVER)) {
        return status_fail(msg, STATUS_UNAVAILABLE, "connection closed by the peer");
    }
    if (step == TLS_WANTS) {
        return receive(l, msg);
    }
    return status_ok();
}

struct status lane_handshake(struct lane *l, struct errmsg *msg)
{
    while (l->tls.state != TLS_STATE_SECURED) {
        size_t got;
        TRY(step_follow(l, tls_conn_step(&l->tls, nullptr, 0, &got), msg));
    }
    l->peer = l->tls.check.peer;
    return flush(l, msg);
}

struct status lane_read(struct lane *l, uint8_t *out, size_t size, struct errmsg *msg)
{
    for (size_t filled = 0; filled < size;) {
        TRY(lane_interruption(l, msg));
        size_t got = 0;
        TRY(step_follow(l, tls_conn_step(&l->tls, out + filled, size - filled, &got), msg));
        filled += got;
    }
    return status_ok();
}

static struct status chunk_read(struct lane *l, size_t size, struct buffer *chunk,
                                struct errmsg *msg)
{
    chunk->size = 0;
    if (!status_is_ok(buffer_reserve(chunk, size))) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    TRY(lane_read(l, chunk->data, size, msg));
    chunk->size = size;
    return status_ok();
}

/* ---- Requests and answers ---- */

struct status lane_request_write(struct lane *l, const struct lane_request *request,
                                 struct bytes chunk, struct errmsg *msg)
{
    CHECK(request->size <= LANE_CHUNK_BYTES_MAX);
    CHECK(chunk.size == (request->kind == LANE_PUT ? request->size : 0));
    uint8_t wire[LANE_REQUEST_BYTES];
    lane_request_encode(request, wire);
    TRY(queue(l, bytes_of(wire, sizeof wire), msg));
    TRY(queue(l, chunk, msg));
    if (l->tls.out.size < QUEUED_BYTES_MAX) {
        return status_ok();
    }
    return flush(l, msg);
}

struct status lane_request_read(struct lane *l, struct lane_request *request, struct buffer *chunk,
                                struct errmsg *msg)
{
    uint8_t wire[LANE_REQUEST_BYTES];
    TRY(lane_read(l, wire, sizeof wire, msg));
    TRY(lane_request_decode(bytes_of(wire, sizeof wire), request, msg));
    if (request->kind != LANE_PUT) {
        return status_ok();
    }
    return chunk_read(l, request->size, chunk, msg);
}

bool lane_has_request(const struct lane *l)
{
    struct pollfd socket = {.fd = l->fd, .events = POLLIN};
    return l->tls.in.size > 0 || SSL_has_pending(l->tls.ssl) == 1 || poll(&socket, 1, 0) > 0;
}

struct status lane_answer_write(struct lane *l, enum status_code code, enum lane_wait wait,
                                struct bytes body, struct errmsg *msg)
{
    CHECK(body.size <= (code == STATUS_OK ? LANE_CHUNK_BYTES_MAX : ERRMSG_BYTES_MAX - 1));
    const struct lane_answer answer = {.code = code, .wait = wait, .size = (uint32_t)body.size};
    uint8_t wire[LANE_ANSWER_BYTES];
    lane_answer_encode(&answer, wire);
    TRY(queue(l, bytes_of(wire, sizeof wire), msg));
    return lane_send(l, body, msg);
}

void lane_text_clean(char *text, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        if (text[i] < ' ' || text[i] > '~') {
            text[i] = '?';
        }
    }
}

static struct status refusal_read(struct lane *l, const struct lane_answer *answer,
                                  struct errmsg *msg)
{
    char text[ERRMSG_BYTES_MAX] = "";
    TRY(lane_read(l, (uint8_t *)text, answer->size, msg));
    lane_text_clean(text, answer->size);
    status_ignore(
        status_fail(msg, answer->code, "%s", answer->size > 0 ? text : status_text(answer->code)));
    return status_ok();
}

struct status lane_answer_read(struct lane *l, struct lane_answer *answer, struct buffer *chunk,
                               struct errmsg *msg)
{
    uint8_t wire[LANE_ANSWER_BYTES];
    TRY(flush(l, msg));
    TRY(lane_read(l, wire, sizeof wire, msg));
    TRY(lane_answer_decode(bytes_of(wire, sizeof wire), answer, msg));
    if (answer->code != STATUS_OK) {
        return refusal_read(l, answer, msg);
    }
    return chunk_read(l, answer->size, chunk, msg);
}
