#include "agent/instance/runner_channel.h"

#include "common/check.h"
#include "common/log.h"
#include "common/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>

#include <utlist.h>

struct runner_channel_frame {
    struct runner_split split;
    struct runner_channel_frame *prev, *next;
    size_t bytes;
    bool gathered; /* It is one packet, and may leave in a bundle. */
    uint8_t data[];
};

static void on_poll(uv_poll_t *poll, int status, int events);

static void poll_want(struct runner_channel *c)
{
    int events = (c->ended ? 0 : UV_READABLE) | (c->queue != nullptr ? UV_WRITABLE : 0);
    if (events == c->polled) {
        return; /* To say it again would cost two system calls. */
    }
    c->polled = events;
    int rc = events == 0 ? uv_poll_stop(&c->poll) : uv_poll_start(&c->poll, events, on_poll);
    CHECK(rc == 0);
}

static void queue_drop(struct runner_channel *c)
{
    struct runner_channel_frame *f;
    struct runner_channel_frame *tmp;
    DL_FOREACH_SAFE(c->queue, f, tmp) {
        DL_DELETE(c->queue, f);
        mem_free(f);
    }
    c->queue_bytes = 0;
}

static void end(struct runner_channel *c)
{
    if (c->ended) {
        return;
    }
    c->ended = true;
    queue_drop(c);
    poll_want(c);
    c->events.on_end(c->events.data);
}

/* A packet that is no frame's: tells of a frame whose beginning is lost, and otherwise only
 * counts. */
static void packet_bad(struct runner_channel *c, struct bytes packet, const struct errmsg *why)
{
    struct runner_header h;
    struct bytes data;
    if (status_is_ok(runner_packet_decode(packet, &h, &data, nullptr)) &&
        (h.flags & RUNNER_FLAG_FIRST) == 0) {
        if ((h.flags & RUNNER_FLAG_MORE) == 0) {
            c->events.on_cut(c->events.data, h.type, h.id);
        }
        return;
    }
    if (c->packets_bad++ == 0) {
        LOG_WARN("runner sent a bad packet", LOG_STR("why", why->text));
    }
}

static void packet_take(struct runner_channel *c, struct bytes packet)
{
    struct runner_frame frame;
    bool complete = false;
    struct errmsg msg = {};
    if (!status_is_ok(runner_frames_take(&c->frames, packet, &frame, &complete, &msg))) {
        packet_bad(c, packet, &msg);
        return;
    }
    if (complete) {
        c->events.on_frame(c->events.data, &frame);
        runner_frames_rest(&c->frames);
    }
}

/* One batch. Returns whether more may be there. */
static bool receive(struct runner_channel *c)
{
    struct packet packets[PACKET_BATCH_MAX];
    int n = packet_batch_receive(c->batch, c->fd, c->instance, packets);
    c->receives++;
    if (n < 0 && errno == ECONNRESET) {
        return true; /* The runner has left input unread. That is told once, before its packets. */
    }
    if (n < 0) {
        if (errno != EAGAIN && errno != EINTR) {
            end(c);
        }
        return false;
    }
    for (int i = 0; i < n; i++) {
        if (packets[i].bytes.size == 0) {
            end(c); /* no packet of the protocol is empty: the other end is closed */
            return false;
        }
        if (packets[i].descriptors) {
            /* Closing them has cost the loop's time; once is enough. */
            LOG_WARN("runner passed file descriptors: stopping its instance");
            end(c);
            return false;
        }
        packet_take(c, packets[i].bytes);
        if (c->closing) {
            return false;
        }
    }
    return n == PACKET_BATCH_MAX;
}

void runner_channel_drain(struct runner_channel *c)
{
    while (!c->ended && !c->closing && receive(c)) {
    }
}

