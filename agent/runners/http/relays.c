#include "agent/runners/http/relays.h"

#include "agent/runners/http/plain_call.h"
#include "agent/runners/http/request_body.h"
#include "common/cleanup.h"
#include "common/http/response.h"
#include "common/mem.h"
#include "common/runner/upload.h"
#include "common/runner/visit_port.h"

#include <errno.h>
#include <inttypes.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

enum {
    /* A server with a thread per connection may be waiting on an idle one while a new one starves.
     * So this bounds both how long a connection idles and how long a new one waits beside it. */
    IDLE_MS_MAX = 100,
    REFUSED_MS_MAX = 5000,
    PORT_OPENING_MAX = 4,  /* below the backlog of Python's http.server */
    PORT_REFUSALS_MAX = 4, /* by IPv4 and IPv6 in turn */
    BUFFER_KEPT_BYTES_MAX = 16 << 10,
    EVENTS = EPOLLIN | EPOLLRDHUP | EPOLLET,
};

struct runner_relay {
    int fd;             /* -1: no connection */
    bool running;       /* else the connection is idle */
    bool reused;        /* the connection has served an earlier request */
    bool to_exposed;    /* the connection goes to the image's exposed port */
    bool readable;      /* the last read has not drained the connection */
    bool hung_up;       /* the server has closed the connection */
    bool watches_write; /* EPOLLOUT is set */
    uint64_t since_ms;  /* when the connection was made or became idle */
    uint16_t port;      /* with by_port */
    bool v6;
    unsigned refusals;

    uint64_t id;
    uint64_t number; /* rises with each request */
    bool is_http, takes_items;
    bool may_overflow;     /* A plain call takes items once its output exceeds a frame. */
    uint64_t backlog;      /* bytes at the end of `output` that are then still to be sent */
    uint64_t output_bytes; /* that have been sent as items */
    bool answered;         /* the server has sent a byte */
    bool input_ended;      /* of a tunnel: shut down after the last byte */
    struct buffer input;   /* the request; then a tunnel's bytes for the server */
    size_t written;
    struct request_body body; /* of an upload, whose `input` is only the head */
    struct buffer output;     /* not sent yet */
    struct http_response response;
    struct item_flow sent, received;
};

static void frame_send(struct relays *all, const struct runner_frame *frame)
{
    all->channel_lost = all->channel_lost || !status_is_ok(channel_send(all->channel, frame));
}

static void result_fail(struct relays *all, uint64_t id, enum status_code code, uint64_t arg,
                        const char *text)
{
    frame_send(all, &(struct runner_frame){.type = RUNNER_RESULT,
                                           .status = (uint16_t)code,
                                           .id = id,
                                           .arg = arg,
                                           .data = bytes_of(text, strlen(text))});
}

static void disconnect(struct runner_relay *r)
{
    if (r->fd >= 0) {
        (void)close(r->fd);
    }
    r->fd = -1;
    r->reused = r->readable = r->hung_up = r->watches_write = false;
}

static void buffer_reset(struct buffer *b)
{
    b->size = 0;
    if (b->capacity > BUFFER_KEPT_BYTES_MAX) {
        buffer_close(b);
    }
}

static void release(struct relays *all, struct runner_relay *r)
{
    http_response_close(&r->response);
    request_body_close(&r->body);
    buffer_reset(&r->input);
    buffer_reset(&r->output);
    r->running = false;
    r->since_ms = all->now_ms;
    all->needs_tick = true;
    all->free[all->count - all->running--] = (unsigned)(r - all->all);
}

static void fail(struct relays *all, struct runner_relay *r, enum status_code code,
                 const char *text)
{
    /* The only limit is on the response's size, which another attempt would exceed as well. */
    result_fail(all, r->id, code, code == STATUS_LIMIT ? RUNNER_ARG_FINAL : 0, text);
    request_body_abort(&r->body, r->fd);
    disconnect(r);
    release(all, r);
}

/* ---- Whether the server keeps connections open ---- */

