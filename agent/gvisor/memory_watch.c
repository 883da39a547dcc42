#include "agent/gvisor/memory_watch.h"

enum {
    BYTES_PER_US = 4096, /* faster than a sandbox allocates */
    STEP_US_MIN = 10 * 1000,
    DECLINE_BYTES = 1 << 20,
};

static enum memory_action ask(struct memory_watch *m)
{
    m->asked = true;
    m->lowest_bytes = UINT64_MAX;
    return MEMORY_KILL_PROCESS;
}

enum memory_action memory_watch_step(struct memory_watch *m, uint64_t used_bytes, uint64_t now_us)
{
    m->next_us = now_us + STEP_US_MIN;
    if (used_bytes <= m->limit_bytes) {
        m->next_us += (m->limit_bytes - used_bytes) / BYTES_PER_US;
        m->above_since_us = 0;
        return MEMORY_WAIT;
    }
    const bool is_new = m->above_since_us == 0;
    if (is_new) {
        m->above_since_us = now_us;
    }
    if (now_us - m->above_since_us >= MEMORY_WATCH_EXCESS_US_MAX) {
        return MEMORY_KILL_SANDBOX;
    }
    if (m->asked) {
        return MEMORY_WAIT;
    }
    if (is_new) {
        return ask(m);
    }
    if (used_bytes + DECLINE_BYTES <= m->lowest_bytes) {
        m->lowest_bytes = used_bytes;
        m->lowest_us = now_us;
    }
    const bool grows = used_bytes >= m->lowest_bytes + MEMORY_WATCH_GROWTH_BYTES;
    return grows || now_us - m->lowest_us >= MEMORY_WATCH_SETTLE_US ? ask(m) : MEMORY_WAIT;
}
