#include "agent/runners/channel.h"

#include "common/check.h"
#include "common/mem.h"

#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <utlist.h>

/* One byte more than a packet may have, so that a longer one shows. */
enum { SLOT_BYTES = RUNNER_PACKET_BYTES_MAX + 1, LOG_TEXT_BYTES_MAX = 1024 };

struct channel_early {
    struct channel_early *prev, *next;
    size_t size;
    uint8_t data[];
};

void channel_log(const char *format, ...)
{
    char line[LOG_TEXT_BYTES_MAX];
    va_list args;
    va_start(args, format);
    int size = vsnprintf(line, sizeof line - 1, format, args);
    va_end(args);
    size_t used = size < 0 ? 0 : (size_t)size;
    used = used < sizeof line - 1 ? used : sizeof line - 2;
    line[used] = '\n';
    ssize_t written = write(STDERR_FILENO, line, used + 1);
    (void)written; /* A log that cannot be written has nobody to be told. */
}

struct status channel_open(struct channel *c, int fd, struct errmsg *msg)
{
    int type = 0;
    socklen_t size = sizeof type;
    if (getsockopt(fd, SOL_SOCKET, SO_TYPE, &type, &size) != 0 || type != SOCK_SEQPACKET) {
        return status_fail(msg, STATUS_INVALID,
                           "descriptor %d is not a runner channel: an agent starts this program",
                           fd);
    }
    (void)fcntl(fd, F_SETFD, FD_CLOEXEC);
    uint8_t *packets = mem_alloc((size_t)CHANNEL_BATCH_MAX * SLOT_BYTES);
    if (packets == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "no memory for packets");
    }
    *c = (struct channel){.fd = fd, .packets = packets};
    for (size_t i = 0; i < CHANNEL_BATCH_MAX; i++) {
        c->vectors[i] = (struct iovec){packets + i * SLOT_BYTES, SLOT_BYTES};
        c->messages[i].msg_hdr.msg_iov = &c->vectors[i];
        c->messages[i].msg_hdr.msg_iovlen = 1;
    }
    return status_ok();
}

static void early_drop_first(struct channel *c)
{
    struct channel_early *e = c->early;
    DL_DELETE(c->early, e);
    mem_free(e);
}

void channel_close(struct channel *c)
{
    while (c->early != nullptr) {
        early_drop_first(c);
    }
    runner_frames_close(&c->frames);
    runner_frames_close(&c->answers);
    mem_free(c->answered);
    mem_free(c->packets);
    *c = (struct channel){.fd = -1};
}

void channel_interrupt(int fd)
{
    int saved = errno;
    (void)shutdown(fd, SHUT_RD);
    errno = saved;
}

static int receive_once(struct channel *c, bool wait)
{
    if (!c->single) {
        int count = recvmmsg(c->fd, c->messages, CHANNEL_BATCH_MAX,
                             wait ? MSG_WAITFORONE : MSG_DONTWAIT, nullptr);
        /* gVisor's recvmmsg knows no MSG_WAITFORONE, and says EINVAL. */
        if (count >= 0 || (errno != ENOSYS && errno != EPERM && errno != EINVAL)) {
            return count;
        }
        c->single = true;
    }
    ssize_t size = recv(c->fd, c->packets, SLOT_BYTES, wait ? 0 : MSG_DONTWAIT);
    if (size < 0) {
        return -1;
    }
    c->messages[0].msg_len = (unsigned)size;
    return 1;
}

static void wait_for(int fd, short events)
{
    struct pollfd p = {.fd = fd, .events = events};
    (void)poll(&p, 1, -1);
}

/* Fills the batch. FRAME here means: there are packets. */
static enum channel_event receive(struct channel *c, bool wait)
{
    c->batch_next = 0;
    c->batch_count = 0;
    if (c->early != nullptr) {
        memcpy(c->packets, c->early->data, c->early->size);
        c->messages[c->batch_count++].msg_len = (unsigned)c->early->size;
        early_drop_first(c);
        return CHANNEL_FRAME;
    }
    for (;;) {
        int count = receive_once(c, wait);
        if (count > 0) {
            c->batch_count = (unsigned)count;
            return CHANNEL_FRAME;
        }
        if (count == 0 || (errno != EINTR && errno != EAGAIN)) {
            return CHANNEL_END;
        }
        if (errno == EAGAIN && !wait) {
            return CHANNEL_IDLE;
        }
        if (errno == EAGAIN) {
            wait_for(c->fd, POLLIN);
        }
    }
}

/* An empty packet and the end of the channel look alike to recv. */
static bool channel_ended(const struct channel *c)
{
    struct pollfd p = {.fd = c->fd, .events = POLLRDHUP};
    return poll(&p, 1, 0) == 1;
}

bool channel_is_empty(const struct channel *c)
{
    return c->batch_next == c->batch_count && c->bundle.size == 0;
}

static struct bytes packet_next(struct channel *c)
{
    if (c->bundle.size == 0) {
        unsigned i = c->batch_next++;
        CHECK(i < CHANNEL_BATCH_MAX);
        const struct bytes received =
            bytes_of(c->packets + (size_t)i * SLOT_BYTES, c->messages[i].msg_len);
        if (!runner_bundle_open(received, &c->bundle)) {
            return received;
        }
    }
    return runner_bundle_next(&c->bundle);
}