static bool is_old(const struct relays *all, uint64_t since_ms)
{
    return all->now_ms - since_ms >= IDLE_MS_MAX;
}

static bool is_open_and_silent(int fd)
{
    char byte;
    return recv(fd, &byte, 1, MSG_PEEK) < 0 && errno == EAGAIN;
}

/* The server has closed an idle connection, or written to it. An old one may have timed out. */
static void idle_end_note(struct relays *all, const struct runner_relay *r)
{
    if (!is_old(all, r->since_ms)) {
        all->keep_alive = KEEP_ALIVE_BROKEN;
    }
}

/* Sets the connection aside, where no request takes it. */
static void trial_begin(struct relays *all, struct runner_relay *r)
{
    if (epoll_ctl(all->epoll_fd, EPOLL_CTL_DEL, r->fd, nullptr) == 0) {
        all->keep_alive = KEEP_ALIVE_ON_TRIAL;
        all->trial_fd = fd_steal(&r->fd);
        all->trial_ms = all->now_ms;
    }
    disconnect(r);
}

static void trial_close(struct relays *all)
{
    if (all->trial_fd >= 0) {
        (void)close(fd_steal(&all->trial_fd));
    }
}

static void trial_tick(struct relays *all)
{
    if (all->trial_fd >= 0 && is_old(all, all->trial_ms)) {
        const bool kept =
            all->keep_alive == KEEP_ALIVE_ON_TRIAL && is_open_and_silent(all->trial_fd);
        all->keep_alive = kept ? KEEP_ALIVE_KEPT : KEEP_ALIVE_BROKEN;
        trial_close(all);
    }
    all->needs_tick = all->needs_tick || all->trial_fd >= 0;
}

/* For a request that fails if the idle connection ends. An end that followed the last response at
 * once may have had no event of its own. */
static bool is_dependable(struct relays *all, const struct runner_relay *r)
{
    if (all->by_port || all->keep_alive != KEEP_ALIVE_KEPT || is_old(all, r->since_ms)) {
        return false;
    }
    if (!is_open_and_silent(r->fd)) {
        all->keep_alive = KEEP_ALIVE_BROKEN;
    }
    return all->keep_alive == KEEP_ALIVE_KEPT;
}

/* ---- Towards the server ---- */

static bool watch(struct relays *all, struct runner_relay *r, int operation)
{
    struct epoll_event event = {.events = EVENTS | (r->watches_write ? EPOLLOUT : 0),
                                .data.u32 = (uint32_t)(r - all->all)};
    return epoll_ctl(all->epoll_fd, operation, r->fd, &event) == 0;
}

static void note_refusal(struct relays *all, struct runner_relay *r)
{
    r->refusals++;
    r->v6 = !r->v6;
    all->refused_ms = all->refused_ms != 0 ? all->refused_ms : all->now_ms;
    all->unreachable = all->now_ms - all->refused_ms > REFUSED_MS_MAX;
}

static void tunnel_drained(struct relays *all, struct runner_relay *r)
{
    r->input.size = r->written = 0;
    if (r->input.capacity > 2 * ITEM_WINDOW_BYTES) { /* The window may shrink again. */
        buffer_close(&r->input);
    }
    if (r->input_ended) {
        (void)shutdown(r->fd, SHUT_WR);
    } else if (item_flow_consume(&r->received, r->received.offset)) {
        frame_send(all, &(struct runner_frame){.type = RUNNER_CREDIT,
                                               .id = r->id,
                                               .arg = item_flow_until(&r->received)});
    }
}

/* After an error there is no more credit, and the read finds out what has happened. */
static void body_write(struct relays *all, struct runner_relay *r)
{
    if (!request_body_write(&r->body, r->fd)) {
        if (errno == EAGAIN && !r->watches_write) {
            r->watches_write = true;
            (void)watch(all, r, EPOLL_CTL_MOD);
        }
    } else if (!r->body.asked || item_flow_consume(&r->received, r->received.offset)) {
        r->body.asked = true;
        frame_send(all, &(struct runner_frame){.type = RUNNER_CREDIT,
                                               .id = r->id,
                                               .arg = item_flow_until(&r->received)});
    }
}

