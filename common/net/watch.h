/* Tells the loop that one of nng's streams has something to receive. A receive that is posted
 * before its bytes are there wakes nng's poller, one of its tasks, and then the loop; one that is
 * posted when they are there is done at once. The watch only looks: nng reads, writes and closes.
 *
 *     watch_open -> (watch_start -> on_ready ... -> watch_stop)* -> watch_close -> on_closed
 *
 * Thread: the loop's. */
#ifndef COMMON_NET_WATCH_H
#define COMMON_NET_WATCH_H

#include <nng/nng.h>
#include <uv.h>

/* All zeros is a valid closed one. */
struct watch {
    uv_poll_t poll; /* its data is the owner's */
    int fd;         /* nng's */
    bool open;      /* until on_closed, which clears it */
};

/* False when the stream cannot be watched; there is nothing to close then. */
bool watch_open(struct watch *w, uv_loop_t *loop, nng_stream *stream, void *data);
/* Comes before the stream is closed. Safe on zeros, and on_closed is not called then. */
void watch_close(struct watch *w, uv_close_cb on_closed);

/* on_ready is called in each turn in which bytes, an end or an error wait. Safe twice. */
void watch_start(struct watch *w, uv_poll_cb on_ready);
void watch_stop(struct watch *w);

/* Whether bytes wait that on_ready will be called for. */
bool watch_has_bytes(const struct watch *w);

/* These need an open watch, since nng has no such options. */
/* The bytes per second at which TCP would send now; 0: not known. */
uint64_t watch_send_rate(const struct watch *w);
/* The kernel takes no more data while so many bytes wait that it has not begun to send. */
void watch_limit_unsent(const struct watch *w, int bytes);

/* The stream's socket, which the stream keeps; -1: unknown. */
int watch_stream_fd(nng_stream *stream);

#endif
