#include "agent/cell/common/logpump.h"

#include "common/cleanup.h"

#include <errno.h>
#include <unistd.h>

enum {
    US_PER_MS = 1000,
    CHUNK_BYTES = 64 << 10,
    DRAIN_CHUNKS_MAX = 256, /* of a pipe whose writers are dead: its capacity, by pages */
};

void logpump_init(struct logpump *p, struct logring *log, struct logmask *mask, int fd,
                  uint64_t now_us)
{
    *p = (struct logpump){
        .log = log, .mask = mask, .fd = fd, .budget = LOGPUMP_BURST_BYTES, .filled_us = now_us};
}

void logpump_tick(struct logpump *p, uint64_t now_us)
{
    uint64_t ms = (now_us - p->filled_us) / US_PER_MS;
    p->filled_us += ms * US_PER_MS;
    p->budget += ms < 1000 ? (int64_t)ms * LOGPUMP_BYTES_PER_MS : (int64_t)LOGPUMP_BURST_BYTES;
    if (p->budget > LOGPUMP_BURST_BYTES) {
        p->budget = LOGPUMP_BURST_BYTES;
    }
}

int logpump_poll_fd(const struct logpump *p)
{
    return p->budget > 0 ? p->fd : -1;
}

bool logpump_pauses(const struct logpump *p)
{
    return p->budget <= 0 && p->fd >= 0;
}

static void log_put(void *log, struct bytes data)
{
    logring_write(log, data);
}

bool logpump_move(struct logpump *p)
{
    static uint8_t chunk[CHUNK_BYTES];
    struct loggauge none = {}, *gauge = p->gauge != nullptr ? p->gauge : &none;
    ssize_t size = loggauge_read(gauge, p->fd, chunk, sizeof chunk);
    if (size < 0) {
        return errno == EINTR;
    }
    if (size == 0) { /* The cell closed its output; poll would say so for ever. */
        (void)close(p->fd);
        p->fd = -1;
        return false;
    }
    p->budget -= (int64_t)logmask_write(p->mask, bytes_of(chunk, (size_t)size), log_put, p->log);
    loggauge_set(gauge, p->log->end + p->mask->size);
    return true;
}

void logpump_close(struct logpump *p)
{
    for (int i = 0; p->fd >= 0 && i < DRAIN_CHUNKS_MAX && logpump_move(p); i++) {
    }
    logmask_end(p->mask, log_put, p->log);
    cleanup_close(&p->fd);
    p->fd = -1;
}