/* After an error, the read finds the end of the connection, or an answer that came before it. */
static void input_write(struct relays *all, struct runner_relay *r)
{
    while (r->written < r->input.size) {
        const ssize_t n = write(r->fd, r->input.data + r->written, r->input.size - r->written);
        if (n < 0) {
            if (errno == EAGAIN && !r->watches_write) {
                r->watches_write = true;
                (void)watch(all, r, EPOLL_CTL_MOD);
            } else if (errno == ECONNREFUSED) {
                note_refusal(all, r);
                disconnect(r);
            }
            return;
        }
        r->written += (size_t)n;
        all->refused_ms = 0;
    }
    if (r->body.follows) {
        body_write(all, r);
    } else if (r->response.state == HTTP_RESPONSE_TUNNEL) {
        tunnel_drained(all, r);
    }
}

/* A burst of connections overflows a small backlog, and gVisor then stalls some for minutes. So
 * only a few new ones await their first answer, in the order of their requests. */
static bool waits_to_connect(const struct relays *all, const struct runner_relay *r)
{
    unsigned ahead = 0;
    for (const struct runner_relay *k = all->all;
         k < all->all + all->count && ahead < PORT_OPENING_MAX; k++) {
        ahead += k->running && k->port == r->port && !k->answered && !k->reused &&
                 (k->fd < 0 ? k->number < r->number : !is_old(all, k->since_ms));
    }
    return ahead == PORT_OPENING_MAX;
}

/* Without a connection afterwards, the next tick tries again: the backlog may be full. */
static void connect_anew(struct relays *all, struct runner_relay *r)
{
    if (all->by_port && r->refusals >= PORT_REFUSALS_MAX) {
        char text[64];
        (void)snprintf(text, sizeof text, "nothing listens on port %u in the sandbox", r->port);
        fail(all, r, STATUS_FAILED, text);
        return;
    }
    disconnect(r);
    r->written = 0;
    r->since_ms = all->now_ms;
    all->needs_tick = true;
    if (all->by_port && waits_to_connect(all, r)) {
        return;
    }
    r->to_exposed = all->backend->uses_exposed;
    r->fd = all->by_port ? backend_connect_port(r->port, r->v6) : backend_connect(all->backend);
    if (r->fd < 0 && errno != EAGAIN) {
        note_refusal(all, r);
    } else if (r->fd >= 0 && !watch(all, r, EPOLL_CTL_ADD)) {
        disconnect(r);
    } else if (r->fd >= 0) {
        input_write(all, r);
    }
}

static bool has_method(const struct buffer *request, const char *method)
{
    const size_t size = strlen(method);
    return request->size > size && memcmp(request->data, method, size) == 0;
}

static bool is_repeatable(const struct buffer *request)
{
    return has_method(request, "GET ") || has_method(request, "HEAD ") ||
           has_method(request, "OPTIONS ");
}

/* An exposed port that was ready first may only serve metrics, so $PORT wins once it listens. */
static void port_review(struct relays *all)
{
    if (!all->backend->uses_exposed || !is_old(all, all->probed_ms)) {
        return;
    }
    all->probed_ms = all->now_ms;
    if (backend_leave_exposed(all->backend)) {
        channel_log(
            "skep-runner: the server now listens on $PORT (%u) or $SKEP_SOCKET, so requests "
            "no longer go to the image's port %u; set env.PORT to use only one port",
            all->backend->port, all->backend->exposed_port);
        relays_rest(all);
        all->keep_alive = KEEP_ALIVE_UNTRIED;
    }
}