/* Answers like split_send. */
static enum status_code packet_send(const struct runner_channel *c, struct iovec *parts,
                                    size_t count)
{
    const struct msghdr m = {.msg_iov = parts, .msg_iovlen = count};
    while (sendmsg(c->fd, &m, MSG_DONTWAIT | MSG_NOSIGNAL) < 0) {
        if (errno != EINTR) {
            return errno == EAGAIN || errno == ENOBUFS ? STATUS_LIMIT : STATUS_UNAVAILABLE;
        }
    }
    return STATUS_OK;
}

/* Sends the packets that the socket takes. OK when all went, LIMIT when the socket is full,
 * UNAVAILABLE when the runner is gone. */
static enum status_code split_send(struct runner_channel *c, struct runner_split *s)
{
    while (!runner_split_done(s)) {
        uint8_t header[RUNNER_HEADER_BYTES_MAX];
        struct bytes data;
        size_t header_size = runner_split_packet(s, header, &data);
        struct iovec parts[2] = {{header, header_size}, {(void *)(uintptr_t)data.data, data.size}};
        enum status_code code = packet_send(c, parts, data.size > 0 ? 2 : 1);
        if (code != STATUS_OK) {
            return code;
        }
        runner_split_advance(s);
    }
    return STATUS_OK;
}

/* Sends the gathered frames at the head of the queue, as many as a bundle holds; answers like
 * split_send. */
static enum status_code bundle_send(struct runner_channel *c, size_t *count)
{
    uint8_t bundle[RUNNER_PACKET_BYTES_MAX];
    bundle[0] = RUNNER_BUNDLE;
    size_t size = 1;
    *count = 0;
    for (const struct runner_channel_frame *f = c->queue; f != nullptr && f->gathered;
         f = f->next) {
        if (RUNNER_HEADER_BYTES_MAX + f->split.frame.data.size > sizeof bundle - size) {
            break;
        }
        struct bytes data;
        size += runner_split_packet(&f->split, bundle + size, &data);
        memcpy(bundle + size, f->data, data.size);
        size += data.size;
        ++*count;
    }
    struct iovec whole = {bundle, size};
    return packet_send(c, &whole, 1);
}

/* Sends of the queue what the socket takes; answers like split_send. */
static enum status_code queue_send(struct runner_channel *c)
{
    while (c->queue != nullptr) {
        size_t count = 1;
        enum status_code code =
            c->queue->gathered ? bundle_send(c, &count) : split_send(c, &c->queue->split);
        if (code != STATUS_OK) {
            return code;
        }
        for (; count > 0; count--) {
            struct runner_channel_frame *f = c->queue;
            CHECK(f != nullptr);
            DL_DELETE(c->queue, f);
            c->queue_bytes -= f->bytes;
            uint8_t type = f->split.frame.type;
            uint64_t id = f->split.frame.id;
            mem_free(f);
            c->events.on_sent(c->events.data, type, id);
        }
    }
    return STATUS_OK;
}

static bool is_gathering(const struct runner_channel *c)
{
    return uv_is_active((const uv_handle_t *)&c->turn) != 0;
}

/* A runner that has stopped reading may still answer what it has: the receive tells its end. */
static void queue_flush(struct runner_channel *c)
{
    if (queue_send(c) == STATUS_UNAVAILABLE) {
        queue_drop(c);
    }
    poll_want(c);
}

static void gathered_send(struct runner_channel *c)
{
    if (is_gathering(c)) {
        CHECK(uv_idle_stop(&c->turn) == 0);
        queue_flush(c);
    }
}

static void on_turn(uv_idle_t *turn)
{
    gathered_send(turn->data);
}

static void on_poll(uv_poll_t *poll, int status, int events)
{
    struct runner_channel *c = poll->data;
    if (status < 0) {
        runner_channel_drain(c);
        if (!c->closing) {
            end(c);
        }
        return;
    }
    if ((events & UV_READABLE) != 0 && !c->ended) {
        (void)receive(c); /* level-triggered: what is left wakes us again */
    }
    if ((events & UV_WRITABLE) != 0 && !c->ended && !c->closing) {
        queue_flush(c);
    }
}

