/* Detects a sudden rise of an instance's concurrent invocations. The leader scales by the CPU time
 * in heartbeats, so the agent then sends a few heartbeats in quick succession. A steady load causes
 * no extra heartbeat.
 *
 * Thread: any; no shared state. */
#ifndef AGENT_CORE_SURGE_H
#define AGENT_CORE_SURGE_H

#include <stdint.h>

enum {
    SURGE_BEATS = 6,
    SURGE_FIRST_BEAT_MS = 20,
    SURGE_BEAT_MS = 200,
    SURGE_MEMORY_US = 10000000,
};

/* All zeros: the instance has had no load. */
struct surge {
    uint32_t level;   /* the invocations at the last surge */
    uint64_t seen_us; /* when more than half as many last ran */
};

/* Notes that an invocation has begun. True: their number has doubled. */
static inline bool surge_note(struct surge *s, uint32_t running, uint64_t now_us)
{
    if (s->level == 0 || now_us - s->seen_us >= SURGE_MEMORY_US) {
        s->level = 1;
    }
    const bool doubled = running / 2 >= s->level;
    s->level = doubled ? running : s->level;
    s->seen_us = running > s->level / 2 ? now_us : s->seen_us;
    return doubled;
}

#endif