static void begin(struct relays *all, const struct runner_frame *invoke)
{
    if (all->running == all->count) {
        result_fail(all, invoke->id, STATUS_LIMIT, 0,
                    "more concurrent invocations than the runner offered");
        return;
    }
    if ((invoke->flags & RUNNER_FLAG_INPUT_IN_PARTS) != 0 &&
        !runner_flags_are_upload(invoke->flags)) {
        result_fail(all, invoke->id, STATUS_LIMIT, RUNNER_ARG_FINAL,
                    "the input is over 4 MiB, which is the most that a server gets in a request");
        return;
    }
    port_review(all);
    struct runner_relay *r = &all->all[all->free[all->count - ++all->running]];
    r->running = true;
    r->id = invoke->id;
    r->number = ++all->requests;
    r->is_http = (invoke->flags & RUNNER_FLAG_HTTP) != 0;
    r->takes_items = (invoke->flags & RUNNER_FLAG_ITEMS) != 0;
    r->may_overflow = !r->takes_items && (invoke->flags & RUNNER_FLAG_EXPLICIT) != 0;
    r->backlog = r->output_bytes = 0;
    r->answered = r->input_ended = false;
    r->sent = r->received = (struct item_flow){};
    r->written = 0;
    r->refusals = 0;
    if (all->by_port && r->port != visit_port_of(invoke->data)) {
        disconnect(r);
        r->port = visit_port_of(invoke->data);
        r->v6 = false;
    }
    request_body_init(&r->body, invoke);
    const struct status copied =
        r->is_http ? buffer_append(&r->input, invoke->data.data, invoke->data.size)
                   : plain_call_request(invoke, &r->input);
    http_response_init(&r->response, has_method(&r->input, "HEAD "));
    if (!status_is_ok(copied)) {
        fail(all, r, STATUS_NOMEM, "no memory for the request");
    } else if (r->fd >= 0 && !r->body.follows && r->to_exposed == all->backend->uses_exposed &&
               (is_repeatable(&r->input) || is_dependable(all, r))) {
        r->reused = true;
        input_write(all, r);
    } else {
        connect_anew(all, r);
    }
}

static void item_take(struct relays *all, struct runner_relay *r, const struct runner_frame *item)
{
    (void)item_flow_extend(&r->received, STREAM_WINDOW_EXTRA_MAX); /* The agent has the budget. */
    if ((r->response.state != HTTP_RESPONSE_TUNNEL && !r->body.asked) ||
        !item_flow_take(&r->received, item->arg, item->data.size)) {
        fail(all, r, STATUS_INVALID, "the client's data arrived out of order");
    } else if (!status_is_ok(r->body.follows
                                 ? request_body_add(&r->body, item)
                                 : buffer_append(&r->input, item->data.data, item->data.size))) {
        fail(all, r, STATUS_NOMEM, "no memory for the client's data");
    } else {
        r->input_ended = r->input_ended || (item->status & RUNNER_KIND_MASK) == ITEM_KIND_END;
        input_write(all, r);
    }
}

/* ---- From the server ---- */

/* Each setsockopt goes through the sentry, so the usual request makes none. */
static void tcp_option_set(const struct relays *all, const struct runner_relay *r, int option)
{
    const int on = 1;
    if (all->backend->address.any.sa_family != AF_UNIX) {
        (void)setsockopt(r->fd, IPPROTO_TCP, option, &on, sizeof on);
    }
}

static bool streams(const struct runner_relay *r)
{
    return r->takes_items && (r->is_http || !plain_call_has_failed(&r->response));
}

static void item_send(struct relays *all, struct runner_relay *r, struct bytes data)
{
    frame_send(all, &(struct runner_frame){.type = RUNNER_ITEM,
                                           .status = r->is_http ? ITEM_KIND_HTTP : ITEM_KIND_BYTES,
                                           .id = r->id,
                                           .arg = r->sent.offset,
                                           .data = data});
    r->sent.offset += item_cost(data.size);
    r->output_bytes += data.size;
}

static void output_send(struct relays *all, struct runner_relay *r)
{
    item_send(all, r, bytes_of(r->output.data, r->output.size));
    r->output.size = 0;
}