static bool is_answer(struct bytes packet)
{
    return packet.size > 0 && packet.data[0] == RUNNER_ANSWER;
}

enum channel_event channel_next(struct channel *c, bool wait, struct runner_frame *out)
{
    for (;;) {
        if (channel_is_empty(c)) {
            enum channel_event event = receive(c, wait);
            if (event != CHANNEL_FRAME) {
                return event;
            }
        }
        const struct bytes packet = packet_next(c);
        if (packet.size == 0 && channel_ended(c)) {
            return CHANNEL_END;
        }
        bool complete = false;
        struct errmsg msg = {};
        struct status s = runner_frames_take(is_answer(packet) ? &c->answers : &c->frames, packet,
                                             out, &complete, &msg);
        if (!status_is_ok(s)) {
            channel_log("skep-runner: packet ignored: %s", msg.text);
        } else if (complete) {
            return CHANNEL_FRAME;
        }
    }
}

/* True for a CREDIT, which channel_next need not give. */
static bool news_note(struct channel_news *news, struct bytes packet, uint64_t id)
{
    struct runner_header h;
    struct bytes data;
    if (!status_is_ok(runner_packet_decode(packet, &h, &data, nullptr)) || h.id != id) {
        return false;
    }
    news->canceled = news->canceled || h.type == RUNNER_CANCEL;
    if (h.type == RUNNER_CREDIT && h.arg > news->until) {
        news->until = h.arg;
    }
    return h.type == RUNNER_CREDIT;
}

/* False: there is no packet now, or no memory for it. */
static bool read_ahead(struct channel *c, uint64_t id, struct channel_news *news)
{
    uint8_t first;
    const ssize_t waiting = recv(c->fd, &first, sizeof first, MSG_PEEK | MSG_DONTWAIT);
    if (waiting < 0 || (waiting == 0 && channel_ended(c))) {
        news->ended = waiting == 0 || (errno != EAGAIN && errno != EINTR);
        return false;
    }
    struct channel_early *e = mem_alloc(sizeof *e + SLOT_BYTES);
    const ssize_t size = e == nullptr ? -1 : recv(c->fd, e->data, SLOT_BYTES, MSG_DONTWAIT);
    if (size < 0 || news_note(news, bytes_of(e->data, (size_t)size), id)) {
        mem_free(e);
        return size >= 0;
    }
    e->size = (size_t)size;
    DL_APPEND(c->early, e);
    return true;
}

struct channel_news channel_look(struct channel *c, uint64_t id, int wait_ms)
{
    struct channel_news news = {.until = 0};
    for (unsigned i = c->batch_next; i < c->batch_count; i++) {
        const uint8_t *packet = c->packets + (size_t)i * SLOT_BYTES;
        (void)news_note(&news, bytes_of(packet, c->messages[i].msg_len), id);
    }
    for (const struct channel_early *e = c->early; e != nullptr; e = e->next) {
        (void)news_note(&news, bytes_of(e->data, e->size), id);
    }
    struct pollfd p = {.fd = c->fd, .events = POLLIN | POLLRDHUP};
    if (wait_ms > 0 && !news.canceled) {
        (void)poll(&p, 1, wait_ms);
    }
    while (read_ahead(c, id, &news)) {
    }
    news.ended = news.ended || (p.revents & POLLRDHUP) != 0;
    return news;
}

bool channel_early_answer(struct channel *c, struct runner_frame *out)
{
    struct channel_early *e, *next;
    bool complete = false;
    DL_FOREACH_SAFE(c->early, e, next) {
        const struct bytes packet = bytes_of(e->data, e->size);
        if (!is_answer(packet)) {
            continue;
        }
        DL_DELETE(c->early, e);
        mem_free(c->answered);
        c->answered = e;
        /* The request of an answer that is lost is repeated. */
        if (status_is_ok(runner_frames_take(&c->answers, packet, out, &complete, nullptr)) &&
            complete) {
            return true;
        }
    }
    return false;
}

struct status channel_send(struct channel *c, const struct runner_frame *frame)
{
    struct runner_split split;
    TRY(runner_split_init(&split, frame, nullptr));
    while (!runner_split_done(&split)) {
        uint8_t header[RUNNER_HEADER_BYTES_MAX];
        struct bytes data;
        size_t header_size = runner_split_packet(&split, header, &data);
        struct iovec vectors[2] = {{header, header_size},
                                   {(void *)(uintptr_t)data.data, data.size}};
        struct msghdr message = {.msg_iov = vectors, .msg_iovlen = data.size > 0 ? 2 : 1};
        if (sendmsg(c->fd, &message, MSG_NOSIGNAL) >= 0) {
            runner_split_advance(&split);
        } else if (errno == EAGAIN) {
            wait_for(c->fd, POLLOUT);
        } else if (errno != EINTR) {
            return status_of(STATUS_UNAVAILABLE);
        }
    }
    return status_ok();
}

struct bytes channel_restored_data(const struct runner_frame *request, uint64_t took_us,
                                   uint16_t offered, uint8_t out[RUNNER_RESTORED_BYTES_MAX])
{
    const uint64_t took = htole64(took_us);
    const uint16_t features = htole16(offered);
    memcpy(out, &took, sizeof took);
    memcpy(out + sizeof took, &features, sizeof features);
    return bytes_of(out, sizeof took + (request->status != 0 ? sizeof features : 0));
}
