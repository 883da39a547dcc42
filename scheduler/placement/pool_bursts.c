#include "scheduler/placement/pool_bursts.h"

enum { FALL = 4 };

void pool_bursts_note(struct pool_bursts *b, double load, uint32_t needed)
{
    b->needs[b->seconds++ % POOL_BURSTS_SECONDS] = needed;
    if (b->on) {
        b->peak = load > b->peak ? load : b->peak;
        if (load * FALL < b->peak) {
            b->ended_s[1] = b->ended_s[0];
            b->ended_s[0] = b->seconds;
            b->on = false;
            b->trough = load;
        }
        return;
    }
    b->trough = load < b->trough ? load : b->trough;
    const bool comparable =
        load * FALL >= b->peak || b->seconds - b->ended_s[0] >= POOL_BURSTS_SECONDS;
    if (load > FALL * b->trough && comparable) {
        b->on = true;
        b->peak = load;
    }
}

bool pool_bursts_recur(const struct pool_bursts *b)
{
    return b->ended_s[1] != 0 && b->seconds - b->ended_s[1] < POOL_BURSTS_SECONDS;
}

uint32_t pool_bursts_machines(const struct pool_bursts *b, uint32_t spare_milli)
{
    const uint32_t ignored = POOL_BURSTS_SECONDS * (1000 - spare_milli) / 1000;
    uint32_t machines = 0;
    for (uint32_t bit = 1u << 15; bit != 0; bit >>= 1) {
        uint32_t count = 0;
        for (uint32_t k = 0; k < POOL_BURSTS_SECONDS; k++) {
            count += b->needs[k] >= machines + bit;
        }
        machines += count > ignored ? bit : 0;
    }
    return machines;
}