/* A small response in two writes is worth waiting for, until the next tick: a result without items
 * is the cheapest on every hop. */
static bool is_worth_holding(const struct runner_relay *r)
{
    return r->sent.offset == 0 && r->output.size < ITEM_DATA_MAX &&
           (r->response.state == HTTP_RESPONSE_HEAD ||
            (r->response.state == HTTP_RESPONSE_BODY && r->response.length >= 0 &&
             r->response.length < ITEM_DATA_MAX));
}

/* Careless servers send a body where none belongs, which the next request would get. After an
 * error, servers close without announcing it, or leave the request's body unread. */
static bool may_keep_connection(const struct runner_relay *r)
{
    return r->response.state == HTTP_RESPONSE_DONE && r->response.keep_alive &&
           r->written == r->input.size && !r->body.follows &&
           r->response.status < (is_repeatable(&r->input) ? 500 : 400) &&
           r->response.status != 101 && r->response.status != 204 && r->response.status != 304 &&
           !has_method(&r->input, "HEAD ");
}

/* Closing a connection frees a thread of the server for a starved one. That may be only a slow
 * request, so it gets one closing per IDLE_MS_MAX. Several closings in a turn would make each
 * request connect, which under load is slow enough to look like starvation again. */
static bool yields(struct relays *all, bool starved)
{
    if (!starved || all->has_yielded) {
        return false;
    }
    for (struct runner_relay *r = all->all; r < all->all + all->count; r++) {
        if (r->running && !r->answered && !r->reused && r->written > 0 &&
            is_old(all, r->since_ms)) {
            r->since_ms = all->now_ms;
            all->has_yielded = all->needs_tick = true;
            return true;
        }
    }
    all->starved = false;
    return false;
}

static void finish(struct relays *all, struct runner_relay *r)
{
    struct runner_frame result = {
        .type = RUNNER_RESULT, .id = r->id, .data = bytes_of(r->output.data, r->output.size)};
    char text[PLAIN_CALL_TEXT_BYTES];
    if (r->is_http) {
        result.arg = runner_result_arg(ITEM_KIND_HTTP, r->sent.offset);
    } else {
        plain_call_result(&r->response, r->sent.offset, text, &result);
    }
    frame_send(all, &result);
    const bool keeps = may_keep_connection(r);
    if (keeps && r->hung_up) {
        all->keep_alive = KEEP_ALIVE_BROKEN;
    }
    if (!keeps || r->hung_up || yields(all, all->starved)) {
        request_body_abort(&r->body, r->fd); /* The server may read on after its response. */
        disconnect(r);
    } else if (all->keep_alive == KEEP_ALIVE_UNTRIED && !is_repeatable(&r->input)) {
        trial_begin(all, r);
    }
    release(all, r);
}

static void on_end(struct relays *all, struct runner_relay *r, int error)
{
    if (!r->answered && r->reused) {
        all->keep_alive = KEEP_ALIVE_BROKEN;
    }
    if (!r->answered && (r->written == 0 || (r->reused && is_repeatable(&r->input)))) {
        if (r->reused) {
            connect_anew(all, r);
        } else {
            note_refusal(all, r);
            disconnect(r);
        }
        return;
    }
    r->hung_up = true;
    /* A response without a length ends with its connection, which a crash also closes. */
    if (error == 0 && status_is_ok(http_response_finish(&r->response, nullptr)) &&
        (all->by_port || !backend_is_exiting(all->backend))) {
        finish(all, r);
    } else {
        fail(all, r, STATUS_CRASHED,
             r->answered ? "the server closed the connection in the middle of its response"
                         : "the server closed the connection without a response");
    }
}

