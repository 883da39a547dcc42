#include "common/net/lane_internal.h"

#include "common/check.h"
#include "common/net/frame.h"
#include "common/net/resolver.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

/* Resolves HOST:PORT, where an IPv6 address stands in brackets. */
static struct status address_resolve(const char *address, struct addrinfo **out, struct errmsg *msg)
{
    const char *colon = strrchr(address, ':');
    if (colon == nullptr || colon - address >= HOST_BYTES) {
        return status_fail(msg, STATUS_INVALID, "the address is not HOST:PORT");
    }
    char host[HOST_BYTES];
    const int brackets = address[0] == '[' && colon[-1] == ']';
    (void)snprintf(host, sizeof host, "%.*s", (int)(colon - address) - 2 * brackets,
                   address + brackets);
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV};
    const int error = getaddrinfo(host, colon + 1, &hints, out);
    if (error != 0) {
        return status_fail(msg, STATUS_UNAVAILABLE, "%s: %s", host, gai_strerror(error));
    }
    return status_ok();
}

static struct status socket_connect(struct lane *l, const struct addrinfo *to, struct errmsg *msg)
{
    int error = connect(l->fd, to->ai_addr, to->ai_addrlen) == 0 ? 0 : errno;
    if (error == EINPROGRESS) {
        TRY(lane_wait(l, POLLOUT, msg));
        socklen_t size = sizeof error;
        CHECK(getsockopt(l->fd, SOL_SOCKET, SO_ERROR, &error, &size) == 0);
    }
    if (error != 0) {
        return status_fail(msg, STATUS_UNAVAILABLE, "cannot connect: %s", strerror(error));
    }
    return status_ok();
}

/* Reads the rest of the frame that `reader` has begun. */
static struct status reason_read(struct lane *l, struct frame_reader *reader,
                                 char out[FRAME_BYE_BYTES_MAX + 1])
{
    struct frame frame;
    bool is_whole = false;
    uint8_t byte;
    TRY(frame_reader_next(reader, &frame, &is_whole, nullptr));
    while (!is_whole) {
        TRY(lane_read(l, &byte, 1, nullptr));
        frame_reader_feed(reader, bytes_of(&byte, 1));
        TRY(frame_reader_next(reader, &frame, &is_whole, nullptr));
    }
    if (frame.kind != FRAME_BYE || frame.payload.size == 0) {
        return status_of(STATUS_INVALID);
    }
    CHECK(frame.payload.size <= FRAME_BYE_BYTES_MAX);
    memcpy(out, frame.payload.data, frame.payload.size);
    out[frame.payload.size] = '\0';
    lane_text_clean(out, frame.payload.size);
    return status_ok();
}

/* A peer that serves no lane treats the connection as a link, and sends a farewell with the
 * reason. */
static struct status greeting_read(struct lane *l, struct errmsg *msg)
{
    uint8_t greeting[LANE_GREETING_BYTES];
    TRY(lane_read(l, greeting, sizeof greeting, msg));
    if (memcmp(greeting, LANE_GREETING, sizeof greeting) == 0) {
        return status_ok();
    }
    char reason[FRAME_BYE_BYTES_MAX + 1];
    struct frame_reader reader;
    frame_reader_init(&reader, FRAME_BYE_BYTES_MAX);
    frame_reader_feed(&reader, bytes_of(greeting, sizeof greeting));
    const bool has_reason = status_is_ok(reason_read(l, &reader, reason));
    frame_reader_close(&reader);
    return status_fail(msg, STATUS_UNSUPPORTED, "%s %s offers no lane: %s", role_name(l->peer.role),
                       l->peer.name.text, has_reason ? reason : "it gives no reason");
}

static struct status lane_establish(struct lane *l, const struct addrinfo *to,
                                    const struct identity *expect, struct errmsg *msg)
{
    TRY(lanes_tls_open(l, expect, msg));
    TRY(socket_connect(l, to, msg));
    TRY(lane_handshake(l, msg));
    TRY(lanes_add(l, msg));
    return greeting_read(l, msg);
}

static struct status address_dial(struct lane **out, struct lanes *lanes,
                                  const struct lane_target *target, const struct addrinfo *to,
                                  struct errmsg *msg)
{
    const int fd = socket(to->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return status_fail(msg, STATUS_UNAVAILABLE, "cannot open a socket: %s", strerror(errno));
    }
    struct lane *l = lane_new(lanes, fd, target->silence_ms);
    if (l == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    l->canceled = target->canceled;
    const struct status s = lane_establish(l, to, &target->expect, msg);
    if (!status_is_ok(s)) {
        lane_close(l);
        return s;
    }
    *out = l;
    return status_ok();
}

struct status lane_dial(struct lane **out, struct lanes *lanes, const struct lane_target *target,
                        struct errmsg *msg)
{
    CHECK(target->silence_ms > 0);
    struct addrinfo *found = nullptr;
    TRY(address_resolve(target->address, &found, msg));
    struct status s = status_of(STATUS_UNAVAILABLE);
    const struct addrinfo *to = found;
    for (unsigned tried = 0; to != nullptr && tried < HOST_ADDRESSES_MAX; tried++) {
        s = address_dial(out, lanes, target, to, msg);
        if (s.code != STATUS_UNAVAILABLE && s.code != STATUS_TIMEOUT) {
            break;
        }
        to = to->ai_next;
    }
    freeaddrinfo(found);
    return s;
}
