#include "agent/runners/exec/visits.h"

#include <sys/epoll.h>
#include <unistd.h>

enum { EVENTS_MAX = 128 };

bool visits_open(struct visits *v, struct channel *channel, unsigned count)
{
    const int fd = epoll_create1(EPOLL_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    v->relays = (struct relays){
        .channel = channel, .backend = &v->none, .epoll_fd = fd, .count = count, .by_port = true};
    relays_open(&v->relays);
    return true;
}

void visits_close(struct visits *v)
{
    relays_close(&v->relays);
    (void)close(v->relays.epoll_fd);
}

bool visits_take(struct visits *v, const struct runner_frame *frame, uint64_t now_ms)
{
    const bool own = frame->type == RUNNER_ITEM || frame->type == RUNNER_CREDIT ||
                     (frame->type == RUNNER_INVOKE && (frame->flags & RUNNER_FLAG_HTTP) != 0);
    if (own || frame->type == RUNNER_CANCEL) {
        v->relays.now_ms = now_ms;
        relays_take(&v->relays, frame);
    }
    return own;
}

void visits_serve(struct visits *v, uint64_t now_ms)
{
    struct epoll_event events[EVENTS_MAX];
    const int count = epoll_wait(v->relays.epoll_fd, events, EVENTS_MAX, 0);
    v->relays.now_ms = now_ms;
    for (int i = 0; i < count; i++) {
        relays_on_event(&v->relays, events[i].data.u32, events[i].events);
    }
}

uint64_t visits_tick(struct visits *v, uint64_t now_ms)
{
    v->relays.now_ms = now_ms;
    v->relays.has_yielded = false;
    if (v->relays.needs_tick && now_ms >= v->tick_ms) {
        relays_tick(&v->relays);
        v->tick_ms = now_ms + RELAYS_TICK_MS;
    }
    return v->relays.needs_tick ? v->tick_ms : UINT64_MAX;
}