static void on_data(struct relays *all, struct runner_relay *r, struct bytes data)
{
    struct errmsg msg;
    const bool first = !r->answered, in_head = r->response.state == HTTP_RESPONSE_HEAD;
    r->answered = true;
    msg.text[0] = '\0';
    struct status s =
        http_response_feed(&r->response, data, r->is_http ? nullptr : &r->output, &msg);
    if (status_is_ok(s) && r->is_http) {
        s = buffer_append(&r->output, data.data, data.size);
    }
    if (!status_is_ok(s)) {
        status_ignore(status_prefix(&msg, s, "the server's response"));
        fail(all, r, s.code == STATUS_NOMEM ? STATUS_NOMEM : STATUS_FAILED, msg.text);
        return;
    }
    if (r->may_overflow && r->output_bytes + r->output.size > UPLOAD_BYTES_MAX) {
        fail(all, r, STATUS_LIMIT, "the response is over the limit of 1 GiB");
        return;
    }
    if (r->may_overflow && r->output.size > RUNNER_FRAME_BYTES_MAX) {
        r->takes_items = true;
        r->backlog = r->output.size;
        return;
    }
    if (r->output.size > RUNNER_FRAME_BYTES_MAX) {
        fail(all, r, STATUS_LIMIT, "the response is over 4 MiB, and the caller takes no stream");
        return;
    }
    if (r->response.state == HTTP_RESPONSE_DONE ||
        (!r->is_http && plain_call_has_failed(&r->response) &&
         r->output.size >= PLAIN_CALL_TEXT_BYTES)) {
        finish(all, r);
        return;
    }
    if (in_head && r->response.state == HTTP_RESPONSE_TUNNEL) {
        r->input.size = r->written = 0;
        tcp_option_set(all, r, TCP_NODELAY);
    } else if (first && r->reused) {
        tcp_option_set(all, r, TCP_QUICKACK); /* Nagle's algorithm may be holding the rest back. */
    }
    if (is_worth_holding(r)) {
        all->needs_tick = true;
    } else if (streams(r) && r->output.size > 0) {
        output_send(all, r);
    }
}

static void backlog_send(struct relays *all, struct runner_relay *r)
{
    const size_t size = r->backlog < ITEM_DATA_MAX ? r->backlog : ITEM_DATA_MAX;
    item_send(all, r, bytes_of(r->output.data + r->output.size - r->backlog, size));
    r->backlog -= size;
    r->output.size = r->backlog > 0 ? r->output.size : 0;
    if (r->backlog == 0 && r->response.state == HTTP_RESPONSE_DONE) {
        finish(all, r);
    }
}

/* Without credit the connection is not read, so the server waits for the client. A short read does
 * not show that it is drained: gVisor reports no EPOLLRDHUP for an end that follows the data. */
static void output_read(struct relays *all, struct runner_relay *r)
{
    static uint8_t data[ITEM_DATA_MAX];
    while (r->running && (r->readable || r->backlog > 0) && item_flow_is_open(&r->sent)) {
        if (r->backlog > 0) {
            backlog_send(all, r);
            continue;
        }
        const size_t room = sizeof data - (streams(r) ? r->output.size : 0);
        const ssize_t n = read(r->fd, data, room);
        r->readable = n > 0;
        if (n > 0) {
            on_data(all, r, bytes_of(data, (size_t)n));
        } else if (n == 0 || errno != EAGAIN) {
            on_end(all, r, n == 0 ? 0 : errno);
        }
    }
}

/* ---- Events ---- */

static void waiting_connect(struct relays *all, uint16_t port)
{
    struct runner_relay *first = nullptr;
    for (struct runner_relay *r = all->all; r < all->all + all->count; r++) {
        if (r->running && r->fd < 0 && r->port == port &&
            (first == nullptr || r->number < first->number)) {
            first = r;
        }
    }
    if (first != nullptr) {
        connect_anew(all, first);
    }
}

