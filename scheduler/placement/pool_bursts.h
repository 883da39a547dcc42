/* Load that comes in bursts. A machine that is added for a burst joins after the burst, and has
 * left before the next. So while bursts recur, a pool holds a quantile of its recent needs instead
 * of following the load.
 *
 * Thread: the owner's. */
#ifndef SCHEDULER_PLACEMENT_POOL_BURSTS_H
#define SCHEDULER_PLACEMENT_POOL_BURSTS_H

#include <stdbool.h>
#include <stdint.h>

enum { POOL_BURSTS_SECONDS = 600 };

/* All zeros: no history. */
struct pool_bursts {
    uint32_t needs[POOL_BURSTS_SECONDS]; /* a ring, in machines */
    uint64_t seconds;
    double peak;         /* of the load, since the last burst ended; 0: it is still falling */
    double last;         /* the load of the second before */
    uint64_t ended_s[2]; /* the last two bursts, the latest first; 0: none */
};

/* Adds the next second. A burst has ended when the load has fallen to a quarter. */
void pool_bursts_note(struct pool_bursts *b, double load, uint32_t needed);
/* Whether two bursts have ended within the history. */
bool pool_bursts_recur(const struct pool_bursts *b);
/* How many machines were enough in spare_milli of 1,000 seconds. */
uint32_t pool_bursts_machines(const struct pool_bursts *b, uint32_t spare_milli);

#endif
