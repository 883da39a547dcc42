/* Load that comes in bursts. A machine that is added for a burst joins after the burst, and has
 * left before the next. So while bursts recur, a pool holds a quantile of its recent needs instead
 * of following the load.
 *
 * Thread: the owner's. */
#ifndef SCHEDULER_PLACEMENT_POOL_BURSTS_H
#define SCHEDULER_PLACEMENT_POOL_BURSTS_H

#include <stdint.h>

enum { POOL_BURSTS_SECONDS = 600 };

/* All zeros: no history. */
struct pool_bursts {
    uint32_t needs[POOL_BURSTS_SECONDS]; /* a ring, in machines */
    uint64_t seconds;
    bool on;
    double peak, trough; /* of the load: in the last burst, and since */
    uint64_t ended_s[2]; /* the last two bursts, the latest first; 0: none */
};

/* Adds the next second. A burst ends when the load has fallen to a quarter. The next begins when
 * the load has risen fourfold, and to a quarter of the last burst. */
void pool_bursts_note(struct pool_bursts *b, double load, uint32_t needed);
/* Whether two bursts have ended within the history. */
bool pool_bursts_recur(const struct pool_bursts *b);
/* How many machines were enough in spare_milli of 1,000 seconds. */
uint32_t pool_bursts_machines(const struct pool_bursts *b, uint32_t spare_milli);

#endif