struct status runner_channel_open(struct runner_channel *c, uv_loop_t *loop, int fd,
                                  struct id128 instance, struct packet_batch *batch,
                                  const struct runner_channel_events *events, struct errmsg *msg)
{
    CHECK(fd >= 0);
    *c = (struct runner_channel){.fd = fd, .instance = instance, .batch = batch, .events = *events};
    int rc = uv_poll_init(loop, &c->poll, fd);
    if (rc != 0) {
        return status_fail(msg, STATUS_IO, "poll the runner's channel: %s", uv_strerror(rc));
    }
    c->poll.data = c;
    CHECK(uv_idle_init(loop, &c->turn) == 0);
    c->turn.data = c;
    c->handles_open = 2;
    poll_want(c);
    return status_ok();
}

static void on_closed(uv_handle_t *handle)
{
    struct runner_channel *c = handle->data;
    if (--c->handles_open == 0) {
        c->closed(c->events.data);
    }
}

void runner_channel_close(struct runner_channel *c, void (*closed)(void *data))
{
    CHECK(!c->closing);
    gathered_send(c);
    c->closing = true;
    c->closed = closed;
    queue_drop(c);
    runner_frames_close(&c->frames);
    uv_close((uv_handle_t *)&c->turn, on_closed);
    uv_close((uv_handle_t *)&c->poll, on_closed);
    (void)close(c->fd);
    c->fd = -1;
}

/* Queues a copy of what is left of the split. */
static struct status split_queue(struct runner_channel *c, const struct runner_split *s,
                                 bool gathered)
{
    size_t bytes = sizeof(struct runner_channel_frame) + s->frame.data.size + s->frame.trace.size;
    if (c->queue_bytes + bytes > RUNNER_CHANNEL_QUEUE_BYTES_MAX) {
        return status_of(STATUS_LIMIT);
    }
    struct runner_channel_frame *f = mem_alloc(bytes);
    if (f == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    f->split = *s;
    f->bytes = bytes;
    f->gathered = gathered;
    if (s->frame.data.size > 0) {
        memcpy(f->data, s->frame.data.data, s->frame.data.size);
    }
    f->split.frame.data = bytes_of(f->data, s->frame.data.size);
    if (s->frame.trace.size > 0) {
        f->split.frame.trace.data =
            memcpy(f->data + s->frame.data.size, s->frame.trace.data, s->frame.trace.size);
    }
    DL_APPEND(c->queue, f);
    c->queue_bytes += bytes;
    return status_ok();
}

struct status runner_channel_send(struct runner_channel *c, const struct runner_frame *frame,
                                  bool *queued)
{
    if (c->ended || c->closing) {
        return status_of(STATUS_UNAVAILABLE);
    }
    struct runner_split s;
    TRY(runner_split_init(&s, frame, nullptr));
    gathered_send(c);
    enum status_code code = c->queue == nullptr ? split_send(c, &s) : STATUS_LIMIT;
    if (code == STATUS_LIMIT) {
        TRY(split_queue(c, &s, false));
        poll_want(c);
        *queued = true;
        return status_ok();
    }
    if (code == STATUS_OK) {
        *queued = false;
    }
    return status_of(code);
}

struct status runner_channel_gather(struct runner_channel *c, const struct runner_frame *frame,
                                    bool *queued)
{
    CHECK(frame->type == RUNNER_INVOKE);
    if (c->ended || !is_gathering(c) || frame->data.size > RUNNER_CHANNEL_GATHER_BYTES_MAX) {
        TRY(runner_channel_send(c, frame, queued));
        CHECK(uv_idle_start(&c->turn, on_turn) == 0);
        return status_ok();
    }
    struct runner_split s;
    TRY(runner_split_init(&s, frame, nullptr));
    TRY(split_queue(c, &s, true));
    *queued = true;
    return status_ok();
}