void relays_on_event(struct relays *all, unsigned number, uint32_t events)
{
    struct runner_relay *r = &all->all[number];
    const bool input = (events & ~(uint32_t)EPOLLOUT) != 0;
    if (r->fd < 0 || !r->running) {
        if (input && r->fd >= 0) {
            idle_end_note(all, r);
            disconnect(r);
        }
        return;
    }
    r->readable = r->readable || input;
    r->hung_up = r->hung_up || (events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0;
    if ((events & EPOLLOUT) != 0 && (r->written < r->input.size || r->body.pending.size > 0)) {
        input_write(all, r);
    }
    const bool awaited = !r->answered;
    output_read(all, r);
    if (all->by_port && awaited && r->answered) {
        waiting_connect(all, r->port);
    }
}

static struct runner_relay *find(const struct relays *all, uint64_t id)
{
    for (unsigned i = 0, left = all->running; left > 0; i++) {
        if (all->all[i].running && all->all[i].id == id) {
            return &all->all[i];
        }
        left -= all->all[i].running;
    }
    return nullptr;
}

void relays_take(struct relays *all, const struct runner_frame *frame)
{
    struct runner_relay *r = find(all, frame->id);
    if (r == nullptr) {
        if (frame->type == RUNNER_INVOKE) {
            begin(all, frame);
        } else if (frame->type == RUNNER_CANCEL &&
                   runner_frames_drop(&all->channel->frames, RUNNER_INVOKE, frame->id)) {
            result_fail(all, frame->id, STATUS_CANCELED, 0, "canceled before it began");
        }
    } else if (frame->type == RUNNER_INVOKE) {
        channel_log("skep-runner: invocation %" PRIu64 " is already running", frame->id);
    } else if (frame->type == RUNNER_CANCEL) {
        fail(all, r, STATUS_CANCELED, "canceled");
    } else if (frame->type == RUNNER_ITEM) {
        item_take(all, r, frame);
    } else if (item_flow_allow(&r->sent, frame->arg)) {
        output_read(all, r);
    }
}

void relays_tick(struct relays *all)
{
    const bool was_starved = all->starved;
    all->needs_tick = all->starved = false;
    port_review(all);
    trial_tick(all);
    for (struct runner_relay *r = all->all; r < all->all + all->count; r++) {
        const bool old = is_old(all, r->since_ms);
        if (!r->running) {
            if (r->fd >= 0 && (old || yields(all, was_starved))) {
                disconnect(r);
            }
            all->needs_tick = all->needs_tick || r->fd >= 0;
        } else if (r->fd < 0 || (!r->answered && r->written == 0 && old)) {
            connect_anew(all, r); /* The kernel would repeat a dropped SYN only after a second. */
        } else if (!r->answered && !r->reused) {
            all->starved = all->starved || old;
            all->needs_tick = all->needs_tick || !old;
        } else if (streams(r) && r->output.size > 0 && r->backlog == 0 &&
                   r->response.state != HTTP_RESPONSE_HEAD) {
            output_send(all, r);
        }
    }
}

void relays_rest(struct relays *all)
{
    trial_close(all);
    for (struct runner_relay *r = all->all; r < all->all + all->count; r++) {
        if (!r->running) {
            disconnect(r);
        }
    }
}

void relays_abort(struct relays *all, const char *text)
{
    for (struct runner_relay *r = all->all; r < all->all + all->count; r++) {
        r->readable = r->running && r->fd >= 0;
        r->reused = false;
        output_read(all, r);
        if (r->running) {
            fail(all, r, STATUS_CRASHED, text);
        }
    }
}

void relays_open(struct relays *all)
{
    all->trial_fd = -1;
    all->all = mem_must(mem_zalloc(all->count, sizeof *all->all));
    all->free = mem_must(mem_zalloc(all->count, sizeof *all->free));
    for (unsigned i = 0; i < all->count; i++) {
        all->all[i].fd = -1;
        all->free[i] = all->count - 1 - i;
    }
}

void relays_close(struct relays *all)
{
    trial_close(all);
    for (unsigned i = 0; i < all->count; i++) {
        disconnect(&all->all[i]);
        http_response_close(&all->all[i].response);
        request_body_close(&all->all[i].body);
        buffer_close(&all->all[i].input);
        buffer_close(&all->all[i].output);
    }
    mem_free(all->all);
    mem_free(all->free);
}
